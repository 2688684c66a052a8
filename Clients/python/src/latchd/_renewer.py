"""Sends the renewals of one lease, when its `Race` says so. All of it runs in the package's thread."""

import asyncio
import collections
import itertools
from collections.abc import Callable
from typing import Any

from ._calls import KEEP_ALIVE
from ._connection import Call
from ._errors import BROKEN, Failure
from ._hosts import chance
from ._nodes import Nodes
from ._retry import PATIENCE
from ._rules import LeaseRules
from ._runtime import fulfil, now
from .v1 import latch_pb2 as wire

Stream = Call[wire.KeepAliveResponse]


class Renewer:
    """Renewals stay in one long stream. A late one gets further streams, and the winner's becomes the long one."""

    def __init__(
        self,
        nodes: Nodes,
        rules: LeaseRules,
        tasks: set[asyncio.Task[Any]],
        beat: Callable[[int, float], wire.KeepAliveRequest],
        renewed: Callable[[int, float, wire.KeepAliveResponse | None], None],
    ) -> None:
        """`beat` and `renewed` get the number and the sending of a try, and tell `rules`. The caller ends `tasks`."""
        self._nodes, self._loop, self._rules, self._race = nodes, nodes.runtime.loop, rules, rules.race
        self._tasks, self._beat, self._renewed = tasks, beat, renewed
        self._numbers = itertools.count(1)
        self._long: Stream | None = None
        #: The streams with a try that has no answer. None has two.
        self._open: set[Stream] = set()
        #: The tries of this race at each endpoint, the sending of the first one there, and that of the newest of all.
        self._counts: collections.Counter[str] = collections.Counter()
        self._firsts: dict[str, float] = {}
        self._newest = 0.0
        self._yields_until = 0.0
        self._change: asyncio.Future[None] = self._loop.create_future()

    def long_stream(self) -> Stream:
        if self._long and (self._long.has_failed or self._long.endpoint not in self._nodes.order):
            self._set_long(None)
        self._long = self._long or self._nodes.call(self._nodes.order[0], KEEP_ALIVE, None)
        return self._long

    async def step(self) -> None:
        """Sends a try that is due, or waits for a second at most."""
        # Time stands still for the further tries of a turn. So the sockets are read between two, even slow ones.
        moment, due = self._loop.lanes_began if self._race.tries else now(), self._rules.renew_at
        planned = max(due, self._yields_until) if self._race.tries else due
        if planned <= moment:
            if not self._race.tries or not (wait := self._loop.turns.take(moment, due, planned, self._rules.ttl)):
                return self._send(self._choose())
            planned = self._yields_until = now() + wait * (1 + chance())
        self._change = self._loop.create_future()
        await asyncio.wait([self._change], timeout=min(planned - now(), 1))

    def close(self) -> None:
        self._loop.way.awaited.discard(self)
        self._set_long(None)
        for stream in self._open:
            stream.close()

    def _choose(self) -> Stream:
        long = self._long
        if not self._race.tries:
            return self.long_stream()
        # A full proxy takes no new stream, so the long one gets further chances after its node has reported jeopardy.
        if self._race.tries % 4 == 0 and long and not long.has_failed and long not in self._open:
            return long
        endpoint = min(self._nodes.order, key=self._counts.__getitem__)
        # A node that has answered or refused needs no new handshake. A balancer may choose another node with it.
        is_silent = any(stream.endpoint == endpoint for stream in self._open)
        wants_new = self._counts[endpoint] and (is_silent or endpoint not in self._nodes.direct)
        return self._nodes.call(endpoint, KEEP_ALIVE, None, newer_than=self._newest if wants_new else None)

    def _send(self, stream: Stream) -> None:
        number, sent = next(self._numbers), now()
        self._counts[stream.endpoint] += 1
        self._firsts.setdefault(stream.endpoint, sent)
        self._newest = sent
        self._open.add(stream)
        self._loop.way.awaited.add(self)
        self._nodes.runtime.spawn(self._hear(stream, number, sent), self._loop.renewals, self._tasks)
        stream.send(self._beat(number, sent).SerializeToString())

    async def _hear(self, stream: Stream, number: int, sent: float) -> None:
        answer: wire.KeepAliveResponse | None
        try:
            answer = await stream.read(min(max(self._rules.ttl, 1), PATIENCE))
            if answer.sequence != number:
                raise Failure(BROKEN, "the answer belongs to another renewal")
        except Failure as failure:
            answer = None
            stream.close()
            if failure.reason == "other-cluster":
                self._nodes.demote(stream.endpoint, failure)
        self._open.discard(stream)
        may_win = number in self._race.open
        self._renewed(number, sent, answer)
        if may_win and not self._race.tries and not self._rules.is_over:
            self._win(stream, sent)
        elif stream is not self._long:
            if answer and stream.endpoint in self._nodes.direct and stream.endpoint != self._nodes.order[0]:
                # A member that was only slow needs no new handshake.
                stream.connection.trust()
            stream.finish()
        fulfil(self._change)

    def _win(self, stream: Stream, sent: float) -> None:
        overtaken = {endpoint: first for endpoint, first in self._firsts.items() if first < sent}
        self._nodes.follow(stream.connection, now() - sent, overtaken)
        self._set_long(stream)
        for loser in self._open:
            if loser.connection.is_connected:
                # Its answer still moves the deadline.
                loser.send(None)
            else:
                loser.close()
                loser.connection.retire()
        self._counts.clear()
        self._firsts.clear()
        self._loop.way.awaited.discard(self)

    def _set_long(self, stream: Stream | None) -> None:
        old, self._long = self._long, stream
        if old and old is not stream and old not in self._open:
            old.finish()
