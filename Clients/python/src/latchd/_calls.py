"""The calls that the package makes, and the connections that carry them."""

import _socket
import asyncio
import collections
import functools
import math
from collections.abc import Callable
from typing import Any

from google.protobuf.message import Message

from ._connection import Call, Connection, Headers, Method, Response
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
OBSERVE = Method(_LATCHES + b"Observe", wire.ObserveResponse.FromString, is_stream=True)
STATUS = Method(b"/latchd.v1.Cluster/Status", cluster_pb2.StatusResponse.FromString, is_vital=True)
GET_LATCH = Method(b"/latchd.v1.Cluster/GetLatch", cluster_pb2.GetLatchResponse.FromString)
# A stream with one request and one response is a unary call on the wire.
BEAT = Method(_LATCHES + b"KeepAlive", wire.KeepAliveResponse.FromString, is_vital=True)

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
        #: By endpoint, with the retired ones that still have calls.
        self._connections: dict[str, list[Connection]] = {}
        self._addresses: dict[str, list[Any]] = {}
        self._dials: collections.Counter[tuple[str, bool]] = collections.Counter()
        self._lookups: dict[str, asyncio.Future[list[Any]]] = {}
        self._reading: asyncio.Future[Certificate] | None = None
        self.is_closed = False
        #: The time that the last confirmed renewal took. The end of a lease resets it.
        self.round_trip = 0.0

    def call(
        self,
        endpoint: str,
        method: Method[Response],
        request: Message,
        metadata: Headers,
        leave_gate: Callable[[bool], None] | None = None,
    ) -> Call[Response]:
        if self.is_closed:
            raise Closed("the client is closed")
        known = self._connections.get(endpoint, [])
        connection = next((one for one in known if one.is_vital == method.is_vital and one.has_room), None)
        if not connection:
            self.read_certificate()
            tls = self._certificate.context if self._certificate else None
            resolve = functools.partial(self._resolve, endpoint, self._dials[endpoint, method.is_vital])
            self._dials[endpoint, method.is_vital] += 1
            connection = Connection(self._runtime, endpoint, resolve, tls, method.is_vital, lambda: self.round_trip)
            self._connections[endpoint] = [one for one in known if not one.is_closed] + [connection]
        return Call(connection, method, request.SerializeToString(), metadata, leave_gate)

    def interrupt(self, endpoint: str, before: float) -> None:
        """Moves the streams away from a node, if they began before that moment."""
        for connection in self._connections.get(endpoint, ()):
            for call in connection.calls.values():
                if call.method.is_stream and call.began < before:
                    call.fail(Failure(INTERRUPTED, "no answer yet"))

    def retire(self, endpoint: str, silent_since: float) -> None:
        """Silence may be the fault of the connections, so they get no new calls.

        A connection that is younger than the silence stays, because its handshake may have taken the time.
        """
        # A firewall that has forgotten one connection has often forgotten all.
        for other, connections in self._connections.items():
            for connection in connections:
                is_suspect = connection.is_vital or (other == endpoint and not connection.is_young)
                if is_suspect and connection.made < silent_since:
                    connection.retire()

    def tidy(self, wanted: list[str]) -> None:
        """Closes the connections to other endpoints, and those that a past burst has left idle."""
        for endpoint, connections in self._connections.items():
            for number, connection in enumerate(connections):
                if endpoint not in wanted or (number > 1 and not connection.is_vital and not connection.calls):
                    connection.retire()

    def close(self) -> None:
        self.is_closed = True
        self._close_connections()

    def _close_connections(self) -> None:
        for connections in self._connections.values():
            for connection in connections:
                connection.close()

    async def _resolve(self, endpoint: str, turn: int) -> list[Any]:
        """A slow name server delays only the first connection. Each later one begins with the next known address."""
        host, _, port = endpoint.rpartition(":")
        look_up = functools.partial(_socket.getaddrinfo, host.strip("[]").encode(), port, 0, _socket.SOCK_STREAM, 0)
        try:
            return list(look_up(_socket.AI_NUMERICHOST))
        except _socket.gaierror:
            pass

        def note(lookup: asyncio.Future[list[Any]]) -> None:
            del self._lookups[endpoint]
            if has_result(lookup):
                self._addresses[endpoint] = lookup.result()

        if endpoint not in self._lookups:
            self._lookups[endpoint] = self._runtime.aside(look_up)
            self._lookups[endpoint].add_done_callback(note)
        addresses = self._addresses.get(endpoint) or await asyncio.shield(self._lookups[endpoint])
        return addresses[turn % len(addresses) :] + addresses[: turn % len(addresses)]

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
