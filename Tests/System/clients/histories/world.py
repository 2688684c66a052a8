"""Makes a history from a seed: a model of the cluster, a bad network, and a driver that obeys the Python core.

The model knows who really holds each latch, and checks the contract after each event.
"""
import heapq
import itertools
import math
import random

from .player import Player

VALID = ("holding", "jeopardy", "doubted")
# The loss at the end of each kind of drain.
FORCE = {"hand-over": "handed-over", "eviction": "evicted", "preemption": "expired"}


class Violation(Exception):
    pass


class Cluster:
    """One lease. Each participant has latches of its own, which a rival may hold first."""

    def __init__(self, ttl, kept_losses):
        self.ttl, self.kept_losses = ttl, kept_losses
        self.expiry, self.index, self.is_alive = ttl, 1, True
        #: The token of each participant, 0 while it waits. Those that are out stay in `used`.
        self.tokens, self.used, self.losses = {}, set(), []
        #: When each withdrawn grant passes on, and the tokens that an operator has ended.
        self.withdrawn, self.forced = {}, set()
        #: The number of latches of each participant, the running drains, and the withdrawn grants that never return.
        self.sizes, self.drains, self.ended = {}, {}, set()

    def advance(self, now):
        self.index += 1
        if now > self.expiry:
            self.is_alive, self.tokens = False, {}
        for who, end in list(self.withdrawn.items()):
            if now > end:
                self.remove(who)

    def remove(self, who):
        self.used.add(who)
        self.tokens.pop(who, None)
        self.withdrawn.pop(who, None)
        self.drains.pop(who, None)

    def acquire(self, who, is_free):
        if who not in self.used:
            self.used.add(who)
            self.tokens[who] = self.index if is_free else 0
        if who not in self.ended:
            self.withdrawn.pop(who, None)
        return self.place(who)

    def place(self, who, cause=""):
        token = None if who in self.ended else self.tokens.get(who)
        state = "out" if token is None else "holding" if token else "queued"
        return {"state": state, "token": token or 0, "index": self.index, "cause": cause}

    def grant_of(self, who, part):
        """The latches of a group have the following request ids, and tokens of their own."""
        return {"who": who + part, "token": self.tokens[who] + 10_000 * part}

    def take_away(self, who, part, cause):
        is_group, is_preempted = self.sizes[who] > 1, self.drains.get(who, {}).get("kind") == "preemption"
        for one in range(self.sizes[who]):
            self.losses.append(self.grant_of(who, one) | {"cause": cause if one == part else "expired", "index": self.index})
        if cause == "expired" or is_group:
            self.withdrawn[who] = self.expiry
            self.ended |= {who} if is_group or is_preempted else set()
            return
        self.forced.add(self.tokens[who])
        self.remove(who)
        if cause == "handed-over":
            self.tokens[who] = 0

    def news(self, known):
        return {"state": "alive" if self.is_alive else "lost", "count": len(self.losses), "index": self.index,
                "losses": self.losses[max(known, len(self.losses) - self.kept_losses):],
                "drains": list(self.drains.values())}


