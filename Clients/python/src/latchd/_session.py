"""What stands in for a lease on a cluster of level 1: a session with one participant, and `Join`."""

import contextlib
import math
from collections.abc import Callable
from typing import Any

from google.protobuf.message import Message

from . import _calls
from ._calls import Failure, Method
from ._errors import LatchError
from ._lease import Lease, Participant, loss, loss_by
from ._nodes import PATIENCE, Nodes
from ._runtime import now
from ._settings import Wish
from .v1 import latch_pb2 as wire

_STATES = {
    wire.JOIN_STATE_QUEUED: wire.ACQUIRE_STATE_QUEUED,
    wire.JOIN_STATE_HOLDING: wire.ACQUIRE_STATE_HOLDING,
    wire.JOIN_STATE_OUT: wire.ACQUIRE_STATE_OUT,
}


class Session(Lease):
    # Join has no time limit of its own.
    wait_delay = 0.0

    def __init__(
        self, nodes: Nodes, opened: wire.OpenSessionResponse, ttl: float, sent: float, forget: Callable[[Lease], None]
    ) -> None:
        self._session = opened.session
        super().__init__(nodes, opened.session.id, ttl, sent, opened.life.valid_for_ms, forget)

    def _start(self) -> None:
        pass

    async def take(self, wish: Wish, limit: float) -> Participant:
        member = await super().take(wish, limit)
        self._spawn(self._follow(member))
        try:
            if wish.value:
                await self.publish(member, wish.value)
        except BaseException:
            self.release(member)
            raise
        return member

    def _request(self, member: Participant) -> tuple[Method[Any], Message]:
        return _calls.JOIN, wire.JoinRequest(session=self._session, participant=member.wish.participant, request_id=1)

    def _place(self, response: wire.JoinResponse) -> wire.AcquireResponse:
        # Join gives no cause to a participant that only waited. If its session cannot have expired, an operator acted.
        cause = response.cause or (wire.CAUSE_EVICTED if now() < self.deadline else None)
        return wire.AcquireResponse(
            state=_STATES.get(response.state),
            heartbeat=response.heartbeat,
            fencing_token=response.fencing_token,
            holder=response.holder,
            index=response.index,
            cause=cause,
        )

    async def _follow(self, member: Participant) -> None:
        """Hears of a loss before the next renewal."""
        retry = self._retry(math.inf, member.check)
        with contextlib.suppress(LatchError):
            while True:
                endpoint = await retry.next()
                try:
                    with self.nodes.call(endpoint, *self._request(member)) as member.call:
                        while True:
                            place: wire.JoinResponse = await member.call.read(PATIENCE)
                            retry.note_answer()
                            if place.state == wire.JOIN_STATE_OUT:
                                self.end(member, loss_by(place.cause))
                            elif not place.heartbeat and place.index >= member.index:
                                self._compare(member, place.fencing_token, wire.CAUSE_HANDED_OVER)
                except Failure as failure:
                    self._note(retry, endpoint, failure)

    def _compare(self, member: Participant, token: int, cause: wire.Cause) -> None:
        if token != member.token:
            self.end(member, loss_by(wire.CAUSE_HANDED_OVER if token else cause))

    def _owner(self, member: Participant) -> wire.PublishRequest:
        return wire.PublishRequest(session=self._session)

    def _renewal(self) -> wire.KeepAliveRequest:
        return wire.KeepAliveRequest(sessions=[self._session])

    def _receive(self, answer: wire.KeepAliveResponse, sent: float) -> None:
        for life in answer.sessions[:1]:
            if life.state == wire.SESSION_STATE_LOST:
                return self.finish(loss("ended"))
            is_alive = life.state == wire.SESSION_STATE_ALIVE
            for member in list(self.members.values()):
                if life.denied or is_alive:
                    member.late_reason = "denied" if life.denied else "deadline"
                if is_alive and member.token and life.index >= member.index:
                    self._compare(member, life.fencing_token, life.cause)
            if is_alive:
                if not life.fencing_token:
                    # The report of a grant that is over may still be on its way.
                    self._doubt_index = max(self._doubt_index, life.index)
                self._extend(sent, life.valid_for_ms)

    def _drop(self, member: Participant) -> None:
        self.finish(loss("released"))

    def _goodbye(self, member: Participant | None) -> tuple[Method[Any], Message]:
        return _calls.CLOSE_SESSION, wire.CloseSessionRequest(session=self._session)
