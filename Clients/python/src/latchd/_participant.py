"""One place in a latch, as the program's threads see it."""

import asyncio
import copy
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from ._errors import Busy, GrantLost, LatchError
from ._rules import Member
from ._runtime import now
from ._settings import Wish

if TYPE_CHECKING:
    from ._lease import Lease

_LOSSES = {
    "deadline": "no renewal was acknowledged for a whole TTL",
    "unconfirmed": "the grant was not confirmed after more losses than the cluster can list",
    "evicted": "an operator took the participant out of the latch",
    "handed-over": "the latch was handed over to another participant",
    "deleted": "the latch was deleted",
    "denied": "the right to hold the latch was withdrawn",
    "ended": "the cluster has ended the lease or the participation",
    "used-up": "the request was refused or over before an answer came",
    "mixed": "two clusters answer",
    "released": "the latch was released",
    "closed": "the client is closed",
    "forked": "the grant belongs to the parent process",
}
LOSS = "the latch %r was lost (token %d, taken at %s): %s"
_PUBLIC_REASONS = {"unconfirmed": "deadline", "used-up": "ended"}


def loss(reason: str) -> GrantLost:
    return GrantLost(_LOSSES[reason], _PUBLIC_REASONS.get(reason, reason))


def busy(wish: Wish) -> Busy:
    return Busy(f"{wish.latch.name!r} is held" + (f" by {wish.holder!r}" if wish.holder else ""))


class Participant:
    def __init__(self, lease: "Lease", member: Member, wish: Wish) -> None:
        self.lease, self.member, self.wish = lease, member, wish
        self.slot = 0
        #: Why the grant is over for the program. It never changes again.
        self.error: LatchError | None = None
        #: The package's thread calls these when it has set `error`. They must not block.
        self.alarms: list[Callable[[], object]] = []
        # Only the package's thread uses the rest.
        self.is_told = self.is_logged = False
        #: The task that asks for the place or for its confirmation, and its wait for a renewal.
        self.asking: asyncio.Task[Any] | None = None
        self.change: asyncio.Future[None] | None = None
        self.releasing: asyncio.Task[None] | None = None

    @property
    def deadline(self) -> float:
        return self.lease.rules.deadline_of(self.member)

    @property
    def time_left(self) -> float:
        """The seconds until the grant ends, unless a renewal comes."""
        return self.deadline - self.lease.rules.lead - now()

    def fault(self) -> LatchError | None:
        """Why the grant is over, by the clock alone if need be. Any thread may ask."""
        lease = self.lease
        if not self.error and lease.runtime.is_inherited:
            self.error = loss("forked")
        elif not self.error and (reason := lease.rules.fault(self.member, now())):
            # The package's thread may have read the clock earlier, and take a renewal. This answer stays all the same.
            self.error = self.error or loss(reason)
            lease.runtime.post(None, lease.give_up, self, reason)
        return self.error

    def check(self) -> None:
        if error := self.fault():
            raise copy.copy(error)

    def signal(self, error: LatchError) -> None:
        self.error = self.error or error
        for alarm in list(self.alarms):
            alarm()
