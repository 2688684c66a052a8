"""Ends the work of a task when its grant is over, or when its election steps down."""

import asyncio
import functools
import gc
import math
import sys
import weakref
from collections.abc import Iterator
from typing import Any

from ._participant import Participant
from ._runtime import call_in, now
from ._steps import Step

# The time from a cancellation to the next: for work that goes on, and for a clean-up in `except` or `finally`.
_WORK_TIME, _CLEAN_UP_TIME = 3.0, 30.0
_PACE, _IN_A_ROW = 0.1, 4
_HOLDS, _STEPS_DOWN, _IS_LOST = range(3)
# It drops a cancellation that meets a result.
_DROPPING = asyncio.wait_for.__code__ if sys.version_info < (3, 12) else None


class Guard:
    """Cancels the present task, as `asyncio.timeout` does. Work can drop a cancellation, so it may get more."""

    def __init__(self, one: Participant) -> None:
        task = asyncio.current_task()
        assert task
        # A task that has died must not keep its grant from the warning.
        self._one, self._task, self._loop = one, weakref.ref(task), task.get_loop()
        #: The cancellations from before the block, and this guard's.
        self._others, self._own = task.cancelling(), 0
        self._stage, self._since = _HOLDS, math.inf
        self._is_on, self._is_logged, self._may_be_dropped = True, False, False
        self._alarm = functools.partial(call_in, self._loop, self._look)
        self._timer: asyncio.TimerHandle | None = None
        one.is_block = True
        one.alarms.append(self._alarm)
        self._look()

    def end(self, kind: type[BaseException] | None) -> bool:
        """Returns whether the block ends with this guard's cancellations alone. It may be called again."""
        self._is_on = False
        self._look()
        if self._alarm in self._one.alarms:
            self._one.alarms.remove(self._alarm)
        own, self._own = self._own, 0
        if not own or not (task := self._task()):
            return False
        for _ in range(own):
            task.uncancel()
        return task.cancelling() <= self._others and kind is asyncio.CancelledError

    def _look(self) -> None:
        if self._timer:
            self._timer.cancel()
        one = self._one
        if not self._is_on or one.is_finished is not None or not (task := self._task()) or task.done():
            return
        stage = _IS_LOST if one.fault() else _STEPS_DOWN if one.must_step_down else _HOLDS
        if stage != _HOLDS and task is asyncio.current_task():
            self._loop.call_soon(self._look)
            return
        if stage > self._stage:
            self._stage, self._since = stage, now()
            self._cancel(task)
        elif self._is_overdue(task):
            self._insist(task)
            # A loop over a full queue lets a cancellation in only just after it has dropped one.
            if self._may_be_dropped and self._own % _IN_A_ROW:
                self._loop.call_soon(self._look)
        # After a pause of the process, this timer cancels the task before that takes another step.
        pause = min(math.inf if stage == _IS_LOST else one.time_left, math.inf if stage == _HOLDS else _PACE)
        self._timer = self._loop.call_later(pause, self._look)

    def _cancel(self, task: asyncio.Task[Any]) -> None:
        self._may_be_dropped = any(call.cr_code is _DROPPING for call in _calls_of(task))
        self._own += 1
        if isinstance(task, Step):
            task.interrupt()
        else:
            task.cancel()

    def _insist(self, task: asyncio.Task[Any]) -> None:
        if not self._is_logged:
            self._is_logged, wish = True, self._one.wish
            text = "the work under the latch %r, taken at %s, outlasts its cancellation, and is cancelled again"
            self._one.runtime.log.warning(text, wish.latch.name, wish.site)
        self._cancel(task)
        for call in _calls_of(task):
            if call.cr_code is _DROPPING and asyncio.isfuture(awaited := call.cr_frame.f_locals["fut"]):
                awaited.cancel()

    def _is_overdue(self, task: asyncio.Task[Any]) -> bool:
        """Work that steps down still holds its latch, so it has all the time of the drain."""
        waited, must_end = now() - self._since, self._stage == _IS_LOST or self._one.is_drain_over
        if waited < _WORK_TIME:
            return False
        # A coroutine refers to the exception that it handles.
        if any(isinstance(one, asyncio.CancelledError) for one in gc.get_referents(*_calls_of(task))):
            self._may_be_dropped = False
            return must_end and waited >= _CLEAN_UP_TIME
        return must_end or self._may_be_dropped


def _calls_of(task: asyncio.Task[Any]) -> Iterator[Any]:
    """The coroutines in which a task waits."""
    call: Any = task.get_coro()
    while hasattr(call, "cr_await"):
        yield call
        call = call.cr_await
