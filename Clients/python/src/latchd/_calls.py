"""One connection to one node, and one call on it. No object of gRPC leaves this file: see `Runtime.pause`."""

import asyncio
import operator
from collections.abc import Callable
from typing import Any, Generic, NamedTuple, Self, TypeVar
from urllib.parse import unquote

import grpc
from google.protobuf.message import Message

from ._errors import Denied, Invalid, LatchError, Refused, Unavailable, printable
from ._runtime import Runtime
from ._settings import Certificate
from .v1 import cluster_pb2
from .v1 import latch_pb2 as wire

Response = TypeVar("Response")
Metadata = tuple[tuple[str, str], ...]


class Method(NamedTuple, Generic[Response]):
    path: str
    parse: Callable[[bytes], Response]
    is_stream: bool = False


_LATCHES = "/latchd.v1.LatchService/"
GRANT_LEASE = Method(_LATCHES + "GrantLease", wire.GrantLeaseResponse.FromString)
REVOKE_LEASE = Method(_LATCHES + "RevokeLease", wire.RevokeLeaseResponse.FromString)
WATCH_LEASE = Method(_LATCHES + "WatchLease", wire.LeaseState.FromString, True)
ACQUIRE = Method(_LATCHES + "Acquire", wire.AcquireResponse.FromString, True)
RELEASE = Method(_LATCHES + "Release", wire.ReleaseResponse.FromString)
OPEN_SESSION = Method(_LATCHES + "OpenSession", wire.OpenSessionResponse.FromString)
CLOSE_SESSION = Method(_LATCHES + "CloseSession", wire.CloseSessionResponse.FromString)
JOIN = Method(_LATCHES + "Join", wire.JoinResponse.FromString, True)
PUBLISH = Method(_LATCHES + "Publish", wire.PublishResponse.FromString)
OBSERVE = Method(_LATCHES + "Observe", wire.ObserveResponse.FromString, True)
STATUS = Method("/latchd.v1.Cluster/Status", cluster_pb2.StatusResponse.FromString)
GET_LATCH = Method("/latchd.v1.Cluster/GetLatch", cluster_pb2.GetLatchResponse.FromString)
# A stream with one request and one response is a unary call on the wire, and grpcio makes those faster.
BEAT = Method(_LATCHES + "KeepAlive", wire.KeepAliveResponse.FromString)
TRY = ACQUIRE._replace(is_stream=False)

_OPTIONS = [
    # A new channel must make a new connection.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_retries", 0),
    ("grpc.enable_channelz", 0),
    ("grpc.enable_http_proxy", 0),
    ("grpc.service_config_disable_resolution", 1),
    # The longest queue with the longest names.
    ("grpc.max_receive_message_length", 32 << 20),
]
_FINAL: dict[grpc.StatusCode, type[LatchError]] = {
    grpc.StatusCode.INVALID_ARGUMENT: Invalid,
    grpc.StatusCode.OUT_OF_RANGE: Invalid,
    grpc.StatusCode.PERMISSION_DENIED: Denied,
    grpc.StatusCode.UNAUTHENTICATED: Denied,
    grpc.StatusCode.FAILED_PRECONDITION: Refused,
    grpc.StatusCode.NOT_FOUND: Refused,
    grpc.StatusCode.ALREADY_EXISTS: Refused,
}
_serialize = operator.methodcaller("SerializeToString")

# The reasons of failures that no node has sent.
BROKEN, SILENT, INTERRUPTED, UNIMPLEMENTED = "broken", "silent", "interrupted", "unimplemented"


class Failure(Exception):
    """One attempt has failed. `final` is the caller's error if no repetition can succeed."""

    def __init__(self, reason: str, message: str, final: type[LatchError] | None = None) -> None:
        super().__init__(message)
        self.reason, self.final = reason, final


