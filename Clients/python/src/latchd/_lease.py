"""Carries out the rules of one lease: it makes the calls, sets the timer, and tells the program.

All of it runs in the package's thread.
"""

import asyncio
import contextlib
import logging
import math
from collections.abc import Callable, Coroutine
from typing import Any

from google.protobuf.message import Message

from . import _calls
from ._calls import CAUSES, DRAINS, LIVES, PLACES, Gate
from ._connection import Call, Method
from ._errors import NO_MODES, UNIMPLEMENTED, Failure, GrantLost, LatchError, Refused, Skipped, Unavailable
from ._member import Drain, Loss, Place
from ._nodes import Nodes
from ._participant import LOSS, Participant, busy, loss
from ._renewer import Renewer
from ._retry import PATIENCE, Retry
from ._rules import ATTEMPT, LeaseRules
from ._runtime import Lane, fulfil, now
from ._settings import Wish
from ._ticket import Ticket
from .v1 import latch_pb2 as wire

# The wait of the loop stands still while the machine sleeps, so no timer of a deadline is longer than this.
_LONGEST_TICK = 0.25


class Lease:
    """Participants with one TTL share a lease. `forget` is called at its end."""

    def __init__(
        self, nodes: Nodes, granted: wire.GrantLeaseResponse, ttl: float, sent: float, forget: Callable[["Lease"], None]
    ) -> None:
        self.nodes, self.runtime, self.id, self.ttl, self._forget = nodes, nodes.runtime, granted.lease_id, ttl, forget
        self.rules = LeaseRules(ttl, sent, granted.valid_for_ms / 1000)
        #: Those that `rules.members` has.
        self.participants: dict[int, Participant] = {}
        self.last_use = now()
        #: The error for all that the end of the lease ends.
        self._farewell: LatchError | None = None
        self._ticket = Ticket(self.runtime, granted.ticket)
        self._is_stopped = False
        self._tasks: set[asyncio.Task[Any]] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._renewer = Renewer(nodes, self.rules, self._tasks, self.beat, self.renewed)
        self.spawn(self._keep_alive(), self.runtime.loop.renewals)
        self._start()

    def _start(self) -> None:
        # Waiters may have filled a proxy by the first renewal.
        self._renewer.long_stream()
        self.spawn(self._watch())

    def spawn(self, work: Coroutine[Any, Any, Any], lane: Lane | None = None) -> asyncio.Task[Any]:
        """Starts a task that ends with the lease."""
        return self.runtime.spawn(work, lane, self._tasks)

    def _check(self) -> None:
        if self.rules.is_over:
            raise loss("ended")

    def _retry(self, gate: Gate | None, timeout: float, check: Callable[[], None] | None = None) -> Retry:
        return Retry(self.nodes, gate, timeout, check or self._check, min(1, max(self.ttl / 10, 0.05)))

    # What the rules decide

    def _obey(self) -> None:
        """Follows each input of the rules."""
        rules = self.rules
        while rules.changed:
            changed, rules.changed = rules.changed, []
            for member in changed:
                if one := self.participants.get(member.number):
                    self._notice(one)
        if rules.is_over:
            self._stop()
        elif (moment := rules.wake_at) < (self._timer.when() if self._timer else math.inf):
            if self._timer:
                self._timer.cancel()
            self._timer = self.runtime.loop.call_at(min(moment, now() + _LONGEST_TICK), self._tick)

    def _tick(self) -> None:
        self._timer = None
        self.rules.advance(now())
        self._obey()

    def _notice(self, one: Participant) -> None:
        member, loop = one.member, self.runtime.loop
        if one.change:
            fulfil(one.change)
        one.signal_drain()
        if member.end and not one.is_told:
            one.is_told = True
            if member.has_begun:
                self._tell(one)
            if one.asking and one.asking is not asyncio.current_task():
                one.asking.cancel()
        if member.has_begun and member.must_ask and not one.asking:
            one.asking = self.spawn(self._confirm(one), loop.releases)
        if member.must_release and not one.releasing:
            one.releasing = self.spawn(self._release(one), loop.releases)
        if member.number not in self.rules.members:
            self._drop(one)

    def _tell(self, one: Participant) -> None:
        reason, wish = one.member.end, one.wish
        error = self._farewell if self._farewell and reason == self._farewell.reason else loss(reason)
        one.signal(error)
        if reason != "released":
            one.is_logged = True
            level = logging.INFO if reason == "closed" else logging.WARNING
            self.runtime.log.log(level, LOSS, wish.latch.name, one.member.token, wish.site, str(error))

    def _drop(self, one: Participant) -> None:
        del self.participants[one.member.number]
        self.last_use = now()

    # Taking a latch

    async def take(self, wish: Wish, limit: float, on_wait: Callable[[], None]) -> Participant:
        """Waits for a grant until `limit`. Raises `GrantLost` if the place is lost before.

        `on_wait` is called after each answer that has not ended the call.
        """
        self._check()
        member = self.rules.join(now(), limit, wish.min_interval_ms > 0, len(wish.names))
        one = self.participants[member.number] = Participant(self, self.runtime, self.rules, member, wish)
        retry = self._retry(self.nodes.calls, self.nodes.settings.timeout)
        task = one.asking = asyncio.current_task()
        assert task
        try:
            try:
                with retry:
                    while not member.has_begun and not member.end:
                        await self._wait(one, retry, on_wait)
            except asyncio.CancelledError:
                # The end of the member cancels the task, wherever it waits.
                if not one.is_told or task.uncancel():
                    raise
            finally:
                one.asking = None
            if not member.end:
                self._notice(one)
                return one
            error = self._error(one, retry)
        except BaseException:
            self.release(one)
            raise
        self.release(one)
        # The next try of this caller must not find its last one in the queue.
        if member.end == "busy" and one.releasing:
            await asyncio.wait([one.releasing], timeout=ATTEMPT)
        raise error

    def _error(self, one: Participant, retry: Retry) -> LatchError:
        reason = one.member.end
        if reason == "busy" and one.releasing and one.wish.min_interval_ms:
            return Unavailable("no node has ended the wait, so a term may have begun", "outcome-unknown")
        if reason == "unavailable":
            return retry.error() if retry.is_failing else Unavailable("no node has renewed the lease", "unreachable")
        return one.error or (busy(one.wish) if reason == "busy" else loss(reason))

    async def _wait(self, one: Participant, retry: Retry, on_wait: Callable[[], None]) -> None:
        """Makes one Acquire, or waits for the renewal that lets a reported grant begin."""
        member = one.member
        if not member.must_ask:
            on_wait()
            one.change = self.runtime.loop.create_future()
            return await one.change
        with await retry.attempt(lambda: self._request(one)) as call:
            doubts, patience = self.rules.ask(now(), member), retry.patience
            if member.is_placed:
                # Slow renewals keep the place, so its answer may be as slow.
                patience = max(patience, 2 * self.nodes.pool.round_trip)
            self._obey()
            try:
                while not member.end and self._follow(one, doubts, call, await call.read(patience)):
                    retry.note_answer()
                    on_wait()
                    patience = PATIENCE
            except Failure as failure:
                return self._fail(one, retry, call, failure)
        if member.end:
            # The wait may have ended before any answer. Its error then names the failures so far.
            return
        retry.note_answer()
        if member.must_ask:
            # The reported grant may be over already.
            on_wait()
            await asyncio.sleep(min(self.ttl / 20, 0.1))

    def _follow(self, one: Participant, doubts: int, call: Call[Any], response: Any) -> bool:
        """Applies a response. Returns whether the participant goes on waiting on this stream."""
        told, member = self._place(one, call, response), one.member
        if told.heartbeat or told.state not in PLACES:
            return True
        state = PLACES[told.state]
        one.note(told)
        place = Place(state, told.fencing_token, told.index, CAUSES.get(told.cause, ""))
        self.rules.place(now(), member, doubts, place)
        if member.end == "skipped":
            since = told.since_last_term_ms / 1000
            skipped = one.error = Skipped(f"a term of {one.wish.latch.name!r} began {since:g} s ago")
            skipped.since_last_term = since
        self._obey()
        return state == "queued"

    def _fail(self, one: Participant, retry: Retry, call: Call[Any], failure: Failure) -> None:
        if failure.reason == UNIMPLEMENTED and one.wish.has_mode:
            failure = Failure("upgrade-needed", f"{NO_MODES}: {failure}", Refused)
        self.rules.fail(now(), one.member, failure.reason, bool(failure.final))
        if failure.final and not one.member.has_begun and one.member.end == (failure.reason or "refused"):
            one.error = failure.final(str(failure), failure.reason)
        self._obey()
        if not one.member.end:
            retry.note(call, failure, may_end=False)

    def _request(self, one: Participant) -> tuple[Method[Any], Message]:
        method = _calls.ACQUIRE_IN_MODE if one.wish.has_mode else _calls.ACQUIRE
        request = one.wish.request(self.id, one.member.number, one.member.limit - now())
        return method._replace(is_vital=True) if one.member.has_begun else method, request

    def _place(self, one: Participant, call: Call[Any], response: Any) -> wire.AcquireResponse:
        place: wire.AcquireResponse = response
        call.is_done = not place.heartbeat and place.state != wire.ACQUIRE_STATE_QUEUED
        return place

    # Holding

    async def _confirm(self, one: Participant) -> None:
        """Repeats the Acquire of a grant that is in doubt."""
        retry = self._retry(self.nodes.releases, math.inf)
        # A late answer settles only the doubts from before its request.
        asks: dict[Call[Any], int] = {}
        try:
            with retry:
                while one.member.must_ask:
                    with await retry.attempt(lambda: self._request(one)) as call:
                        doubts = asks.setdefault(call, self.rules.ask(now(), one.member))
                        try:
                            self._follow(one, doubts, call, await call.read(retry.patience))
                        except Failure as failure:
                            self._fail(one, retry, call, failure)
                    if one.member.must_ask:
                        await asyncio.sleep(min(self.ttl / 20, 0.5))
        finally:
            one.asking = None

    async def publish(self, one: Participant, value: str) -> None:
        request = wire.PublishRequest(fencing_token=one.member.token, value=value, slot=one.slot)
        request.MergeFrom(self._owner(one))
        try:
            await self._retry(self.nodes.calls, self.nodes.settings.timeout, one.check).ask(_calls.PUBLISH, request)
        except Refused as error:
            if error.reason not in ("token-moved", "unknown-session", "no-such-latch"):
                raise
            one.error = one.fault() or GrantLost(str(error), "ended")
            self.give_up(one, "ended")
            one.check()

    def _owner(self, one: Participant) -> wire.PublishRequest:
        return wire.PublishRequest(lease_id=self.id, latch=one.wish.latch)

    def give_up(self, one: Participant, reason: str) -> None:
        self.rules.give_up(now(), one.member, reason)
        self._obey()

    def release(self, one: Participant) -> None:
        """Gives a place back in the background. Nothing else frees it while the lease lives."""
        self.rules.release(now(), one.member)
        self._obey()

    async def _release(self, one: Participant) -> None:
        while True:
            try:
                await self._retry(self.nodes.releases, math.inf).ask(*self._goodbye(one))
                break
            except LatchError:
                await asyncio.sleep(min(self.ttl / 10, 1))
        self.rules.released(now(), one.member)
        self._obey()

    # Renewals and losses

    async def _keep_alive(self) -> None:
        while self.participants or now() - self.last_use < min(max(3 * self.ttl, 1), 30):
            await self._renewer.step()
        await self.revoke(ATTEMPT)

    def beat(self, number: int, sent: float) -> wire.KeepAliveRequest:
        """Makes a try of a renewal. The timer follows what the passing of time changes here."""
        self.rules.beat(sent, number)
        return self._renewal(number)

    def renewed(self, number: int, sent: float, answer: wire.KeepAliveResponse | None) -> None:
        state, valid_ms = ("broken", 0) if answer is None else self._receive(answer)
        self.rules.renewed(now(), number, sent, state, valid_ms / 1000)
        self._obey()

    def _renewal(self, number: int) -> wire.KeepAliveRequest:
        renewal = wire.LeaseRenewal(lease_id=self.id, known_losses=self.rules.known_losses)
        return wire.KeepAliveRequest(sequence=number, leases=[renewal], steady=True)

    def _receive(self, answer: wire.KeepAliveResponse) -> tuple[str, int]:
        """Applies the news in an answer. Returns the state of the lease, and the milliseconds that it is valid for."""
        if not answer.leases:
            return "omitted", 0
        news = answer.leases[0]
        self._apply(news)
        return LIVES.get(news.state, "jeopardy"), news.valid_for_ms

    async def _watch(self) -> None:
        """Hears of a loss before the next renewal."""
        retry, rules = self._retry(None, math.inf), self.rules

        def request() -> tuple[Method[wire.LeaseState], Message]:
            return _calls.WATCH_LEASE, wire.WatchLeaseRequest(lease_id=self.id, known_losses=rules.known_losses)

        while not rules.is_over:
            with await retry.attempt(request) as call:
                try:
                    while (news := await call.read(PATIENCE)).state != wire.SESSION_STATE_LOST:
                        retry.note_answer()
                        self._apply(news)
                        self._obey()
                    self._apply(news)
                except Failure as failure:
                    if failure.reason != "unknown-session":
                        retry.note(call, failure, may_end=False)
                        continue
            self.finish(loss("ended"))

    def _apply(self, news: wire.LeaseState) -> None:
        losses = [Loss(one.request_id, one.fencing_token, CAUSES.get(one.cause, "")) for one in news.losses]
        drains = [Drain(one.request_id, one.fencing_token, DRAINS.get(one.kind, "unknown")) for one in news.drains]
        self.rules.news(now(), news.loss_count, news.index, losses, drains)
        for drain in news.drains:
            if member := self.rules.living(drain.request_id):
                self.participants[member.number].note_drain(drain)

    # The end

    def finish(self, error: LatchError) -> None:
        """Ends the lease here, without a message. The cluster ends it after its TTL."""
        self._farewell = self._farewell or error
        self.rules.finish(now(), error.reason)
        self._obey()

    def _stop(self) -> None:
        if self._is_stopped:
            return
        self._is_stopped = True
        self.nodes.pool.round_trip = 0.0
        for work in (self._timer, *self._tasks):
            if work and work is not asyncio.current_task():
                work.cancel()
        self._renewer.close()
        if self._farewell and self._farewell.reason != "ended":
            self._ticket.expire(self.ttl)
        else:
            self._ticket.end()
        self._forget(self)

    async def close(self, timeout: float) -> None:
        """Ends all grants for the program. The lease lives on while a block runs under it."""
        everyone = list(self.participants.values())
        if not any(one.is_running_block for one in everyone):
            return await self.revoke(timeout)
        for one in everyone:
            if one.is_running_block:
                one.signal(one.fault() or loss("closed"))
            else:
                self.give_up(one, "closed")
        if releases := [one.releasing for one in everyone if one.releasing]:
            await asyncio.wait(releases, timeout=timeout)

    async def revoke(self, timeout: float) -> None:
        """Ends the lease, and frees its latches. A grant that is not released stays until the TTL has passed."""
        if self.rules.is_over:
            return
        everyone, era = self.participants.values(), self.nodes.era
        done = [one for one in everyone if one.member.must_release or not one.member.has_begun]
        may_revoke = len(done) == len(everyone)
        # Only a Release can tell how the work has ended.
        releases: list[Participant] = [one for one in done if one.is_finished or one.exit_status or not may_revoke]
        if may_revoke and releases:
            timeout /= 2
        self.finish(loss("closed"))

        def check() -> None:
            if self.nodes.era != era:
                raise loss("ended")

        async def say(one: Participant | None) -> None:
            with contextlib.suppress(LatchError):
                await self._retry(self.nodes.releases, timeout, check).ask(*self._goodbye(one))
                if not one:
                    self._ticket.end()

        await asyncio.gather(*(self.runtime.spawn(say(one), self.runtime.loop.releases) for one in releases))
        if may_revoke:
            await self.runtime.spawn(say(None), self.runtime.loop.releases)

    def _goodbye(self, one: Participant | None) -> tuple[Method[Any], Message]:
        if one:
            request = wire.ReleaseRequest(lease_id=self.id, request_id=one.member.number, exit_status=one.exit_status)
            request.abandoned = not one.is_finished
            return _calls.RELEASE, request
        return _calls.REVOKE_LEASE, wire.RevokeLeaseRequest(lease_id=self.id)
