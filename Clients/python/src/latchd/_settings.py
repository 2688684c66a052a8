"""Reads and checks what the caller gives: endpoints, certificates, names and times."""

import contextlib
import math
import os
import re
import socket
import ssl
import tempfile
from collections.abc import Iterable
from datetime import timedelta
from pathlib import Path
from typing import NamedTuple

from ._errors import Invalid
from ._hosts import call_site, caller
from ._way import TLSObject
from .v1 import latch_pb2 as wire

_DEFAULT_ENDPOINTS = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403"
_ENDPOINT = re.compile(r"(?:(?:https?|grpc|tcp)://|dns:///)?((?:[\w.-]+|\[[\w:.%]+\]):(\d{1,5}))/?", re.ASCII)
_PEM = re.compile(rb"-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----")
_LARGEST_FILE = 64 << 10
_DAY = 86_400

Seconds = float | timedelta


def default_endpoints(folder: Path | None) -> list[str]:
    """Those of the variable, else of the certificate's folder, else of this machine."""
    given = os.environ.get("LATCHCTL_ENDPOINTS", "").strip()
    if given or folder is None or not os.path.lexists(path := folder / "endpoints"):
        return endpoints_of(given or _DEFAULT_ENDPOINTS)
    try:
        if not path.is_file() or path.stat().st_size > _LARGEST_FILE:
            raise OSError("it is no plain file of at most 64 KiB")
        data = path.read_bytes()
        lines = data.decode("utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig")
        return endpoints_of(re.sub(r"#[^\r\n]*", "", lines))
    except (OSError, UnicodeError, Invalid) as error:
        raise Invalid(f"{str(path)!r} cannot be used: {error}") from None


def endpoints_of(given: str | list[str] | tuple[str, ...]) -> list[str]:
    found = []
    for text in re.findall(r"""[^\s,;"']+""", given if isinstance(given, str) else ",".join(given)):
        match = _ENDPOINT.fullmatch(text.lower())
        if not match or not 0 < int(match[2]) < 65_536:
            raise Invalid(f"the endpoint {text!r} is not host:port, such as 10.0.0.1:7401 or [::1]:7401")
        found.append(match[1])
    if not found:
        raise Invalid("the list of endpoints is empty")
    return list(dict.fromkeys(found))


class Certificate(NamedTuple):
    folder: Path
    files: list[bytes]
    context: ssl.SSLContext


def certificate_in(folder: Path, known: Certificate | None = None) -> Certificate:
    """Reads the files, and checks that they fit together. Returns `known` if they are the same."""
    chain = folder / "tls.crt"
    key = folder / "tls.key" if os.path.exists(folder / "tls.key") else chain
    paths = (folder / "ca.crt", key, chain)
    try:
        files = [path.read_bytes() for path in paths]
        if known and files == known.files:
            return known
        context = _context_in_any_order(chain, key)
        context.sslobject_class = TLSObject
        context.set_alpn_protocols(["h2"])
        context.load_verify_locations(paths[0])
        # An intermediate CA is trusted without its root.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        if files != [path.read_bytes() for path in paths]:
            raise OSError("they are being changed")
    except OSError as error:
        raise Invalid(
            f"{str(folder)!r} must have ca.crt, tls.crt and its tls.key, as PEM and without a passphrase: {error}"
        ) from None
    return Certificate(folder, files, context)


def _context_in_any_order(chain: Path, key: Path) -> ssl.SSLContext:
    """OpenSSL wants the key's own certificate first, and Python passes it only files. The key is never copied."""
    try:
        return _context(chain, key)
    except ssl.SSLError:
        parts = _PEM.findall(chain.read_bytes())
        for first in range(1, len(parts)):
            with tempfile.TemporaryDirectory() as folder, contextlib.suppress(ssl.SSLError):
                turned = Path(folder, chain.name)
                turned.write_bytes(b"\n".join(parts[first:] + parts[:first]))
                return _context(turned, key)
        raise


