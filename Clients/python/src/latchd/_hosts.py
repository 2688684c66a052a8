"""The process that the package lives in: its threads or greenlets, and its log."""

import _queue
import asyncio
import contextlib
import functools
import importlib
import logging
import random
import signal
import sys
import threading
from collections.abc import Callable
from typing import Any

from ._errors import Refused

_MOST_LINES = 10_000
#: A random number from 0 to 1. It takes none of a program's seeded ones, and forked children get different ones.
chance = random.SystemRandom().random


def native(module: str, name: str) -> Any:
    """A function as it was before gevent patched it. Renewals need a real thread, which no greenlet can hold up."""
    if monkey := sys.modules.get("gevent.monkey"):
        return monkey.get_original(module, name)
    return getattr(importlib.import_module(module), name)


def start_thread(work: Callable[[], object]) -> None:
    def run() -> None:
        # The program's signals belong to its own threads, and a broken socket must not raise SIGPIPE.
        if hasattr(signal, "pthread_sigmask"):
            signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        work()

    native("_thread", "start_new_thread")(run, ())


def check_host() -> None:
    if (patcher := sys.modules.get("eventlet.patcher")) and any(map(patcher.is_monkey_patched, ("thread", "select"))):
        raise Refused("latchd cannot renew latches in a process that eventlet has patched; use gevent or threads")


class Bell:
    """Lets one thread or greenlet wait until any thread rings. Other greenlets run meanwhile."""

    def __init__(self) -> None:
        self.ring: Callable[[], object]
        self.wait: Callable[[float], bool]
        hubs = sys.modules.get("gevent._hub_local")
        hub = hubs.get_hub_if_exists() if hubs else None
        # A signal handler may run in the hub itself, which cannot switch.
        if hub is not None and hub is not sys.modules["greenlet"].getcurrent():
            event = importlib.import_module("gevent.event").Event()
            self.ring, self.wait = functools.partial(hub.loop.run_callback_threadsafe, event.set), event.wait
        else:
            self._rings: _queue.SimpleQueue[None] = _queue.SimpleQueue()
            self.ring, self.wait = functools.partial(self._rings.put, None), self._wait

    def _wait(self, timeout: float) -> bool:
        try:
            self._rings.get(timeout=timeout)
        except _queue.Empty:
            return False
        return True


def caller() -> Any:
    """The task, greenlet or thread that runs."""
    loop = asyncio._get_running_loop()
    return (loop and asyncio.current_task(loop)) or thread()


def thread() -> Any:
    """The greenlet or thread that runs."""
    if (greenlets := sys.modules.get("greenlet")) and greenlets.getcurrent().parent is not None:
        return greenlets.getcurrent()
    return threading.current_thread()


def caller_name() -> str:
    one = caller()
    if isinstance(one, threading.Thread):
        return f"the thread {one.name!r}"
    if hasattr(one, "get_name"):
        return f"the task {one.get_name()!r}"
    return f"the greenlet {getattr(one, 'name', hex(id(one)))!r}"


def has_ended(one: Any) -> bool:
    """For a result of `caller`."""
    if isinstance(one, threading.Thread):
        return one not in threading.enumerate()
    return bool(one.done() if asyncio.isfuture(one) else one.dead)


def call_site() -> str:
    """The file and line of the program that has called the package."""
    frame, others = sys._getframe(1), (f"{__package__}.", "contextlib", "asyncio.")
    while frame.f_back and str(frame.f_globals.get("__name__")).startswith(others):
        frame = frame.f_back
    return f"{frame.f_code.co_filename}:{frame.f_lineno}"


class Log:
    """The program's log handlers may block, so they run in a thread of their own. A finalizer may log too."""

    def __init__(self) -> None:
        self._logger = logging.getLogger("latchd")
        self._lines: _queue.SimpleQueue[Callable[[], object]] = _queue.SimpleQueue()
        self._dropped = 0
        start_thread(self._write)

    def log(self, level: int, text: str, *arguments: object, error: BaseException | None = None) -> None:
        if self._lines.qsize() >= _MOST_LINES:
            self._dropped += 1
        else:
            self._lines.put(functools.partial(self._logger.log, level, text, *arguments, exc_info=error))

    def warning(self, text: str, *arguments: object) -> None:
        self.log(logging.WARNING, text, *arguments)

    def then(self, callback: Callable[[], object]) -> None:
        """Calls a function when the present lines are written."""
        self._lines.put(callback)

    def _write(self) -> None:
        while True:
            # A handler that fails must not end the log.
            with contextlib.suppress(Exception, SystemExit):
                self._lines.get()()
                if self._dropped and self._lines.empty():
                    dropped, self._dropped = self._dropped, 0
                    self._logger.warning("%d lines were dropped, because the log took none", dropped)
