"""Knows the steps that a block of asyncio runs in executors, as with `asyncio.to_thread`.

A cancellation ends only the wait for such a step, so the release must wait for the step itself. asyncio has no hook for
that. So the loop's `run_in_executor` gets a wrapper, which only passes on the calls from outside a block.
"""

import asyncio
import contextlib
import contextvars
import weakref
from collections.abc import Callable
from concurrent.futures import Executor, Future
from typing import Any

_blocks: contextvars.ContextVar[tuple["Steps", ...]] = contextvars.ContextVar("latchd", default=())
_wrapped: weakref.WeakSet[asyncio.AbstractEventLoop] = weakref.WeakSet()


class Steps:
    """The steps that the present task and its new tasks begin from now on."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.is_open = True
        #: Each step that has not ended, with the wait for it.
        self._running: dict[Future[Any], asyncio.Future[Any]] = {}
        _blocks.set((*_open_blocks(), self))
        with contextlib.suppress(AttributeError, TypeError):
            if loop not in _wrapped:
                _wrapped.add(loop)
                _wrap(loop)

    def add(self, step: Future[Any], wait: asyncio.Future[Any]) -> None:
        self._running[step] = wait
        step.add_done_callback(self._running.pop)

    def close(self, is_finished: bool) -> list[Future[Any]]:
        """Returns the steps that still run. Finished work has left those behind on purpose that it did not cancel."""
        self.is_open = False
        return [step for step, wait in self._running.copy().items() if wait.cancelled() or not is_finished]


def after(steps: list[Future[Any]], callback: Callable[[], object]) -> None:
    """Calls a function, in any thread, when all steps have ended."""
    if running := [step for step in steps if not step.done()]:
        running[0].add_done_callback(lambda _: after(running, callback))
    else:
        callback()


def _open_blocks() -> list[Steps]:
    return [block for block in _blocks.get() if block.is_open]


def _wrap(loop: Any) -> None:
    usual = loop.run_in_executor

    def in_default_executor(function: Callable[..., Any], *arguments: object) -> tuple[Future[Any], Any]:
        """The loop does not show that executor, so the step reports its own end."""
        step: Future[None] = Future()

        def run() -> Any:
            if not step.set_running_or_notify_cancel():
                return None
            try:
                return function(*arguments)
            finally:
                step.set_result(None)

        wait = usual(None, run)
        wait.add_done_callback(lambda _: step.cancel())
        return step, wait

    def run_in_executor(executor: Executor | None, func: Callable[..., Any], *args: object) -> Any:
        if not (blocks := _open_blocks()):
            return usual(executor, func, *args)
        if executor is None:
            step, wait = in_default_executor(func, *args)
        else:
            step = executor.submit(func, *args)
            wait = asyncio.wrap_future(step, loop=loop)
        for block in blocks:
            block.add(step, wait)
        return wait

    loop.run_in_executor = run_in_executor
