"""What the clients and grants for threads and for asyncio have in common."""

import asyncio
import copy
import logging
import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from . import _runtime
from ._core import Core
from ._errors import Closed, LatchError
from ._hosts import caller_name
from ._jobs import Job, finale
from ._participant import LOSS, Participant
from ._runtime import now
from ._settings import Seconds, Settings, certificate_in, default_endpoints, endpoints_of, seconds, text
from .v1 import latch_pb2 as wire

#: During a test of `latchd.testing`, these give the client that works in place of another.
stand_ins: list[Callable[["BaseClient"], "BaseClient | None"]] = []


class BaseClient:
    _made = 0.0
    _own_core: Core | None = None

    def __init__(
        self,
        endpoints: str | list[str] | tuple[str, ...] | None = None,
        *,
        tls: str | os.PathLike[str] | None = None,
        namespace: str = "default",
        cluster: str | None = None,
        call_timeout: Seconds = 10,
    ) -> None:
        """Makes a client. It connects at its first call.

        endpoints: `host:port` of some or all nodes. Default: `$LATCHCTL_ENDPOINTS`, else the file `endpoints` in the
            folder `tls`, else ports 7401 to 7403 of this machine. The client learns the other members.
        tls: the folder with `ca.crt`, `tls.crt` and `tls.key`. Default: `$LATCHCTL_TLS`. Empty: plaintext.
        namespace: the namespace of all latches of this client.
        cluster: the expected name of the cluster. Default: the name of the first one that answers.
        call_timeout: how long a call tries to get an answer from any node, before it raises `Unavailable`.
        """
        tls = os.environ.get("LATCHCTL_TLS") if tls is None else tls
        self._settings = Settings(
            default_endpoints(Path(tls) if tls else None) if endpoints is None else endpoints_of(endpoints),
            # A daemon may change its working directory later.
            certificate_in(Path(tls).absolute()) if tls else None,
            None if cluster is None else text("cluster", cluster),
            seconds("call_timeout", call_timeout, 0.01),
        )
        self._namespace = text("namespace", namespace, may_be_empty=True)
        self._is_closed, self._made = False, now()

    def __getstate__(self) -> dict[str, Any]:
        """Another process gets the settings, and makes connections of its own."""
        settings = (self._stand_in() or self)._settings
        folder = settings.certificate and settings.certificate.folder
        return vars(self) | {"_own_core": None, "_settings": (settings._replace(certificate=None), folder)}

    def __setstate__(self, state: dict[str, Any]) -> None:
        settings, folder = state["_settings"]
        vars(self).update(state, _settings=settings._replace(certificate=folder and certificate_in(folder)))

    def __del__(self) -> None:
        if (core := self._own_core) and not self._is_closed:
            core.runtime.post(core.runtime.loop.releases, core.drop)

    @property
    def _core(self) -> Core:
        """A forked child gets its own."""
        if not self._is_closed and (other := self._stand_in()):
            return other._core
        core = self._own_core
        if core and not core.runtime.is_inherited and not self._is_closed:
            return core
        with _runtime.lock():
            if self._is_closed:
                raise Closed("the client is closed")
            if not self._own_core or self._own_core.runtime.is_inherited:
                self._own_core = Core(_runtime.current(), self._settings)
            return self._own_core

    def _stand_in(self) -> "BaseClient | None":
        return next((find(self) for find in stand_ins[-1:]), None)

    def _latch(self, name: str) -> wire.LatchName:
        return wire.LatchName(namespace=self._namespace, name=text("name of the latch", name))

    def _closing(self) -> Job[None] | None:
        with _runtime.lock():
            self._is_closed = True
        if (other := self._stand_in()) and (core := other._own_core):
            core.runtime.post(None, core.runtime.spawn, core.close())
        core = self._own_core
        return finale(core.runtime, lambda: core.runtime.spawn(core.close())) if core else None


class BaseGrant:
    def __init__(self, core: Core, one: Participant) -> None:
        self._core, self._one = core, one
        one.handled, one.worker = sys.exception(), caller_name()

    @property
    def token(self) -> int:
        """The fencing token. Send it with every write, and let the store refuse smaller ones of the same slot."""
        return self._one.member.token

    @property
    def slot(self) -> int:
        """The held slot, from 0 to `slots` - 1."""
        return self._one.slot

    @property
    def tokens(self) -> dict[str, int]:
        """The token of each latch by its name, in the order of the call. `token` is the first."""
        return dict(zip(self._one.wish.names, (self.token, *(token for token, _ in self._one.others))))

    @property
    def slots(self) -> dict[str, int]:
        """The same for `slot`."""
        return dict(zip(self._one.wish.names, (self.slot, *(slot for _, slot in self._one.others))))

    @property
    def deadline(self) -> float:
        """The moment of `time.monotonic()` until which the latch is certainly held. Each renewal moves it.

        An operator's eviction can come earlier. After a loss the deadline stays as it was, so ask `valid`.
        """
        return time.monotonic() + (self._one.deadline - now())

    @property
    def remaining(self) -> float:
        """The seconds until the deadline. 0 if the grant is over."""
        return 0.0 if self._fault() else max(self._one.deadline - now(), 0.0)

    @property
    def valid(self) -> bool:
        """Whether the latch is held now, by the clock and without the network. Once false, it stays false."""
        return self._fault() is None

    @property
    def in_jeopardy(self) -> bool:
        """Whether the grant is valid, but the cluster does not confirm it. Finish the work, or prepare to stop."""
        return not self._fault() and (bool(self._one.member.doubt) or self._one.rules.is_in_doubt(now()))

    def check(self) -> None:
        """Raises `GrantLost` unless the grant is valid."""
        if error := self._fault():
            raise copy.copy(error)

    def _fault(self) -> LatchError | None:
        if not self._one.fault():
            self._core.runtime.loop.way.give()
        return self._one.fault()

    def __repr__(self) -> str:
        name = self._one.wish.latch.name
        return f"<{type(self).__name__} of {name!r}, token {self.token}, valid {not self._fault()}>"

    def __reduce__(self) -> str:
        raise TypeError("a grant cannot be copied, or sent to another process; pass its token")

    def __del__(self) -> None:
        self._one.is_block = False
        if not self._core.runtime.is_finalizing() and not self._one.fault():
            text = "nothing refers to the grant of the latch %r, taken at %s. It stays held until the client is closed"
            self._core.runtime.log.warning(text, self._one.wish.latch.name, self._one.wish.site)

    def _publishing(self, value: str) -> Job[None]:
        one, value = self._one, text("value", value, may_be_empty=True)
        one.check()
        return self._core.job(one.driver.publish, one, value)

    def _releasing(self) -> Job[None] | None:
        self._one.note_release()
        return finale(self._core.runtime, self._give_back)

    def _give_back(self) -> asyncio.Future[None]:
        """As a method, it keeps the grant from its finalizer until it has run."""
        return self._core.release(self._one)

    def _abandon(self) -> None:
        """Releases the grant without waiting."""
        self._core.runtime.post(self._core.runtime.loop.releases, self._give_back)

    def _end_block(self, kind: object) -> None:
        """A daemon may fork within a block, and run the rest of it in the child."""
        if kind is None and self._core.runtime.is_inherited:
            wish = self._one.wish
            logging.getLogger("latchd").warning(LOSS, wish.latch.name, self.token, wish.site, self._one.fault())
