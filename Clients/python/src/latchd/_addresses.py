"""The addresses of one endpoint, and the order in which connections try them."""

import _socket
import asyncio
import functools
import itertools
from collections.abc import Iterator
from typing import Any

from ._runtime import Runtime, has_result, now

#: An address family, and an address of that family.
Address = tuple[int, Any]

# The wait for the name server, if its last answer can serve.
_LOOKUP_TIME = 0.05


class Addresses:
    def __init__(self, runtime: Runtime, endpoint: str) -> None:
        host, _, port = endpoint.rpartition(":")
        self._runtime, self._question = runtime, (host.strip("[]").encode(), port, 0, _socket.SOCK_STREAM, 0)
        #: The last answer. Each address has the turn of its last use.
        self._known: dict[Address, int] = {}
        self._turns = itertools.count(1)
        self._working: Address | None = None
        self._lookup: asyncio.Future[list[Any]] | None = None
        self._asked = 0.0

    async def in_order(self, is_racing: bool) -> Iterator[tuple[Address, bool]]:
        """Gives each address, and whether it is the last. A racing connection does not prefer the one that worked."""
        await self._resolve()
        first = None if is_racing else self._working
        order = sorted(self._known, key=lambda address: (address != first, self._known[address]))
        return ((self._use(address), address == order[-1]) for address in order)

    def trust(self, address: Address | None) -> None:
        self._working = address and self._use(address)

    def doubt(self, address: Address | None) -> None:
        if address == self._working:
            self._working = None

    def _use(self, address: Address) -> Address:
        if address in self._known:
            self._known[address] = next(self._turns)
        return address

    async def _resolve(self) -> None:
        look_up = functools.partial(_socket.getaddrinfo, *self._question)
        try:
            return self._learn(look_up(_socket.AI_NUMERICHOST))
        except _socket.gaierror:
            pass
        if not self._lookup or self._lookup.done():
            self._lookup, self._asked = self._runtime.aside(look_up), now()
            self._lookup.add_done_callback(lambda done: self._learn(done.result()) if has_result(done) else None)
        if self._known:
            await asyncio.wait([self._lookup], timeout=self._asked + _LOOKUP_TIME - now())
        else:
            await asyncio.shield(self._lookup)

    def _learn(self, answer: list[Any]) -> None:
        self._known = {(family, address): self._known.get((family, address), 0) for family, _, _, _, address in answer}
