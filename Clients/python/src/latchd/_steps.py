"""Knows the steps of a block of asyncio: those of `grant.step`, and those in executors, as with `asyncio.to_thread`.

A cancellation ends only the wait for a step, so the release must wait for the step itself. asyncio has no hook for
executors. So the loop's `run_in_executor` gets a wrapper, which only passes on the calls from outside a block.
"""

import asyncio
import contextlib
import contextvars
import functools
import weakref
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor, Future
from typing import Any, TypeVar

from ._hosts import call_site

T = TypeVar("T")

_blocks: contextvars.ContextVar[tuple["Steps", ...]] = contextvars.ContextVar("latchd", default=())
_within: contextvars.ContextVar[tuple["Step[Any]", ...]] = contextvars.ContextVar("latchd.step", default=())
_wrapped: weakref.WeakSet[asyncio.AbstractEventLoop] = weakref.WeakSet()
# A loop refers to its tasks only weakly.
_tasks: set["Step[Any]"] = set()


class Step(asyncio.Task[T]):
    """The task of `grant.step`. The blocks around its own one see it as they see a step in an executor."""

    def __init__(self, work: Awaitable[T], own: "Steps") -> None:
        super().__init__(self._run(work), name=_describe(work))
        self.blocks = {own, *_open_blocks()}
        #: The end for any thread, and for the caller, who may cancel that wait.
        self.end: Future[None] = Future()
        self.wait: asyncio.Future[None] = self.get_loop().create_future()
        for block in self.blocks:
            block.add(self.end, None if block is own else self.wait, self.get_name())
        _tasks.add(self)

    async def _run(self, work: Awaitable[T]) -> T:
        _within.set((*(step for step in _within.get() if not step.done()), self))
        return await work

    def cancel(self, msg: Any = None) -> bool:
        """A timeout within the step cancels it. A shutdown that cancels all tasks, as in `asyncio.run`, must wait."""
        return self in _within.get() and super().cancel(msg)

    def interrupt(self) -> None:
        """A block within the step has lost its own latch."""
        super().cancel()

    def finish(self) -> None:
        _tasks.discard(self)
        if self.cancelled():
            for block in self.blocks:
                block.cut_off = self.get_name()
        self.end.set_result(None)
        if not self.wait.done():
            self.wait.set_result(None)


class Steps:
    """The steps that the present task and its new tasks begin from now on."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.is_open = True
        #: A step that has ended with a cancellation, so that its thread or process may still work.
        self.cut_off = ""
        #: Each step that has not ended, with the wait for it and its name. Those of the block's own grant have no wait.
        self._running: dict[Future[Any], tuple[asyncio.Future[Any] | None, str]] = {}
        _blocks.set((*_open_blocks(), self))
        with contextlib.suppress(AttributeError, TypeError):
            if loop not in _wrapped:
                _wrap(loop)
                _wrapped.add(loop)

    @property
    def names(self) -> list[str]:
        return sorted({name for _, name in self._running.copy().values()})

    @property
    def explicit(self) -> list[Future[Any]]:
        return [step for step, (wait, _) in self._running.copy().items() if not wait]

    @property
    def has_caller(self) -> bool:
        """Whether the caller is a part of a running step."""
        return self in _stepping_blocks()

    def add(self, step: Future[Any], wait: asyncio.Future[Any] | None, name: str) -> None:
        self._running[step] = wait, name
        step.add_done_callback(lambda done: self._running.pop(done, None))

    def close(self, is_finished: bool) -> None:
        """Finished work has left those steps in executors behind on purpose that it did not cancel."""
        self.is_open = False
        for step, (wait, _) in self._running.copy().items():
            if is_finished and wait and not wait.cancelled():
                self._running.pop(step, None)

    def then(self, callback: Callable[[], object]) -> None:
        """Calls a function, in any thread, when all steps have ended. A step may begin further ones."""
        while running := self._running.copy():
            for step in running:
                if not step.done():
                    return step.add_done_callback(lambda _: self.then(callback))
                self._running.pop(step, None)
        callback()


def _stepping_blocks() -> set[Steps]:
    return {block for step in _within.get() if not step.done() for block in step.blocks}


def _open_blocks() -> set[Steps]:
    return {block for block in _blocks.get() if block.is_open} | _stepping_blocks()


def _describe(work: object) -> str:
    """It leaves the arguments out, which may be secret."""
    while isinstance(work, functools.partial):
        # `to_thread` passes its function to `Context.run`.
        is_passed = work.args and isinstance(getattr(work.func, "__self__", None), contextvars.Context)
        work = work.args[0] if is_passed else work.func
    if isinstance(work, asyncio.Task):
        work = work.get_coro()
    return f"{getattr(work, '__qualname__', type(work).__name__)} at {call_site()}"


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
        name = _describe(func)
        for block in blocks:
            block.add(step, wait, name)
        return wait

    loop.run_in_executor = run_in_executor
