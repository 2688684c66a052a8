"""The open attempts of one call. Slow disks look like a dead node, so a silent attempt stays beside the next ones."""

import functools
from typing import Any

from ._connection import Call
from ._runtime import now


class Overlap:
    """The first answer wins, and interrupts the other attempts."""

    def __init__(self) -> None:
        self._open: list[Call[Any]] = []
        #: An attempt whose answer has come while nobody waited for it.
        self.winner: Call[Any] | None = None

    def add(self, call: Call[Any], longest: float) -> None:
        """Also drops the attempts that have failed, or that are `longest` old."""
        for old in [one for one in self._open if one.has_failed or now() - one.began >= longest]:
            self._open.remove(old)
            old.close()
        call.on_news = functools.partial(self._hear, call)
        self._open.append(call)

    def _hear(self, call: Call[Any]) -> None:
        if not call.has_answer:
            return
        self._open.remove(call)
        self.close()
        call.on_news = None
        self.winner = call if call.is_left else None

    def close(self) -> None:
        calls: list[Call[Any]] = [*self._open, self.winner] if self.winner else self._open
        self._open, self.winner = [], None
        for call in calls:
            call.close()
