#!/usr/bin/env python3
"""Opens many sessions, each on a latch of its own, and keeps them alive: a load of bench.py.

Every session sends beats of its own, at a third of its TTL, evenly spread: as KeepAlive calls of the Atomix service,
or on one KeepAlive stream of latchd.v1 to each node. The HTTP/2 client is the little that this needs, so that the load
costs less than the servers.

    export PYTHONPATH=Tests/System
    python3 Tests/Tools/Bench/sessions.py --endpoints 127.0.0.1:7401,127.0.0.1:7402 --sessions 10000 --seconds 20

Prints one line of JSON when all sessions are open, another at the end.
"""
import argparse
import collections
import json
import os
import select
import socket
import ssl
import struct
import time

from harness.protobuf import field, fields, framed, read_varint

DATA, HEADERS, RESET, SETTINGS, PING, GOAWAY, WINDOW = 0, 1, 3, 4, 6, 7, 8
ATOMIX = "/atomix.leader.LeaderLatchService/"
# The number of calls that one connection has open at once. A node allows more.
CALLS = 512


def frame(kind, flags, stream, body=b""):
    return struct.pack(">I", len(body))[1:] + struct.pack(">BBI", kind, flags, stream) + body


def text(value):
    return bytes([len(value)]) + value.encode()


def head(path):
    """Returns request headers without indexed fields, so that they need no state."""
    return (b"\x83\x86\x04" + text(path) + b"\x01" + text("bench") + b"\x0f\x10" + text("application/grpc")
            + b"\x00" + text("te") + text("trailers"))


class Connection:
    """gRPC calls on one connection. `take(stream, message, sent_at)` gets every received message."""

    def __init__(self, endpoint, context=None):
        host, port = endpoint.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.setblocking(False)
        if context:
            # The first write begins the handshake.
            self.socket = context.wrap_socket(self.socket, server_hostname=host, do_handshake_on_connect=False)
        most = (1 << 31) - 1
        self.out = bytearray(
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, struct.pack(">HI", 4, most))
            + frame(WINDOW, 0, 0, struct.pack(">I", most - 65535)))
        self.read_buffer = bytearray()
        self.next_stream = 1
        self.initial_window = 65535
        # The send windows of the connection (0) and of streams that stay open.
        self.windows = {0: 65535}
        self.waiting = collections.deque()
        self.partial = {}
        self.open_calls = 0

    def call(self, header, message):
        """Starts a unary call and returns its stream."""
        stream = self.open(header)
        self.open_calls += 1
        self.send(stream, message, end=True)
        return stream

    def open(self, header):
        stream = self.next_stream
        self.next_stream += 2
        self.out += frame(HEADERS, 4, stream, header)
        return stream

    def send(self, stream, message, end=False):
        self.waiting.append((stream, message, end))
        self.send_waiting()

    def send_waiting(self):
        windows = self.windows
        while self.waiting:
            stream, message, end = self.waiting[0]
            size = len(message)
            if windows[0] < size or windows.get(stream, size) < size:
                return
            windows[0] -= size
            if stream in windows:
                windows[stream] -= size
            self.out += frame(DATA, 1 if end else 0, stream, message)
            self.waiting.popleft()

    def write(self):
        if self.out:
            try:
                del self.out[:self.socket.send(self.out)]
            except (BlockingIOError, ssl.SSLWantReadError):
                pass

    def read(self, take):
        self.read_some(take)
        # What TLS has decrypted does not show in select().
        while isinstance(self.socket, ssl.SSLSocket) and self.socket.pending():
            self.read_some(take)

    def read_some(self, take):
        try:
            data = self.socket.recv(1 << 18)
        except ssl.SSLWantReadError:
            return
        if not data:
            raise SystemExit("a node closed its connection")
        buffer = self.read_buffer
        buffer += data
        at, end = 0, len(buffer)
        while end - at >= 9:
            length = buffer[at] << 16 | buffer[at + 1] << 8 | buffer[at + 2]
            if end - at < 9 + length:
                break
            kind, flags = buffer[at + 3], buffer[at + 4]
            stream = int.from_bytes(buffer[at + 5:at + 9], "big")
            body = bytes(buffer[at + 9:at + 9 + length])
            at += 9 + length
            if kind == DATA:
                self.take_data(stream, body, take)
            elif kind == WINDOW:
                if stream in self.windows:
                    self.windows[stream] += struct.unpack(">I", body)[0]
                self.send_waiting()
            elif kind == SETTINGS and not flags & 1:
                self.take_settings(body)
            elif kind == PING and not flags & 1:
                self.out += frame(PING, 1, 0, body)
            elif kind in (RESET, GOAWAY):
                raise SystemExit("a node ended a stream or a connection: %r" % body)
            if flags & 1 and kind in (DATA, HEADERS) and stream:
                self.open_calls -= 1
                self.partial.pop(stream, None)
        del buffer[:at]

    def take_data(self, stream, body, take):
        body = self.partial.pop(stream, b"") + body
        at = 0
        while len(body) - at >= 5:
            length = int.from_bytes(body[at + 1:at + 5], "big")
            if len(body) - at < 5 + length:
                break
            take(stream, body[at + 5:at + 5 + length])
            at += 5 + length
        if at < len(body):
            self.partial[stream] = body[at:]

    def take_settings(self, body):
        for at in range(0, len(body), 6):
            name, value = struct.unpack_from(">HI", body, at)
            if name == 4:
                for stream in self.windows:
                    if stream:
                        self.windows[stream] += value - self.initial_window
                self.initial_window = value
        self.out += frame(SETTINGS, 1, 0)


