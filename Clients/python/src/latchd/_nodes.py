"""The nodes of one cluster: which of them to ask next, and whether they are one cluster."""

import asyncio
import contextlib
import itertools
import math
import re
from collections.abc import Callable
from typing import Any

from google.protobuf.message import Message

from . import _calls
from ._calls import Gate, Pool
from ._connection import Call, Connection, Headers, Method, Response
from ._errors import (
    INTERRUPTED,
    SILENT,
    Closed,
    Denied,
    Failure,
    GrantLost,
    Invalid,
    LatchError,
    MixedClusters,
    printable,
)
from ._hosts import chance
from ._identity import Answer, Log
from ._rules import ATTEMPT
from ._runtime import Runtime, has_result, now
from ._settings import Settings, endpoints_of
from .v1 import cluster_pb2

# The time between two looks at the endpoints: while one fails, and otherwise.
_SOON, _SELDOM = 5.0, 30.0
# The time after which a silent balancer is asked again, on a new connection.
_ASK_AGAIN = 1.0
_TLS_MISFIT = re.compile("CERTIFICATE_VERIFY_FAILED|WRONG_VERSION_NUMBER|RECORD_LAYER_FAILURE|_ALERT_")


class Nodes:
    """`end_leases` is called when the client must give up all that it holds."""

    def __init__(self, runtime: Runtime, settings: Settings, end_leases: Callable[[LatchError], None]) -> None:
        self.runtime, self.settings, self._end_leases = runtime, settings, end_leases
        #: The listed and the learned endpoints. Calls go to the first, and one that fails goes to the end.
        self.order = sorted(settings.endpoints, key=lambda _: chance())
        #: Grows when the client goes over to another log. Older lease ids and indexes mean nothing there.
        self.era = 0
        #: Whether new work may begin without a look at the endpoints.
        self.is_settled = self._has_chosen = False
        self.pool = Pool(runtime, settings.certificate)
        #: The program's calls and its releases take turns, each among themselves.
        self.calls, self.releases = Gate(200), Gate(80)
        #: The client addresses that exactly one member has. Any other endpoint may be a balancer.
        self.direct: set[str] = set()
        #: When the calls last had to leave each endpoint.
        self._left: dict[str, float] = {}
        self._name = settings.cluster
        self._log: Log | None = None
        self._metadata: Headers = ()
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

    def call(
        self,
        endpoint: str,
        method: Method[Response],
        request: Message | None,
        gate: Gate | None = None,
        newer_than: float | None = None,
    ) -> Call[Response]:
        """A call that races wants a connection that is newer than its last try."""
        if newer_than is None:
            connection = self.pool.usual(endpoint, method, endpoint in self.direct)
        else:
            connection = self.pool.racing(endpoint, newer_than)
        body = None if request is None else request.SerializeToString()
        metadata = () if method is _calls.STATUS else self._metadata
        return Call(connection, method, body, metadata, gate.leave if gate else None)

    def avoid(self, call: Call[Any], failure: Failure) -> None:
        """Leads the repetition of a call to another node. Behind a balancer, that takes another connection."""
        self.demote(call.endpoint, failure)
        # A node with a hung disk says that it is overloaded.
        if call.endpoint not in self.direct and failure.reason in (SILENT, "no-leader", "outcome-unknown", "overloaded"):
            call.connection.doubt(failure)
            # Without renewals, no other race would find a connection that works.
            if failure.reason == SILENT and not self.pool.round_trip:
                self._look()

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

    def follow(self, winner: Connection, round_trip: float, overtaken: dict[str, float]) -> None:
        """Leads all calls the way of a confirmed renewal. `overtaken` has the sending of earlier tries, by endpoint.

        A node that is only slow keeps its calls: its answers keep the lease alive, so a waiter must hear of its grant.
        """
        self.pool.round_trip = round_trip
        self.pool.prefer(winner)
        for endpoint, sent in overtaken.items():
            # The race of another lease may have moved the calls already.
            if self._left.get(endpoint, -math.inf) < sent:
                self._left[endpoint] = now()
                self.demote(endpoint)
                self.pool.leave(endpoint, winner)
        self.order.sort(key=lambda endpoint: endpoint != winner.endpoint)

    def close(self) -> None:
        for work in (self._timer, self._round):
            if work:
                work.cancel()
        self.pool.close()

    # One cluster

    async def settle(self) -> dict[str, Failure]:
        """Compares the endpoints. Returns their failures if none has answered."""
        earlier = self._round
        self._look()
        has_joined = self._round is earlier
        await self._verdict.wait()
        if earlier and has_joined and self._objection():
            # Its answers may be older than this call, and the mixture may be over.
            await asyncio.wait([earlier])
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
            if (certificate := self.settings.certificate) and not self._members and _TLS_MISFIT.search(str(failure)):
                raise Denied(f"the certificate in {str(certificate.folder)!r} does not fit {endpoint}: {failure}")
        return dict(self._failures)

    def _look_in(self, pause: float) -> None:
        if self._timer:
            self._timer.cancel()
        self._next_look = now() + pause
        self._timer = self.runtime.loop.call_later(pause, self._look)

    def _look(self) -> None:
        if not self.pool.is_closed and (not self._round or self._round.done()):
            self._verdict = asyncio.Event()
            self._round = self.runtime.spawn(self._ask_all())

    async def _ask_all(self) -> None:
        try:
            if reading := self.pool.read_certificate():
                # New files are used in this round, unless they are slow.
                await asyncio.wait([reading], timeout=0.2)
            self._answers, self._failures = {}, {}
            listed = self.settings.endpoints
            await self._ask_each(listed)
            if not self._answers:
                await self._ask_each([endpoint for endpoint in self.order if endpoint not in listed])
            self._adopt_successor()
            self._judge()
            self.pool.tidy(self.order)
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
            try:
                answer = await self._race_for_status(endpoint)
                # A learned address may lead to another machine from here.
                if endpoint not in self.settings.endpoints and answer.status.cluster != self._name:
                    raise Failure("", "the address belongs to another cluster")
                return self._record(endpoint, answer)
            except Closed:
                return
            except Failure as failure:
                if failure.reason != INTERRUPTED:
                    self._failures[endpoint] = failure.with_traceback(None)
                    return self.demote(endpoint)

    async def _race_for_status(self, endpoint: str) -> Answer:
        """While no endpoint answers, one that may be a balancer gets further questions beside the first."""
        questions: dict[asyncio.Task[cluster_pb2.StatusResponse], Call[cluster_pb2.StatusResponse]] = {}
        newest: float | None = None
        try:
            while not (answered := next((one for one in questions if one.done() and has_result(one)), None)):
                if questions and (first := next(iter(questions))).done():
                    first.result()
                pace = max(_ASK_AGAIN, 2 * self.pool.round_trip)
                if newest is None or (now() >= newest + pace and not self._answers and endpoint not in self.direct):
                    call = self.call(endpoint, _calls.STATUS, cluster_pb2.StatusRequest(), newer_than=newest)
                    question = self.runtime.spawn(call.read(min(ATTEMPT, self.settings.timeout)))
                    question.add_done_callback(has_result)
                    questions[question], newest = call, call.began
                waiting = [one for one in questions if not one.done()]
                await asyncio.wait(waiting, timeout=pace, return_when=asyncio.FIRST_COMPLETED)
            answer = Answer(answered.result(), questions[answered].began, now())
            if answer.is_ready:
                self.pool.prefer(questions[answered].connection)
                for call in questions.values():
                    if not call.connection.has_heard:
                        call.connection.close()
            return answer
        finally:
            for question, call in questions.items():
                question.cancel()
                call.close()

    def _record(self, endpoint: str, answer: Answer) -> None:
        self._answers[endpoint] = answer
        self._names[endpoint] = answer.status.cluster
        self._name = self._name or answer.status.cluster
        if not self._is_foreign(answer):
            self._members.add(endpoint)
            self._metadata = ((b"latchd-cluster", self._name.encode()),)
            if answer.log:
                self._log = self._log or Log(answer.log.life, {}, False)
                self._log.merge(answer.log)
            if self._log:
                disks = ",".join(f"{disk:x}" for disk in self._log.disks.values())
                self._metadata += ((b"latchd-known-disks", disks.encode()),)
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
        self.direct = {address for address in addresses if addresses.count(address) == 1}
        # Behind a tunnel or a port mapping, the members' own addresses may lead to another cluster.
        if not answer.is_ready or asked not in addresses:
            return
        wanted = self.settings.endpoints + addresses
        self.order = [endpoint for endpoint in dict.fromkeys(self.order + wanted) if endpoint in wanted]

    def _judge(self) -> bool:
        self.is_settled = bool(self._answers) and not self._objection()
        if self.is_settled and not self._has_chosen:
            # A follower would forward each call. Later only failures move the client.
            roles = {endpoint: answer.status.node.role for endpoint, answer in self._answers.items()}
            self.order.sort(key=lambda endpoint: roles.get(endpoint) != cluster_pb2.ROLE_LEADER)
            self._has_chosen = True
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
