"""gRPC over one HTTP/2 connection, with `h2` on an ordinary socket."""

import _socket
import asyncio
import collections
import contextlib
import encodings.idna  # noqa: F401 (TLS would import it in the package's thread)
import re
import ssl
from collections.abc import Callable
from typing import Any, Generic, NamedTuple, Self, TypeVar, cast
from urllib.parse import unquote

import h2.events
import h2.exceptions
from google.protobuf.message import DecodeError
from h2.errors import ErrorCodes
from h2.settings import SettingCodes
from hyperframe.frame import GoAwayFrame

from ._addresses import Address, Addresses
from ._errors import BROKEN, INTERRUPTED, SILENT, Failure, failure_of
from ._http2 import Http2
from ._runtime import Runtime, fulfil, now

Response = TypeVar("Response")
Headers = tuple[tuple[bytes, bytes], ...]

# The longest queue with the longest names.
_LONGEST_MESSAGE = 32 << 20
# A connection that fails takes all its calls along. Many proxies allow 100.
_MOST_STREAMS, _FIRST_STREAMS = 250, 100
# The time for one of a name's addresses, unless it is the last.
_ADDRESS_TIME = 0.5
# A refusal retires no connection that is younger. So a crowd of calls that fail together makes few new ones.
_SHORTEST_USE = 0.25
# The gRPC status for an HTTP status from a proxy.
_HTTP_STATUSES = {b"401": 16, b"403": 7, b"404": 12}
_CLIENT_NAME = re.compile("spiffe://[^/]*/client/")


class Method(NamedTuple, Generic[Response]):
    path: bytes
    parse: Callable[[bytes], Response]
    is_stream: bool = False
    #: Whether the call keeps or frees latches. Such calls have connections of their own.
    is_vital: bool = False
    #: Whether an answer may be so long that it would hold up a renewal.
    is_bulky: bool = False


