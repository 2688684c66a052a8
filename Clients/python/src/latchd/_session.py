"""What stands in for a lease at cluster version 1: a session with one participant, and `Join`."""

import math
from collections.abc import Callable
from typing import Any

from google.protobuf.message import Message

from . import _calls
from ._calls import CAUSES, LIVES
from ._connection import Call, Method
from ._errors import Failure
from ._lease import Lease
from ._nodes import Nodes
from ._participant import Participant, loss
from ._retry import PATIENCE
from ._rules import ATTEMPT
from ._runtime import now
from ._settings import Wish
from .v1 import latch_pb2 as wire

_STATES = {
    wire.JOIN_STATE_QUEUED: wire.ACQUIRE_STATE_QUEUED,
    wire.JOIN_STATE_HOLDING: wire.ACQUIRE_STATE_HOLDING,
    wire.JOIN_STATE_OUT: wire.ACQUIRE_STATE_OUT,
}


class Session(Lease):
    def __init__(
        self, nodes: Nodes, opened: wire.OpenSessionResponse, ttl: float, sent: float, forget: Callable[[Lease], None]
    ) -> None:
        self._session = opened.session
        granted = wire.GrantLeaseResponse(lease_id=opened.session.id, valid_for_ms=opened.life.valid_for_ms)
        super().__init__(nodes, granted, ttl, sent, forget)

    def _start(self) -> None:
        # Join has no time limit of its own.
        self.rules.wait_delay = 0

    async def take(self, wish: Wish, limit: float, on_wait: Callable[[], None]) -> Participant:
        one = await super().take(wish, limit, on_wait)
        one.asking = self.spawn(self._watch_place(one), self.runtime.loop.answers)
        try:
            if wish.value:
                await self.publish(one, wish.value)
        except BaseException:
            self.release(one)
            raise
        return one

    def _request(self, one: Participant) -> tuple[Method[Any], Message]:
        return _calls.JOIN, wire.JoinRequest(session=self._session, participant=one.wish.participant, request_id=1)

    def _place(self, one: Participant, call: Call[Any], response: wire.JoinResponse) -> wire.AcquireResponse:
        cause = response.cause
        if response.state == wire.JOIN_STATE_OUT:
            # Join gives no cause to one that only waited. If its session cannot have expired, an operator acted.
            one.member.is_placed = True
            if not cause and not one.member.has_begun and now() < self.rules.deadline:
                cause = wire.CAUSE_EVICTED
        return wire.AcquireResponse(
            state=_STATES.get(response.state),
            heartbeat=response.heartbeat,
            fencing_token=response.fencing_token,
            holder=response.holder,
            index=response.index,
            cause=cause,
        )

    async def _watch_place(self, one: Participant) -> None:
        """Hears of a loss before the next renewal."""
        retry = self._retry(None, math.inf)
        while not one.member.end:
            with await retry.attempt(lambda: self._request(one)) as call:
                try:
                    while not one.member.end:
                        self._follow(one, 0, call, await call.read(PATIENCE))
                        retry.note_answer()
                except Failure as failure:
                    self._fail(one, retry, call, failure)

    def _owner(self, one: Participant) -> wire.PublishRequest:
        return wire.PublishRequest(session=self._session)

    def _renewal(self, number: int) -> wire.KeepAliveRequest:
        return wire.KeepAliveRequest(sequence=number, sessions=[self._session], steady=True)

    def _receive(self, answer: wire.KeepAliveResponse) -> tuple[str, int]:
        life, rules = answer.sessions[0] if answer.sessions else wire.SessionLife(), self.rules
        state, cause = LIVES.get(life.state, "jeopardy"), CAUSES.get(life.cause, "ended").replace("expired", "ended")
        if life.denied or state == "alive":
            rules.late_reason = "denied" if life.denied else "deadline"
        if state == "alive":
            for member in list(rules.members.values()):
                rules.shows(now(), member, life.fencing_token, life.index, cause)
        return state, life.valid_for_ms

    def _drop(self, one: Participant) -> None:
        super()._drop(one)
        if one.releasing:
            self.finish(loss("released"))
        else:
            self.runtime.spawn(self.revoke(ATTEMPT))

    def _goodbye(self, one: Participant | None) -> tuple[Method[Any], Message]:
        return _calls.CLOSE_SESSION, wire.CloseSessionRequest(session=self._session)
