"""Sends the same random operations on leased keys to two servers, and compares what they answer.

A seed gives a transcript. It has the revisions as ordinals: #3 is the third revision in which a key changed. So two
transcripts are equal if the servers differ only in the numbering. The calls go to the three nodes in turn.

To show that it can fail, it also withholds a field from latchd, and must notice that.
"""
import bisect
import functools
import itertools
import random
from contextlib import ExitStack, closing
from dataclasses import dataclass, field

import grpc
import pytest
from harness import NODES

from .servers import Server
from .trial import seeds, without_elections
from .wire import put, rounded

pytestmark = pytest.mark.parametrize("server", [("latchd", False)], ids=["on_latchd"], indirect=True)

LEASES = (1, 0x1F, 77, -5, 2**62 + 3)
# etcd sorts up to 12 keys stably, so ties have one order.
KEYS = (b"d", b"d/1", b"d/1f", b"d/77", b"d/-5", b"d/e/1", b"d/e/4d", b"d0", b"d\x00", b"d\xff\xfe", b"e")
EVERYTHING = {"key": b"\0", "range_end": b"\0"}
VALUES = (b"", b"a", b"b", b"ab", b"\xff\0")
ROUNDS, STEPS = 3, 50
FAR = 2**62
# The test must notice a server that ignores one of these fields of the requests.
FLAWS = (
    "prev_kv", "filters", "max_create_revision", "min_mod_revision", "sort_order", "limit", "keys_only", "result",
    "start_revision", "ignore_value")


@dataclass
class Watch:
    sees_deletes: bool
    responses: list = field(default_factory=list)


def without(flaw, value):
    if isinstance(value, dict):
        return {name: without(flaw, item) for name, item in value.items() if name != flaw}
    return [without(flaw, item) for item in value] if isinstance(value, list) else value