class Connection(asyncio.Protocol):
    """Takes calls at once, and connects meanwhile. It is never used again after a failure.

    One that is made for a race begins as retired, so it takes other calls only after a win.
    """

    def __init__(
        self,
        runtime: Runtime,
        endpoint: str,
        addresses: Addresses,
        tls: ssl.SSLContext | None,
        is_vital: bool,
        is_racing: bool,
        round_trip: Callable[[], float],
    ) -> None:
        self.runtime, self.endpoint, self.is_vital = runtime, endpoint, is_vital
        #: By stream id.
        self.calls: dict[int, Call[Any]] = {}
        #: `trust` ends a retirement, but a spent connection can never begin another stream.
        self.is_retired, self._is_spent, self.is_closed = is_racing, False, False
        self._addresses = addresses
        self._address: Address | None = None
        self.made, self._round_trip = now(), round_trip
        self._most_streams = _FIRST_STREAMS
        self._head = (
            (b":method", b"POST"),
            (b":scheme", b"https" if tls else b"http"),
            (b":authority", endpoint.encode()),
        )
        #: The rest of each request that waits for flow control.
        self._unsent: dict[int, bytes] = {}
        self._socket: Any = None
        self._transport: asyncio.Transport | None = None
        self._is_flush_due = self.has_heard = False
        self._h2 = Http2()
        self._h2.initiate_connection()
        self._h2.update_settings({SettingCodes.ENABLE_PUSH: 0, SettingCodes.INITIAL_WINDOW_SIZE: 1 << 20})
        self._h2.increment_flow_control_window(1 << 20)
        self._dialing = runtime.spawn(self._dial(is_racing, tls))

    async def _dial(self, is_racing: bool, tls: ssl.SSLContext | None) -> None:
        loop, host = self.runtime.loop, self.endpoint.rpartition(":")[0].strip("[].") if tls else None
        try:
            for (family, address), is_last in await self._addresses.in_order(is_racing):
                self._address = family, address
                try:
                    # The class of the module `socket` may be gevent's.
                    self._socket = _socket.socket(family, _socket.SOCK_STREAM)
                    self._socket.setblocking(False)
                    async with asyncio.timeout(None if is_last else _ADDRESS_TIME):
                        await loop.sock_connect(self._socket, address)
                    break
                except BaseException as error:
                    if self._socket:
                        self._socket.close()
                    if is_last or not isinstance(error, OSError):
                        raise
                    self._addresses.doubt(self._address)
            self._socket.setsockopt(_socket.IPPROTO_TCP, _socket.TCP_NODELAY, 1)
            await loop.create_connection(lambda: self, sock=self._socket, ssl=tls, server_hostname=host)
        except (OSError, ValueError, RuntimeError) as error:
            self.close(f"cannot connect: {str(error) or type(error).__name__}")

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        # A company's CA may give each certificate a host name, and allow it every use.
        for _, name in (transport.get_extra_info("peercert") or {}).get("subjectAltName", ()):
            if _CLIENT_NAME.match(str(name)):
                return self.close(f"CERTIFICATE_VERIFY_FAILED: the server shows the certificate of a client, {name!r}")
        self._flush()

    def connection_lost(self, error: Exception | None) -> None:
        self.in_turn(self.close, f"the connection has ended: {error}" if error else "the node closed the connection")

    def data_received(self, data: bytes) -> None:
        self.runtime.loop.way.claim()
        self.in_turn(self._digest, data)

    def in_turn(self, callback: Callable[..., object], *arguments: object) -> None:
        if self.is_vital:
            callback(*arguments)
        else:
            self.runtime.loop.defer(self.runtime.loop.answers, callback, *arguments)

    def _digest(self, data: bytes) -> None:
        if self.is_closed:
            return
        # The first frame must be SETTINGS. h2 would take other bytes for the head of a long frame, and wait.
        is_new, self.has_heard = not self.has_heard, True
        if is_new and data[3:4] not in (b"", b"\x04"):
            return self.close(f"the answer is not HTTP/2: {data[:24]!r}")
        try:
            for event in self._h2.events_of(data):
                self._handle(event)
            self._send_bodies()
            self._flush()
        except (h2.exceptions.H2Error, ValueError) as error:
            self.close(f"the answer is not HTTP/2: {error}")

    def _handle(self, event: Any) -> None:
        kind, call = type(event), self.calls.get(getattr(event, "stream_id", 0))
        if kind is h2.events.DataReceived:
            with contextlib.suppress(h2.exceptions.ProtocolError):
                self._h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            if call:
                call.receive(event.data)
        elif call and kind in (h2.events.ResponseReceived, h2.events.TrailersReceived):
            call.headers.update(event.headers)
        elif call and kind is h2.events.StreamEnded:
            self._end(call, call.outcome())
        elif call and kind is h2.events.StreamReset:
            self._end(call, Failure(BROKEN, f"the node has reset the call with code {event.error_code}"))
        elif kind is h2.events.RemoteSettingsChanged:
            self._most_streams = min(_MOST_STREAMS, self._h2.remote_settings.max_concurrent_streams)
        elif kind is GoAwayFrame and (event.error_code or not event.last_stream_id):
            self.close(f"the node closes the connection with code {event.error_code}")
        elif kind is GoAwayFrame:
            self._is_spent = True
            for call in [call for stream, call in self.calls.items() if stream > event.last_stream_id]:
                self.cancel(call)
            self.retire()

    @property
    def has_room(self) -> bool:
        return not self._is_spent and len(self.calls) < self._most_streams

    @property
    def is_connected(self) -> bool:
        return self._transport is not None

    def begin(self, call: "Call[Any]", metadata: Headers) -> int:
        """Returns the id of the call's stream."""
        stream = self._h2.get_next_available_stream_id()
        if stream > 1 << 30:
            self.is_retired = self._is_spent = True
        self.calls[stream] = call
        tail = (b":path", call.method.path), (b"content-type", b"application/grpc"), (b"te", b"trailers")
        self._h2.begin_request(stream, self._head + tail + metadata)
        self._flush_soon()
        return stream

    def send(self, stream: int, data: bytes) -> None:
        if stream in self.calls:
            self._unsent[stream] = self._unsent.get(stream, b"") + data
            self._send_bodies()
            self._flush_soon()

    def _send_bodies(self) -> None:
        while self._unsent and not self.is_closed:
            stream, body = next(iter(self._unsent.items()))
            size = min(self._h2.local_flow_control_window(stream), self._h2.max_outbound_frame_size)
            if size <= 0:
                break
            self._h2.send_data(stream, body[:size], end_stream=size >= len(body) and not self.calls[stream].may_send)
            self._unsent[stream] = body[size:]
            if size >= len(body):
                del self._unsent[stream]

    def _flush_soon(self) -> None:
        """The calls of one turn leave together. A vital connection stands before the others."""
        if not self._is_flush_due:
            self._is_flush_due = True
            loop = self.runtime.loop
            loop.defer(loop.vital_writes if self.is_vital else loop.writes, self._flush)

    def _flush(self) -> None:
        self._is_flush_due = False
        if self._transport and not self._transport.is_closing() and (data := self._h2.data_to_send()):
            self.runtime.loop.way.claim()
            self._transport.write(data)

    def cancel(self, call: "Call[Any]") -> None:
        if call.stream in self.calls:
            self._unsent[call.stream] = b""
            self._end(call, Failure(INTERRUPTED, "no answer yet"))
            self._send_bodies()
            self._flush_soon()

    def _end(self, call: "Call[Any]", failure: Failure) -> None:
        del self.calls[call.stream]
        if self._unsent.pop(call.stream, None) is not None or call.may_send:
            with contextlib.suppress(h2.exceptions.ProtocolError):
                self._h2.reset_stream(call.stream, ErrorCodes.CANCEL)
        call.fail(failure)
        # The reader of an answer may yet trust this connection, so `Call.close` decides.
        if self.is_retired and call.method.is_stream and not call.has_unread_answer:
            self.retire()

    def trust(self) -> None:
        """A working node has answered."""
        self.is_retired = self._is_spent
        self._addresses.trust(self._address)

    def doubt(self, failure: Failure) -> None:
        """Gives the repetition of a failed call another connection, and another address."""
        # On a path as slow as the last renewal, the handshake may have taken the time of a silent call.
        if now() - self.made >= (6 * self._round_trip() if failure.reason == SILENT else _SHORTEST_USE):
            self._addresses.doubt(self._address)
            self.retire()

    def retire(self) -> None:
        """Takes no new calls, and closes when nobody waits for an answer."""
        self.is_retired = True
        if all(call.is_done for call in self.calls.values()):
            self.close()

    def close(self, why: str = "") -> None:
        """Without a reason, the calls are repeated at the same node."""
        if self.is_closed or self.runtime.is_inherited:
            return
        self.is_closed = self.is_retired = self._is_spent = True
        if why:
            self._addresses.doubt(self._address)
        calls, self.calls = self.calls, {}
        for call in calls.values():
            call.fail(Failure(BROKEN, why) if why else Failure(INTERRUPTED, "no answer yet"))
        self._dialing.cancel()
        if self._transport:
            # A forked child may have a copy of the descriptor.
            with contextlib.suppress(OSError):
                self._socket.shutdown(_socket.SHUT_RDWR)
            self._transport.abort()


