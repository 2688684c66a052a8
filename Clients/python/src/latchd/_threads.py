"""The client for threads and greenlets."""

import asyncio
import contextlib
import functools
import inspect
import sys
import threading
import weakref
from collections.abc import Callable, Generator, Iterable, Iterator
from types import AsyncGeneratorType, CoroutineType, FrameType
from typing import Any, NoReturn, ParamSpec, Self, TypeVar, cast

from ._base import BaseClient, BaseGrant
from ._core import LONG_WAIT, Core, Observer, give_back
from ._errors import Busy, Closed, GrantLost, LatchError
from ._hosts import caller, caller_name, has_ended, thread
from ._jobs import Job, finale
from ._locks import BaseLock, Entry
from ._participant import Participant
from ._rules import DRAIN_ENDS, Rejoin
from ._runtime import now
from ._settings import Seconds, Wish, modes
from ._signals import Draining, Lost
from ._state import LatchState

P = ParamSpec("P")
T = TypeVar("T")

# Results whose work has not begun.
_LATER = CoroutineType, AsyncGeneratorType, contextlib.ContextDecorator, contextlib.AsyncContextDecorator


class Grant(BaseGrant):
    """A held latch. The end of its `with` block releases it. Any thread may use it, but only one block."""

    # Django would call the grant.
    do_not_call_in_templates = True

    def __init__(self, core: Core, one: Participant) -> None:
        super().__init__(core, one)
        self._entry = [None]
        self._knows_drain = self._is_out_of_time = False
        #: The threads and greenlets that have seen the drain. Only `check` can stop the others.
        self._warned: set[object] = set()
        #: Those that have called `check` before the first has seen it, and the time when it did.
        self._workers: weakref.WeakSet[object] = weakref.WeakSet()
        self._warned_at = 0.0

    @property
    def valid(self) -> bool:
        """Whether the work may go on, by the clock and without the network. Once false, it stays false.

        A drain ends the grant of an election when the program asks this or `lost`. In a thread that has asked,
        `check` passes for the time of the drain, so that the work can save its state.
        """
        if self._one.must_step_down:
            self._warned_at = self._warned_at or now()
            self._knows_drain = True
        if not (is_valid := super().valid) and self._knows_drain:
            self._warned.add(thread())
        return is_valid

    def check(self) -> None:
        """Raises `GrantLost` if the latch is not held, or if an election has used up the time of its drain.

        When `valid` or `lost` has told one thread of the drain, it also raises in each thread that has not seen that.
        A thread that only then begins to call it, as for a checkpoint, has half of the drain's remaining time.
        """
        one, me = self._one, thread()
        if not self._knows_drain:
            self._workers.add(me)
        may_save = me in self._warned or (me not in self._workers and now() < (self._warned_at + one.drain_end) / 2)
        self._is_out_of_time |= one.is_drain_over or now() >= one.drain_end
        if self._is_out_of_time or not may_save or super()._fault():
            super().check()

    def _fault(self) -> LatchError | None:
        one, error = self._one, super()._fault()
        if error or not one.must_step_down or not (self._knows_drain or one.is_drain_over):
            return error
        self._knows_drain, reason = True, DRAIN_ENDS.get(one.member.drain, "ended")
        return GrantLost("somebody has asked for the latch, so the election steps down", reason)

    @property
    def lost(self) -> threading.Event:
        """Set when the grant is no longer `valid`, for any reason, and before the deadline at the latest."""
        lost: threading.Event = vars(self).get("_lost") or vars(self).setdefault("_lost", Lost(self))
        return lost

    @property
    def draining(self) -> threading.Event:
        """Set when an operator or a preemptor asks for the latch. The grant stays valid: finish, and release it."""
        known = vars(self)
        event: threading.Event = known.get("_draining") or known.setdefault("_draining", Draining(self, self._warned))
        return event

    def publish(self, value: str) -> None:
        """Shows a text of up to 1,024 bytes to `get` and `observe`, until the latch changes hands."""
        self._publishing(value).wait()

    def release(self) -> None:
        """Gives the latch back. It never raises: if no node answers, the release goes on in the background."""
        if job := self._releasing():
            job.wait()

    def __enter__(self) -> Self:
        try:
            self._entry.pop()
        except IndexError:
            self.check()
            raise RuntimeError("the grant is in use; for a lock that many blocks share, call client.lock()") from None
        if self._fault():
            self.release()
            super().check()
        self._one.is_block, self._one.worker = True, caller_name()
        return self

    def __exit__(self, *raised: object) -> None:
        try:
            self._one.note_exit(raised[1] if raised[1:] else None)
            self.release()
        except BaseException:
            self._abandon()
            raise
        self._end_block(raised[0] if raised else None)

    def __call__(self, function: object) -> NoReturn:
        if self._entry and callable(function):
            self._one.is_finished = False
            self.release()
        raise TypeError("latch() takes the latch at once, so it is no decorator; use @client.lock(…)")


