"""When a renewal is repeated. The rules have no I/O, and time is an argument.

A renewal may be repeated freely. So a late one gets further tries beside it, and the first confirmation wins.
"""

import math

#: A try beside an open one costs one, and each win earns one. So a cluster that stays slow gets few of them.
#: A renewal that needs only one try restores all.
_MOST_CREDIT = 32
_SHORTEST = 0.02


class Race:
    def __init__(self, ttl: float) -> None:
        # A node may hold a renewal for a thirtieth of the TTL.
        self._shortest, self._longest = max(min(ttl / 20, 1), _SHORTEST), max(min(ttl / 5, 2), _SHORTEST)
        self._densest = ttl / 100
        self._credit, self._last = _MOST_CREDIT, -math.inf
        self.round_trip = 0.0
        #: The number of tries since the last win, and the sending of each that has no answer.
        self.tries = 0
        self.open: dict[int, float] = {}

    @property
    def late(self) -> float:
        """The time that the first try has for itself."""
        return min(max(2 * self.round_trip, self._shortest), self._longest)

    def due(self, end: float) -> float | None:
        """When the next try of a running race is sent. Tries get denser towards the `end` of the grants."""
        if not self.tries:
            return None
        if self.tries == 1:
            return self._last + (self.late if self.open else 0)
        gap = self._longest
        if self._credit and self._last < end:
            gap = min(max((end - self._last) / 5, self._densest), gap)
        return self._last + (gap if self.open else min(gap, self.late))

    def sent(self, number: int, now: float) -> None:
        if self.open:
            self._credit = max(self._credit - 1, 0)
        self.tries += 1
        self.open[number] = self._last = now

    def failed(self, number: int) -> None:
        self.open.pop(number, None)

    def confirmed(self, number: int, now: float) -> bool:
        """Returns whether the try wins. One of an earlier race changes nothing."""
        if number not in self.open:
            return False
        took = now - self.open[number]
        self.round_trip = max(took, (self.round_trip + took) / 2)
        self._credit = _MOST_CREDIT if self.tries == 1 else min(self._credit + 1, _MOST_CREDIT)
        self.tries, self.open = 0, {}
        return True


class Turns:
    """Spaces out the further tries of one process, by the lag of its timers.

    A starved process would otherwise only make handshakes, and read its answers too late.
    """

    def __init__(self) -> None:
        self._next = -math.inf

    def take(self, now: float, due: float, planned: float, ttl: float) -> float:
        """Returns 0 if a try may be sent, and else the time to wait. Its last timer was set for `planned`."""
        longest = min(ttl / 100, 0.1)
        if now < self._next:
            # The wait grows with the lag, because many short ones would be work too.
            return min(now - due, 5 * longest)
        self._next = now + min(4 * (now - planned), longest)
        return 0
