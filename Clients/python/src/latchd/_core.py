"""The work of one client, for threads and asyncio alike. All of it runs in the package's thread."""

import asyncio
import functools
import logging
import math
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from google.protobuf.message import Message

from . import _calls
from ._connection import Method
from ._errors import (
    NO_MODES,
    UNIMPLEMENTED,
    Denied,
    Failure,
    GrantLost,
    LatchError,
    MixedClusters,
    Refused,
    Skipped,
    Unavailable,
)
from ._hosts import chance
from ._jobs import Job, Starts
from ._lease import Lease
from ._nodes import Nodes
from ._participant import Participant, busy
from ._retry import Retry
from ._rules import ATTEMPT, Rejoin, may_be_own_term
from ._runtime import Runtime, fulfil, has_result, now
from ._session import Session
from ._settings import Settings, Wish
from ._state import LatchState, state_of
from .v1 import cluster_pb2
from .v1 import latch_pb2 as wire

T = TypeVar("T")

# The time after which a cluster without leases is asked again: its upgrade may be finished.
_LEVEL_1_TIME = 5.0
_MOST_IDLE_LEASES = 16
# The longest delay of `close` by a cluster that does not answer.
_CLOSE_TIME = 1.0
# The same for `release`. It leaves time to ask a second node.
_RELEASE_TIME = 2 * ATTEMPT
#: A wait without a limit is logged after this time, but only once in a minute for each latch.
LONG_WAIT = 10.0
_KEPT_FOR_BLOCK = (
    "the client is closed, but keeps the latch %r, taken at %s, until its work has ended in %s. Let that work end when"
    " grant.valid is false"
)
_KEPT_FOR_TTL = (
    "the client is closed, but the latch %r, taken at %s, stays held for its TTL: %s has not released it. Release it"
    " first, or use a `with` block"
)
_KEPT_AT_EXIT = (
    "the program exits, but the latch %r, taken at %s, stays held for its TTL: its work has not ended in %s. End that"
    " work, and wait for it before the exit"
)
# The newest grant of each latch and caller in this process, whichever client has it.
_grants: weakref.WeakValueDictionary[tuple[str, str, int], Participant] = weakref.WeakValueDictionary()


def give_back(one: Participant | None) -> None:
    """Releases a grant that came for a caller who had given up."""
    if one:
        one.is_finished = False
        one.driver.release(one)


