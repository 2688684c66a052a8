"""The connections between the nodes of a cluster. Those of one node can be held up, as by a broken network."""
import contextlib
import functools
import os
import socket
import threading
from pathlib import Path


def in_thread(target, *arguments):
    threading.Thread(target=target, args=arguments, daemon=True).start()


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


class Links:
    """Listens at the address at which its peers look for a node, and passes on to the node's true port."""

    def __init__(self, known_ports, true_ports, processes):
        self.processes, self.victim, self.is_mute, self.mended = processes, None, False, threading.Event()
        self.listeners = [socket.create_server(("127.0.0.1", port)) for port in known_ports.values()]
        for node, listener in zip(known_ports, self.listeners):
            in_thread(self.serve, listener, node, true_ports[node])

    def serve(self, listener, node, port):
        with listener, contextlib.suppress(OSError):
            while True:
                in_thread(self.connect, listener.accept()[0], node, port)

    def connect(self, near, node, port):
        @functools.cache
        def dials(victim):
            return victim != node and has_dialled(self.processes[victim], near)

        def listens(victim):
            return victim == node

        with near, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as far:
            in_thread(self.copy, far, near, listens, dials)
            self.copy(near, far, dials, listens)

    def copy(self, source, sink, sends, receives):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                data = source.recv(65536)
                if (victim := self.victim) and (receives(victim) or (self.is_mute and sends(victim))):
                    self.mended.wait()
                if not data:
                    break
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def deafen(self, node):
        """Holds up all that its peers send to a node."""
        self.mended.clear()
        self.victim = node

    def cut(self, node):
        """Also holds up what the node sends."""
        self.is_mute = True
        self.deafen(node)

    def mend(self):
        """Data that was held up arrives late."""
        self.victim, self.is_mute = None, False
        self.mended.set()

    def close(self):
        self.mend()
        for listener in self.listeners:
            listener.shutdown(socket.SHUT_RDWR)