class Story:
    def __init__(self, clients, seed, flaw):
        self.clients, self.random, self.flaw = clients, random.Random(seed), flaw
        self.turns = itertools.cycle(clients)
        self.revisions, self.state = [], []
        self.stream, self.watches = self.random.choice(clients).stream("Watch"), {}

    # Requests

    def some(self, chance, **fields):
        return {name: value for name, value in fields.items() if self.random.random() < chance}

    def revision(self, offset=0):
        """A recent revision. With -1 it is the same upper bound on both servers, with 1 the same lower one."""
        if not self.revisions or self.random.random() < 0.15:
            return self.random.choice((0, FAR))
        return self.random.choice(self.revisions[-12:]) + self.random.choice((0, offset))

    def span(self, chance, open_end=True):
        key = self.random.choice(KEYS)
        ends = [end for end in (*KEYS, b"f") if end > key] + ([b"\0"] if open_end else [])
        return {"key": key, **self.some(chance, range_end=self.random.choice(ends))}

    def range(self):
        pick = self.random.choice
        target = pick(("KEY", "VERSION", "CREATE", "CREATE", "MOD", "VALUE"))
        fields = {
            **pick((self.span(0.7), {"key": b"d", "range_end": b"f"}, {"key": pick(KEYS), "range_end": pick(KEYS)})),
            "sort_target": target, "sort_order": pick(("NONE", "ASCEND", "DESCEND")),
            **self.some(0.4, limit=pick((1, 1, 2, 5))), **self.some(0.1, keys_only=True, count_only=True),
            **self.some(0.15, min_mod_revision=self.revision(1), max_mod_revision=self.revision(-1),
                        min_create_revision=self.revision(1), max_create_revision=self.revision(-1))}
        if target != "KEY" and fields["sort_order"] == "NONE":
            # etcd 3.4 would apply the limit before it sorts.
            fields.pop("limit", None)
        return fields

    def put(self):
        fields = {"key": self.random.choice(KEYS), "value": self.random.choice(VALUES),
                  "lease": self.random.choice(LEASES), **self.some(0.4, prev_kv=True)}
        for name in self.some(0.08, value=True, lease=True):
            del fields[name]
            fields["ignore_" + name] = True
        return fields

    def lone_put(self):
        fields = self.put()
        # If key and lease are both missing, etcd names the lease here and the key in a Txn. latchd names the key.
        if "ignore_value" in fields and all(kv.key != fields["key"] for kv in self.state):
            fields.update(lease=0, ignore_lease=True)
        return fields

    def delete(self, open_end=True):
        return {**self.span(0.15, open_end), **self.some(0.5, prev_kv=True)}

    def comparison(self):
        pick = self.random.choice
        target, name, value = pick((
            ("VERSION", "version", pick((0, 1, 2))), ("CREATE", "create_revision", pick((0, self.revision()))),
            ("MOD", "mod_revision", self.revision()), ("VALUE", "value", pick(VALUES)),
            ("LEASE", "lease", pick((0, *LEASES)))))
        return {**self.span(0.2), "target": target, name: value,
                "result": pick(("EQUAL", "GREATER", "LESS", "NOT_EQUAL"))}

    def branch(self):
        # etcd overlooks a put inside a deleted range that has no end.
        kinds = [("request_put", self.put)] * 3 + [("request_range", self.range)] * 2 + [
            ("request_delete_range", lambda: self.delete(open_end=False))]
        return [{name: make()} for name, make in self.random.choices(kinds, k=self.random.randrange(5))]

    def txn(self):
        compare = [self.comparison() for _ in range(self.random.choice((0, 1, 1, 1, 2)))]
        return {"compare": compare, "success": self.branch(), "failure": self.branch()}

    # Answers

    def ordinal(self, revision, exact=True):
        place = bisect.bisect_right(self.revisions, revision)
        if exact and revision not in self.revisions:
            return f"{revision}, which is no revision of a change"
        return f"#{place}"

    def show(self, message, is_inner=False):
        shown = {}
        for described, value in message.ListFields():
            name = described.name
            if name == "header":
                # Within a Txn, etcd gives a read the revision before the writes that follow it.
                if not is_inner or message.DESCRIPTOR.name == "PutResponse":
                    shown[name] = self.ordinal(value.revision, exact=False)
            elif name.endswith("_revision"):
                shown[name] = self.ordinal(value)
            elif name == "keys":
                shown[name] = sorted(value)
            elif name == "leases":
                shown[name] = sorted(lease.ID for lease in value)
            elif name == "TTL" and message.DESCRIPTOR.name == "LeaseTimeToLiveResponse":
                shown[name] = "within the granted" if 0 < value <= message.grantedTTL else value
            elif name == "TTL":
                shown[name] = rounded(value)
            elif described.message_type:
                shown[name] = self.show(value, True) if hasattr(value, "ListFields") else [
                    self.show(item, True) for item in value]
            else:
                shown[name] = value
        return shown

    def call(self, method, fields):
        """Returns the request as it was sent, and what the transcript has of the answer and of the state after it."""
        try:
            response = getattr(next(self.turns), method)(**without(self.flaw, fields))
        except grpc.RpcError as error:
            response = error
        before, self.state = self.state, list(next(self.turns).Range(**EVERYTHING).kvs)
        if isinstance(response, grpc.RpcError):
            answer = response.code().name, response.details()
        else:
            if self.state != before:
                assert response.header.revision > max(self.revisions, default=0), f"{method} {fields}: {response}"
                self.revisions.append(response.header.revision)
            # etcd answers these from a node that may be behind.
            answer = self.show(response, is_inner=method in ("LeaseGrant", "LeaseTimeToLive", "LeaseLeases"))
        return f"{method} {fields}", (answer, [self.show(kv) for kv in self.state])

    def catch_up(self):
        """Returns when every node has applied all changes."""
        for client in self.clients:
            client.Range(key=b"d")

    # Watches

    def receive(self):
        """Returns the next response, unless it has events. Those go to their watch."""
        response = self.stream.next()
        if not response.events:
            return response
        assert response.watch_id in self.watches, f"events of a watch that is not open: {response}"
        self.watches[response.watch_id].responses.append(response.events)
        return None

    def steer(self, **request):
        self.stream.send(**without(self.flaw, request))
        while (response := self.receive()) is None:
            pass
        return response

    def watch(self):
        filters = self.random.choice(([], [], ["NOPUT"], ["NODELETE"]))
        fields = {**self.span(0.6), "filters": filters, **self.some(0.5, prev_kv=True)}
        if self.revisions:
            fields |= self.some(0.5, start_revision=self.random.choice(self.revisions) + self.random.choice((0, 1)))
        # A watch from now begins at the state of its node, so that node must know all changes.
        self.catch_up()
        response = self.steer(create_request=fields)
        self.watches[response.watch_id] = Watch(sees_deletes="NODELETE" not in filters)
        return f"watch {fields}", self.show(response)

    def settle(self):
        """Puts and deletes all keys. Every watch sees one of the two, and then it has had all its events."""
        self.call("LeaseGrant", {"ID": LEASES[0], "TTL": 600})
        yield self.call("Txn", {"success": [put(key, LEASES[0]) for key in KEYS]})
        yield self.call("DeleteRange", EVERYTHING)
        for number, watch in list(self.watches.items()):
            last = self.revisions[-1 if watch.sees_deletes else -2]
            while not watch.responses or watch.responses[-1][-1].kv.mod_revision < last:
                assert (response := self.receive()) is None, f"a response that nobody has asked for: {response}"
            for one, other in itertools.pairwise(watch.responses):
                assert one[-1].kv.mod_revision < other[0].kv.mod_revision, f"watch {number} has split a revision"
            for place, event in enumerate(itertools.chain(*watch.responses)):
                yield f"event {place} of watch {number}", self.show(event)
            watch.responses.clear()
            if self.random.random() < 0.4:
                yield f"cancel watch {number}", self.show(self.steer(cancel_request={"watch_id": number}), True)
                del self.watches[number]

    # The story

    def step(self):
        lease = {"ID": self.random.choice(LEASES)}
        weights = {
            "Txn": 30, "Put": 18, "Range": 25, "DeleteRange": 4, "LeaseGrant": 8, "LeaseRevoke": 2,
            "LeaseTimeToLive": 4, "LeaseLeases": 1, "renew": 2, "watch": 6}
        [method] = self.random.choices(list(weights), list(weights.values()))
        if method == "watch":
            return self.watch()
        if method == "renew":
            return f"renew {lease}", rounded(next(self.turns).renew(lease["ID"]))
        requests = {
            "Txn": self.txn, "Put": self.lone_put, "Range": self.range, "DeleteRange": self.delete, "LeaseLeases": dict,
            "LeaseGrant": lambda: {**lease, "TTL": self.random.choice((600, 900))}, "LeaseRevoke": lambda: lease,
            "LeaseTimeToLive": lambda: {**lease, **self.some(0.7, keys=True)}}
        fields = requests[method]()
        # etcd answers these, and a Txn that only compares, from the state of one node.
        if method in ("LeaseTimeToLive", "LeaseLeases") or fields.get("success") == fields.get("failure") == []:
            self.catch_up()
        return self.call(method, fields)

    def tell(self):
        for lease in LEASES:
            yield self.call("LeaseGrant", {"ID": lease, "TTL": 600})
        for _ in range(ROUNDS):
            for _ in range(STEPS):
                yield self.step()
            yield from self.settle()


