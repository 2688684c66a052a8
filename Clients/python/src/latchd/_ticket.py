"""Tells `latchctl guard` of a lease, so that it can end the lease when this process has died."""

import _socket
import asyncio
import contextlib
import os

from ._runtime import Runtime


class Ticket:
    """It is used only in the package's thread, which blocks SIGPIPE, and which a forked child does not have."""

    def __init__(self, runtime: Runtime, text: str) -> None:
        self._runtime, self._text = runtime, text
        self._path = os.environ.get("LATCHD_GUARD", "") if text and hasattr(_socket, "AF_UNIX") else ""
        self._expiry: asyncio.TimerHandle | None = None
        self._tell("")

    def end(self) -> None:
        """The lease is over in the cluster."""
        self._tell(" ended")
        self._path = ""
        if self._expiry:
            self._expiry.cancel()

    def expire(self, ttl: float) -> None:
        """The renewals have stopped. Until the lease runs out, work may still crash under it."""
        if self._path:
            self._expiry = self._runtime.loop.call_later(ttl, self.end)

    def _tell(self, suffix: str) -> None:
        if not self._path or self._runtime.is_inherited:
            return
        # The class of the module `socket` may be gevent's.
        with contextlib.suppress(OSError), contextlib.closing(_socket.socket(_socket.AF_UNIX)) as guard:
            guard.setblocking(False)
            guard.connect(self._path)
            guard.send(f"{self._runtime.pid} {self._text}{suffix}\n".encode())