class Load:
    """Checks the renewals that a client sends: none too many, and none too late."""

    def __init__(self, ttl, marks):
        self.ttl, self.marks, self.slow_pace = ttl, marks, min(ttl / 5, 2000)
        self.period = min(ttl / 3, 500) if ttl < 5000 else ttl / 3
        #: The sending of each try since the last win, and those without an answer.
        self.tries, self.open = {}, set()
        #: The sending of all tries, and of the newest confirmed one.
        self.all, self.confirmed = {}, 0

    def sent(self, n, at, is_healthy):
        if is_healthy:
            self.marks.add("healthy renewal")
        if (is_healthy or not self.tries) and (self.tries or at < self.confirmed + self.period - 1):
            raise Violation("a cluster that has answered in time gets an extra renewal")
        if len(self.tries) > 1 and self.open:
            last = max(self.tries.values())
            is_over = last > self.confirmed + self.ttl * 0.95
            self.marks.add("try after the end" if is_over else "try before the end")
            if is_over and at < last + self.slow_pace - 1:
                raise Violation("the tries do not slow down after the end of the grants")
            if sum(self.all[one] > self.confirmed + self.period for one in self.open) > 4 and (
                    at < self.confirmed + self.period + self.ttl * 4 / 15):
                raise Violation("a cluster that is only slow gets more than four extra renewals")
        self.tries[n] = self.all[n] = at
        self.open.add(n)

    def answered(self, n, state):
        if state == "alive":
            self.confirmed = max(self.confirmed, self.all[n])
            if n in self.open:
                self.tries, self.open = {}, set()
        self.open.discard(n)

    def check(self, renew):
        if self.tries and renew > max(self.tries.values()) + self.slow_pace + 1:
            raise Violation(f"a late renewal is repeated only at {renew}")


