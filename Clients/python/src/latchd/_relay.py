"""The network between a program and the node of `latchd.testing`, which a test can cut."""

import contextlib
import socket
import threading


class Relay:
    """Listens on a free port of loopback, and passes all bytes on."""

    def __init__(self) -> None:
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._lock = threading.Lock()
        self._open: set[socket.socket] = set()
        self._is_cut = False

    def start(self, target: str) -> None:
        host, port = target.rsplit(":", 1)
        threading.Thread(target=self._accept, args=((host, int(port)),), name="latchd relay", daemon=True).start()

    def cut(self) -> None:
        """Breaks all connections, and each new one until `mend`."""
        with self._lock:
            self._is_cut = True
            for end in self._open:
                _shut(end)

    def mend(self) -> None:
        with self._lock:
            self._is_cut = False

    def close(self) -> None:
        self.cut()
        _shut(self._listener)
        self._listener.close()

    def _accept(self, target: tuple[str, int]) -> None:
        with contextlib.suppress(OSError):
            while True:
                near = self._listener.accept()[0]
                threading.Thread(target=self._serve, args=(near, target), name="latchd relay", daemon=True).start()

    def _serve(self, near: socket.socket, target: tuple[str, int]) -> None:
        with contextlib.suppress(OSError), near, socket.create_connection(target) as far:
            with self._lock:
                if self._is_cut:
                    return
                self._open |= {near, far}
            back = threading.Thread(target=_copy, args=(far, near), name="latchd relay", daemon=True)
            back.start()
            _copy(near, far)
            back.join()
            with self._lock:
                self._open -= {near, far}


def _copy(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65536):
            sink.sendall(data)
    _shut(source)
    _shut(sink)


def _shut(end: socket.socket) -> None:
    """Unlike `close`, this wakes the threads that wait for it, and works although a forked child has it too."""
    with contextlib.suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)