def exchange(shares, seconds):
    """Writes the waiting bytes, and reads for this number of seconds."""
    for share in shares:
        share.connection.write()
    ready = select.select([share.connection.socket for share in shares], [], [], seconds)[0]
    for share in shares:
        if share.connection.socket in ready:
            share.connection.read(share.take)


def name_of(number):
    """The latch of a session in the form of the Atomix service."""
    return field(1, "load-%d" % number) + field(2, "load")


def session_of(number, session):
    """A session in the form of latchd.v1."""
    return field(1, field(1, "load") + field(2, "load-%d" % number)) + field(2, session)


class Share:
    """The sessions of one connection."""

    # The number of steps over which the beats are spread, between two beats of one session.
    STEPS = 1000

    def __init__(self, endpoint, context, numbers, options):
        self.connection = Connection(endpoint, context)
        self.numbers, self.options = numbers, options
        # The function for the answer of each call, by its stream.
        self.calls = {}
        self.opened = 0
        self.steps = [[] for _ in range(self.STEPS)]
        self.step, self.began = 0, time.monotonic()
        # The sending times of the beats without an answer.
        self.sent = collections.deque()
        self.times, self.beats, self.lost = [], 0, 0
        self.heads = {method: head(ATOMIX + method) for method in ("Create", "Latch", "KeepAlive")}
        self.heads["GrantLease"] = head("/latchd.v1.LatchService/GrantLease")
        if options.stream:
            self.stream = self.connection.open(head("/latchd.v1.LatchService/KeepAlive"))
            self.connection.windows[self.stream] = self.connection.initial_window

    def call(self, method, message, then):
        self.calls[self.connection.call(self.heads[method], framed(message))] = then

    def take(self, stream, message):
        if stream in self.calls:
            self.calls.pop(stream)(message)
        else:
            # KeepAliveResponse.sessions[0]: session_id, then state.
            _, at = read_varint(message, 3)
            self.note(self.sent.popleft(), message[at:at + 2] == b"\x10\x01")

    def open_more(self):
        while self.numbers and self.connection.open_calls < CALLS:
            number = self.numbers.pop()
            if self.options.leases:
                self.call("GrantLease", field(1, self.options.ttl * 1000), self.take_granted)
                continue
            self.call(
                "Create", field(1, field(1, name_of(number))) + field(2, field(1, self.options.ttl)),
                lambda message, number=number: self.take_opened(number, message))

    def take_opened(self, number, message):
        session = fields(fields(message)[1]).get(1)
        if not session:
            raise SystemExit("a session was refused: %r" % message)
        header = field(1, field(1, name_of(number)) + field(2, session))
        if self.options.join:
            self.call("Latch", header + field(2, "holder"), lambda _: None)
        self.add(framed(field(2, session_of(number, session))) if self.options.stream else header)

    def take_granted(self, message):
        self.add(framed(field(3, field(1, fields(message)[1]))))

    def add(self, beat):
        self.steps[self.opened * 7 % self.STEPS].append(beat)
        self.opened += 1

    def beat(self, now):
        """Sends the beats that are due."""
        due = int((now - self.began) * 3 / self.options.ttl * self.STEPS)
        while self.step < due and (self.options.stream or self.connection.open_calls < CALLS):
            for beat in self.steps[self.step % self.STEPS]:
                self.beats += 1
                if self.options.stream:
                    self.connection.send(self.stream, beat)
                    self.sent.append(now)
                else:
                    self.call("KeepAlive", beat, lambda message: self.note(
                        now, 6 not in fields(fields(message)[1])))  # the header's status is left out where it is OK
            self.step += 1

    def note(self, sent, is_alive):
        self.times.append(time.monotonic() - sent)
        if not is_alive:
            self.lost += 1


