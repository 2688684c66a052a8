"""Connections that can break, fall silent or be forgotten."""
import contextlib
import socket
import threading
import time


def in_thread(target, *arguments):
    threading.Thread(target=target, args=arguments, daemon=True).start()


class Relay:
    """Stands between clients and the nodes. Clients behind a relay do not use the nodes' own addresses."""

    def __init__(self, ports):
        # Data passes while its gate is set.
        self.requests, self.answers, self.old_gates, self.sockets = threading.Event(), threading.Event(), [], set()
        # The seconds until a new connection carries data, and the connections by the port that a node sees.
        self.handshake, self.by_port = 0, {}
        self.heal()
        self.listeners = [socket.create_server(("127.0.0.1", 0), backlog=1024) for _ in ports]
        self.endpoints = ",".join(f"127.0.0.1:{listener.getsockname()[1]}" for listener in self.listeners)
        for listener, port in zip(self.listeners, ports):
            in_thread(self.serve, listener, port)

    def serve(self, listener, port):
        with listener, contextlib.suppress(OSError):
            while True:
                in_thread(self.connect, listener.accept()[0], port)

    def connect(self, near, port):
        with near, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as far:
            self.sockets.add(near)
            self.by_port[far.getsockname()[1]] = near
            time.sleep(self.handshake)
            if not self.is_refusing:
                in_thread(self.copy, far, near, self.answers)
                self.copy(near, far, self.requests)
        self.sockets.discard(near)

    def copy(self, source, sink, gate):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (data := source.recv(65536)) and gate.wait():
                sink.sendall(data)
        gate.wait()
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def cut(self, also=()):
        self.is_refusing = True
        for one in [*self.sockets.copy(), *also]:
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)

    def forget(self):
        self.old_gates = [self.requests, self.answers]
        self.requests, self.answers = threading.Event(), threading.Event()
        self.heal()
        for gate in self.old_gates:
            gate.clear()

    def remember(self):
        """The old connections end, because a later fault would not reach their gates."""
        gates, self.old_gates = self.old_gates, []
        for gate in gates:
            gate.set()
        if gates:
            self.cut()
            self.heal()

    def heal(self):
        """Data that was held back arrives late."""
        self.is_refusing = False
        self.requests.set()
        self.answers.set()

    def close(self):
        self.cut(also=self.listeners)
        self.heal()
        self.remember()
