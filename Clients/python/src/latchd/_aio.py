"""The client for asyncio."""

import asyncio
import functools
import inspect
import logging
import sys
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterable
from contextlib import AbstractAsyncContextManager
from types import FrameType
from typing import Any, ParamSpec, Self, TypeVar

from ._base import BaseClient, BaseGrant
from ._core import Core, Observer
from ._errors import Busy, GrantLost
from ._guard import Guard
from ._hosts import caller
from ._locks import BaseLock, Entry
from ._participant import Participant, loss
from ._rules import Rejoin
from ._runtime import has_result, now
from ._settings import Seconds, Wish, modes
from ._signals import AsyncDraining
from ._state import LatchState
from ._steps import Step, Steps

P = ParamSpec("P")
T = TypeVar("T")

# These end only the wait for a release, which goes on.
_ENDS_OF_A_WAIT = asyncio.CancelledError, GeneratorExit
_KEPT = (
    "the release of the latch %r, taken at %s, waits for a step: %s. Let the step end when grant.valid is false. If it"
    " belongs to a helper that needs no latch, start that before the block, or with context=contextvars.Context()"
)
_CUT_OFF = (
    "the latch %r, taken at %s, stays held for its TTL: a task within the step %s was cancelled, and its work may go"
    " on. At a shutdown, cancel and await the block's task before all others"
)


class AsyncGrant(BaseGrant):
    """A held latch, within an `async with` block."""

    def __init__(self, core: Core, one: Participant) -> None:
        super().__init__(core, one)
        self._loop = asyncio.get_running_loop()
        self._steps = Steps(self._loop)

    @functools.cached_property
    def draining(self) -> asyncio.Event:
        """Set when an operator or a preemptor asks for the latch. The grant stays valid: finish the block."""
        return AsyncDraining(self, self._loop)

    async def publish(self, value: str) -> None:
        """Shows a text of up to 1,024 bytes to `get` and `observe`, until the latch changes hands."""
        await self._publishing(value).wait_async()

    async def step(self, awaitable: Awaitable[T]) -> T:
        """Awaits work that no cancellation can stop, such as a child process, and keeps the latch until its end.

        The work runs in a task of its own. A cancellation reaches only the caller, and the end of the block waits for
        the work. After a loss or the end of the block, this raises `GrantLost` and begins nothing.
        """
        if not inspect.isawaitable(awaitable):
            raise TypeError(f"step takes an awaitable, such as child.wait(), not {awaitable!r}")
        one, error = self._one, self._fault()
        # A block of a closed client still holds its latch, and so does a step whose block has ended.
        is_held = not error or (error.reason in ("closed", "released") and not one.rules.fault(one.member, now()))
        if not is_held or not (self._steps.is_open or self._steps.has_caller):
            if inspect.iscoroutine(awaitable):
                awaitable.close()
            one.check()
            raise loss("released")
        step = Step(awaitable, self._steps)
        one.steps.append(step.get_name())
        step.add_done_callback(self._end_step)
        await step.wait
        return step.result()

    def _end_step(self, step: Step[Any]) -> None:
        one, runtime = self._one, self._core.runtime
        if not self._steps.is_open and not has_result(step):
            one.is_finished = False
        error = step.exception() if step.wait.cancelled() and not step.cancelled() else None
        if error and not isinstance(error, GrantLost):
            text = "the step %s under the latch %r has failed, and nobody awaits it"
            runtime.log.log(logging.ERROR, text, step.get_name(), one.wish.latch.name, error=error)
        one.steps.remove(step.get_name())
        step.finish()
        if not one.is_block:
            runtime.post(runtime.loop.releases, self._core.go_on_closing)

    async def _begin(self) -> None:
        """The grant may have ended while the caller's loop was busy."""
        if not self.valid:
            await self._release(None)
            self.check()

    async def _release(self, kind: type[BaseException] | None) -> None:
        if self._waits_for_steps():
            # These need the loop, which may end with the block. A further cancellation ends only this wait.
            while kind is not GeneratorExit and not self._steps.has_caller and (steps := self._steps.explicit):
                await asyncio.wait([asyncio.wrap_future(step) for step in steps])
            if self._steps.names or self._is_cut_off:
                return
        if kind is GeneratorExit:
            # A coroutine that is being closed can await nothing.
            self._abandon()
        elif job := self._releasing():
            await job.wait_async()

    def _let_go(self) -> None:
        """Releases the grant after its last step, without waiting."""
        self._one.is_finished = bool(self._one.is_finished)
        if not self._waits_for_steps():
            self._abandon()

    def _waits_for_steps(self) -> bool:
        """Leaves the release to the last step, if any may still run."""
        one = self._one
        one.note_release()
        self._steps.close(bool(one.is_finished))
        if names := self._steps.names:
            one.worker = f"the step {', '.join(names)}"
            self._core.runtime.log.warning(_KEPT, one.wish.latch.name, one.wish.site, ", ".join(names))
        elif not self._is_cut_off:
            return False
        one.is_block = True
        one.signal(one.fault() or loss("released"))
        self._steps.then(self._abandon)
        return True

    @property
    def _is_cut_off(self) -> bool:
        return bool(self._steps.cut_off) and not self._one.is_finished

    def _give_back(self) -> asyncio.Future[None]:
        if not self._is_cut_off:
            return super()._give_back()
        one = self._one
        if not one.member.end:
            self._core.runtime.log.warning(_CUT_OFF, one.wish.latch.name, one.wish.site, self._steps.cut_off)
        one.is_block = False
        one.driver.give_up(one, "released")
        return self._core.release(None)