def certificate(directory):
    context = ssl.create_default_context(cafile=os.path.join(directory, "ca.crt"))
    context.load_cert_chain(os.path.join(directory, "tls.crt"), os.path.join(directory, "tls.key"))
    context.set_alpn_protocols(["h2"])
    # Some machines prefer a curve that takes three times as long.
    context.set_ecdh_curve("prime256v1")
    return context


def reconnect(shares, endpoint, context):
    """Gives every session a TLS connection of its own to one node, all at once, and sends a beat on each."""
    answers, connections, poller, began = [], {}, select.epoll(), time.monotonic()
    for beat in [beat for share in shares for step in share.steps for beat in step]:
        connection = Connection(endpoint, context)
        connection.call(shares[0].heads["KeepAlive"], framed(beat))
        connection.write()
        connections[connection.socket.fileno()] = connection
        poller.register(connection.socket, select.EPOLLIN)
    while len(answers) < len(connections):
        for number, _ in poller.poll():
            connection = connections[number]
            connection.read(lambda _, message: answers.append(6 not in fields(fields(message)[1])))
            connection.write()
    return {"reconnected": len(answers), "seconds": round(time.monotonic() - began, 1), "lost": answers.count(False)}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--endpoints", required=True, help="client addresses; the sessions are spread over them")
    parser.add_argument("--sessions", type=int, default=10000)
    parser.add_argument("--ttl", type=int, default=10, metavar="SECONDS")
    parser.add_argument("--seconds", type=float, default=20, help="how long to keep them alive (default 20)")
    parser.add_argument("--stream", action="store_true", help="beats on one latchd.v1 stream to each node, not calls")
    parser.add_argument("--leases", action="store_true", help="leases instead of sessions; only with --stream")
    parser.add_argument("--join", action="store_true", help="join the latches too, so that each has a holder")
    parser.add_argument("--reconnect", metavar="DIRECTORY",
                        help="at the end, let all sessions come back at once with this certificate; not with --stream")
    options = parser.parse_args()

    # A node takes a limited number of calls at a time on one connection.
    endpoints = options.endpoints.split(",") * (1 + options.sessions // 15000)
    # A session belongs to the certificate that opened it.
    context = certificate(options.reconnect) if options.reconnect else None
    shares = [
        Share(endpoint, context, list(range(position, options.sessions, len(endpoints))), options)
        for position, endpoint in enumerate(endpoints)]
    # Keep the open sessions alive while the others are opened.
    while sum(share.opened for share in shares) < options.sessions:
        for share in shares:
            share.open_more()
            if options.seconds:
                share.beat(time.monotonic())
        exchange(shares, 0.001)
    print(json.dumps({"open": options.sessions}), flush=True)
    end = time.monotonic() + options.seconds
    while time.monotonic() < end:
        for share in shares:
            share.beat(time.monotonic())
        exchange(shares, 0.001)
    while any(share.sent or share.calls for share in shares) and time.monotonic() < end + 5:
        exchange(shares, 0.1)
    times = sorted(one for share in shares for one in share.times)
    if times:
        print(json.dumps({
            "beats": len(times), "unanswered": sum(share.beats for share in shares) - len(times),
            "lost": sum(share.lost for share in shares),
            "p50_ms": round(times[len(times) // 2] * 1e3, 1), "p99_ms": round(times[len(times) * 99 // 100] * 1e3, 1)}),
            flush=True)
    if options.reconnect:
        print(json.dumps(reconnect(shares, endpoints[0], context)))


if __name__ == "__main__":
    main()
