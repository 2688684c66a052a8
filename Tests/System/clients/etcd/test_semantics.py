"""Revisions, leases and watches, where a random comparison does not reach: in time, in parallel, and in the past."""
import time

from harness import NODES

from .trial import check, equal, until
from .wire import PATIENCE, get, outcome, put, rounded, under

PUT, DELETE = 0, 1


@check(short=True)
def test_own_revision(t):
    """each of many parallel writes has its own revision in all its headers, and every node reads it at once"""
    clients = [t.client(node) for node in NODES]
    lease, keys = clients[0].grant(), [t.key + b"-%d" % number for number in range(90)]
    calls = [clients[number % 3].begin("Txn", success=[put(key, lease), get(key)]) for number, key in enumerate(keys)]
    answers = [call.result(PATIENCE) for call in calls]
    for answer in answers:
        written, read = answer.responses[0].response_put, answer.responses[1].response_range
        equal({written.header.revision, read.header.revision, read.kvs[0].create_revision, read.kvs[0].mod_revision},
              {answer.header.revision})
    equal(len({answer.header.revision for answer in answers}), len(keys))
    equal(len({answer.header.member_id for answer in answers}), 3)
    for turn in range(30):
        revision = clients[turn % 3].Put(key=t.key, lease=lease).header.revision
        read = clients[(turn + 1) % 3].Range(key=t.key)
        assert read.header.revision >= read.kvs[0].mod_revision == revision, read


@check(short=True)
def test_expiry(t):
    """a lease of 1 s gets 2 s, and all its keys then go in one revision; latchd waits a second longer"""
    client = t.client()
    watch = t.client(2).watch(**under(t.key))

    def put_keys():
        began, granted = time.monotonic(), client.LeaseGrant(TTL=1)
        # On a busy machine a late answer promises less, or the lease has ended already. The watch must see no such try.
        puts = [put(t.key + name, granted.ID) for name in (b"a", b"b")]
        return granted.TTL not in (0, 1) and outcome(client.Txn, success=puts)[0] == "OK" and (began, granted)

    began, granted = until("two keys", put_keys)
    assert granted.TTL == 2 and granted.ID > 0, granted
    assert 0 <= client.LeaseTimeToLive(ID=granted.ID).TTL <= 2 or time.monotonic() - began >= 2
    watch.events(2)
    gone = watch.next().events
    assert time.monotonic() - began >= (3 if t.server.is_latchd else 2), time.monotonic() - began
    equal([(event.type, event.kv.mod_revision) for event in gone], [(DELETE, gone[0].kv.mod_revision)] * 2)
    equal([field.name for field, _ in gone[0].kv.ListFields()], ["key", "mod_revision"])
    equal((client.renew(granted.ID), client.LeaseTimeToLive(ID=granted.ID).TTL), (0, -1))


@check()
def test_renewal(t):
    """a renewed lease outlives one with twice its TTL"""
    client = t.client(2)
    kept, other = client.grant(3), client.grant(6)
    client.Txn(success=[put(t.key + b"-kept", kept), put(t.key + b"-other", other)])
    stream = client.stream("LeaseKeepAlive")

    def is_other_gone():
        assert 0 < stream.send(ID=kept).next().TTL <= 3
        return not client.Range(key=t.key + b"-other").count

    until("the end of the other lease", is_other_gone)
    equal(client.Range(key=t.key + b"-kept").count, 1)
    until("a renewal that is in time, and so promises the full TTL", lambda: client.renew(kept) == 3)


@check(short=True)
def test_watch_stream(t):
    """one stream answers creates in their order, refuses bad ones, and goes on after a half-close"""
    client = t.client()
    stream, lease = client.stream("Watch"), client.grant()
    for fields in ({}, {"watch_id": 1}, {"watch_id": 1}, {"range_end": b"a"}, {}):
        stream.send(create_request={"key": t.key, **fields})
    equal([(one.watch_id, one.created, one.canceled, one.cancel_reason) for one in (stream.next() for _ in range(5))], [
        (0, True, False, ""), (1, True, False, ""),
        (-1, True, True, "mvcc: duplicate watch ID provided on the WatchStream"),
        (-1, True, True, "mvcc: watcher range is empty"), (2, True, False, "")])
    stream.send(cancel_request={"watch_id": 9}).send(cancel_request={}).send(cancel_request={"watch_id": 2})
    equal([(one.watch_id, one.canceled) for one in (stream.next(), stream.next())], [(0, True), (2, True)])
    stream.half_close()
    for _ in range(2):
        revision = client.Put(key=t.key, lease=lease).header.revision
        response = stream.next()
        equal((response.watch_id, [event.kv.mod_revision for event in response.events]), (1, [revision]))


@check(short=True)
def test_watch_start(t):
    """a watch begins at its revision, even if that is still to come, and a key that went before gets no DELETE"""
    one, two = t.client(1), t.client(2)
    lease = one.grant()
    written = one.Put(key=t.key, lease=lease).header.revision
    deleted = one.DeleteRange(key=t.key).header.revision
    watches = [two.watch(key=t.key, start_revision=start) for start in (written, deleted, deleted + 1)]
    ahead = two.watch(key=t.key, start_revision=deleted + 10**9)
    again = one.Put(key=t.key, lease=lease).header.revision
    for skipped, watch in enumerate(watches):
        equal([event.kv.mod_revision for event in watch.events(3 - skipped)], [written, deleted, again][skipped:])
    assert ahead.send(cancel_request={}).next().canceled


