"""Connections that can break, fall silent or be forgotten."""
import contextlib
import functools
import os
import socket
import threading
import time
from pathlib import Path


def in_thread(target, *arguments):
    threading.Thread(target=target, args=arguments, daemon=True).start()


class Relay:
    """Stands between clients and the nodes. Clients behind a relay do not use the nodes' own addresses."""

    def __init__(self, ports, own_ports=(), host="127.0.0.1"):
        self.host = host
        # Data passes while its gate is set.
        self.requests, self.answers, self.old_gates, self.sockets = threading.Event(), threading.Event(), [], set()
        # The seconds until a new connection carries data, and the connections by the port that a node sees.
        self.handshake, self.by_port = 0, {}
        self.heal()
        self.listeners = [socket.create_server(("127.0.0.1", own), backlog=1024) for own in own_ports or [0] * len(ports)]
        self.endpoints = ",".join(f"127.0.0.1:{listener.getsockname()[1]}" for listener in self.listeners)
        for listener, port in zip(self.listeners, ports):
            in_thread(self.serve, listener, port)

    def serve(self, listener, port):
        with listener, contextlib.suppress(OSError):
            while True:
                in_thread(self.connect, listener.accept()[0], port)

    def connect(self, near, port):
        with near, contextlib.suppress(OSError), socket.create_connection((self.host, port)) as far:
            self.sockets.add(near)
            self.by_port[far.getsockname()[1]] = near
            time.sleep(self.handshake)
            if not self.is_refusing:
                requests, answers = self.gates(near, port)
                in_thread(self.copy, far, near, answers)
                self.copy(near, far, requests)
        self.sockets.discard(near)

    def gates(self, near, port):
        """Two functions that return true as soon as a request or an answer of this connection may pass."""
        return self.requests.wait, self.answers.wait

    def copy(self, source, sink, gate):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (data := source.recv(65536)) and gate():
                sink.sendall(data)
        gate()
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


def has_dialled(process, near):
    """Whether a process owns the other end of a connection. All nodes have one address, so only the kernel knows."""
    ports = [f":{address[1]:04X}" for address in (near.getpeername(), near.getsockname())]
    rows = map(str.split, Path("/proc/net/tcp").read_text().splitlines()[1:])
    names = {f"socket:[{row[9]}]" for row in rows if [row[1][-5:], row[2][-5:]] == ports}
    for descriptor in os.scandir(f"/proc/{process.pid}/fd"):
        with contextlib.suppress(OSError):
            if os.readlink(descriptor) in names:
                return True
    return False


class Links(Relay):
    """Stands between the nodes, at the ports that their peers know. It holds up only the data of one victim."""

    def __init__(self, known_ports, true_ports, processes):
        self.processes, self.true_ports, self.victim, self.is_mute = processes, true_ports, None, False
        super().__init__(true_ports.values(), known_ports.values())

    def gates(self, near, port):
        def listens(victim):
            return self.true_ports[victim] == port

        @functools.cache
        def dials(victim):
            with contextlib.suppress(OSError):
                return not listens(victim) and has_dialled(self.processes[victim], near)

        def gate(sends, receives):
            is_held = (victim := self.victim) and (receives(victim) or (self.is_mute and sends(victim)))
            return not is_held or self.requests.wait()

        return functools.partial(gate, dials, listens), functools.partial(gate, listens, dials)

    def deafen(self, node):
        """Holds up all that its peers send to a node."""
        self.requests.clear()
        self.victim = node

    def isolate(self, node):
        """Also holds up what the node sends."""
        self.is_mute = True
        self.deafen(node)

    def heal(self):
        self.victim, self.is_mute = None, False
        super().heal()
