"""The events of a grant."""

import asyncio
import functools
import math
import threading
from typing import Literal

from ._base import BaseGrant
from ._hosts import Bell, thread
from ._runtime import call_in, now


class Lost(threading.Event):
    """Reads the clock whenever it is asked, because after a pause the work may run before the package's thread.

    It takes no lock, so the package's thread never waits for one.
    """

    def __init__(self, grant: BaseGrant) -> None:
        self._grant, self._is_set, self._alarms = grant, False, grant._one.alarms

    def is_set(self) -> bool:
        return self._is_set or not self._grant.valid

    def set(self) -> None:
        self._is_set = True
        for alarm in list(self._alarms):
            alarm()

    def clear(self) -> None:
        self._is_set = False

    def wait(self, timeout: float | None = None) -> bool:
        end, bell = math.inf if timeout is None else now() + timeout, Bell()
        self._alarms.append(bell.ring)
        try:
            while not self.is_set() and (left := end - now()) > 0:
                if bell.wait(max(min(left, self._time_left(), 1), 0)):
                    break
        finally:
            self._alarms.remove(bell.ring)
        return self.is_set()

    def _time_left(self) -> float:
        """The seconds until time alone sets the event."""
        return self._grant._one.time_left

    def __repr__(self) -> str:
        return f"<the loss of {self._grant!r}>"


class Draining(Lost):
    def __init__(self, grant: BaseGrant, warned: set[object]) -> None:
        super().__init__(grant)
        self._alarms, self._warned = grant._one.drain_alarms, warned

    def is_set(self) -> bool:
        if is_asked := bool(self._grant._one.member.drain):
            self._warned.add(thread())
        return self._is_set or is_asked

    def _time_left(self) -> float:
        return math.inf

    def __repr__(self) -> str:
        return f"<the drain of {self._grant!r}>"


class AsyncDraining(asyncio.Event):
    """Asks the rules too, because an election may cancel its work before the caller's loop has set the event."""

    def __init__(self, grant: BaseGrant, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__()
        self._member = grant._one.member
        grant._one.drain_alarms.append(functools.partial(call_in, loop, self.set))

    def is_set(self) -> bool:
        return super().is_set() or bool(self._member.drain)

    async def wait(self) -> Literal[True]:
        return True if self.is_set() else await super().wait()
