"""The rules of one lease, its participants and their pauses. They have no I/O, and time is an argument.

Each input applies the passing of time first, so that a late answer undoes no loss. The libraries for Swift and Go
have the same rules, and all three play the histories in Tests/System/clients/histories.
"""

import heapq
import math
from collections.abc import Sequence

from ._member import Drain, Loss, Member, Place
from ._race import Race

#: The longest time that one node has for an answer.
ATTEMPT = 2.0
_LONGEST_PAUSE = 10.0
# The end of a lease frees all its latches in one log entry.
_CAPACITY = 50_000
# These failures promise that the request had no effect.
_NOTHING_DONE = ("no-leader", "overloaded", "other-cluster")
DRAIN_ENDS = {"hand-over": "handed-over", "eviction": "evicted", "preemption": "preempted"}
# After a loss with these causes the cluster has no such participant.
_GONE = ("evicted", "deleted")


def backoff(turn: int, first: float, longest: float, chance: float) -> float:
    """A pause that doubles with every turn. `chance` is from 0 to 1, so that clients do not return together."""
    return min(first * 2.0 ** min(turn, 30), longest) * (1 + chance) / 2


class Rejoin:
    """The pauses of a participant that has lost its grant or its place."""

    def __init__(self) -> None:
        self._turn, self._began = 0, -math.inf

    def pause(self, now: float, reason: str, chance: float) -> float:
        if now - self._began >= _LONGEST_PAUSE:
            self._turn = 0
        pause = backoff(self._turn, 0.1, _LONGEST_PAUSE, chance)
        # The operator wants the participant out for a while.
        if reason == "evicted":
            pause = max(pause, 2.5 * (1 + chance))
        self._turn, self._began = self._turn + 1, now + pause
        return pause


def may_be_own_term(since: float, asked_ago: float) -> bool:
    """Whether a term that began `since` ago may be that of a request whose outcome is unknown."""
    return since <= asked_ago * 1.001 + 0.001


