"""A participant as the rules of its lease see it, and what the cluster says about it."""

import math
from typing import NamedTuple


class Place(NamedTuple):
    """An answer to an Acquire. `state` is `queued`, `holding`, `busy`, `skipped` or `out`."""

    state: str
    token: int = 0
    log_index: int = 0
    cause: str = ""


class Loss(NamedTuple):
    """`cause` is `evicted`, `deleted`, `handed-over`, or `expired` if the grant was withdrawn."""

    number: int
    token: int
    cause: str


class Drain(NamedTuple):
    """A request to release a grant. `kind` is `hand-over`, `eviction`, `preemption` or `unknown`."""

    number: int
    token: int
    kind: str


class Member:
    """One place in a latch, with at most one grant. A group is one member with `size` request ids."""

    def __init__(self, number: int, limit: float, delay: float, size: int) -> None:
        self.number, self.limit, self.delay, self.size = number, limit, delay, size
        #: The kinds of the reported drains, by `drain_key`. A drain may come before its grant.
        self.drains: dict[int, str] = {}
        #: The reported token, and the log index of the newest place.
        self.token = self.index = 0
        self.has_begun = False
        #: Why the participation is over.
        self.end = ""
        #: Why renewals may not keep the grant. Its deadline is then `cap`. `doubts` counts such news.
        self.doubt, self.doubts, self.cap = "", 0, math.inf
        #: Tokens up to this one were handed over before they began.
        self.passed_on = 0
        #: Whether a node has reported a place, and whether the newest call has failed.
        self.is_placed = self.is_cut_off = False
        #: The requests that may have had an effect.
        self.asks = 0
        self.must_release = False
        #: When time alone changes the member: the end of its wait or of its doubted grant, or its release.
        self.alarm = math.inf

    @property
    def must_ask(self) -> bool:
        """Whether it needs an answer to an Acquire."""
        return not self.end and (not self.token or bool(self.doubt))

    @property
    def is_group(self) -> bool:
        return self.size > 1

    def drain_key(self, token: int) -> int:
        """A group has only one grant, so a drain of any of its tokens concerns it."""
        return 0 if self.is_group else token

    @property
    def drain(self) -> str:
        """The kind of the request to release the grant. Empty if there is none."""
        return self.drains.get(self.drain_key(self.token), "") if self.has_begun else ""
