"""The attempts of one call."""

import asyncio
import math
from collections.abc import Callable
from typing import Any, Self

from google.protobuf.message import Message

from ._calls import Gate
from ._connection import Call, Method, Response
from ._errors import INTERRUPTED, Failure, MixedClusters, Unavailable
from ._hosts import chance
from ._nodes import Nodes
from ._overlap import Overlap
from ._rules import ATTEMPT, backoff
from ._runtime import now

#: How long a stream may be silent. A node sends a sign of life every 5 s.
PATIENCE = 12.0


class Retry:
    """Asks one node after the other, with a pause after each round.

    A call under a lease passes `check`, which raises when the call has lost its purpose. Such a call goes on in its
    own cluster. All other calls wait until the endpoints are known to be one cluster.

    Inside a `with` block the attempts overlap, so `attempt` may return an earlier one that has its answer now.
    """

    def __init__(
        self,
        nodes: Nodes,
        gate: Gate | None,
        timeout: float,
        check: Callable[[], None] | None = None,
        longest_pause: float = 1.0,
    ) -> None:
        self._nodes, self._gate, self._check, self._longest_pause = nodes, gate, check, longest_pause
        self._timeout, self._limit = timeout, now() + timeout
        self._failures: dict[str, Failure] = {}
        self._objection: MixedClusters | None = None
        self._tried: set[str] = set()
        self._rounds = 0
        self._overlap: Overlap | None = None
        #: `Nodes.era` at the newest attempt.
        self.era = nodes.era

    def __enter__(self) -> Self:
        self._overlap = Overlap()
        return self

    def __exit__(self, *_: object) -> None:
        if self._overlap:
            self._overlap.close()

    @property
    def patience(self) -> float:
        if math.isinf(self._limit):
            # Slow renewals keep a latch that is not released, so such a call may be as slow.
            return max(ATTEMPT, 2 * self._nodes.pool.round_trip)
        return min(ATTEMPT, max(self._limit - now(), 0.05))

    async def ask(self, method: Method[Response], request: Message) -> Response:
        """Repeats a call until a node answers."""
        with self:
            while True:
                with await self.attempt(lambda: (method, request)) as call:
                    try:
                        return await call.read(self.patience)
                    except Failure as failure:
                        self.note(call, failure)

    async def attempt(self, make: Callable[[], tuple[Method[Response], Message]]) -> Call[Response]:
        """Sends the call to the next node. `make` runs at that moment."""
        gate = self._gate
        while True:
            if late := self._late_answer():
                return late
            if gate and not gate.try_enter():
                await self._take_turn(gate)
            call = None
            try:
                if endpoint := await self.next():
                    if late := self._late_answer():
                        return late
                    call = self._nodes.call(endpoint, *make(), gate)
                    if self._overlap:
                        self._overlap.add(call, PATIENCE)
                    return call
            finally:
                if gate and not call:
                    gate.leave(False)
            await self.pause()

    def _late_answer(self) -> Call[Any] | None:
        if not self._overlap or not (call := self._overlap.winner):
            return None
        self._overlap.winner = None
        self._nodes.order.sort(key=lambda endpoint: endpoint != call.endpoint)
        return call

    async def _take_turn(self, gate: Gate) -> None:
        """The time limit does not run while the cluster answers the calls in front."""

        def limit() -> float:
            return max(self._limit, gate.last_answer + self._timeout)

        if not await gate.enter(limit):
            raise self._objection or self.error()
        self._limit = limit()

    async def next(self) -> str | None:
        """Returns the node to ask now, or None at the end of a round."""
        nodes = self._nodes
        if self._check:
            self._check()
        if (self._failures or self._rounds) and now() >= self._limit:
            raise self._objection or self.error()
        if not (self._check or nodes.is_settled or await self._settle()):
            return None
        if self._overlap and self.era != nodes.era:
            self._overlap.close()
        self.era = nodes.era
        return next((endpoint for endpoint in nodes.order if endpoint not in self._tried), None)

    async def pause(self) -> None:
        pause = backoff(self._rounds, 0.05, self._longest_pause, chance())
        await asyncio.sleep(min(pause, max(self._limit - now(), 0)))
        self._rounds += 1
        self._tried.clear()

    async def _settle(self) -> bool:
        try:
            self._failures |= await self._nodes.settle()
            self._objection = None
        except MixedClusters as objection:
            if objection.reason != "passing":
                raise
            self._objection = objection
        return self._nodes.is_settled

    def note(self, call: Call[Any], failure: Failure, may_end: bool = True) -> None:
        """Raises the caller's error if the failure is final."""
        if failure.final and may_end:
            raise failure.final(str(failure), failure.reason) from None
        endpoint, failure = call.endpoint, failure.with_traceback(None)
        if failure.reason == INTERRUPTED:
            self._failures.setdefault(endpoint, failure)
        else:
            self._failures[endpoint] = failure
            self._tried.add(endpoint)
            self._nodes.avoid(call, failure)

    def note_answer(self) -> None:
        """A stream that was answered once is repeated without a time limit."""
        self._limit, self._rounds = math.inf, 0
        self._failures.clear()

    @property
    def is_failing(self) -> bool:
        return any(failure.reason != INTERRUPTED for failure in self._failures.values())

    def error(self) -> Unavailable:
        reasons = {failure.reason for failure in self._failures.values()}
        reason = next((one for one in ("outcome-unknown", "overloaded", "no-leader") if one in reasons), "unreachable")
        told = "; ".join(f"{endpoint}: {failure}" for endpoint, failure in self._failures.items())
        return Unavailable(f"no node could decide in time ({told or 'the calls before it got no answer'})", reason)