class _Hold:
    """One block under one grant."""

    def __init__(self, client: BaseClient, wish: Wish, turn: tuple[Rejoin, Participant | None] | None = None) -> None:
        """`turn` makes it a turn of an election."""
        self._client, self._wish, self._turn, self._is_used = client, wish, turn, False
        self.grant: AsyncGrant | None = None
        self.was_cancelled = False

    async def __aenter__(self) -> AsyncGrant:
        if self._is_used:
            raise RuntimeError("each block needs its own call of latch(); for a lock that many share, call lock()")
        core, self._is_used = self._client._core, True
        job = core.turn_job(self._wish, *self._turn) if self._turn else core.take_job(self._wish)
        try:
            grant = self.grant = AsyncGrant(core, await job.wait_async())
            await grant._begin()
            self._guard = Guard(grant._one)
            return grant
        except BaseException:
            self._is_used = self.grant is not None
            job.abort()
            raise

    async def __aexit__(self, kind: type[BaseException] | None, raised: object = None, *_: object) -> None:
        assert self.grant
        try:
            self.was_cancelled = self._guard.end(kind)
            self.grant._one.note_exit(raised)
            await self.grant._release(kind)
        except BaseException as interrupt:
            # A signal handler may raise anywhere, and that must not leave the latch held.
            if not isinstance(interrupt, _ENDS_OF_A_WAIT):
                self.grant._let_go()
            raise
        if self.was_cancelled:
            self.grant.check()


