"""The way from a caller into the package's thread, and back."""

import asyncio
import collections
import copy
from collections.abc import Callable
from typing import Any, Generic, TypeVar

from ._errors import Closed, Refused, Unavailable
from ._hosts import Bell
from ._runtime import Lane, Loop, Runtime, has_result, now

T = TypeVar("T")

_MOST_STARTS = 200


class Job(Generic[T]):
    """Work in the thread for one caller. If the caller gives up, the work is cancelled, or its result is undone.

    With `starts` the work begins when it has its turn there.
    """

    def __init__(
        self,
        runtime: Runtime,
        lane: Lane,
        start: Callable[[], asyncio.Future[T]],
        undo: Callable[[T], object] | None = None,
        starts: "Starts | None" = None,
    ) -> None:
        self._runtime, self._lane, self._start, self._undo, self._starts = runtime, lane, start, undo, starts
        self._task: asyncio.Future[T] | None = None
        self._waiter: Bell | asyncio.Future[None] | None = None
        self._is_abandoned = False
        self.made = now()

    def wait(self) -> T:
        bell = self._waiter = Bell()
        try:
            self._post()
            # On Windows only the end of a wait lets Ctrl-C through.
            while not bell.wait(1):
                self._check_process()
        except BaseException:
            self.abort()
            raise
        return self._result()

    async def wait_async(self) -> T:
        if not (loop := asyncio._get_running_loop()):
            raise Refused("AsyncClient needs a loop of asyncio; elsewhere, as under trio, use Client in a thread")
        done = self._waiter = loop.create_future()
        try:
            self._post()
            await done
        except BaseException:
            self.abort()
            raise
        return self._result()

    def _check_process(self) -> None:
        if self._runtime.is_inherited:
            raise Closed("the call belongs to the parent process")

    def _post(self) -> None:
        self._check_process()
        if not self._runtime.can_wait:
            raise Closed("a finalizer cannot wait for the cluster, and nothing can while the interpreter exits")
        self._runtime.post(self._lane, self._starts.add if self._starts else Job.begin, self)

    def begin(self, instead: asyncio.Future[T] | None = None) -> asyncio.Future[T] | None:
        if not self._is_abandoned and not self._task:
            self._task = instead or self._start()
            self._task.add_done_callback(self._end, context=self._lane.context)
        return self._task

    def _end(self, task: asyncio.Future[T]) -> None:
        if has_result(task) and self._is_abandoned and self._undo:
            self._undo(task.result())
        if isinstance(self._waiter, Bell):
            self._waiter.ring()
        elif self._waiter:
            self._runtime.loop.wake(self._waiter)

    def abort(self) -> None:
        """The caller does not want the result, even if it has come."""
        self._runtime.post(self._runtime.loop.releases, self._abort)

    def _abort(self) -> None:
        self._is_abandoned = True
        if self._task and not self._task.cancel() and has_result(self._task) and self._undo:
            self._undo(self._task.result())

    def _result(self) -> T:
        assert self._task
        if self._task.cancelled():
            raise Closed("the client is closed")
        return self._task.result()


class Starts:
    """Holds back the calls of a burst before they have a task.

    Each task brings dozens of objects, and the garbage collector stops all threads while it visits them.
    """

    def __init__(self, loop: Loop, timeout: float) -> None:
        self._loop, self._timeout = loop, timeout
        self._waiting: collections.deque[Job[Any]] = collections.deque()
        self._running: set[asyncio.Future[Any]] = set()

    def add(self, job: Job[Any]) -> None:
        self._waiting.append(job)
        self._admit()

    def leave(self, task: asyncio.Future[Any] | None) -> None:
        """The task has ended, or it waits for other holders."""
        if task is None or task not in self._running:
            return
        self._running.remove(task)
        error = task.exception() if task.done() and not task.cancelled() else None
        # An outage also ends the calls that have waited for most of their time.
        while isinstance(error, Unavailable) and error.reason != "limit" and self._is_overdue():
            failed: asyncio.Future[Any] = self._loop.create_future()
            failed.set_exception(copy.copy(error))
            has_result(failed)
            self._waiting.popleft().begin(failed)
        self._admit()

    def _is_overdue(self) -> bool:
        return bool(self._waiting) and self._waiting[0].made + self._timeout / 2 <= now()

    def _admit(self) -> None:
        while self._waiting and len(self._running) < _MOST_STARTS:
            if task := self._waiting.popleft().begin():
                self._running.add(task)
                task.add_done_callback(self.leave, context=self._loop.calls.context)


class _Finale(Job[None]):
    def _abort(self) -> None:
        """It goes on without its caller, who may have been interrupted before posting it."""
        self.begin()


def finale(runtime: Runtime, start: Callable[[], asyncio.Future[None]]) -> Job[None] | None:
    """A job that cleans up. If the caller cannot wait for it, it starts at once."""
    if runtime.can_wait:
        return _Finale(runtime, runtime.loop.releases, start)
    runtime.post(runtime.loop.releases, start)
    return None
