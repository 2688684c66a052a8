"""The calls that the package makes, and the connections that carry them."""

import asyncio
import collections
import functools
import math
from collections.abc import Callable
from typing import Any

from ._addresses import Addresses
from ._connection import Connection, Method
from ._errors import INTERRUPTED, Closed, Failure
from ._runtime import Runtime, has_result, now
from ._settings import Certificate, certificate_in
from .v1 import cluster_pb2
from .v1 import latch_pb2 as wire

_LATCHES = b"/latchd.v1.LatchService/"
GRANT_LEASE = Method(_LATCHES + b"GrantLease", wire.GrantLeaseResponse.FromString, is_vital=True)
REVOKE_LEASE = Method(_LATCHES + b"RevokeLease", wire.RevokeLeaseResponse.FromString, is_vital=True)
WATCH_LEASE = Method(_LATCHES + b"WatchLease", wire.LeaseState.FromString, is_stream=True, is_vital=True)
ACQUIRE = Method(_LATCHES + b"Acquire", wire.AcquireResponse.FromString, is_stream=True)
ACQUIRE_IN_MODE = ACQUIRE._replace(path=_LATCHES + b"AcquireInMode")
RELEASE = Method(_LATCHES + b"Release", wire.ReleaseResponse.FromString, is_vital=True)
OPEN_SESSION = Method(_LATCHES + b"OpenSession", wire.OpenSessionResponse.FromString)
CLOSE_SESSION = Method(_LATCHES + b"CloseSession", wire.CloseSessionResponse.FromString, is_vital=True)
JOIN = Method(_LATCHES + b"Join", wire.JoinResponse.FromString, is_stream=True)
PUBLISH = Method(_LATCHES + b"Publish", wire.PublishResponse.FromString)
EVICT = Method(_LATCHES + b"Evict", wire.EvictResponse.FromString)
HAND_OVER = Method(_LATCHES + b"HandOver", wire.HandOverResponse.FromString)
DRAIN = Method(_LATCHES + b"Drain", wire.DrainResponse.FromString)
OBSERVE = Method(_LATCHES + b"Observe", wire.ObserveResponse.FromString, is_stream=True, is_bulky=True)
STATUS = Method(b"/latchd.v1.Cluster/Status", cluster_pb2.StatusResponse.FromString, is_vital=True)
GET_LATCH = Method(b"/latchd.v1.Cluster/GetLatch", cluster_pb2.GetLatchResponse.FromString, is_bulky=True)
KEEP_ALIVE = Method(_LATCHES + b"KeepAlive", wire.KeepAliveResponse.FromString, is_stream=True, is_vital=True)

# Behind a balancer, the renewals' connection takes the program's calls while it has fewer than this.
_MOST_RIDERS = 8

# The words of the rules for the values on the wire.
CAUSES = {
    wire.CAUSE_EVICTED: "evicted",
    wire.CAUSE_HANDED_OVER: "handed-over",
    wire.CAUSE_DELETED: "deleted",
    wire.CAUSE_EXPIRED: "expired",
}
DRAINS = {
    wire.DRAIN_KIND_HAND_OVER: "hand-over",
    wire.DRAIN_KIND_EVICTION: "eviction",
    wire.DRAIN_KIND_PREEMPTION: "preemption",
}
LIVES = {wire.SESSION_STATE_ALIVE: "alive", wire.SESSION_STATE_LOST: "lost"}
PLACES = {
    wire.ACQUIRE_STATE_QUEUED: "queued",
    wire.ACQUIRE_STATE_HOLDING: "holding",
    wire.ACQUIRE_STATE_BUSY: "busy",
    wire.ACQUIRE_STATE_SKIPPED: "skipped",
    wire.ACQUIRE_STATE_OUT: "out",
}


class Gate:
    """Limits the calls that wait for their first answer. So a burst overloads no node, and no attempt times out."""

    def __init__(self, width: int) -> None:
        self._free = width
        self._waiters: collections.deque[asyncio.Future[bool]] = collections.deque()
        self.last_answer = -math.inf

    def try_enter(self) -> bool:
        if not self._free:
            return False
        self._free -= 1
        return True

    async def enter(self, limit: Callable[[], float]) -> bool:
        """Waits for a turn. Returns False at the limit, which may move meanwhile."""
        loop = asyncio.get_running_loop()
        turn: asyncio.Future[bool] = loop.create_future()
        self._waiters.append(turn)
        timer: asyncio.Handle

        def look() -> None:
            nonlocal timer
            if now() < limit():
                timer = loop.call_at(min(limit(), now() + 3600), look)
            elif not turn.done():
                turn.set_result(False)

        timer = loop.call_at(min(limit(), now() + 3600), look)
        try:
            return await turn
        except asyncio.CancelledError:
            if turn.done() and not turn.cancelled() and turn.result():
                self.leave(False)
            raise
        finally:
            timer.cancel()

    def leave(self, is_answered: bool) -> None:
        if is_answered:
            self.last_answer = now()
        while self._waiters:
            if not (turn := self._waiters.popleft()).done():
                return turn.set_result(True)
        self._free += 1