class AsyncLock(BaseLock[AsyncGrant]):
    """A latch that any number of blocks, functions and tasks take in turn. `AsyncClient.lock` makes it."""

    async def acquire(self, blocking: bool = True, timeout: Seconds | None = None) -> bool:
        """As `Lock.acquire`. A loss cancels only a block, so ask `grant` between the steps of the work."""
        try:
            await self._enter(self._wish(blocking, timeout), None)
        except Busy:
            return False
        return True

    async def release(self) -> None:
        """Gives back what the caller has acquired. Then it raises `GrantLost` if the latch was lost meanwhile."""
        await self._exit(None, None)

    async def __aenter__(self) -> AsyncGrant:
        return await self._enter(self._wish(True, None), sys._getframe(1))

    async def __aexit__(self, kind: type[BaseException] | None, raised: object = None, *_: object) -> None:
        await self._exit(sys._getframe(1), kind, raised)

    def __call__(self, function: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
        """Runs each call of a coroutine function under the lock."""
        if inspect.isasyncgenfunction(function) or inspect.isgeneratorfunction(function):
            raise TypeError(f"{function!r} is a generator; use `async with` around its loop")
        lock = self._around(function)

        @functools.wraps(function)
        async def run(*arguments: P.args, **keywords: P.kwargs) -> T:
            async with lock:
                return await function(*arguments, **keywords)

        return run

    async def _enter(self, wish: Wish, frame: FrameType | None) -> AsyncGrant:
        job = entry = None
        try:
            if not (grant := self._held_again()):
                core = self._client._core
                job = core.take_job(wish)
                grant = AsyncGrant(core, await job.wait_async())
                await grant._begin()
            self._entries.append(entry := Entry(caller(), grant, frame, frame and Guard(grant._one)))
            return grant
        except BaseException:
            if entry:
                self._drop(entry)
            if job:
                job.abort()
            raise

    async def _exit(self, frame: FrameType | None, kind: type[BaseException] | None, raised: object = None) -> None:
        entry, is_found = None, False
        try:
            entry, is_found = self._find(frame), True
            error, is_own = entry and entry.loss(), entry and entry.guard and entry.guard.end(kind)
            grants = self._leave(entry)
            if frame and entry and entry.grant in grants:
                entry.grant._one.note_exit(raised)
            # A cancellation may come during the wait, so the others go first.
            for grant in grants[1:]:
                grant._let_go()
            for grant in grants[:1]:
                await grant._release(kind)
        except BaseException as interrupt:
            if not isinstance(interrupt, _ENDS_OF_A_WAIT) and (entry := entry if is_found else self._find(frame)):
                for grant in self._leave(entry):
                    grant._let_go()
            raise
        if error and (is_own or kind is None):
            raise error


class AsyncClient(BaseClient):
    """A client of one cluster. It belongs to no event loop, and renews its latches while a loop is blocked."""

    def lock(
        self,
        name: str,
        *,
        timeout: Seconds | None = None,
        ttl: Seconds = 10,
        slots: int = 1,
        min_interval: Seconds = 0,
        participant: str | None = None,
        value: str = "",
        shared: bool = False,
        priority: int = 0,
        preempt: bool = False,
        drain: Seconds | None = None,
        also: Iterable[str] = (),
        preemptible: bool = True,
        reentrant: bool = False,
    ) -> AsyncLock:
        """Makes a lock for `async with` and for decorating coroutine functions. `Client.lock` describes it."""
        mode = modes(shared, priority, preempt, drain, also, preemptible)
        return AsyncLock(self, name, reentrant, timeout, (ttl, slots, min_interval, participant, value, mode))

    def latch(
        self,
        name: str,
        *,
        timeout: Seconds | None = None,
        ttl: Seconds = 10,
        slots: int = 1,
        min_interval: Seconds = 0,
        participant: str | None = None,
        value: str = "",
        shared: bool = False,
        priority: int = 0,
        preempt: bool = False,
        drain: Seconds | None = None,
        also: Iterable[str] = (),
        preemptible: bool = True,
    ) -> AbstractAsyncContextManager[AsyncGrant, None]:
        """Holds a latch within an `async with` block. `Client.latch` describes the arguments.

        A loss cancels the block, which then raises `GrantLost`. A task that is cancelled leaves the queue.
        """
        mode = modes(shared, priority, preempt, drain, also, preemptible)
        _, wish = self._core, Wish(self._latch(name), timeout, ttl, slots, min_interval, participant, value, mode)
        return _Hold(self, wish)

    async def elect(
        self,
        name: str,
        work: Callable[[AsyncGrant], Awaitable[T]],
        *,
        ttl: Seconds = 10,
        slots: int = 1,
        min_interval: Seconds = 0,
        participant: str | None = None,
        value: str = "",
        shared: bool = False,
        priority: int = 0,
        preempt: bool = False,
        drain: Seconds | None = None,
        also: Iterable[str] = (),
        preemptible: bool = True,
    ) -> T:
        """Runs `work` under each grant, and cancels it at a loss or a drain. It goes on through those and outages.

        When `work` raises, or returns under a valid grant without a drain, the latch is released, and this call does
        the same.
        """
        # Work that cannot start must disturb no holder.
        if not callable(work):
            raise TypeError(f"work must be a function that takes the grant, not {work!r}")
        mode = modes(shared, priority, preempt, drain, also, preemptible)
        wish = Wish(self._latch(name), None, ttl, slots, min_interval, participant, value, mode)
        rejoin, last = Rejoin(), None
        while True:
            hold = _Hold(self, wish, (rejoin, last))
            try:
                async with hold as grant:
                    result = await work(grant)
                    # Work that looks at its grant may see the loss before the cancellation comes.
                    grant.check()
                    if not grant._one.must_step_down:
                        return result
                last = grant._one
            except GrantLost:
                last = hold.grant._one if hold.grant else None
                if hold.was_cancelled and last and last.must_step_down:
                    continue
                # Otherwise the error belongs to another grant of `work`.
                if not last or not (error := last.fault()) or error.reason in ("released", "forked"):
                    raise

    async def get(self, name: str) -> LatchState:
        """Reads a latch. The answer contains every change that was acknowledged before the call."""
        core, latch = self._core, self._latch(name)
        return await core.job(core.get, latch).wait_async()

    async def observe(self, name: str) -> AsyncGenerator[LatchState, None]:
        """Yields the state of a latch now and after every change. A slow reader gets only the newest state."""
        observer = Observer(self._core, self._latch(name))
        try:
            while True:
                yield await observer.next().wait_async()
        finally:
            observer.stop()

    async def close(self) -> None:
        """Ends all waits and grants. A block that still runs keeps its latch until it and its steps have ended."""
        if job := self._closing():
            await job.wait_async()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