@check()
def test_progress(t):
    """a progress request gets an empty response; latchd sends it after all events up to its revision"""
    client = t.client()
    lease = client.grant()
    revisions = [client.Put(key=t.key, lease=lease).header.revision for _ in range(20)]
    watch = client.stream("Watch").send(create_request={"key": t.key, "start_revision": revisions[0]})
    if t.server.is_latchd:
        watch.send(progress_request={})
    assert watch.next().created
    equal([event.kv.mod_revision for event in watch.events(20)], revisions)
    if not t.server.is_latchd:
        watch.send(progress_request={})
    response = watch.next()
    assert response.watch_id == -1 and not response.events and response.header.revision >= revisions[-1], response


@check(secure=False)
def test_many_resets(t):
    """a connection lives on when it resets thousands of watch streams, as a busy Go mutex does"""
    client = t.client()
    lease = client.grant()
    renewals = client.stream("LeaseKeepAlive")
    equal(rounded(renewals.send(ID=lease).next().TTL), 300)
    for _ in range(50):
        for stream in [client.stream("Watch").send(create_request={"key": t.key}) for _ in range(50)]:
            assert next(stream.call).created
            stream.reset()
    equal(rounded(renewals.send(ID=lease).next().TTL), 300)


@check(elections=None)
def test_read_at_revision(t):
    """a read at the revision of an earlier read works while no key has changed"""
    client = t.client()
    lease = client.grant()
    client.Put(key=t.key, lease=lease)

    def is_served():
        revision = client.Range(key=t.key).header.revision
        client.LeaseRevoke(ID=client.grant())
        # The lease of an earlier check may end in between.
        return outcome(client.Range, key=t.key, revision=revision) == ("OK", "")

    until("a read at the earlier revision", is_served)


def forget_history(t, client):
    """Afterwards no watch can begin at an earlier revision."""
    lease = client.grant()
    for _ in range(102 if t.server.is_latchd else 2):
        answer = client.Txn(success=[put(t.key + b"-filler-%d" % number, lease) for number in range(100)])
    if not t.server.is_latchd:
        client.Compact(revision=answer.header.revision, physical=True)
    client.LeaseRevoke(ID=lease)


@check(elections=None)
def test_old_start(t):
    """a watch of a range from a forgotten revision is cancelled; latchd answers that of one key from its state"""
    client = t.client()
    lease = client.grant()
    same, gone, changed, new = (t.key + name for name in (b"/same", b"/gone", b"/changed", b"/new"))
    start = client.Txn(success=[put(key, lease) for key in (same, gone, changed, new)]).header.revision + 1
    client.DeleteRange(key=gone)
    client.DeleteRange(key=new)
    client.Put(key=changed, lease=lease, value=b"skipped")
    newest = client.Txn(success=[put(changed, lease, b"newest"), put(new, lease, b"newest")]).header.revision
    forget_history(t, client)

    cancelled = client.watch(**under(t.key + b"/"), start_revision=start).next()
    assert cancelled.canceled and cancelled.compact_revision > newest, cancelled
    assert client.watch(**under(t.key), start_revision=cancelled.compact_revision).next().events
    equal(outcome(client.Range, key=same, revision=start),
          ("OUT_OF_RANGE", "etcdserver: mvcc: required revision has been compacted"))
    if not t.server.is_latchd:
        return
    expected = {same: [], gone: [(DELETE, b"")], changed: [(PUT, b"newest")], new: [(DELETE, b""), (PUT, b"newest")]}
    for key, first in expected.items():
        watch, filtered = (client.watch(key=key, start_revision=start, filters=one) for one in ([], ["NODELETE"]))
        client.Put(key=key, lease=lease, value=b"live")
        events, wanted = watch.events(len(first) + 1), [*first, (PUT, b"live")]
        equal([(event.type, event.kv.value) for event in events], wanted)
        revisions = [event.kv.mod_revision for event in events]
        assert revisions == sorted(set(revisions)) and revisions[0] >= start, revisions
        puts = [value for kind, value in wanted if kind == PUT]
        equal([event.kv.value for event in filtered.events(len(puts))], puts)


@check(latchd=True, elections=None, secure=False)
def test_slow_reader(t):
    """a stream that nobody reads ends with an UNAVAILABLE after which Go resumes, and has no gap before"""
    client, reader = t.client(), t.client()
    lease, stream = client.grant(), reader.stream("Watch")
    for _ in range(10):
        assert next(stream.send(create_request={**under(t.key), "prev_kv": True}).call).created
    writes = [put(t.key + b"-%d" % number, lease, b"v" * 1000) for number in range(50)]
    revisions = [client.Txn(success=writes).header.revision for _ in range(100)]
    seen = []
    while (response := stream.next_or_none()) is not None:
        if response.watch_id == 0:
            seen += sorted({event.kv.mod_revision for event in response.events})
        assert len(seen) < len(revisions), "the node has kept 100 MB for a reader"
    equal(seen, revisions[:len(seen)])
    equal(stream.call.code().name, "UNAVAILABLE")
    assert stream.call.details() != "etcdserver: no leader"
    client.LeaseRevoke(ID=lease)
