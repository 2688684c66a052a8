"""The one thread in which all clients of a process work.

The thread has an event loop of its own, so a caller that blocks its loop or its hub delays no renewal. A forked child
has no such thread. It starts its own, and never touches the parent's sockets.
"""

import asyncio
import atexit
import collections
import contextlib
import contextvars
import errno
import functools
import logging
import math
import os
import select
import selectors
import sys
import time
from collections.abc import Callable, Coroutine
from typing import Any, Protocol, TypeVar

from ._hosts import Bell, Log, check_host, native, start_thread
from ._race import Turns
from ._way import Way

T = TypeVar("T")

# The clock must run while the machine sleeps. On Linux only CLOCK_BOOTTIME does. On macOS CLOCK_MONOTONIC does, which
# time.monotonic() does not use there. Windows has neither, and its time.monotonic() does.
_CLOCK = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
now: Callable[[], float] = time.monotonic if _CLOCK is None else functools.partial(time.clock_gettime, _CLOCK)

# The time that a lane of the program's work has in one turn of the loop.
_SLICE = 0.003
# The longest wait for the program's log handlers.
_LOG_TIME = 0.5
# The longest delay of the program's exit.
_EXIT_TIME = 2.0


class Lane:
    """Work that gets `seconds` of each turn. Its tasks are known by their context."""

    def __init__(self, seconds: float) -> None:
        self.context, self.seconds = contextvars.Context(), seconds
        self.backlog: collections.deque[tuple[Callable[..., object], tuple[object, ...]]] = collections.deque()


def _selector(way: Way) -> selectors.BaseSelector:
    # A forked child would share an epoll descriptor, but poll has none.
    base: Any = selectors.PollSelector if hasattr(select, "poll") else selectors.SelectSelector

    class Selector(base):  # type: ignore[misc]
        if hasattr(select, "poll"):
            _selector_cls = native("select", "poll")

        def select(self, timeout: float | None = None) -> Any:
            way.rest(timeout)
            events = super().select(timeout)
            # An answer that has come during a stop is read before a timer calls it late.
            if way.claim() and way.awaited and not events:
                events = super().select(0)
            return events

    return Selector()


class Loop(asyncio.SelectorEventLoop):
    """Runs the lanes in slices. Renewals and deadlines stand behind no other work, so they wait one turn at most."""

    def __init__(self) -> None:
        # In a starved process a slice holds one callback, and the timers and sockets of a turn bring many more.
        self.renewals, self.vital_writes = Lane(math.inf), Lane(math.inf)
        self.answers, self.releases, self.calls, self.writes = (Lane(_SLICE) for _ in range(4))
        lanes = self.renewals, self.answers, self.releases, self.calls, self.vital_writes, self.writes
        self._lanes = {id(lane.context): lane for lane in lanes}
        self._woken: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}
        self.way, self.turns = Way(now), Turns()
        #: When the lanes of this turn began.
        self.lanes_began = now()
        super().__init__(_selector(self.way))
        self.set_debug(False)
        self._dummy = asyncio.Handle(print, (), self)

    def time(self) -> float:
        return now()

    def call_soon(  # type: ignore[override]
        self, callback: Any, *arguments: Any, context: Any = None
    ) -> asyncio.Handle:
        lane = self._lanes.get(id(context))
        if not lane:
            return super().call_soon(callback, *arguments, context=context)
        self.defer(lane, callback, *arguments)
        # Tasks and futures never use the handle.
        return self._dummy

    def defer(self, lane: Lane, callback: Callable[..., object], *arguments: object) -> None:
        lane.backlog.append((callback, arguments))

    def wake(self, waiter: asyncio.Future[None]) -> None:
        """Fulfils a future of a caller's loop. Those of one turn wake that loop once."""
        if not self._woken:
            self.defer(self.writes, self._wake_all)
        self._woken.setdefault(waiter.get_loop(), []).append(waiter)

    def _wake_all(self) -> None:
        woken, self._woken = self._woken, {}
        for loop, waiters in woken.items():
            call_in(loop, functools.partial(fulfil, *waiters))

    def _run_once(self) -> None:
        """The lanes follow the sockets and timers within one turn, because each turn costs a system call."""
        super()._run_once()  # type: ignore[misc]
        self.lanes_began = now()
        for lane in self._lanes.values():
            if lane.backlog:
                self._work(lane)
        if any(lane.backlog for lane in self._lanes.values()):
            # The next turn must not wait.
            super().call_soon(bool)

    def _work(self, lane: Lane) -> None:
        end = now() + lane.seconds
        try:
            while lane.backlog:
                callback, arguments = lane.backlog.popleft()
                lane.context.run(callback, *arguments)
                if now() > end:
                    break
        except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001 (as asyncio does for its own callbacks)
            self.call_exception_handler({"message": "a callback has failed", "exception": error})


class Tenant(Protocol):
    """The part of a client that lives in the thread."""

    def note_exit(self) -> None: ...

    async def close(self) -> None: ...


