"""One place in a latch, as the program's threads see it."""

import asyncio
import copy
import itertools
import math
import sys
import time
import traceback
from collections.abc import Callable
from typing import Any, Protocol

from ._errors import BROKEN, Busy, Failure, GrantLost, LatchError
from ._member import Member
from ._rules import LeaseRules
from ._runtime import Runtime, now
from ._settings import Wish
from .v1 import latch_pb2 as wire

_LOSSES = {
    "deadline": "no renewal was acknowledged for a whole TTL",
    "unconfirmed": "the grant was not confirmed after more losses than the cluster can list",
    "evicted": "an operator took the participant out of the latch",
    "handed-over": "the latch was handed over to another participant",
    "preempted": "a participant of higher priority asked for the latch, and the time to drain is over",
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
_OVERDUE = (
    "a preemptor still waits for the latch %r, taken at %s. To yield, watch grant.draining, use elect(), or pass"
    " priority=-1. To refuse, pass preemptible=False"
)
_PUBLIC_REASONS = {"unconfirmed": "deadline", "used-up": "ended"}


def loss(reason: str) -> GrantLost:
    return GrantLost(_LOSSES[reason], _PUBLIC_REASONS.get(reason, reason))


def busy(wish: Wish) -> Busy:
    if wish.pause:
        return Busy(f"{wish.awaited!r} is {wish.pause}")
    return Busy(f"{wish.awaited!r} is held" + (f" by {wish.holder!r}" if wish.holder else ""))


def _words(pause: wire.PauseState) -> str:
    since: str = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(pause.since_ms // 1000))
    return f"paused by {pause.by!r} since {since}: {pause.reason!r}"


def _is_good_exit(raised: object) -> bool:
    """Whether the work itself has called `sys.exit(0)`. A signal handler that does so cuts the work short."""
    if not isinstance(raised, SystemExit) or raised.code not in (None, 0):
        return False
    # A handler gets the frame that it interrupts as an argument.
    for (outer, _), (inner, _) in itertools.pairwise(traceback.walk_tb(raised.__traceback__)):
        for value in list(inner.f_locals.values()):
            if value is outer or (type(value) is tuple and value and value[-1] is outer):
                return False
    return True


class Driver(Protocol):
    """Changes a participant's place. Only the package's thread may call it."""

    def give_up(self, one: "Participant", reason: str) -> None: ...

    def release(self, one: "Participant") -> None: ...

    async def publish(self, one: "Participant", value: str) -> None: ...


class Participant:
    def __init__(self, driver: Driver, runtime: Runtime, rules: LeaseRules, member: Member, wish: Wish) -> None:
        self.driver, self.runtime, self.rules, self.member, self.wish = driver, runtime, rules, member, wish
        self.slot = 0
        #: The token and the slot of each further latch of a group.
        self.others: list[tuple[int, int]] = []
        #: Why the grant is over for the program. It never changes again.
        self.error: LatchError | None = None
        #: The package's thread calls these when it has set `error`. They must not block.
        self.alarms: list[Callable[[], object]] = []
        #: The same for `member.drain`.
        self.drain_alarms: list[Callable[[], object]] = []
        #: Whether the time of the drain has run out, so that somebody waits only for the release.
        self.is_drain_over = False
        #: The last reported end of that time. It stays if the drain is called off.
        self.drain_end: float = math.inf
        #: Whether the package will see the end of the work. A closed client keeps the latch until then.
        self.is_block: bool = False
        #: The names of the running steps of `grant.step`, whose end it sees too.
        self.steps: list[str] = []
        #: For the log: the thread, task or step that works under the grant.
        self.worker: str = ""
        #: What the Release reports about the work.
        self.exit_status: int | None = None
        #: Whether the work has come to its own end under a valid grant. None until the program has ended it.
        self.is_finished: bool | None = None
        #: The exception that the program was handling when it got the grant.
        self.handled: BaseException | None = None
        # Only the package's thread uses the rest.
        self.is_told = self.is_logged = self.is_asked = False
        #: The task that asks for the place or for its confirmation, and its wait for a renewal.
        self.asking: asyncio.Task[Any] | None = None
        self.change: asyncio.Future[None] | None = None
        self.releasing: asyncio.Task[None] | None = None

    @property
    def deadline(self) -> float:
        return self.rules.deadline_of(self.member)

    @property
    def time_left(self) -> float:
        """The seconds until the grant ends, unless a renewal comes."""
        return self.deadline - self.rules.lead - now()

    def fault(self) -> LatchError | None:
        """Why the grant is over, by the clock alone if need be. Any thread may ask."""
        if not self.error and self.runtime.is_inherited:
            self.error = loss("forked")
        elif not self.error and (reason := self.rules.fault(self.member, now())):
            # The package's thread may have read the clock earlier, and take a renewal. This answer stays all the same.
            self.error = self.error or loss(reason)
            self.runtime.post(None, self.driver.give_up, self, reason)
        return self.error

    def check(self) -> None:
        if error := self.fault():
            raise copy.copy(error)

    @property
    def must_step_down(self) -> bool:
        return self.wish.steps_down and bool(self.member.drain)

    def note_exit(self, raised: object) -> None:
        """`raised` ends a block. The cluster sees a crash loop of a preferred participant only by its exit status."""
        has_failed = raised.code not in (None, 0) if isinstance(raised, SystemExit) else isinstance(raised, Exception)
        if has_failed and self.wish.is_ranked and not self.fault() and not self.must_step_down:
            self.exit_status = 1
        self._judge(raised)

    def note_release(self) -> None:
        """A release in `finally` or `except` may follow work that has raised."""
        self._judge(None if sys.exception() is self.handled else sys.exception())

    def _judge(self, raised: object) -> None:
        if self.is_finished is None:
            is_well: bool = raised is None or _is_good_exit(raised)
            self.is_finished, self.handled = is_well and not self.fault() and not self.must_step_down, None

    def note(self, told: wire.AcquireResponse) -> None:
        """Keeps what the rules do not need of an answer."""
        wish = self.wish
        if wish.mode.also and told.state == wire.ACQUIRE_STATE_HOLDING and len(told.grants) != len(wish.names):
            raise Failure(BROKEN, f"the node has granted {len(told.grants)} of {len(wish.names)} latches")
        if not self.member.has_begun:
            self.slot, self.others = told.slot, [(one.fencing_token, one.slot) for one in told.grants[1:]]
            awaited = wish.names[told.waits_for % len(wish.names)]
            wish.awaited, wish.holder = awaited, told.holder or (wish.holder if awaited == wish.awaited else "")
            wish.pause = _words(told.pauses[0]) if told.pauses else ""

    def note_drain(self, drain: wire.DrainState) -> None:
        was_over, wish = self.is_drain_over, self.wish
        self.is_drain_over, self.drain_end = not drain.remaining_ms, now() + drain.remaining_ms / 1000
        yields = wish.steps_down or wish.is_ranked
        if self.is_drain_over and not was_over and not yields and self.member.drain == "preemption":
            self.runtime.log.warning(_OVERDUE, wish.latch.name, wish.site)

    @property
    def is_running_block(self) -> bool:
        return (self.is_block or bool(self.steps)) and not self.member.must_release

    def signal_drain(self) -> None:
        if self.member.drain and not self.is_asked:
            self.is_asked = True
            for alarm in self.drain_alarms + (self.alarms if self.wish.steps_down else []):
                alarm()

    def signal(self, error: LatchError) -> None:
        self.error = self.error or error
        for alarm in list(self.alarms):
            alarm()
