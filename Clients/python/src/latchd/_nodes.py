"""The nodes of one cluster: which of them to ask next, and whether they are one cluster."""

import asyncio
import contextlib
import itertools
import math
import random
import re
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from google.protobuf.message import Message

from . import _calls
from ._calls import Call, Connection, Failure, Metadata, Method, Response
from ._errors import Closed, Denied, GrantLost, Invalid, LatchError, MixedClusters, Unavailable, printable
from ._identity import Answer, Log
from ._runtime import Runtime, now
from ._settings import Certificate, certificate_in, endpoints_of
from .v1 import cluster_pb2

#: The time limit for the answer of one node.
ATTEMPT = 2.0
#: How long a stream may be silent. A node sends a sign of life every 5 s.
PATIENCE = 12.0
# The time between two looks at the endpoints: while one fails, and otherwise.
_SOON, _SELDOM = 5.0, 30.0
_TLS_MISFIT = re.compile("CERTIFICATE_VERIFY_FAILED|WRONG_VERSION_NUMBER|_ALERT_|peer certificate|Hostname Verif")


@dataclass(frozen=True)
class Settings:
    endpoints: list[str]
    tls: Path | None
    certificate: Certificate | None
    cluster: str | None
    timeout: float


def backoff(turn: int, first: float, longest: float) -> float:
    """A pause that doubles with every turn. It is random, so that clients do not return together."""
    return min(first * 2.0 ** min(turn, 30), longest) * random.uniform(0.5, 1)


