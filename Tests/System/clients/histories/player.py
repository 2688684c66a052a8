"""Plays histories with the core of the Python package. README.md has the protocol."""
import math

from latchd._errors import failure_of
from latchd._member import Drain, Loss, Place
from latchd._rules import LeaseRules

# The gRPC status of each reason.
CODES = {"invalid": 3, "denied": 7, "limit": 8, "overloaded": 8, "slots-mismatch": 9, "unknown-session": 9,
         "other-cluster": 9, "no-leader": 14, "outcome-unknown": 14, "broken": 14}


def milliseconds(seconds):
    return round(seconds * 1000, 3) if seconds < math.inf else None


class Player:
    def play(self, event):
        now, do = event["at"] / 1000, event["do"]
        if do == "lease":
            self.rules = LeaseRules(event["ttl"] / 1000, event["sent"] / 1000, event["valid"] / 1000)
            self.members, self.asks, self.beats = {}, {}, {}
        rules, member = self.rules, self.members.get(event.get("who"))
        if do in ("renewed", "news"):
            losses = [Loss(one["who"], one["token"], one["cause"]) for one in event["losses"]]
            drains = [Drain(one["who"], one["token"], one["kind"]) for one in event.get("drains", ())]
            rules.news(now, event["count"], event["index"], losses, drains)
        if do in ("lease", "tick"):
            rules.advance(now)
        elif do == "join":
            limit = now + event.get("wait", math.inf) / 1000
            self.members[event["who"]] = rules.join(now, limit, size=event.get("size", 1))
        elif do == "ask":
            self.asks[event["n"]] = rules.ask(now, member)
        elif do == "place":
            place = Place(event["state"], event["token"], event["index"], event["cause"])
            rules.place(now, member, self.asks[event["n"]], place)
        elif do == "fail":
            failure = failure_of(CODES[event["reason"]], event["reason"].removeprefix("broken"), "")
            rules.fail(now, member, failure.reason, bool(failure.final))
        elif do in ("release", "released"):
            getattr(rules, do)(now, member)
        elif do == "beat":
            rules.beat(now, event["n"])
            self.beats[event["n"]] = now
        elif do == "renewed":
            rules.renewed(now, event["n"], self.beats[event["n"]], event["state"], event["valid"] / 1000)
        elif do == "changed" or event["state"] == "lost":
            rules.finish(now, "ended")
        rules.changed.clear()
        return {
            "lease": "over" if rules.is_over else "open" if rules.admits(now) else "late",
            "known": rules.known_losses, "renew": milliseconds(rules.renew_at), "wake": milliseconds(rules.wake_at),
            "members": [self.describe(one, now) for one in self.members.values()]}

    def describe(self, member, now):
        if member.end or not member.has_begun:
            state = member.end or ("waiting" if member.must_ask else "pending")
            return {"state": state, "release": member.must_release}
        state = "doubted" if member.must_ask else "jeopardy" if self.rules.is_in_doubt(now) else "holding"
        return {"state": self.rules.fault(member, now) or state, "release": member.must_release, "token": member.token,
                "deadline": milliseconds(self.rules.deadline_of(member)), "draining": bool(member.drain)}
