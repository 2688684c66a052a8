"""Reads and checks what the caller gives: endpoints, certificates, names and times."""

import math
import os
import re
import socket
import ssl
from pathlib import Path
from typing import NamedTuple

from ._errors import Invalid
from .v1 import latch_pb2 as wire

_DEFAULT_ENDPOINTS = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403"
_ENDPOINT = re.compile(r"(?:(?:https?|grpc|tcp)://|dns:///)?((?:[\w.-]+|\[[\w:.%]+\]):(\d{1,5}))/?", re.ASCII)
_DAY = 86_400


def endpoints_of(given: str | list[str] | tuple[str, ...] | None) -> list[str]:
    if given is None:
        given = os.environ.get("LATCHCTL_ENDPOINTS", "").strip() or _DEFAULT_ENDPOINTS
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
    authorities: bytes
    key: bytes
    chain: bytes


def certificate_in(folder: Path, known: Certificate | None = None) -> Certificate:
    """Reads the files, and checks that they fit together, unless they are those of `known`."""
    chain = folder / "tls.crt"
    key = folder / "tls.key" if os.path.exists(folder / "tls.key") else chain
    paths = (folder / "ca.crt", key, chain)
    try:
        found = Certificate(*map(Path.read_bytes, paths))
        if found != known:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(paths[0])
            # Without a password, OpenSSL would ask for one at the terminal.
            context.load_cert_chain(chain, key, password=lambda: b"")
            if found != Certificate(*map(Path.read_bytes, paths)):
                raise OSError("they are being changed")
    except OSError as error:
        raise Invalid(
            f"{str(folder)!r} must have ca.crt, tls.crt and its tls.key, as PEM and without a passphrase: {error}"
        ) from None
    return found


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


def seconds(what: str, value: float, least: float, most: float = math.inf) -> float:
    if not isinstance(value, (int, float)) or not least <= value <= most:
        bounds = f"at least {least}" if most == math.inf else f"from {least} to {most}"
        raise Invalid(f"{what} must be a number of seconds, {bounds}, not {value!r}")
    return value


class Wish:
    """The checked arguments of `latch` or `elect`."""

    def __init__(
        self,
        latch: wire.LatchName,
        timeout: float | None,
        ttl: float,
        slots: int,
        min_interval: float,
        participant: str | None,
        value: str,
    ) -> None:
        if not isinstance(slots, int) or not 1 <= slots <= 1000:
            raise Invalid(f"slots must be a whole number from 1 to 1000, not {slots!r}")
        self.latch, self.slots = latch, slots
        self.timeout = math.inf if timeout is None or seconds("timeout", timeout, 0) > 36_500 * _DAY else timeout
        self.ttl = round(seconds("ttl", ttl, 0.01, _DAY), 3)
        self.min_interval_ms = math.ceil(seconds("min_interval", min_interval, 0, 400 * _DAY) * 1000)
        if participant is None:
            participant = f"{socket.gethostname()}-{os.getpid()}"
        self.participant = text("participant", participant)
        self.value = text("value", value, may_be_empty=True)
