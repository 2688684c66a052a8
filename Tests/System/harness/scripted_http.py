"""A scripted node that also speaks Connect, on a second port. The same scripts answer both protocols."""
import base64
import contextlib
import http.server
import json
import queue
import select
import socket
import threading
import time

import grpc
from google.protobuf import json_format

from . import scripted
from .relay import in_thread
from .scripted import refuse, wire
from .team import POLLERS
from .waiting import PATIENCE

HTTP_STATUS = {"invalid_argument": 400, "failed_precondition": 400, "permission_denied": 403, "not_found": 404,
               "resource_exhausted": 429, "unavailable": 503}


class Refusal(Exception):
    def answer(self):
        """The status, the header fields and the body."""
        code, message, reason = self.args
        if code == "unimplemented":
            return 404, {"content-type": "text/plain"}, "Not Found"
        failure, fields = wire.Failure(reason=reason), {"trailer-latchd-reason": reason}
        if code == "unavailable" or reason == "overloaded":
            failure.retry_after_ms = fields["trailer-latchd-retry-after-ms"] = 50
        detail = {"type": "latchd.v1.Failure", "value": base64.b64encode(failure.SerializeToString()).decode().rstrip("="),
                  "debug": json_format.MessageToDict(failure)}
        return HTTP_STATUS[code], fields, json.dumps({"code": code, "message": message, "details": [detail]})


class Call:
    """Stands for the context of a gRPC call. The unbroken polls of a waiter share one, as if they were a stream."""

    def __init__(self, handler):
        self.handler, self.trailers, self.ended, self.answers = handler, {}, threading.Event(), queue.SimpleQueue()

    def invocation_metadata(self):
        return self.handler.headers.items()

    def peer(self):
        return "ipv4:{}:{}".format(*self.handler.client_address)

    def set_trailing_metadata(self, pairs):
        self.trailers = dict(pairs)

    def abort(self, code, message):
        raise Refusal(code.name.lower(), message, self.trailers.get("latchd-reason", ""))

    def is_active(self):
        return not self.ended.is_set()

    def add_callback(self, callback):
        in_thread(lambda: self.ended.wait() and callback())
        return True

    def hold(self, seconds):
        """Holds the answer back. It raises if the client hangs up meanwhile."""
        if select.select([self.handler.connection], [], [], seconds)[0]:
            self.ended.set()
            raise ConnectionResetError

    def poll_seconds(self, request):
        limit = 0.9 * int(self.handler.headers.get("connect-timeout-ms", 10**9))
        return min(request.poll_ms if request.HasField("poll_ms") else 5000, 60_000, limit) / 1000

    def collect(self, stream):
        try:
            for answer in stream:
                self.answers.put(answer)
            refuse(self, grpc.StatusCode.UNAVAILABLE, "no-leader")
        except Refusal as refusal:
            self.answers.put(refusal)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def handle(self):
        with contextlib.suppress(OSError):
            super().handle()

    def log_message(self, *_):
        pass

    def do_POST(self):
        node, method = self.server.node, self.path.rpartition("/")[2]
        node.idle.discard(self.connection)
        if not (body := self.rfile.read(int(self.headers["content-length"]))):
            raise ConnectionResetError
        try:
            if not node.has_connect:
                raise Refusal("unimplemented", "", "")
            answer = getattr(node, method)(json_format.Parse(body, getattr(wire, f"{method}Request")()), Call(self))
            status, fields, text = 200, {}, json_format.MessageToJson(answer)
        except Refusal as refusal:
            status, fields, text = refusal.answer()
        self.send_response(status)
        for name, value in ({"content-type": "application/json", "content-length": len(text.encode())} | fields).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(text.encode())
        node.idle.add(self.connection)


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 1024


class Node(scripted.Node):
    def __init__(self):
        super().__init__()
        # The connections without a call, and the call and the last answer of each waiter between two polls.
        self.idle, self.waiters = set(), {}
        # A node before 0.4 answers each call with 404.
        self.has_connect = True
        self.http = Server(("127.0.0.1", 0), Handler)
        self.http.node = self
        in_thread(self.http.serve_forever, 0.1)

    def close(self):
        self.server.stop(0)
        self.http.shutdown()
        self.http.server_close()

    def address_for(self, runner):
        return f"127.0.0.1:{self.http.server_port}" if runner in POLLERS else self.address

    def end_idle_connections(self):
        for connection in self.idle.copy():
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def Identify(self, request, call):
        return wire.IdentifyResponse(identity=self.name, cluster=self.name, endpoints=self.members)

    def Renew(self, request, call):
        self.seen["beat"].append(beat := wire.KeepAliveRequest(leases=[{"lease_id": request.lease_id}]))
        if self.on_beat(beat) is False:
            call.hold(PATIENCE)
            raise ConnectionResetError
        if self.news.get("state") == wire.SESSION_STATE_JEOPARDY:
            refuse(call, grpc.StatusCode.UNAVAILABLE, "no-leader")
        verdicts = [{"request_id": one.request_id, "state": wire.GRANT_STATE_VALID} for one in request.grants]
        return wire.RenewResponse(valid_for_ms=self.valid, grants=verdicts, identity=self.name)

    def PollLease(self, request, call):
        call.hold(call.poll_seconds(request))
        return wire.PollLeaseResponse()

    def PollLatch(self, request, call):
        return self.on_observe(request, call)

    def PollAcquire(self, request, poll):
        wish, end = request.acquire, time.monotonic() + poll.poll_seconds(request)
        # A new script answers the next poll.
        key = wish.lease_id, wish.request_id, self.on_acquire
        call, queued = self.waiters.pop(key, (poll, None))
        call.handler = poll.handler
        if call is poll:
            has_mode = wish.shared or wish.priority or wish.preempt_drain_ms or wish.also
            in_thread(call.collect, (self.AcquireInMode if has_mode else self.Acquire)(wish, call))
        while call.answers.empty() and not (queued and time.monotonic() > end):
            call.hold(0.02)
        answer = queued if call.answers.empty() else call.answers.get()
        if isinstance(answer, Refusal):
            raise answer
        if answer.state == wire.ACQUIRE_STATE_QUEUED:
            self.waiters[key] = call, answer
        return answer
