"""Lets the package's thread renew between two long calls of the program.

A call into C may keep the interpreter's lock for seconds. The package's thread gets the lock afterwards, but loses it
at its next system call, and a renewal with TLS needs half a dozen. So after such a stop the program gives way: it waits
until the renewals are done, as it would for any thread that has the lock.
"""

import asyncio
import contextlib
import functools
import math
import ssl
from collections.abc import Callable
from typing import Any

from ._hosts import native

_SHORTEST_STOP = 0.05
# The program waits for this part of the stop, and for this long at most.
_SHARE, _LONGEST_WAIT = 0.2, 0.5


class Way:
    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock, self._sleep = clock, native("time", "sleep")
        #: What the program waits for: renewals, and helping threads, which would take the turns of the renewals.
        self.awaited: set[object] = set()
        #: When the package's thread should have run again, and until when the program waits.
        self._expected, self._until = math.inf, 0.0
        self._is_asked = False
        self._ask_main_thread: Callable[[], int] = lambda: -1
        # CPython runs a pending call where it would run a signal handler. This one evaluates `not self`: a callback of
        # ctypes would swallow a KeyboardInterrupt. All three functions belong to the stable ABI.
        with contextlib.suppress(ImportError, AttributeError, OSError):
            import ctypes

            api, me = ctypes.pythonapi, ctypes.py_object(self)
            api["Py_IncRef"](me)
            self._ask_main_thread = functools.partial(api["Py_AddPendingCall"], api["PyObject_Not"], me)

    def claim(self) -> bool:
        """The package's thread calls this between system calls. Returns whether it was stopped."""
        was_stopped, self._expected = self._notice_stop(), self._clock()
        if not was_stopped:
            return False
        if not self._is_asked:
            self._is_asked = True
            if self._ask_main_thread():
                self._is_asked = False
        return True

    def rest(self, timeout: float | None) -> None:
        """The package's thread is about to wait for its sockets."""
        self.claim()
        self._expected += math.inf if timeout is None else timeout
        if timeout != 0 and not self.awaited:
            self._until = 0.0

    def give(self) -> None:
        """For a thread of the program. A third thread may have taken the turn of the package's."""
        if self._notice_stop():
            self._expected = math.inf
        end = self._until
        while self._until and self._clock() < end:
            self._sleep(0.001)

    def _notice_stop(self) -> bool:
        moment = self._clock()
        if (stop := moment - self._expected) >= _SHORTEST_STOP:
            self._until = max(self._until, moment + min(stop * _SHARE, _LONGEST_WAIT))
        return stop >= _SHORTEST_STOP

    def __bool__(self) -> bool:
        self._is_asked = False
        self.give()
        return True


class TLSObject(ssl.SSLObject):
    """Each record costs the interpreter's lock too."""

    def read(self, *arguments: Any, **keywords: Any) -> Any:
        loop: Any = asyncio.get_running_loop()
        loop.way.claim()
        return super().read(*arguments, **keywords)
