"""A real node for the tests of your program, with the faults that it must stand.

pytest finds the fixture `latchd_server` by itself. Elsewhere use `with Server() as server`.
"""

import contextlib
import importlib
import json
import os
import select
import shutil
import signal
import subprocess
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any, Self, TypeVar

from . import _calls
from ._base import BaseClient, stand_ins
from ._relay import Relay
from ._runtime import now
from ._state import Holder
from ._threads import Client
from .v1 import latch_pb2 as wire

__all__ = ["Server"]

T = TypeVar("T")

# The endpoints of the servers that run.
_running: set[str] = set()


class Server:
    """Starts `latchd --dev` on free ports. The node ends with `close`, and at the latest with this process.

    `program` is the path of latchd. The default is $LATCHD_PROGRAM, else the one in $PATH. `timeout` limits the start
    and each wait, in seconds. The calls that name a latch first wait until it has a holder.
    """

    endpoint: str
    """The address for clients. It is that of a relay, which `expire` and `stop` cut."""
    page: str
    """The URL of the node's page."""

    def __init__(self, program: str | os.PathLike[str] | None = None, *, timeout: float = 60) -> None:
        wanted = os.fspath(program or os.environ.get("LATCHD_PROGRAM") or "latchd")
        path = shutil.which(wanted)
        if path is None:
            raise FileNotFoundError(f"there is no program {wanted!r}: put latchd into PATH, or set LATCHD_PROGRAM")
        self._timeout = timeout
        self._is_stopped = False
        with contextlib.ExitStack() as stack:
            self._relay = stack.enter_context(contextlib.closing(Relay()))
            self.endpoint = self._relay.address
            _running.add(self.endpoint)
            stack.callback(_running.discard, self.endpoint)
            log = stack.enter_context(tempfile.TemporaryFile())
            # In a group of its own, Ctrl-C does not reach it, and the system ends it if it is stopped and orphaned.
            self._process = stack.enter_context(subprocess.Popen(
                [path, "--dev", "--free-ports", "--json", "--until-eof", "--advertise", self.endpoint],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, process_group=0))
            stack.callback(self._process.kill)
            output, waiting = self._process.stdout, select.poll()
            assert output is not None
            waiting.register(output)
            line = output.readline() if waiting.poll(1000 * timeout) else b""
            if not line.startswith(b"{"):
                log.seek(0)
                reason = log.read().decode(errors="replace").strip() or f"it printed no address within {timeout} s"
                raise RuntimeError(f"{path} --dev did not start (it needs latchd 0.3 or newer): {reason}")
            told = json.loads(line)
            self.page = told["page"]
            self._relay.start(told["endpoint"])
            self._stack = stack.pop_all()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the clients of `client`, and ends the node."""
        self.resume()
        self._stack.close()

    def client(self, **arguments: Any) -> Client:
        """Returns a new client of this node, with more arguments of `Client`. It is closed with the server."""
        return self._stack.enter_context(Client(self.endpoint, tls="", **arguments))

    def holder(self, name: str, *, participant: str | None = None, namespace: str = "default") -> Holder:
        """Waits until the latch has a holder, or this one, and returns it."""
        def find() -> Holder | None:
            holders = (Holder(term["holder"], int(term["token"]), term.get("slot", 0))
                       for term in reversed(self._terms(name, namespace)) if "ended" not in term)
            return next((one for one in holders if participant in (None, one.name)), None)

        return self._until(f"{participant} does not hold {name!r}" if participant
                           else f"nobody holds {name!r}", find)

    def evict(self, name: str, *, participant: str | None = None, namespace: str = "default") -> None:
        """Takes the latch away, as an operator does. The holder learns of it a moment later."""
        holder = self.holder(name, participant=participant, namespace=namespace)
        latch = wire.LatchName(namespace=namespace, name=name)
        self._ask(_calls.EVICT, wire.EvictRequest(latch=latch, participant=holder.name, fencing_token=holder.token))

    def drain(self, name: str, within: float | timedelta = 30, *, participant: str | None = None,
              namespace: str = "default") -> None:
        """Asks the holder to finish, and returns at once. If it still holds after `within`, it is evicted."""
        seconds = within.total_seconds() if isinstance(within, timedelta) else within
        if not 0.001 <= seconds <= 86400:
            raise ValueError(f"a drain takes 1 ms to 24 h, not {within!r}")
        holder = self.holder(name, participant=participant, namespace=namespace)
        self._ask(_calls.DRAIN, wire.DrainRequest(
            latch=wire.LatchName(namespace=namespace, name=name), fencing_token=holder.token, slot=holder.slot,
            drain_ms=round(1000 * seconds), evict=True))

    def expire(self, name: str, *, participant: str | None = None, namespace: str = "default") -> None:
        """Cuts all clients off until the holder's lease has expired, which takes its TTL."""
        holder = self.holder(name, participant=participant, namespace=namespace)
        self._relay.cut()
        try:
            self._until(f"the TTL of the holder of {name!r} is not over", lambda: not any(
                "ended" not in term and (int(term["token"]), term.get("slot", 0)) == (holder.token, holder.slot)
                for term in self._terms(name, namespace)))
        finally:
            self._relay.mend()

    def stop(self) -> None:
        """Stops the cluster: all connections break, and nothing answers until `resume`."""
        self._relay.cut()
        self._process.send_signal(signal.SIGSTOP)
        self._is_stopped = True

    def resume(self) -> None:
        """Lets a stopped cluster go on with its data."""
        self._process.send_signal(signal.SIGCONT)
        self._relay.mend()
        self._is_stopped = False

    def _ask(self, method: Any, request: Any) -> None:
        with Client(self.endpoint, tls="", call_timeout=self._timeout) as client:
            core = client._core
            core.job(core.ask, method, request).wait()

    def _terms(self, name: str, namespace: str) -> list[dict[str, Any]]:
        """The history, newest first. The page answers also while the relay is cut."""
        if self._is_stopped:
            raise RuntimeError("the cluster is stopped: call resume() first")
        query = urllib.parse.urlencode({"namespace": namespace, "name": name})
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"{self.page}api/latch?{query}", timeout=self._timeout) as answer:
            return list(json.load(answer)["terms"])

    def _until(self, failure: str, find: Callable[[], T | None]) -> T:
        end = time.monotonic() + self._timeout
        while True:
            # A node on a busy machine may answer 503.
            with contextlib.suppress(urllib.error.HTTPError):
                if found := find():
                    return found
            if time.monotonic() > end:
                raise TimeoutError(f"{failure} after {self._timeout} s")
            time.sleep(0.01)


def _serve(monkeypatch: Any) -> Iterator[Server]:
    """A new node of latchd. The clients and processes that the test makes find it through LATCHCTL_ENDPOINTS.

    A client from before the test, as from an import, uses it too, unless it belongs to another `Server`.
    """
    began = now()
    known: dict[BaseClient, Client] = {}

    def stand_in(client: BaseClient) -> Client | None:
        if client._made >= began or _running.issuperset(client._settings.endpoints):
            return None
        return known.get(client) or known.setdefault(client, server.client(call_timeout=client._settings.timeout))

    with Server() as server:
        monkeypatch.setenv("LATCHCTL_ENDPOINTS", server.endpoint)
        monkeypatch.delenv("LATCHCTL_TLS", raising=False)
        stand_ins.append(stand_in)
        yield server
        stand_ins.remove(stand_in)


with contextlib.suppress(ImportError):
    latchd_server = importlib.import_module("pytest").fixture(name="latchd_server")(_serve)