class Pool:
    """The connections of one client. It opens another one when those to a node have no stream left."""

    def __init__(self, runtime: Runtime, certificate: Certificate | None) -> None:
        self._runtime, self._certificate = runtime, certificate
        #: By endpoint, with the retired ones that still have calls. Calls prefer the first.
        self._connections: dict[str, list[Connection]] = {}
        self._addresses: dict[str, Addresses] = {}
        self._reading: asyncio.Future[Certificate] | None = None
        self.is_closed = False
        #: The time that the last confirmed renewal took. The end of a lease resets it.
        self.round_trip = 0.0

    def usual(self, endpoint: str, method: Method[Any], is_direct: bool) -> Connection:
        """Where a balancer may choose the node, only the renewals' connection is known to work."""
        ready = [one for one in self._connections.get(endpoint, ()) if one.has_room and not one.is_retired]
        is_vital = method.is_vital
        if not is_direct and not is_vital and not method.is_bulky:
            is_vital = next((len(one.calls) for one in ready if one.is_vital), 0) < _MOST_RIDERS
        return next((one for one in ready if one.is_vital == is_vital), None) or self._dial(endpoint, is_vital, False)

    def racing(self, endpoint: str, newer_than: float) -> Connection:
        """Races that run at the same time share their new connections."""
        new = (one for one in self._connections.get(endpoint, ()) if one.made > newer_than)
        return next((one for one in new if one.is_vital and one.has_room), None) or self._dial(endpoint, True, True)

    def _dial(self, endpoint: str, is_vital: bool, is_racing: bool) -> Connection:
        if self.is_closed:
            raise Closed("the client is closed")
        self.read_certificate()
        tls = self._certificate.context if self._certificate else None
        addresses = self._addresses.setdefault(endpoint, Addresses(self._runtime, endpoint))
        new = Connection(self._runtime, endpoint, addresses, tls, is_vital, is_racing, lambda: self.round_trip)
        self._connections[endpoint] = [one for one in self._connections.get(endpoint, ()) if not one.is_closed] + [new]
        return new

    def prefer(self, winner: Connection) -> None:
        winner.trust()
        self._connections[winner.endpoint].sort(key=lambda one: one is not winner)

    def leave(self, endpoint: str, winner: Connection) -> None:
        """Has the calls at an endpoint repeated. A renewal stays, because its late answer counts."""
        for connection in self._connections[endpoint]:
            if connection is not winner:
                for call in connection.calls.values():
                    if call.method is not KEEP_ALIVE or not call.is_awaited:
                        call.fail(Failure(INTERRUPTED, "no answer yet"))
                connection.retire()

    def tidy(self, wanted: list[str]) -> None:
        """Closes the connections to other endpoints, and those that a past burst or race has left idle."""
        for endpoint, connections in self._connections.items():
            lanes = set()
            for connection in connections:
                if endpoint not in wanted or (connection.is_vital in lanes and not connection.calls):
                    connection.retire()
                elif not connection.is_retired:
                    lanes.add(connection.is_vital)

    def close(self) -> None:
        self.is_closed = True
        self._close_connections()

    def _close_connections(self) -> None:
        for connections in self._connections.values():
            for connection in connections:
                connection.close()

    def read_certificate(self) -> asyncio.Future[Certificate] | None:
        """Takes new files into use, but nothing waits for them. A set that is half copied changes nothing."""
        known = self._certificate

        def note(reading: asyncio.Future[Certificate]) -> None:
            self._reading = None
            if has_result(reading) and reading.result() is not known:
                self._certificate = reading.result()
                self._close_connections()

        if known and not self._reading:
            self._reading = self._runtime.aside(functools.partial(certificate_in, known.folder, known))
            self._reading.add_done_callback(note)
        return self._reading