class World:
    def __init__(self, seed, player=None):
        self.random = random.Random(seed)
        self.ttl = self.random.choice((600, 3000, 12000))
        self.trouble = self.random.choice((0, 0.05, 0.2, 0.4))
        self.cluster = Cluster(self.ttl, self.random.choice((1, 256)))
        self.player, self.history = player or Player(), []
        self.now = self.paused_until = self.last_at = 0
        self.due, self.order, self.calls = [], itertools.count(), itertools.count(1)
        #: The open Acquire of each participant, at the client and at the cluster.
        self.asking, self.streams = {}, {}
        #: The last deadline that was promised to each work that has not ended.
        self.working = {}
        self.releasing, self.given_back, self.timers = set(), set(), set()
        self.is_calm = False
        #: The request id of each member, the grants whose drain the client has heard of, and what the history shows.
        self.ids, self.asked, self.marks = [], set(), set()
        self.load = Load(self.ttl, self.marks)
        #: No renewal reaches the cluster in this time.
        begin = self.random.uniform(0, 4) * self.ttl if self.chance(1.5) else math.inf
        self.outage = (begin, begin + self.random.uniform(0, 1.6) * self.ttl)

    def run(self):
        self.tell("lease", ttl=self.ttl, sent=0, valid=self.ttl)
        for _ in range(40):
            self.after(self.random.uniform(0, 5), self.act)
        self.after(5, self.calm_down)
        while self.due and self.now < 9 * self.ttl:
            self.now, _, step, arguments = heapq.heappop(self.due)
            self.cluster.advance(self.now)
            step(*arguments)
        self.cluster.advance(9 * self.ttl)
        if self.cluster.tokens:
            raise Violation(f"the cluster still has {self.cluster.tokens} after all releases")
        return self.history

    def after(self, ttls, step, *arguments):
        heapq.heappush(self.due, (self.now + int(ttls * self.ttl) + 1, next(self.order), step, arguments))

    def chance(self, factor=1):
        return not self.is_calm and self.random.random() < self.trouble * factor

    def send(self, step, *arguments):
        """A message may be lost, repeated or late."""
        for _ in range(0 if self.chance(0.5) else 2 if self.chance(0.5) else 1):
            self.after(self.random.uniform(0, 1.2 if self.chance(0.5) else 0.02), step, *arguments)

    # The client

    def in_client(self, step, *arguments):
        if self.now < self.paused_until:
            self.after((self.paused_until - self.now) / self.ttl + self.random.uniform(0, 0.01),
                       self.in_client, step, *arguments)
        else:
            step(*arguments)
            self.drive()

    def tell(self, do, **keys):
        # The fraction grows, so no two events are whole milliseconds apart, and none falls on a limit.
        self.last_at = round(self.now + len(self.history) / 1000, 3)
        assert len(self.history) < 1000
        event = {"at": self.last_at, "do": do, **keys}
        self.state = self.player.play(event)
        self.history.append((event, self.state))
        if do == "beat":
            # A process that wakes up may see its timer before the answer.
            self.load.sent(keys["n"], self.last_at, not self.trouble and self.now > self.paused_until + self.ttl / 10)
        if do == "renewed":
            self.load.answered(keys["n"], keys["state"])
        if self.state["lease"] != "over":
            self.load.check(self.state["renew"])
        cluster = self.cluster
        for drain in keys.get("drains", ()):
            who = max(one for one in self.ids if one <= drain["who"])
            self.asked.add((who, drain["token"] % 10_000))
        for who, member in zip(self.ids, self.state["members"]):
            self.check_drain(who, member)
            is_held = cluster.tokens.get(who) == member.get("token")
            if member["state"] in VALID and member["token"] not in cluster.forced:
                end = min(cluster.expiry, cluster.withdrawn.get(who, cluster.expiry))
                if not is_held or member["deadline"] > end + 1:
                    raise Violation(f"{who} believes {member}, but the cluster has {cluster.place(who)} until {end}")
            if member["release"] and member["state"] in VALID:
                raise Violation(f"{who} is released under its work")
            is_kept = cluster.sizes[who] > 1 or (who in cluster.withdrawn and member["state"] != "handed-over")
            if member["release"] and who in self.working and is_kept and self.now < self.working[who]:
                raise Violation(f"{who} is released while its work may run")
            # The cluster itself ends the grant of a client that has lost its right.
            owes = member["state"] not in (*VALID, "waiting", "pending", "denied") and self.state["lease"] != "over"
            if owes and who in cluster.tokens and who not in self.working and not member["release"]:
                raise Violation(f"{who} is {member}, and leaves its place in the cluster behind")
            if member["state"] in VALID:
                self.working[who] = member["deadline"]

    def check_drain(self, who, member):
        is_group = self.cluster.sizes[who] > 1
        self.marks.add(member["state"])
        if is_group and member["state"] in ("evicted", "deleted", "handed-over") and who in self.working:
            self.marks.add("lost group")
        if member.get("draining"):
            self.marks.add("draining group" if is_group else "draining")
        if member["state"] in VALID and member["draining"] != ((who, member["token"]) in self.asked):
            raise Violation(f"{who} is {member}, but the reported drains are {self.asked}")

    def drive(self):
        if self.state["lease"] == "over":
            return
        if self.state["renew"] <= self.last_at:
            n = next(self.calls)
            self.tell("beat", n=n)
            self.send(self.renew, n, self.state["known"])
        for who, member in zip(self.ids, self.state["members"]):
            if member["state"] in ("waiting", "doubted") and who not in self.asking:
                n = self.asking[who] = next(self.calls)
                self.tell("ask", who=who, n=n)
                self.after(0.7, self.in_client, self.fail, who, n, "broken")
                if self.chance(0.5):
                    reason = self.random.choice(("no-leader", "overloaded", "other-cluster", "limit", "denied"))
                    self.after(0.03, self.in_client, self.fail, who, n, reason)
                else:
                    self.send(self.acquire, who, n)
            if member["release"] and who not in self.releasing:
                self.releasing.add(who)
                self.send(self.release, who)
                self.after(0.3, self.in_client, self.releasing.discard, who)
        for moment in {self.state["renew"], self.state["wake"]} - {None} - self.timers:
            self.timers.add(moment)
            self.after(max(moment - self.now, 0) / self.ttl, self.in_client, self.tick, moment)

    def tick(self, moment):
        self.timers.discard(moment)
        self.tell("tick")

    def fail(self, who, n, reason):
        if self.asking.get(who) == n:
            self.tell("fail", who=who, n=n, reason=reason)
            self.asking[who] = None
            self.after(0.05, self.in_client, self.asking.pop, who)

    def hear_place(self, who, n, place):
        self.tell("place", who=who, n=n, **place)
        if place["state"] != "queued" and self.asking.get(who) == n:
            self.asking[who] = None
            self.after(0.05, self.in_client, self.asking.pop, who)

    def hear(self, do, keys):
        self.tell(do, **keys)

    def join(self):
        if self.state["lease"] == "open" and not self.is_calm:
            limit = self.random.choice(({}, {}, {"wait": self.ttl // 4}, {"wait": self.ttl}))
            who, size = sum(self.cluster.sizes.values()) + 1, self.random.choice((1, 1, 1, 2, 3))
            self.ids.append(who)
            self.cluster.sizes[who] = size
            self.tell("join", who=who, size=size, **limit)

    def give_back(self, who):
        if who in self.ids and who not in self.given_back:
            self.working.pop(who, None)
            self.given_back.add(who)
            self.tell("release", who=who)

    # The cluster

    def renew(self, n, known):
        if self.outage[0] < self.now < self.outage[1]:
            return
        answer = self.cluster.news(known)
        if self.chance(0.5):
            answer = {"state": self.random.choice(("jeopardy", "broken")), "count": 0, "index": 0, "losses": []}
        elif self.cluster.is_alive:
            self.cluster.expiry = self.now + self.ttl
        self.send(self.in_client, self.hear, "renewed", {"n": n, "valid": self.ttl, **answer})

    def acquire(self, who, n):
        if not self.cluster.is_alive:
            self.send(self.in_client, self.fail, who, n, "unknown-session")
        elif who in self.cluster.withdrawn and self.random.random() < 0.7:
            self.send(self.in_client, self.fail, who, n, "denied")
        else:
            self.streams[who] = n
            self.report(who, self.cluster.acquire(who, self.random.random() < 0.6))

    def report(self, who, place):
        if n := self.streams.get(who) if place["state"] == "queued" else self.streams.pop(who, None):
            self.send(self.in_client, self.hear_place, who, n, place)

    def release(self, who):
        self.cluster.remove(who)
        self.send(self.in_client, self.hear, "released", {"who": who})

    # Programs, rivals and operators

    def act(self):
        cluster, roll = self.cluster, self.random.random()
        who = self.random.choice([*cluster.tokens, *(self.ids[-1:] or [1])])
        if roll < 0.3:
            self.in_client(self.join)
        elif roll < 0.45:
            self.in_client(self.give_back, who)
        elif roll < 0.5:
            self.paused_until = max(self.paused_until, self.now + int(self.random.uniform(0, 1.1) * self.ttl))
        elif roll < 0.503:
            self.in_client(self.hear, "changed", {})
        elif cluster.tokens.get(who) == 0 and roll < 0.9:
            cluster.tokens[who] = cluster.index
            self.report(who, cluster.place(who))
        elif cluster.tokens.get(who) == 0:
            cluster.remove(who)
            self.report(who, cluster.place(who, "evicted"))
        elif who in cluster.tokens and who not in cluster.withdrawn:
            known = len(cluster.losses)
            self.disturb(who)
            if roll < 0.75:
                self.send(self.in_client, self.hear, "news", cluster.news(known))

    def disturb(self, who):
        """Asks a holder to drain, calls that off, ends its time, or takes a latch away without notice."""
        cluster, roll, part = self.cluster, self.random.random(), self.random.randrange(self.cluster.sizes[who])
        if (drain := cluster.drains.get(who)) and roll < 0.2:
            del cluster.drains[who]
        elif drain:
            cluster.take_away(who, drain["who"] - who, FORCE[drain["kind"]])
        elif roll < 0.45:
            cluster.drains[who] = cluster.grant_of(who, part) | {"kind": self.random.choice(list(FORCE))}
        else:
            cluster.take_away(who, part, self.random.choice(("evicted", "deleted", "handed-over", "expired", "expired")))

    def calm_down(self):
        self.is_calm = True
        for who in self.ids:
            self.in_client(self.give_back, who)