def transcript(server, seed, flaw=None):
    with ExitStack() as stack:
        clients = [stack.enter_context(server.connect(node)) for node in NODES]
        try:
            yield from Story(clients, seed, flaw).tell()
        finally:
            for lease in clients[0].LeaseLeases().leases:
                clients[0].LeaseRevoke(ID=lease.ID)


@functools.cache
def reference(server, seed):
    return list(transcript(server, seed))


def difference(first, second, seed, flaw=None):
    """Describes the first step at which the servers differ. None if there is none."""
    expected = reference(first, seed)
    with closing(transcript(second, seed, flaw)) as found:
        for step, (one, other) in enumerate(itertools.zip_longest(expected, found, fillvalue=("the end", None))):
            if one[1] != other[1]:
                return (f"step {step} of LATCH_SEED={seed}\n"
                        f"{first.title}: {one[0]}\n  → {one[1]}\n{second.title}: {other[0]}\n  → {other[1]}")
    return None


@pytest.fixture(scope="module")
def etcd(programs, etcd_programs):
    with Server("etcd", programs, secure=False) as server:
        yield server


def by_form(values):
    """The short form has the first value, and the long form the first two."""
    forms = itertools.chain([(), pytest.mark.long], itertools.repeat(pytest.mark.full))
    return [pytest.param(value, marks=form) for value, form in zip(values, forms)]


@pytest.mark.parametrize("story", by_form(seeds(20)))
def test_latchd_answers_as_etcd_does(etcd, server, story):
    def compare():
        found = difference(etcd, server, story)
        assert not found, found

    without_elections([etcd, server], compare)


@pytest.mark.parametrize("flaw", by_form(FLAWS))
def test_a_server_that_ignores_a_field_is_noticed(etcd, server, flaw):
    assert any(difference(etcd, server, seed, flaw) for seed in range(1, 6)), "five seeds show no difference"
