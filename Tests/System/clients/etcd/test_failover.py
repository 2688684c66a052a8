"""The answers to calls in flight while nodes are killed, stopped and started. test_faults.py follows whole queues."""
from harness import NODES

from .trial import check, equal
from .wire import HAS_LEADER, PATIENCE, outcome, put, rounded

NO_LEADER = ("UNAVAILABLE", "etcdserver: no leader")


@check(elections=None)
def test_busy_turns(t):
    """Go's sessions take turns without a pause, through kill -9 of the Raft leader and a rolling restart"""
    server, turns = t.server, t.go("turns", t.name)

    def go_on():
        turns.tell(10)
        turns.line()

    go_on()
    for fault, node in [(server.kill, server.await_leader()), *((server.stop, node) for node in NODES)]:
        fault(node)
        go_on()
        server.resume(node)
    turns.finish()


@check(short=True, latchd=True, elections=1)
def test_short_election(t):
    """a follower hides the death of the leader: no call fails or counts twice, and no stream ends"""
    server, leader = t.server, t.server.await_leader()
    client = t.client(server.follower(), metadata=HAS_LEADER)
    lease, watch, renewals = client.grant(), client.watch(key=t.key), client.stream("LeaseKeepAlive")
    key = client.Lock(name=t.key, lease=lease).key
    waiting = client.begin("Lock", name=t.key, lease=client.grant())
    t.await_queue(client, t.key, 2)
    calls = []
    for number in range(60):
        if number == 30:
            server.kill(leader)
        calls.append(client.begin("Txn", success=[put(t.key, lease)]))
        renewals.send(ID=lease)
    revisions = sorted(call.result(PATIENCE).header.revision for call in calls)
    equal([(event.kv.version, event.kv.mod_revision) for event in watch.events(60)], list(enumerate(revisions, 1)))
    equal({rounded(renewals.next().TTL) for _ in calls}, {300})
    assert not waiting.done()
    client.Unlock(key=key)
    waiting.result(PATIENCE)


@check(elections=None)
def test_stopping_node(t):
    """a node that stops ends its streams with an UNAVAILABLE after which clients go on elsewhere"""
    node = t.server.follower()
    client, other = t.client(node), t.client(t.server.await_leader())
    lease = client.grant()
    streams = [client.watch(key=t.key), client.stream("LeaseKeepAlive").send(ID=lease)]
    streams[1].next()
    if t.server.is_latchd:
        client.Lock(name=t.key, lease=lease)
        streams.append(client.stream("Observe").send(name=t.key).half_close())
        streams[2].next()
        streams.append(client.stream("Lock").send(name=t.key, lease=client.grant()).half_close())
        t.await_queue(other, t.key, 2)
    t.server.stop(node)
    for stream in streams:
        code, text = stream.end()
        if t.server.is_latchd:
            equal((code, text), ("UNAVAILABLE", "etcdserver: server stopped"))
        else:
            # With TLS, etcd resets the stream.
            assert code in ("UNAVAILABLE", "INTERNAL"), text


@check(elections=None)
def test_no_quorum(t):
    """without a quorum, calls with `hasleader` are refused, other watches stay, and no lease is declared lost"""
    server, node = t.server, t.server.follower()
    plain, strict = t.client(node), t.client(node, metadata=HAS_LEADER)
    lease = plain.grant(20)
    plain.Put(key=t.key, lease=lease)
    patient, watch, renewals = plain.watch(key=t.key), strict.watch(key=t.key), strict.stream("LeaseKeepAlive")
    renewals.send(ID=lease).next()
    others = [one for one in NODES if one != node]
    for one in others:
        server.kill(one)
    unanswered = plain.stream("LeaseKeepAlive").send(ID=lease)
    equal([watch.end(), renewals.end()], [NO_LEADER] * 2)
    equal(outcome(strict.Range, key=t.key), NO_LEADER)
    equal(outcome(strict.Lock, name=t.key, lease=lease), NO_LEADER)
    equal(unanswered.end()[0], "UNAVAILABLE")
    equal((plain.Status().leader, len(plain.MemberList().members)), (0, 3))
    equal(plain.Range(key=t.key, serializable=True).count, 1)
    if server.is_latchd:
        assert outcome(plain.Put, key=t.key + b"-", lease=lease) in (
            NO_LEADER, ("UNAVAILABLE", "etcdserver: request timed out"))
    assert not patient.call.done(), patient.end()
    server.resume(*others)
    assert 0 < plain.renew(lease) <= 20
    plain.DeleteRange(key=t.key)
    if response := patient.next_or_none():
        equal(response.events[0].type, 1)
    else:
        # Peers that start slowly are silent, as in a cut.
        equal((patient.call.code().name, patient.call.details()), ("UNAVAILABLE", "latchd: use another node"))