class Runtime:
    # Finalizers call these when the modules may be gone.
    _get_pid, is_finalizing = staticmethod(os.getpid), staticmethod(sys.is_finalizing)

    def __init__(self) -> None:
        check_host()
        self.loop, self.log, self.pid = Loop(), Log(), os.getpid()
        self.loop.set_exception_handler(self._report)
        self.tenants: set[Tenant] = set()
        self._tasks: set[asyncio.Task[Any]] = set()
        self._get_thread: Callable[[], int] = native("_thread", "get_ident")
        self._thread = 0
        start_thread(self._run)

    def _run(self) -> None:
        self._thread = self._get_thread()
        # These log in the thread that calls them, where a handler of the program would stand before the renewals.
        for name in ("asyncio", "hpack.hpack", "hpack.table"):
            logging.getLogger(name).addFilter(lambda _: self.is_inherited or self._get_thread() != self._thread)
        self.loop.run_forever()

    def _report(self, _: object, facts: dict[str, Any]) -> None:
        error = facts.get("exception")
        if isinstance(error, OSError) and error.errno in (errno.EBADF, errno.ENOTSOCK) and not self.is_inherited:
            self.log.warning("the program has closed the package's descriptors, so all its grants are over")
            # The next call starts anew, as in a forked child.
            self.pid = 0
            self.loop.stop()
        elif not self.is_inherited:
            self.log.log(logging.ERROR, "internal error: %s", facts["message"], error=error)

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child of the one that has the thread. Some hosts fork without hooks."""
        return self.pid != self._get_pid()

    @property
    def can_wait(self) -> bool:
        """False without the thread, and in the thread itself, where the collector may run a caller's `finally`."""
        return self._get_thread() != self._thread and not self.is_inherited and not self.is_finalizing()

    def post(self, lane: Lane | None, callback: Callable[..., object], *arguments: object) -> None:
        """Calls a function in the thread."""
        if self.is_inherited or self.is_finalizing():
            return
        if lane:
            self.loop.call_soon_threadsafe(self.loop.defer, lane, callback, *arguments)
        else:
            self.loop.call_soon_threadsafe(callback, *arguments)

    def spawn(
        self, work: Coroutine[Any, Any, T], lane: Lane | None = None, group: set[asyncio.Task[Any]] | None = None
    ) -> asyncio.Task[T]:
        """Starts a task. `group` keeps it from the garbage collector."""
        context = lane.context if lane else contextvars.Context()
        group = self._tasks if group is None else group
        task = self.loop.create_task(work, context=context)
        group.add(task)
        task.add_done_callback(group.discard, context=context)
        return task

    def aside(self, work: Callable[[], T]) -> asyncio.Future[T]:
        """Runs a function that may block, such as the reading of a file, in another thread."""
        done: asyncio.Future[T] = self.loop.create_future()
        done.add_done_callback(has_result)
        self.loop.way.awaited.add(done)
        done.add_done_callback(self.loop.way.awaited.discard)

        def run() -> None:
            try:
                self.post(None, done.set_result, work())
            except (OSError, ValueError) as error:
                self.post(None, done.set_exception, error)

        try:
            start_thread(run)
        except RuntimeError as error:
            done.set_exception(error)
        return done

    async def flush_log(self) -> None:
        """Waits a moment for the log, because the program may end next."""
        done: asyncio.Future[None] = self.loop.create_future()
        self.log.then(functools.partial(self.post, None, fulfil, done))
        await asyncio.wait([done], timeout=_LOG_TIME)

    async def close(self, bell: Bell) -> None:
        for tenant in self.tenants:
            tenant.note_exit()
        await asyncio.gather(self.flush_log(), *(tenant.close() for tenant in self.tenants))
        bell.ring()


def has_result(task: asyncio.Future[Any]) -> bool:
    """For a task that is done. asyncio would log an error that nobody has asked for."""
    return not task.cancelled() and not task.exception()


def fulfil(*futures: asyncio.Future[None]) -> None:
    for future in futures:
        if not future.done():
            future.set_result(None)


def call_in(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    """Calls a function in a caller's loop, unless that loop is closed."""
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(callback)


# By process id. Another thread may have held the lock of a parent at the fork.
_locks: dict[int, Any] = {}
# A child keeps those of its ancestors, whose finalizers must not run.
_runtimes: list[Runtime] = []


def lock() -> Any:
    """Guards the making of a runtime, and of a client's part in it."""
    return _locks.setdefault(os.getpid(), native("_thread", "RLock")())


def current() -> Runtime:
    with lock():
        if not _runtimes or _runtimes[-1].is_inherited:
            _runtimes.append(Runtime())
        return _runtimes[-1]


def _in_child() -> None:
    """A descendant may get the process id of an ancestor that has ended."""
    _locks.clear()
    for runtime in _runtimes:
        runtime.pid = 0


@atexit.register
def _at_exit() -> None:
    for runtime in _runtimes[-1:]:
        if runtime.can_wait:
            bell = Bell()
            # It comes after the releases of the threads that have just ended.
            runtime.post(runtime.loop.releases, runtime.spawn, runtime.close(bell))
            bell.wait(_EXIT_TIME)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_in_child)