class Core:
    def __init__(self, runtime: Runtime, settings: Settings) -> None:
        self.runtime = runtime
        self.nodes = Nodes(runtime, settings, self._end_leases)
        self._starts = Starts(runtime.loop, settings.timeout)
        self._leases: set[Lease] = set()
        #: The lease for new participants, and the call that asks for one, by TTL.
        self._newest: dict[float, Lease] = {}
        self._granting: dict[float, asyncio.Task[Lease]] = {}
        self._level_1_until = 0.0
        self._logged_waits: set[tuple[str, int]] = set()
        self._tasks: set[asyncio.Task[Any]] = set()
        self._closing: asyncio.Task[None] | None = None
        self._is_dropped = self._is_exiting = False
        runtime.post(None, runtime.tenants.add, self)

    def job(self, work: Callable[..., Coroutine[Any, Any, T]], *arguments: object, undo: Any = None) -> Job[T]:
        """Any thread may make a job."""
        start = functools.partial(Core.start, self, work, *arguments)
        return Job(self.runtime, self.runtime.loop.calls, start, undo, self._starts)

    def take_job(self, wish: Wish) -> Job[Participant]:
        return self.job(Core.take, self, wish, undo=give_back)

    def turn_job(self, wish: Wish, rejoin: Rejoin, last: Participant | None) -> Job[Participant]:
        """An election may pause for long, so it takes no turn among the starts."""
        start = functools.partial(self.start, self.take_turn, wish, rejoin, last)
        return Job(self.runtime, self.runtime.loop.calls, start, give_back)

    def start(self, work: Callable[..., Coroutine[Any, Any, T]], *arguments: object) -> asyncio.Task[T]:
        return self.spawn(work(*arguments))

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a task that ends with the client."""
        task = self.runtime.spawn(work, self.runtime.loop.calls, self._tasks)
        if self._closing:
            task.cancel()
        return task

    def _retry(self) -> Retry:
        return Retry(self.nodes, self.nodes.calls, self.nodes.settings.timeout)

    # Taking part

    async def take(self, wish: Wish, level: int = logging.WARNING) -> Participant:
        """Waits for a grant. `level` is that of the line about a long wait."""
        keys = [(wish.latch.namespace, name, wish.caller) for name in wish.names]
        timer: asyncio.TimerHandle | None = None

        def on_wait() -> None:
            nonlocal timer
            self._starts.leave(asyncio.current_task())
            if timer or wish.timeout < math.inf:
                return
            timer = self.runtime.loop.call_later(LONG_WAIT, self._log_wait, wish, level)
            if (own := _grants.get((wish.latch.namespace, wish.awaited, wish.caller))) and not own.fault():
                text = "%s waits for the latch %r, which the same thread or task has taken at %s"
                self.runtime.log.warning(text, wish.site, wish.awaited, own.wish.site)

        try:
            one = await self._take(wish, on_wait)
            for key in keys:
                _grants[key] = one
            return one
        finally:
            if timer:
                timer.cancel()

    def _log_wait(self, wish: Wish, level: int) -> None:
        if (key := (wish.awaited, level)) not in self._logged_waits:
            self._logged_waits.add(key)
            self.runtime.loop.call_later(60, self._logged_waits.discard, key)
            cause = f"{wish.holder!r} holds it" if wish.holder else "no node has named its holder"
            text = "%s has waited %g s for the latch %r, and has no timeout: %s"
            self.runtime.log.log(level, text, wish.site, LONG_WAIT, wish.awaited, wish.pause or cause)

    async def _take(self, wish: Wish, on_wait: Callable[[], None]) -> Participant:
        """Joins again if the place is lost before the grant."""
        began, rejoin = now(), None
        limit = began + wish.timeout
        while True:
            try:
                lease = self._newest.get(wish.ttl)
                if not lease or not lease.rules.admits(now()) or not self.nodes.is_settled:
                    lease = await self._lease_for(wish)
                return await lease.take(wish, limit, on_wait)
            except Skipped as skipped:
                if rejoin and may_be_own_term(skipped.since_last_term, now() - began):
                    message = f"{skipped}, perhaps by this call, whose answer was lost. No work ran under it here"
                    raise Unavailable(message, "outcome-unknown") from None
                raise
            except GrantLost as lost:
                if wish.mode.also and lost.reason in ("preempted", "handed-over") and now() >= limit:
                    raise busy(wish) from None
                # Even a try is repeated once, because it may have met a lease that was over.
                if rejoin and now() >= limit:
                    raise Unavailable(f"the place in the queue was lost: {lost}", lost.reason) from None
                rejoin = rejoin or Rejoin()
                pause = rejoin.pause(now(), lost.reason, chance())
                if lost.reason == "evicted" and now() + pause > limit:
                    raise busy(wish) from None
                on_wait()
                await asyncio.sleep(min(pause, max(limit - now(), 0.1)))

    async def take_turn(self, wish: Wish, rejoin: Rejoin, last: Participant | None) -> Participant:
        """The next grant of an election, which outlasts every outage. `last` is released already."""
        if last and last.error and last.error.reason != "released":
            await asyncio.sleep(rejoin.pause(now(), last.error.reason, chance()))
        elif last and (kind := last.member.drain):
            self.runtime.log.log(logging.INFO, "the election of %r has stepped down (%s)", wish.latch.name, kind)
            await asyncio.sleep(rejoin.pause(now(), "evicted" if kind == "eviction" else "", chance()))
        wish.steps_down = True
        while True:
            try:
                # A candidate is meant to wait.
                return await self.take(wish, logging.INFO)
            except Skipped as skipped:
                rest = wish.min_interval_ms / 1000 - skipped.since_last_term
                self.runtime.log.log(logging.INFO, "the election waits for %g s: %s", rest, str(skipped))
                await asyncio.sleep(rest)
            except (Unavailable, MixedClusters) as error:
                if isinstance(error, MixedClusters) and error.reason != "passing":
                    raise
                self.runtime.log.warning("the election of %r tries again: %s", wish.latch.name, str(error))
            await asyncio.sleep(rejoin.pause(now(), "", chance()))

    def release(self, one: Participant | None) -> asyncio.Future[None]:
        """The result waits a while for the cluster's answer. The release goes on without it."""
        loop = self.runtime.loop
        done: asyncio.Future[None] = loop.create_future()

        def end(*_: object) -> None:
            timer.cancel()
            if one and one.is_logged:
                one.is_logged = False
                self.runtime.spawn(self.runtime.flush_log(), loop.releases).add_done_callback(end)
            else:
                fulfil(done)
                self.go_on_closing()

        timer = loop.call_later(_RELEASE_TIME, end)
        if one:
            one.driver.release(one)
        if one and one.releasing and not one.releasing.done():
            one.releasing.add_done_callback(end, context=loop.releases.context)
        else:
            end()
        return done

    async def _lease_for(self, wish: Wish) -> Lease:
        retry = self._retry()
        while not await retry.next():
            await retry.pause()
        if (lease := self._newest.get(wish.ttl)) and lease.rules.admits(now()):
            return lease
        needs_lease = wish.slots > 1 or wish.min_interval_ms > 0 or wish.has_mode
        if needs_lease or now() >= self._level_1_until:
            if wish.ttl not in self._granting:
                task = self._granting[wish.ttl] = self.runtime.spawn(self._grant_lease(wish.ttl), None, self._tasks)
                task.add_done_callback(has_result)
            try:
                return await asyncio.shield(self._granting[wish.ttl])
            except Refused as error:
                if wish.has_mode and error.reason == "upgrade-needed":
                    raise Refused(NO_MODES, error.reason) from None
                # The denial of a session names the latch, and the command that gives the right.
                if needs_lease or not (error.reason == "upgrade-needed" or isinstance(error, Denied)):
                    raise
        request = wire.OpenSessionRequest(latch=wish.latch, ttl_ms=round(wish.ttl * 1000))
        opened, sent = await self._open(self._retry(), _calls.OPEN_SESSION, request)
        session = Session(self.nodes, opened, wish.ttl, sent, self._forget)
        self._leases.add(session)
        return session

    async def _grant_lease(self, ttl: float) -> Lease:
        retry = Retry(self.nodes, None, self.nodes.settings.timeout)
        request = wire.GrantLeaseRequest(ttl_ms=round(ttl * 1000))
        try:
            with retry:
                granted, sent = await self._open(retry, _calls.GRANT_LEASE, request)
        finally:
            del self._granting[ttl]
        idle = sorted((one for one in self._leases if not one.participants), key=lambda one: -one.last_use)
        for lease in idle[_MOST_IDLE_LEASES:]:
            # It ends at its next look at the clock.
            lease.last_use = -math.inf
        lease = self._newest[ttl] = Lease(self.nodes, granted, ttl, sent, self._forget)
        self._leases.add(lease)
        return lease

    async def _open(self, retry: Retry, method: Method[T], request: Message) -> tuple[T, float]:
        """Returns the answer, and when its request was sent. If an answer is lost, that lease expires unused."""
        while True:
            with await retry.attempt(lambda: (method, request)) as call:
                try:
                    answer = await call.read(retry.patience)
                    if retry.era == self.nodes.era:
                        return answer, call.began
                except Failure as failure:
                    if failure.reason in ("upgrade-needed", UNIMPLEMENTED) and method is _calls.GRANT_LEASE:
                        self._level_1_until = now() + _LEVEL_1_TIME
                        message = f"slots and min_interval need level 2 (latchctl upgrade --finish): {failure}"
                        raise Refused(message, "upgrade-needed") from None
                    retry.note(call, failure)

    def _forget(self, lease: Lease) -> None:
        self._leases.discard(lease)
        if self._newest.get(lease.ttl) is lease:
            del self._newest[lease.ttl]
        if self._is_dropped:
            self.drop()

    def _end_leases(self, error: LatchError) -> None:
        for lease in list(self._leases):
            lease.finish(error)

    async def ask(self, method: Method[T], request: Message) -> T:
        """Makes a call that may be repeated."""
        return await self._retry().ask(method, request)

    # Reading

    async def get(self, latch: wire.LatchName) -> LatchState:
        request = cluster_pb2.GetLatchRequest(namespace=latch.namespace, name=latch.name)
        try:
            return state_of((await self.ask(_calls.GET_LATCH, request)).latch.state)
        except Refused as error:
            if error.reason != "no-such-latch":
                raise
        return LatchState()

    async def observe(self, latch: wire.LatchName, show: Callable[[LatchState], None]) -> None:
        retry = self._retry()
        index = era = failures = 0

        def request() -> tuple[Method[wire.ObserveResponse], Message]:
            after = index if era == retry.era else 0
            return _calls.OBSERVE, wire.ObserveRequest(latch=latch, after_index=after, heartbeat_ms=1000)

        while True:
            with await retry.attempt(request) as call:
                try:
                    response = await call.read(retry.patience)
                    while True:
                        retry.note_answer()
                        index, era, failures = response.index, retry.era, 0
                        show(state_of(response.state))
                        response = await call.read(3)
                except Failure as failure:
                    retry.note(call, failure)
            failures += retry.is_failing
            if retry.is_failing and failures == len(self.nodes.order) + 1:
                text = "the observed state of %r may be out of date: %s"
                self.runtime.log.warning(text, latch.name, str(retry.error()))

    # The end

    def drop(self) -> None:
        """Nothing refers to the client. It closes when its last latch is released."""
        self._is_dropped = True
        if not any(lease.participants for lease in self._leases):
            self.runtime.spawn(self.close())

    def go_on_closing(self) -> None:
        """Some work has ended, for which the end of the client may have waited."""
        if self._closing:
            self.runtime.spawn(self.close())
        elif self._is_dropped:
            self.drop()

    async def close(self) -> None:
        """The connections stay while a block runs, so each later release calls this again."""
        self._closing = self.runtime.spawn(self._close(self._closing))
        await asyncio.shield(self._closing)

    def note_exit(self) -> None:
        self._is_exiting = True
        self._log_kept(_KEPT_AT_EXIT, True)

    def _log_kept(self, text: str, of_blocks: bool) -> None:
        for one in (one for lease in self._leases for one in lease.participants.values()):
            if one.worker and not one.member.end and one.is_running_block == of_blocks:
                worker = f"the step {', '.join(one.steps)}" if one.steps else one.worker
                self.runtime.log.warning(text, one.wish.latch.name, one.wish.site, worker)

    async def _close(self, earlier: asyncio.Task[None] | None) -> None:
        if earlier:
            await earlier
            if self not in self.runtime.tenants:
                return
        for task in self._tasks:
            task.cancel()
        # A program may take a latch without a block for all of its life.
        if not self._is_exiting:
            self._log_kept(_KEPT_FOR_TTL, False)
        await asyncio.gather(*(lease.close(_CLOSE_TIME) for lease in list(self._leases)))
        if self._leases:
            if not earlier:
                self.runtime.loop.call_later(LONG_WAIT, self._log_kept, _KEPT_FOR_BLOCK, True)
            return await self.runtime.flush_log()
        self.nodes.close()
        await self.runtime.flush_log()
        self.runtime.tenants.discard(self)


class Observer:
    """Keeps the newest state of a latch for a reader that may be slow."""

    def __init__(self, core: Core, latch: wire.LatchName) -> None:
        self._core, self._latch = core, latch
        self._task: asyncio.Task[None] | None = None
        self._newest: LatchState | None = None
        self._given: LatchState | None = None
        self._changed = asyncio.Event()

    def next(self) -> Job[LatchState]:
        """Any thread may call this."""
        return Job(self._core.runtime, self._core.runtime.loop.calls, functools.partial(self._core.start, self._next))

    async def _next(self) -> LatchState:
        if not self._task:
            self._task = self._core.spawn(self._core.observe(self._latch, self._show))
            self._task.add_done_callback(has_result)
            self._task.add_done_callback(lambda _: self._changed.set())
        while self._newest is None or self._newest == self._given:
            if self._task.done():
                self._task.result()
            self._changed.clear()
            await self._changed.wait()
        self._given = self._newest
        return self._given

    def stop(self) -> None:
        """Any thread may call this."""
        self._core.runtime.post(self._core.runtime.loop.calls, lambda: self._task and self._task.cancel())

    def _show(self, state: LatchState) -> None:
        self._newest = state
        self._changed.set()