class Nodes:
    """`end_leases` is called when the client must give up all that it holds."""

    def __init__(self, runtime: Runtime, settings: Settings, end_leases: Callable[[LatchError], None]) -> None:
        self.runtime, self.settings, self._end_leases = runtime, settings, end_leases
        #: The listed and the learned endpoints. Calls go to the first, and one that fails goes to the end.
        self.order = random.sample(settings.endpoints, len(settings.endpoints))
        #: Grows when the client goes over to another log. Older lease ids and indexes mean nothing there.
        self.era = 0
        #: Whether new work may begin without a look at the endpoints.
        self.is_settled = False
        self._is_closed = False
        self._connections: dict[str, Connection] = {}
        #: Also the retired ones that still have calls.
        self._all_connections: weakref.WeakSet[Connection] = weakref.WeakSet()
        self._certificate = settings.certificate
        self._name = settings.cluster
        self._log: Log | None = None
        self._metadata: Metadata = ()
        self._answers: dict[str, Answer] = {}
        self._failures: dict[str, Failure] = {}
        #: The endpoints that have, or once had, the client's own log.
        self._members: set[str] = set()
        #: The name of the cluster that each endpoint has told last. Silence does not change it.
        self._names: dict[str, str] = {}
        self._round: asyncio.Task[None] | None = None
        self._verdict = asyncio.Event()
        self._timer: asyncio.TimerHandle | None = None
        self._next_look = math.inf

    # Calls

    def call(self, endpoint: str, method: Method[Response], request: Message) -> Call[Response]:
        if self._is_closed:
            raise Closed("the client is closed")
        if not self.runtime.gate.is_set():
            raise Failure(_calls.INTERRUPTED, "the process forks")
        connection = self._connections.get(endpoint)
        if not connection or connection.is_retired:
            self._read_certificate()
            connection = self._connections[endpoint] = Connection(self.runtime, endpoint, self._certificate)
            self._all_connections.add(connection)
        return Call(connection, method, request, () if method is _calls.STATUS else self._metadata)

    async def ask(self, method: Method[Response], request: Message, retry: "Retry | None" = None) -> Response:
        """Repeats a call until a node answers."""
        retry = retry or Retry(self, self.settings.timeout)
        while True:
            endpoint = await retry.next()
            try:
                with self.call(endpoint, method, request) as call:
                    return await call.read(retry.patience)
            except Failure as failure:
                retry.note(endpoint, failure)

    def demote(self, endpoint: str, failure: Failure | None = None) -> None:
        if endpoint in self.order:
            self.order.remove(endpoint)
            self.order.append(endpoint)
        if failure and failure.reason == "other-cluster":
            # The node is a new member, or it has another log.
            self.is_settled = False
            self._look()
        elif self._next_look > now() + _SOON:
            self._look_in(_SOON)

    def suspect(self, endpoint: str) -> None:
        """Moves all streams away from a node that renews nothing."""
        self.demote(endpoint)
        for connection in self._all_connections:
            if connection.endpoint == endpoint:
                for call in list(connection.calls):
                    if call.method.is_stream:
                        call.interrupt()

    async def close(self) -> None:
        self._is_closed = True
        for work in (self._timer, self._round):
            if work:
                work.cancel()
        for connection in list(self._all_connections):
            await connection.close()

    def _read_certificate(self) -> None:
        """Takes new files into use. A set that is half copied changes nothing."""
        if not self.settings.tls:
            return
        with contextlib.suppress(Invalid):
            known, self._certificate = self._certificate, certificate_in(self.settings.tls, self._certificate)
            if known != self._certificate:
                for connection in self._connections.values():
                    self.runtime.spawn(connection.close())
                self._connections = {}

    # One cluster

    async def settle(self) -> dict[str, Failure]:
        """Compares the endpoints. Returns their failures if none has answered."""
        self._look()
        await self._verdict.wait()
        if objection := self._objection():
            raise objection
        if self._answers:
            return {}
        for endpoint, failure in self._failures.items():
            if failure.final:
                raise failure.final(str(failure), failure.reason)
            # A certificate that has worked before may be in the middle of a rotation.
            if not self._members and _TLS_MISFIT.search(str(failure)):
                raise Denied(f"the certificate in {str(self.settings.tls)!r} does not fit {endpoint}: {failure}")
        return dict(self._failures)

    def _look_in(self, pause: float) -> None:
        if self._timer:
            self._timer.cancel()
        self._next_look = now() + pause
        self._timer = self.runtime.loop.call_later(pause, self._look)

    def _look(self) -> None:
        if not self._is_closed and (not self._round or self._round.done()):
            self._verdict = asyncio.Event()
            self._round = self.runtime.spawn(self._ask_all())

    async def _ask_all(self) -> None:
        try:
            self._read_certificate()
            self._answers, self._failures = {}, {}
            listed = self.settings.endpoints
            await self._ask_each(listed)
            if not self._answers:
                await self._ask_each([endpoint for endpoint in self.order if endpoint not in listed])
            self._adopt_successor()
            self._judge()
            self._look_in(_SELDOM if self.is_settled and not self._failures else _SOON)
        finally:
            self._verdict.set()

    async def _ask_each(self, endpoints: list[str]) -> None:
        """Lets callers go on before silent endpoints have failed. Their answers still count."""
        began = now()
        tasks = {self.runtime.spawn(self._ask_one(endpoint)) for endpoint in endpoints}
        limit = math.inf
        try:
            while tasks:
                timeout = None if limit == math.inf else limit - now()
                done, tasks = await asyncio.wait(tasks, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
                if not done:
                    limit = math.inf
                    if self._judge():
                        self._verdict.set()
                elif self._answers:
                    silent = set(endpoints) - self._answers.keys() - self._failures.keys()
                    limit = min(limit, began + min(1, self.settings.timeout / 4))
                    # A member that runs needs at most twice the time of the fastest one, and a little more.
                    if any(_vouches(answer, silent) for answer in self._answers.values()):
                        limit = min(limit, 2 * now() - began + 0.1)
        finally:
            for task in tasks:
                task.cancel()

    async def _ask_one(self, endpoint: str) -> None:
        while True:
            await self.runtime.gate.wait()
            sent = now()
            try:
                with self.call(endpoint, _calls.STATUS, cluster_pb2.StatusRequest()) as call:
                    status = await call.read(min(ATTEMPT, self.settings.timeout))
                # A learned address may lead to another machine from here.
                if endpoint not in self.settings.endpoints and status.cluster != self._name:
                    raise Failure("", "the address belongs to another cluster")
                return self._record(endpoint, Answer(status, sent, now()))
            except Closed:
                return
            except Failure as failure:
                if failure.reason != _calls.INTERRUPTED:
                    self._failures[endpoint] = failure.with_traceback(None)
                    return self.demote(endpoint)

    def _record(self, endpoint: str, answer: Answer) -> None:
        self._answers[endpoint] = answer
        self._names[endpoint] = answer.status.cluster
        self._name = self._name or answer.status.cluster
        if not self._is_foreign(answer):
            self._members.add(endpoint)
            self._metadata = (("latchd-cluster", self._name),)
            if answer.log:
                self._log = self._log or Log(answer.log.life, {}, False)
                self._log.merge(answer.log)
            if self._log:
                disks = ",".join(f"{disk:x}" for disk in self._log.disks.values())
                self._metadata += (("latchd-known-disks", disks),)
            self._learn(endpoint, answer)
        if objection := self._objection():
            self.is_settled = False
            if self._endangers_grants():
                self._end_leases(GrantLost(str(objection), "mixed"))

    def _learn(self, asked: str, answer: Answer) -> None:
        """Takes the addresses of the members from a working node."""
        addresses = []
        for member in answer.status.members:
            with contextlib.suppress(Invalid):
                addresses += endpoints_of(member.client_address)
        # Behind a tunnel or a port mapping, the members' own addresses may lead to another cluster.
        if not answer.is_ready or asked not in addresses:
            return
        wanted = self.settings.endpoints + addresses
        self.order = [endpoint for endpoint in dict.fromkeys(self.order + wanted) if endpoint in wanted]
        for endpoint in self._connections.keys() - set(wanted):
            self._connections.pop(endpoint).retire()

    def _judge(self) -> bool:
        self.is_settled = bool(self._answers) and not self._objection()
        if self.is_settled and self.order[0] not in self._answers:
            self.order.sort(key=lambda endpoint: endpoint not in self._answers)
        return self.is_settled

    def _is_foreign(self, answer: Answer) -> bool:
        return answer.status.cluster != self._name or bool(self._log and answer.log and self._log.differs(answer.log))

    def _pairs(self) -> list[tuple[str, Answer, Answer]]:
        """The answers that differ, in both orders, each with the endpoint of the first."""
        pairs = itertools.permutations(self._answers.items(), 2)
        return [(endpoint, one, other) for (endpoint, one), (_, other) in pairs if one.differs(other)]

    def _objection(self) -> MixedClusters | None:
        answers, pairs = self._answers, self._pairs()
        if any(name != self._name for name in self._names.values()):
            names = "; ".join(f"{endpoint} belongs to {name!r}" for endpoint, name in self._names.items())
            return MixedClusters(f"not all endpoints belong to the cluster {self._name!r}: {names}")
        faults = [
            f"{endpoint} and {other} are not of one cluster"
            for (endpoint, one), (other, two) in itertools.combinations(answers.items(), 2)
            if one.differs(two)
        ] or [
            f"{endpoint} meets {printable(', '.join(one.status.identity.rivals))}"
            if one.status.identity.stands_back
            else f"{endpoint} has another log than this client has used"
            for endpoint, one in answers.items()
            if one.status.identity.stands_back or self._is_foreign(one)
        ]
        if not faults:
            return None
        # A node without a leader may be about to end, or to be replaced after a restore.
        is_final = any(all(one.is_ready or one.status.identity.stands_back for one in pair[1:]) for pair in pairs)
        message = f"different clusters answer under the name {self._name!r}: {'; '.join(faults)}"
        return MixedClusters(message, "" if is_final else "passing")

    def _endangers_grants(self) -> bool:
        """Whether a client with the same endpoints may hold the same latches in another cluster.

        An address that another cluster took over later does not count, nor does a node without a leader.
        """
        strangers = {endpoint: one for endpoint, one in self._answers.items() if endpoint not in self._members}
        return any(one.status.cluster != self._name for one in strangers.values()) or any(
            one.is_ready and other.is_ready and (endpoint in strangers or one.has_twin_in(other))
            for endpoint, one, other in self._pairs()
        )

    def _adopt_successor(self) -> None:
        """Goes over to another log of the same name if only that one answers, as after a restore."""
        answers = self._answers
        if self._pairs() or any(name != self._name for name in self._names.values()):
            return
        if any(one.is_ready and self._is_foreign(one) for one in answers.values()):
            # The leases end first, because the new log may have given their ids to other clients.
            self._end_leases(GrantLost("the cluster was restored, or founded anew", "ended"))
            self.era += 1
            self._log, self._members, self._answers = None, set(), {}
            for endpoint, answer in answers.items():
                self._record(endpoint, answer)


def _vouches(answer: Answer, silent: set[str]) -> bool:
    """Whether a working node that meets no other cluster names all silent endpoints as its members."""
    members = {member.client_address for member in answer.status.members}
    return answer.is_ready and not answer.status.identity.rivals and silent <= members


def describe(failures: dict[str, Failure]) -> str:
    return "; ".join(f"{endpoint}: {failure}" for endpoint, failure in failures.items())


class Retry:
    """The attempts of one call: one node after the other, with a pause after each round.

    A call under a lease passes `check`, which raises when the call has lost its purpose. Such a call goes on in its
    own cluster. All other calls wait until the endpoints are known to be one cluster.
    """

    def __init__(
        self, nodes: Nodes, timeout: float, check: Callable[[], None] | None = None, longest_pause: float = 1.0
    ) -> None:
        self._nodes, self._check, self._longest_pause = nodes, check, longest_pause
        self._timeout, self._limit = timeout, now() + timeout
        self._failures: dict[str, Failure] = {}
        self._objection: MixedClusters | None = None
        self._tried: set[str] = set()
        self._rounds = 0
        #: `Nodes.era` at the newest attempt.
        self.era = nodes.era

    @property
    def patience(self) -> float:
        return min(ATTEMPT, max(self._limit - now(), 0.05))

    async def next(self) -> str:
        """Returns the node to ask. The caller must begin its call before it awaits anything."""
        nodes = self._nodes
        while True:
            if not nodes.runtime.gate.is_set():
                await nodes.runtime.gate.wait()
            if self._check:
                self._check()
            if (self._failures or self._rounds) and now() >= self._limit:
                raise self._objection or self.error()
            if self._check or nodes.is_settled or await self._settle():
                for endpoint in nodes.order:
                    if endpoint not in self._tried:
                        self.era = nodes.era
                        return endpoint
            await asyncio.sleep(min(backoff(self._rounds, 0.05, self._longest_pause), max(self._limit - now(), 0)))
            self._rounds += 1
            self._tried.clear()

    async def _settle(self) -> bool:
        try:
            self._failures |= await self._nodes.settle()
            self._objection = None
        except MixedClusters as objection:
            if objection.reason != "passing":
                raise
            self._objection = objection
        return self._nodes.is_settled

    def note(self, endpoint: str, failure: Failure) -> None:
        """Raises the caller's error if the failure is final."""
        if failure.final:
            raise failure.final(str(failure), failure.reason) from None
        if failure.reason == _calls.INTERRUPTED:
            self._failures.setdefault(endpoint, failure)
        else:
            self._failures[endpoint] = failure
            self._tried.add(endpoint)
            self._nodes.demote(endpoint, failure)

    def note_answer(self) -> None:
        """A stream that was answered once is repeated without a time limit."""
        self._limit, self._rounds = math.inf, 0
        self._failures.clear()

    @property
    def is_failing(self) -> bool:
        return any(failure.reason != _calls.INTERRUPTED for failure in self._failures.values())

    def error(self) -> Unavailable:
        reasons = {failure.reason for failure in self._failures.values()}
        reason = next((one for one in ("outcome-unknown", "overloaded", "no-leader") if one in reasons), "unreachable")
        return Unavailable(f"no node could decide in time ({describe(self._failures)})", reason)