class Lock(BaseLock[Grant]):
    """A latch that any number of blocks, functions and threads take in turn. `Client.lock` makes it."""

    def acquire(self, blocking: bool = True, timeout: Seconds | None = None) -> bool:
        """Returns False if others held the latch for all of the timeout. None: the lock's timeout. -1: no limit.

        Prefer `with lock:`, which sees when and how the work ends.
        """
        try:
            self._enter(self._wish(blocking, timeout), None)
        except Busy:
            return False
        return True

    def release(self) -> None:
        """Gives back what the caller has acquired. Then it raises `GrantLost` if the latch was lost meanwhile."""
        self._exit(None, None)

    def __enter__(self) -> Grant:
        return self._enter(self._wish(True, None), sys._getframe(1))

    def __exit__(self, kind: type[BaseException] | None, raised: object = None, *_: object) -> None:
        self._exit(sys._getframe(1), kind, raised)

    def __call__(self, function: Callable[P, T]) -> Callable[P, T]:
        """Runs each call of a function under the lock. A generator holds it from its first step to its end."""
        refusal = f"the work of {function!r} would run after the release; use `with` in it, or the lock of AsyncClient"
        if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(refusal)
        # A wrapper such as `contextmanager` hides the kind of its function.
        hides_generator = inspect.isgeneratorfunction(inspect.unwrap(function))
        lock = self._around(function)

        def run(*arguments: P.args, **keywords: P.kwargs) -> T:
            with lock:
                result = function(*arguments, **keywords)
                if isinstance(result, _LATER) or (hides_generator and inspect.isgenerator(result)):
                    getattr(result, "close", bool)()
                    raise TypeError(refusal)
                return result

        def generate(*arguments: P.args, **keywords: P.kwargs) -> Generator[Any, Any, Any]:
            with lock:
                return (yield from cast(Generator[Any, Any, Any], function(*arguments, **keywords)))

        wrapper = generate if inspect.isgeneratorfunction(function) else run
        return cast(Callable[P, T], functools.wraps(function)(wrapper))

    def _enter(self, wish: Wish, frame: FrameType | None) -> Grant:
        core = self._client._core
        job, entry = core.take_job(wish), None
        try:
            grant = self._held_again() or Grant(core, job.wait()).__enter__()
            self._entries.append(entry := Entry(caller(), grant, frame))
            grant._one.is_block = any(one.frame for one in self._entries.copy() if one.grant is grant)
            return grant
        except BaseException:
            if entry:
                self._drop(entry)
            job.abort()
            raise

    def _exit(self, frame: FrameType | None, kind: type[BaseException] | None, raised: object = None) -> None:
        entry, is_found = None, False
        try:
            entry, is_found = self._find(frame), True
            error = entry and entry.loss()
            for grant in self._leave(entry):
                if frame and entry and grant is entry.grant:
                    grant._one.note_exit(raised)
                grant.release()
        except BaseException:
            # A signal handler may raise anywhere, and that must not leave the latch held.
            if entry := entry if is_found else self._find(frame):
                for grant in self._leave(entry):
                    grant._abandon()
            raise
        if error and kind is None:
            raise error