class LeaseRules:
    #: The cluster ends a wait itself. The client does it this much later, if the cluster is silent.
    wait_delay = 0.1

    def __init__(self, ttl: float, sent: float, valid: float) -> None:
        self.ttl = ttl
        #: A timer is never early, so grants end this long before their deadline.
        self.lead = min(ttl / 20, 0.25)
        #: The time between two renewals. A short TTL needs most of its time for an election and a new connection.
        self.period: float = min(ttl / 3, 0.5) if ttl < 5 else ttl / 3
        self.race = Race(ttl)
        #: The lease certainly lives until `deadline`, because of a request that was sent at `confirmed`.
        self.deadline = self.confirmed = -math.inf
        self.is_over = False
        self.known_losses = 0
        #: All that the cluster may have, by request id.
        self.members: dict[int, Member] = {}
        #: The groups, by their further request ids.
        self._groups: dict[int, Member] = {}
        #: The members that the driver must look at. It empties the list.
        self.changed: list[Member] = []
        #: The reason of a loss at the lease's deadline.
        self.late_reason = "deadline"
        self._last_number = 0
        #: A grant that was reported up to this log index may be over.
        self._stale_index = 0
        self._is_doubted = self._has_lapsed = False
        self._alarms: list[tuple[float, int]] = []
        self._confirm(sent, valid)

    # Questions

    def admits(self, now: float) -> bool:
        """False if a renewal is late: a grant would then begin with little time before its deadline."""
        has_room = len(self.members) + len(self._groups) < _CAPACITY
        return not self.is_over and has_room and now < self.confirmed + self.ttl * 5 / 12

    def is_in_doubt(self, now: float) -> bool:
        return self._is_doubted or now >= self.confirmed + self.ttl * 3 / 5

    def deadline_of(self, member: Member) -> float:
        # Other threads ask this. A loss sets the cap before a renewal moves the deadline, so they read the cap last.
        return min(self.deadline, member.cap)

    def fault(self, member: Member, now: float) -> str:
        """Why a grant is over, by the clock alone if need be."""
        is_late = now >= self.deadline_of(member) - self.lead
        return member.end or ((member.doubt or self.late_reason) if is_late else "")

    @property
    def renew_at(self) -> float:
        due = self.race.due(self.confirmed + self.ttl * 19 / 20)
        return self.confirmed + self.period if due is None else due

    @property
    def wake_at(self) -> float:
        lapse = math.inf if self._has_lapsed or not self.members else self.deadline - self.lead
        return min(lapse, self._alarms[0][0]) if self._alarms else lapse

    # Time

    def advance(self, now: float) -> None:
        if not self._has_lapsed and now >= self.deadline - self.lead:
            self._has_lapsed = True
            for member in list(self.members.values()):
                if member.has_begun:
                    self._end(member, member.doubt or self.late_reason, is_working=True)
        while self._alarms and self._alarms[0][0] <= now:
            moment, number = heapq.heappop(self._alarms)
            due = self.members.get(number)
            if not due or due.alarm != moment:
                continue
            if due.end:
                self._free(due)
            elif due.has_begun:
                self._end(due, due.doubt, is_working=True)
            else:
                # An outage must not look like a busy latch.
                self._end(due, "unavailable" if due.is_cut_off or self.is_in_doubt(now) else "busy")

    def _set_alarm(self, member: Member, moment: float) -> None:
        member.alarm = moment
        if len(self._alarms) > 2 * len(self.members) + 64:
            self._alarms = sorted((one.alarm, one.number) for one in self.members.values() if one.alarm < math.inf)
        elif moment < math.inf:
            heapq.heappush(self._alarms, (moment, member.number))

    # The program

    def join(self, now: float, limit: float, has_interval: bool = False, size: int = 1) -> Member:
        """`limit` is the end of the wait. With an interval only the cluster knows whether a term began by then."""
        self.advance(now)
        member = Member(self._last_number + 1, limit, ATTEMPT if has_interval else self.wait_delay, size)
        self._last_number += size
        if self.is_over:
            member.end = "ended"
        else:
            self.members[member.number] = member
            self._groups.update(dict.fromkeys(range(member.number + 1, member.number + size), member))
        return member

    def give_up(self, now: float, member: Member, reason: str) -> None:
        """Ends a participation whose work may still run."""
        self.advance(now)
        self._end(member, reason, is_working=member.has_begun)

    def release(self, now: float, member: Member) -> None:
        """The work has ended, or the program waits no longer."""
        self.advance(now)
        self._end(member, "released")
        self._free(member)

    def finish(self, now: float, reason: str) -> None:
        """Ends the lease here. No message may name it any more, because another cluster may have given its id away."""
        self.advance(now)
        self.is_over = True
        for member in list(self.members.values()):
            self._end(member, reason, is_gone=True)
            self._forget(member)

    # Acquire and Release

    def ask(self, now: float, member: Member) -> int:
        """An Acquire is sent. Its answers must come with the result."""
        self.advance(now)
        member.asks += 1
        return member.doubts

    def place(self, now: float, member: Member, doubts: int, place: Place) -> None:
        self.advance(now)
        if member.end:
            return
        if place.state in ("busy", "skipped"):
            return self._end(member, place.state, is_gone=True)
        if place.state == "out":
            reason = place.cause if place.cause in _GONE else "denied" if member.doubt == "denied" else "ended"
            # A withdrawn grant is reported as out, but keeps the latch until its release.
            return self._put_out(member, reason if member.is_placed else "used-up")
        if place.log_index < member.index:
            return
        if not member.is_placed:
            self._set_alarm(member, max(member.limit, now) + member.delay)
        member.is_placed, member.is_cut_off, member.index = True, False, place.log_index
        token, is_fresh = place.token if place.state == "holding" else 0, place.log_index > self._stale_index
        if not member.has_begun:
            member.token = token if is_fresh and token > member.passed_on else 0
            self._begin(now, member)
        elif token != member.token:
            self._end(member, "handed-over", is_working=member.is_group)
        elif doubts == member.doubts and is_fresh:
            # Only a request that was sent after the news can confirm the grant.
            member.doubt, member.cap, member.alarm = "", math.inf, math.inf

    def fail(self, now: float, member: Member, reason: str, is_final: bool) -> None:
        """An Acquire has failed. It must be repeated unless this ends the member."""
        if reason == "unknown-session":
            return self.finish(now, "ended")
        self.advance(now)
        if member.end or member.token:
            return
        member.is_cut_off = True
        if is_final or reason in _NOTHING_DONE:
            member.asks -= 1
        # With a place to keep, any other refusal may come from a proxy.
        if is_final and (not member.is_placed or reason == "denied"):
            self._end(member, reason or "refused")

    def released(self, now: float, member: Member) -> None:
        self.advance(now)
        self._forget(member)

    def _begin(self, now: float, member: Member) -> None:
        if member.token and now < self.deadline - self.lead:
            member.has_begun, member.alarm = True, math.inf
            self.changed.append(member)

    def _end(self, member: Member, reason: str, is_working: bool = False, is_gone: bool = False) -> None:
        if member.end:
            return
        member.cap, member.end = self.deadline_of(member), reason
        self.changed.append(member)
        if is_gone or not (member.is_placed or member.asks):
            self._forget(member)
        elif is_working:
            # The work keeps the latch for as long as it would if the program had died.
            self._set_alarm(member, self.confirmed + self.ttl)
        else:
            self._free(member)

    def _put_out(self, member: Member, reason: str) -> None:
        """Ends a member that the cluster may keep until its release."""
        self._end(member, reason, is_working=member.has_begun)

    def _free(self, member: Member) -> None:
        if member.number in self.members and not member.must_release:
            member.must_release, member.alarm = True, math.inf
            self.changed.append(member)

    def _forget(self, member: Member) -> None:
        if self.members.pop(member.number, None):
            member.must_release = False
            for number in range(member.number + 1, member.number + member.size):
                del self._groups[number]
            self.changed.append(member)

    # Renewals and losses

    def beat(self, now: float, number: int) -> None:
        """A try of a renewal is sent."""
        self.advance(now)
        self.race.sent(number, now)

    def renewed(self, now: float, number: int, sent: float, state: str, valid: float = 0) -> None:
        """Applies the answer to a try. `news` must get the losses in it before.

        `state` is `alive`, `jeopardy`, `lost`, `omitted` by a release without leases, or `broken`.
        """
        self.advance(now)
        # A release without leases will never report the end of this one.
        if state == "lost" or (state == "omitted" and now >= self.deadline):
            return self.finish(now, "ended")
        if state != "alive":
            self._is_doubted |= state == "jeopardy" and sent > self.confirmed
            return self.race.failed(number)
        self.race.confirmed(number, now)
        self._confirm(sent, valid)
        if self._has_lapsed and now < self.deadline - self.lead:
            self._has_lapsed = False
            for member in self.members.values():
                if not member.end:
                    self._begin(now, member)

    def _confirm(self, sent: float, valid: float) -> None:
        """Counts from the sending of the request, because the cluster begins to count later."""
        valid = min(valid, self.ttl)
        # The clocks of two machines do not run at the same rate.
        self.deadline = max(self.deadline, sent + valid - max(valid / 1000, 0.001))
        if sent >= self.confirmed:
            self.confirmed, self._is_doubted = sent, False

    def news(self, now: float, count: int, index: int, losses: Sequence[Loss], drains: Sequence[Drain] = ()) -> None:
        """Applies each loss once, although renewals and the watch both report it. It may come before its grant."""
        self.advance(now)
        for drain in drains:
            if member := self.living(drain.number):
                before = member.drain
                member.drains[member.drain_key(drain.token)] = drain.kind
                if member.drain != before:
                    self.changed.append(member)
                # A group that still waits has no work, so it gives way at once.
                if member.is_group and member.is_placed and not member.has_begun and drain.kind in DRAIN_ENDS:
                    self._put_out(member, DRAIN_ENDS[drain.kind])
        unknown = count - self.known_losses
        if unknown <= 0:
            return
        self.known_losses = count
        withdrawn = []
        for loss in losses[-unknown:]:
            member = self.living(loss.number)
            if member and member.is_group and loss.cause == "expired":
                # The loss that has caused this one may follow, and it has the better reason.
                withdrawn.append((member, loss))
            elif member:
                self._lose(member, loss)
        for member, loss in withdrawn:
            self._lose(member, loss)
        if unknown > len(losses):
            self._stale_index = max(self._stale_index, index)
            for member in self.members.values():
                if member.end or member.index > index:
                    continue
                if member.has_begun:
                    self._doubt(member, "unconfirmed")
                else:
                    self._take_token(member, "")

    def living(self, number: int) -> Member | None:
        member = self.members.get(number) or self._groups.get(number)
        return member if member and not member.end else None

    def _lose(self, member: Member, loss: Loss) -> None:
        if loss.cause == "expired" and member.drains.get(member.drain_key(loss.token)) == "preemption":
            self._put_out(member, "preempted")
        elif loss.cause == "handed-over" and not member.is_group:
            member.passed_on = max(member.passed_on, loss.token)
            if member.token <= loss.token:
                self._take_token(member, "handed-over")
        elif loss.cause == "expired" and member.has_begun and not member.is_group:
            self._doubt(member, "denied")
        else:
            reason = "denied" if loss.cause == "expired" else loss.cause or "ended"
            # An unknown cause may have left the latch with its holder. The other latches of a group are only withdrawn.
            self._end(member, reason, is_working=member.has_begun, is_gone=reason in _GONE and not member.is_group)

    def shows(self, now: float, member: Member, token: int, index: int, cause: str) -> None:
        """Applies the token in the renewal of a session, which stands in for a lease at cluster version 1."""
        self.advance(now)
        if not token:
            # The report of a grant that is over may still be on its way.
            self._stale_index = max(self._stale_index, index)
        if not member.end and index >= member.index and token != member.token:
            self._take_token(member, "handed-over" if token else cause)

    def _take_token(self, member: Member, reason: str) -> None:
        """Ends a grant. If it has not begun, the member asks again."""
        if member.has_begun:
            self._end(member, reason)
        elif member.token:
            member.token = 0
            self.changed.append(member)

    def _doubt(self, member: Member, reason: str) -> None:
        """Keeps the present deadline of a grant until a node confirms its token."""
        member.cap, member.doubt, member.doubts = self.deadline_of(member), reason, member.doubts + 1
        self._set_alarm(member, member.cap - self.lead)
        self.changed.append(member)