class Call(Generic[Response]):
    """One attempt, for a `with` block. `leave_gate` hears once whether it was answered.

    Without a request, the call stays open for `send`.
    """

    def __init__(
        self,
        connection: Connection,
        method: Method[Response],
        request: bytes | None,
        metadata: Headers,
        leave_gate: Callable[[bool], None] | None = None,
    ) -> None:
        self.connection, self.method, self.endpoint = connection, method, connection.endpoint
        self.began = now()
        self.headers: dict[bytes, bytes] = {}
        #: Whether the last response has come. The node then ends the stream, and nodes and proxies limit resets.
        self.is_done = False
        self._leave_gate = leave_gate
        self._buffer = bytearray()
        self._messages: collections.deque[bytes] = collections.deque()
        self._failure: Failure | None = None
        self._arrival: asyncio.Future[None] | None = None
        #: With this, the call outlasts a silence before its first response. It is called at that response, or a failure.
        self.on_news: Callable[[], None] | None = None
        #: Whether its `with` block has ended.
        self.is_left: bool = False
        self.may_send = request is None
        self.stream = connection.begin(self, metadata)
        if request is not None:
            connection.send(self.stream, _framed(request))

    @property
    def has_failed(self) -> bool:
        return self._failure is not None

    @property
    def has_answer(self) -> bool:
        """Whether `read` has a response, or a refusal that another attempt would get too."""
        return bool(self._messages or (self._failure and self._failure.final))

    @property
    def is_awaited(self) -> bool:
        return self._arrival is not None and not self._arrival.done()

    def send(self, request: bytes | None) -> None:
        """None says that no request follows."""
        if self.may_send:
            self.may_send = request is not None
            self.connection.send(self.stream, b"" if request is None else _framed(request))

    @property
    def has_unread_answer(self) -> bool:
        return bool(self._messages) and not self.is_left and not self.is_done

    def finish(self) -> None:
        """Ends a call whose requests are all answered."""
        self.send(None)
        self.is_done = True
        self.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.is_left = True
        self._pass_on(False)
        if not self.on_news or self._failure:
            self.close()

    def close(self) -> None:
        self.on_news = None
        self._pass_on(False)
        if not self.is_done:
            self.connection.cancel(self)
        if self.connection.is_retired:
            self.connection.retire()

    def _pass_on(self, is_answered: bool) -> None:
        leave, self._leave_gate = self._leave_gate, None
        if leave:
            leave(is_answered)

    def receive(self, data: bytes) -> None:
        if self._failure or self.headers.get(b":status") != b"200":
            return
        buffer = self._buffer
        buffer += data
        # The first of five bytes would mean compression, which the package does not offer.
        while len(buffer) >= 5 and (size := int.from_bytes(buffer[:5], "big")) + 5 <= len(buffer):
            self._messages.append(bytes(buffer[5 : 5 + size]))
            del buffer[: 5 + size]
        if len(buffer) >= 5 and size > _LONGEST_MESSAGE:
            self.fail(Failure(BROKEN, "the answer is too long, or it is not gRPC"))
        elif self._messages:
            self._wake()

    def outcome(self) -> Failure:
        """The end of a stream is a failure for a caller that wants more."""
        status, http = self.headers.get(b"grpc-status", b""), self.headers.get(b":status", b"")
        if status == b"0":
            return Failure("", "the node ended the call without an answer")
        if not status.isdigit():
            return failure_of(_HTTP_STATUSES.get(http, 14), "", f"HTTP status {http.decode('latin-1')}, and no gRPC")
        message = unquote(self.headers.get(b"latchd-message") or self.headers.get(b"grpc-message", b""))
        reason = self.headers.get(b"latchd-reason", b"").decode("latin-1")
        return failure_of(int(status), reason, message or f"gRPC status {int(status)}")

    def fail(self, failure: Failure) -> None:
        """Makes `read` fail after the responses that have come."""
        self._failure = self._failure or failure
        self._wake()

    def _wake(self) -> None:
        if self._arrival:
            fulfil(self._arrival)
        if self.on_news:
            self.on_news()

    def _time_out(self, arrival: asyncio.Future[None]) -> None:
        if self.on_news and self.connection.has_heard:
            fulfil(arrival)
        elif not arrival.done():
            self.fail(Failure(SILENT, "no answer in time"))

    async def read(self, patience: float) -> Response:
        """Returns the next response."""
        if not self._messages and not self._failure:
            loop = self.connection.runtime.loop
            self._arrival = loop.create_future()
            # The time limit takes its turn behind the answers that have come already.
            timer = loop.call_later(patience, self.connection.in_turn, self._time_out, self._arrival)
            try:
                await self._arrival
            finally:
                timer.cancel()
        if self._messages:
            self._pass_on(True)
            self.is_done = not self.method.is_stream
            try:
                return self.method.parse(self._messages.popleft())
            except DecodeError as error:
                self._failure = Failure(BROKEN, f"the answer cannot be decoded: {error}")
        failure: Failure = self._failure or Failure(SILENT, "no answer in time")
        if failure.reason in (BROKEN, SILENT):
            self.connection.doubt(failure)
        raise failure


def _framed(message: bytes) -> bytes:
    return len(message).to_bytes(5, "big") + message