def _failure_of(error: grpc.aio.AioRpcError) -> Failure:
    trailers: dict[str, Any] = dict(tuple(error.trailing_metadata() or ()))
    code, reason = error.code(), trailers.get("latchd-reason", "")
    message = unquote(trailers.get("latchd-message", "")) or error.details() or code.name
    # Only a denial has a second line, with the command that gives the right.
    message = "\n".join(map(printable, message.split("\n", 1 if reason == "denied" else 0)))
    if code == grpc.StatusCode.UNIMPLEMENTED:
        return Failure(UNIMPLEMENTED, "the node does not serve this call")
    if reason == "limit":
        return Failure(reason, message, Unavailable)
    if code in _FINAL and reason != "other-cluster":
        return Failure(reason, message, _FINAL[code])
    return Failure(reason or BROKEN, message)


class Connection:
    """A channel that is never used again after a failure. So the next one reads the certificate anew."""

    def __init__(self, runtime: Runtime, endpoint: str, certificate: Certificate | None) -> None:
        self.runtime, self.endpoint = runtime, endpoint
        self.calls: set[Call[Any]] = set()
        self.is_retired = False
        self._methods: dict[Method[Any], Any] = {}
        target = f"dns:///{endpoint}"
        self._channel: grpc.aio.Channel | None = (
            grpc.aio.secure_channel(target, grpc.ssl_channel_credentials(*certificate), _OPTIONS)
            if certificate
            else grpc.aio.insecure_channel(target, _OPTIONS)
        )
        runtime.add(self)

    def begin(self, method: Method[Any], request: Message, metadata: Metadata) -> Any:
        if method not in self._methods:
            assert self._channel
            make = self._channel.unary_stream if method.is_stream else self._channel.unary_unary
            self._methods[method] = make(method.path, _serialize, method.parse)
        return self._methods[method](request, metadata=metadata)

    def retire(self) -> None:
        """Takes no new calls, and closes after the open ones."""
        self.is_retired = True
        if not self.calls and self._channel:
            self.runtime.spawn(self.close())

    async def close(self) -> None:
        self.is_retired = True
        channel, self._channel = self._channel, None
        self._methods.clear()
        for call in list(self.calls):
            call.interrupt()
        if channel:
            await channel.close(None)
        self.runtime.connections.discard(self)


class Call(Generic[Response]):
    """One attempt, for a `with` block."""

    def __init__(self, connection: Connection, method: Method[Response], request: Message, metadata: Metadata) -> None:
        self.connection, self.method = connection, method
        self._call = connection.begin(method, request, metadata)
        self._cause: str | None = None
        connection.calls.add(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.interrupt()
        self.connection.calls.discard(self)
        if self.connection.is_retired:
            self.connection.retire()

    def interrupt(self, cause: str = INTERRUPTED) -> None:
        """Makes `read` fail."""
        self._cause = self._cause or cause
        if self._call is not None:
            self._call.cancel()
            self._call = None

    async def read(self, patience: float) -> Response:
        """Returns the next response. The end of a stream is a failure, because the caller wanted more."""
        failure = None
        timer = self.connection.runtime.loop.call_later(patience, self.interrupt, SILENT)
        # Errors are raised after the `except`, because their tracebacks would keep gRPC's call alive.
        try:
            if self._call is not None:
                response: Response = await (self._call.read() if self.method.is_stream else self._call)
                if isinstance(response, Message):
                    if not self.method.is_stream:
                        self._call = None
                    return response
                failure = Failure("", "the node ended the call without an answer")
        except grpc.aio.AioRpcError as error:
            failure = _failure_of(error)
        except asyncio.CancelledError:
            pass
        finally:
            timer.cancel()
        task = asyncio.current_task()
        if task and task.cancelling():
            raise asyncio.CancelledError
        if self._cause == SILENT:
            self.connection.retire()
            raise Failure(SILENT, "no answer in time")
        if self._cause or not failure:
            raise Failure(INTERRUPTED, "no answer yet")
        if failure.reason == BROKEN:
            self.connection.retire()
        raise failure