class Election:
    """An iterator of grants. Each step releases the grant before, and waits for the next one.

    It goes on through losses and outages, until `close` or the end of its `with` block. Without such a block, the
    end of a `for` loop closes it.
    """

    def __init__(self, client: "Client", wish: Wish) -> None:
        self._client, self._core, self._wish, self._rejoin = client, client._core, wish, Rejoin()
        self._is_closed = self._has_block = self._has_loop = False
        #: The newest grant, and the thread that works under it.
        self._grant: Grant | None = None
        self._worker: Any = None
        # Only the package's thread changes these.
        self._one: Participant | None = None
        self._turn: asyncio.Task[Participant | None] | None = None

    def __iter__(self) -> Iterator[Grant]:
        self._has_loop = True
        try:
            while grant := next(self, None):
                yield grant
        finally:
            self._has_loop = False
            if self._is_closed or not self._has_block:
                self._close(is_work_over=True)

    def __next__(self) -> Grant:
        core, self._worker = self._core, caller()
        try:
            if core.runtime.is_inherited:
                raise Closed("the election belongs to the parent process")
            if self._grant:
                self._grant.release()
            if one := Job(core.runtime, core.runtime.loop.calls, self._begin_turn, give_back).wait():
                grant = self._grant = Grant(core, one)
                one.is_block = self._has_block or self._has_loop
                if not self._is_closed:
                    return grant
                one.is_finished = False
                grant.release()
        except Closed:
            if not self._is_closed:
                raise
        raise StopIteration

    def close(self) -> None:
        """Ends the grant, or leaves the queue. A step that runs keeps the latch until the loop goes on, and ends."""
        # Even the worker's own thread may be in the middle of a step, as with a signal handler.
        self._close(is_work_over=not self._has_loop and not self._has_block and self._is_own_work())

    def __enter__(self) -> Self:
        self._has_block = True
        return self

    def __exit__(self, kind: object = None, raised: object = None, *_: object) -> None:
        self._has_block = False
        if self._grant and self._is_own_work():
            self._grant._one.note_exit(raised)
        self._close(is_work_over=self._is_own_work())

    def _is_own_work(self) -> bool:
        return self._worker is not None and (self._worker is caller() or has_ended(self._worker))

    def _close(self, is_work_over: bool) -> None:
        self._is_closed = True
        if job := finale(self._core.runtime, functools.partial(self._leave, is_work_over)):
            job.wait()

    def _begin_turn(self) -> asyncio.Task[Participant | None]:
        self._turn = self._core.spawn(self._take_turn())
        return self._turn

    async def _take_turn(self) -> Participant | None:
        if self._is_closed:
            return None
        self._one = await self._core.take_turn(self._wish, self._rejoin, self._one)
        return self._one

    def _leave(self, is_work_over: bool) -> asyncio.Future[None]:
        if self._turn:
            self._turn.cancel()
        if self._one and not is_work_over:
            self._one.signal(GrantLost("the election is closed", "released"))
            if not self._has_loop and not self._has_block:
                # No later step may come, so the work has the rest of the TTL.
                self._log_wait(self._one, "for its TTL, or ")
                self._one.driver.give_up(self._one, "released")
            self._core.runtime.loop.call_later(LONG_WAIT, self._log_wait, self._one)
        return self._core.release(self._one if is_work_over else None)

    def _log_wait(self, one: Participant, limit: str = "") -> None:
        if one.worker and not one.member.end:
            text = (
                "the election of %r at %s is closed, but keeps the latch %suntil its loop takes the next step in %s."
                " Let the work end when grant.lost is set, and go on with the loop or call grant.release()"
            )
            self._core.runtime.log.warning(text, self._wish.latch.name, self._wish.site, limit, one.worker)


class Client(BaseClient):
    """A client of one cluster. All threads of a process may share it, and a forked child may go on using it."""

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
    ) -> Lock:
        """Makes a lock for `with`, for decorating functions, and for `acquire` and `release`. It takes nothing yet.

        A block gets the grant, and raises `GrantLost` at its end if the latch was lost meanwhile.

        reentrant: whether the holder may take the lock again. The other arguments are those of `latch`.
        """
        mode = modes(shared, priority, preempt, drain, also, preemptible)
        return Lock(self, name, reentrant, timeout, (ttl, slots, min_interval, participant, value, mode))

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
    ) -> Grant:
        """Waits for a latch, and returns its grant. Two calls exclude each other, also in one thread.

        timeout: the longest wait for other holders, after which it raises `Busy`. None: no limit. 0: only try.
        ttl: how long the latch stays held after the last renewal, for example when this process dies.
        slots: how many may hold the latch at once. All its participants must name the same number.
        min_interval: raise `Skipped` if a term of the latch began less than this long ago.
        participant: the name that others see. Default: host name and process id.
        value: a text to publish with the grant.
        shared: hold as a reader, together with other readers. Any other participant holds alone.
        priority: wait before all of lower priority.
        preempt: also ask a holder of lower priority to drain. It gets the time `drain`, by default 30 s.
        also: further latches. The call gets all or none, and the loss of one ends all.
        preemptible: with False, no preemptor asks this holder to drain.
        """
        mode = modes(shared, priority, preempt, drain, also, preemptible)
        core, wish = self._core, Wish(self._latch(name), timeout, ttl, slots, min_interval, participant, value, mode)
        return Grant(core, core.take_job(wish).wait())

    def elect(
        self,
        name: str,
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
    ) -> Election:
        """Takes part in a latch for good. The arguments are those of `latch`, but it waits out a `min_interval`.

            with client.elect("scheduler") as election:
                for grant in election:
                    while not grant.lost.wait(1):
                        schedule(fence=grant.token)
        """
        mode = modes(shared, priority, preempt, drain, also, preemptible)
        return Election(self, Wish(self._latch(name), None, ttl, slots, min_interval, participant, value, mode))

    def get(self, name: str) -> LatchState:
        """Reads a latch. The answer contains every change that was acknowledged before the call."""
        core, latch = self._core, self._latch(name)
        return core.job(core.get, latch).wait()

    def observe(self, name: str) -> Generator[LatchState, None, None]:
        """Yields the state of a latch now and after every change. A slow reader gets only the newest state."""
        observer = Observer(self._core, self._latch(name))
        try:
            while True:
                yield observer.next().wait()
        finally:
            observer.stop()

    def close(self) -> None:
        """Ends all waits and grants. A running block keeps its latch until it ends, and any other grant for its TTL."""
        if job := self._closing():
            job.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
