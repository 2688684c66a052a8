"""The one thread in which all clients of a process work, the ways into it, and what happens at a fork.

The thread has an event loop of its own, so a caller that blocks its loop delays no renewal.
"""

import asyncio
import atexit
import contextlib
import functools
import gc
import os
import sys
import threading
import time
from collections.abc import Callable, Coroutine
from typing import Any, Generic, Protocol, TypeVar

from ._errors import Closed

T = TypeVar("T")

# The clock must run while the machine sleeps. On Linux only CLOCK_BOOTTIME does. On macOS CLOCK_MONOTONIC does, which
# time.monotonic() does not use there. Windows has neither, and its time.monotonic() does.
_CLOCK = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
now: Callable[[], float] = time.monotonic if _CLOCK is None else functools.partial(time.clock_gettime, _CLOCK)


class Tenant(Protocol):
    """The part of a client that lives in the thread."""

    async def close(self) -> None: ...

    def is_behind(self) -> bool:
        """Whether a renewal is overdue."""

    def disown(self) -> None:
        """Ends all grants in a forked child."""


class Connection(Protocol):
    async def close(self) -> None: ...


class Runtime:
    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self.tenants: set[Tenant] = set()
        self.connections: set[Connection] = set()
        #: No gRPC call begins while this is clear.
        self.gate = asyncio.Event()
        self.gate.set()
        #: Whether this process is a forked child of the one that has the thread.
        self.is_inherited = False
        self._tasks: set[asyncio.Task[Any]] = set()
        self._has_used_grpc = False
        #: Whether other code kept gRPC running at the last fork. Waiting for its end would only delay renewals.
        self._is_grpc_shared = False
        self._thread = threading.Thread(target=self.loop.run_forever, name="latchd", daemon=True)
        self._thread.start()

    def post(self, callback: Callable[..., object], *arguments: object) -> None:
        """Calls a function in the thread."""
        if not self.is_inherited:
            self.loop.call_soon_threadsafe(callback, *arguments)

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a task, and keeps it from the garbage collector."""
        task = self.loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def add(self, connection: Connection) -> None:
        self.connections.add(connection)
        self._has_used_grpc = True

    @property
    def can_wait(self) -> bool:
        """False without the thread, and in the thread itself, where the collector may run a caller's `finally`."""
        return threading.get_ident() != self._thread.ident and not self.is_inherited and not sys.is_finalizing()

    def finale(self, start: Callable[[], asyncio.Future[None]]) -> "Job[None] | None":
        """A job that cleans up. If the caller cannot wait for it, it starts at once."""
        if self.can_wait:
            return Job(self, start)
        self.post(start)
        return None

    def run(self, work: Coroutine[Any, Any, None], seconds: float) -> None:
        future = asyncio.run_coroutine_threadsafe(work, self.loop)
        try:
            with contextlib.suppress(TimeoutError):
                future.result(seconds)
        finally:
            future.cancel()

    async def pause(self) -> None:
        """Lets gRPC shut down. A child hangs in gRPC if its parent had a channel or a call at the fork.

        Grants and places belong to leases, so they outlast the connections.
        """
        # One fork after the other must leave time for renewals.
        for _ in range(100):
            if not any(tenant.is_behind() for tenant in list(self.tenants)):
                break
            await asyncio.sleep(0.005)
        self.gate.clear()
        for connection in list(self.connections):
            await connection.close()
        if not self._has_used_grpc:
            return
        self._has_used_grpc = False
        # gRPC shuts down when the cancelled calls have ended, and the last of its objects is freed.
        for turn in range(1 if self._is_grpc_shared else 8):
            await asyncio.sleep(0.005 * 2**turn)
            gc.collect()
            if not _is_grpc_running():
                break
        self._is_grpc_shared = _is_grpc_running()

    async def close(self) -> None:
        await asyncio.gather(*(tenant.close() for tenant in list(self.tenants)))


def _is_grpc_running() -> bool:
    """gRPC tells this only by the thread that grpc.aio has while any of its objects lives."""
    return any("_poll_wrapper" in thread.name for thread in threading.enumerate())


class Job(Generic[T]):
    """Work in the thread for one caller. If the caller gives up, the work is cancelled, or its result is undone."""

    _task: asyncio.Future[T]
    _notify: Callable[[], object]

    def __init__(
        self,
        runtime: Runtime,
        start: Callable[[], asyncio.Future[T]],
        undo: Callable[[T], object] | None = None,
    ) -> None:
        self._runtime, self._start, self._undo = runtime, start, undo
        self._is_started = self._is_abandoned = False

    def wait(self) -> T:
        done = threading.Lock()
        done.acquire()
        self._notify = done.release
        try:
            self._runtime.post(self._begin)
            # On Windows only the end of a wait lets Ctrl-C through.
            while not done.acquire(timeout=1):
                if self._runtime.is_inherited:
                    raise Closed("the call belongs to the parent process")
        except BaseException:
            self._runtime.post(self._abort)
            raise
        return self._result()

    async def wait_async(self) -> T:
        done = asyncio.get_running_loop().create_future()
        self._notify = functools.partial(call_in, done.get_loop(), functools.partial(fulfil, done))
        try:
            if self._runtime.is_inherited:
                raise Closed("the call belongs to the parent process")
            self._runtime.post(self._begin)
            await done
        except BaseException:
            self._runtime.post(self._abort)
            raise
        return self._result()

    def _begin(self) -> None:
        self._task = self._start()
        self._is_started = True
        self._task.add_done_callback(self._end)

    def _end(self, task: asyncio.Future[T]) -> None:
        if has_result(task) and self._is_abandoned and self._undo:
            self._undo(task.result())
        self._notify()

    def _abort(self) -> None:
        self._is_abandoned = True
        if self._is_started and not self._task.cancel() and has_result(self._task) and self._undo:
            self._undo(self._task.result())

    def _result(self) -> T:
        if self._task.cancelled():
            raise Closed("the client is closed")
        return self._task.result()


def has_result(task: asyncio.Future[Any]) -> bool:
    """For a task that is done. asyncio would log an error that nobody has asked for."""
    return not task.cancelled() and not task.exception()


def fulfil(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


def call_in(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    """Calls a function in a caller's loop, unless that loop is closed."""
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(callback)


_current: Runtime | None = None
# A child shares the descriptors of its parent's loop, so it must never close that loop.
_inherited: list[Runtime] = []
#: Guards `_current`, and is held during a fork.
lock = threading.RLock()


def current() -> Runtime:
    global _current
    with lock:
        _current = _current or Runtime()
        return _current


def _before_fork() -> None:
    lock.acquire()
    if _current and _current.can_wait:
        _current.run(_current.pause(), 10)


def _in_parent() -> None:
    if _current:
        _current.post(_current.gate.set)
    lock.release()


def _in_child() -> None:
    global _current
    if _current:
        _current.is_inherited = True
        _current.loop.set_exception_handler(lambda *_: None)
        for tenant in _current.tenants:
            tenant.disown()
        _inherited.append(_current)
        _current = None
    lock.release()


@atexit.register
def _at_exit() -> None:
    if _current and _current.can_wait:
        _current.run(_current.close(), 2)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_in_parent, after_in_child=_in_child)