def _context(chain: Path, key: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    # Without a password, OpenSSL would ask for one at the terminal.
    context.load_cert_chain(chain, key, password=lambda: b"")
    return context


class Settings(NamedTuple):
    endpoints: list[str]
    certificate: Certificate | None
    cluster: str | None
    timeout: float


def text(what: str, value: str, may_be_empty: bool = False) -> str:
    if not isinstance(value, str):
        raise Invalid(f"the {what} must be a str, not {type(value).__name__}")
    try:
        size = len(value.encode())
    except UnicodeError:
        raise Invalid(f"the {what} is not valid Unicode: {value!r}") from None
    if size > 1024:
        raise Invalid(f"the {what} has {size} bytes of UTF-8, and at most 1024 are allowed")
    if not size and not may_be_empty:
        raise Invalid(f"the {what} is empty")
    return value


def seconds(what: str, value: Seconds, least: float, most: float = math.inf) -> float:
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if not isinstance(value, (int, float)) or not least <= value <= most:
        bounds = f"at least {least}" if most == math.inf else f"from {least} to {most}"
        raise Invalid(f"{what} must be a number of seconds or a timedelta, {bounds}, not {value!r}")
    return value


class Modes(NamedTuple):
    """The arguments that need cluster version 3."""

    shared: bool
    priority: int
    preempt: bool
    drain: Seconds | None
    also: tuple[str, ...]
    #: Every version honours this. A lock that 0.3 has pickled lacks it.
    preemptible: bool = True


def modes(
    shared: bool, priority: int, preempt: bool, drain: Seconds | None, also: Iterable[str], preemptible: bool
) -> Modes:
    for what, flag in (("shared", shared), ("preempt", preempt), ("preemptible", preemptible)):
        if not isinstance(flag, bool):
            raise Invalid(f"{what} must be True or False, not {flag!r}")
    if not isinstance(priority, int) or not -(2**31) <= priority < 2**31:
        raise Invalid(f"priority must be a whole number of 32 bits, not {priority!r}")
    if drain is not None and not preempt:
        raise Invalid("drain is the time that a preempted holder gets, so it needs preempt=True")
    if isinstance(also, (str, bytes)) or not isinstance(also, Iterable):
        raise Invalid(f"also must be a list of names, not {also!r}")
    return Modes(shared, priority, preempt, drain, tuple(text("name of the latch", name) for name in also), preemptible)


class Wish:
    """The checked arguments of `latch`, `lock` or `elect`."""

    def __init__(
        self,
        latch: wire.LatchName,
        timeout: Seconds | None,
        ttl: Seconds,
        slots: int,
        min_interval: Seconds,
        participant: str | None,
        value: str,
        mode: Modes,
    ) -> None:
        if not isinstance(slots, int) or not 1 <= slots <= 1000:
            raise Invalid(f"slots must be a whole number from 1 to 1000, not {slots!r}")
        self.latch, self.slots = latch, slots
        timeout = math.inf if timeout is None else seconds("timeout", timeout, 0)
        self.timeout = math.inf if timeout > 36_500 * _DAY else timeout
        self.ttl = round(seconds("ttl", ttl, 0.01, _DAY), 3)
        self.min_interval_ms = math.ceil(seconds("min_interval", min_interval, 0, 400 * _DAY) * 1000)
        if participant is None:
            participant = f"{socket.gethostname()}-{os.getpid()}"
        self.participant = text("participant", participant)
        self.value = text("value", value, may_be_empty=True)
        #: For the log: the line of the program, its thread or task, and the holder that it has last waited for.
        self.site, self.caller, self.holder = call_site(), id(caller()), ""
        self.mode, self.names = mode, (latch.name, *mode.also)
        self.has_mode = bool(mode.shared or mode.priority or mode.preempt or mode.also)
        self.is_ranked = bool(mode.priority or mode.preempt)
        drain = seconds("drain", 30 if mode.drain is None else mode.drain, 0.001, _DAY)
        self.drain_ms = math.ceil(drain * 1000) if mode.preempt else None
        #: The pause in the newest answer, in words.
        self.pause: str = ""
        #: The latch that `holder` holds, and whether a drain ends the work, as in an election.
        self.awaited, self.steps_down = latch.name, False
        if self.has_mode:
            self._check_combination()

    def _check_combination(self) -> None:
        mode = self.mode
        others = {
            "slots": self.slots > 1,
            "min_interval": self.min_interval_ms,
            "priority": mode.priority,
            "preempt": mode.preempt,
        }
        if (mode.shared or mode.also) and (other := next((name for name in others if others[name]), None)):
            raise Invalid(f"{'shared' if mode.shared else 'also'} cannot be combined with {other}")
        if mode.preempt and self.min_interval_ms:
            raise Invalid("preempt cannot be combined with min_interval, which may skip the work after the drain")
        if mode.preempt and not self.timeout:
            raise Invalid("preempt needs time to wait for the drain, so it cannot only try")
        if len(self.names) > 64:
            raise Invalid(f"one call takes at most 64 latches, not {len(self.names)}")
        if twice := next((name for name in self.names if self.names.count(name) > 1), None):
            raise Invalid(f"the latch {twice!r} is named twice")

    def request(self, lease_id: int, number: int, left: float) -> wire.AcquireRequest:
        """`left` is the rest of the wait. Without one, a preemptor would be gone before the holder has drained."""
        return wire.AcquireRequest(
            lease_id=lease_id,
            request_id=number,
            latch=self.latch,
            participant=self.participant,
            value=self.value,
            wait_ms=None if left == math.inf else max(0, math.ceil(left * 1000)),
            slots=self.slots if self.slots > 1 else 0,
            min_interval_ms=self.min_interval_ms,
            shared=self.mode.shared,
            priority=self.mode.priority,
            preempt_drain_ms=self.drain_ms if left > 0 else None,
            also=[wire.LatchName(namespace=self.latch.namespace, name=name) for name in self.mode.also],
            # The package cannot end work for certain, so no preemptor may take a plain grant.
            hears_drain=self.mode.preemptible and self.is_ranked,
            keeps_grant=self.mode.preemptible and not self.is_ranked,
        )
