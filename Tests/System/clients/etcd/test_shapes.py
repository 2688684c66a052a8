"""The calls of clients that cannot be installed here, as their sources send them. test_clients.py has those of Vault."""
import re

from harness import NODES

from .trial import check, equal
from .wire import (
    HAS_LEADER,
    PATIENCE,
    Client,
    created_at,
    delete,
    get,
    outcome,
    put,
    rounded,
    under,
)


def oldest(prefix):
    return {**under(prefix), "sort_target": "CREATE", "sort_order": "ASCEND", "limit": 1}


def before(prefix, revision):
    return {**oldest(prefix), "sort_order": "DESCEND", "max_create_revision": revision - 1}


@check(short=True)
def test_newer_go(t):
    """Go 3.5 and 3.6: TryLock, a second Lock of the holder, and the look at the own key after a wait"""
    one, two, three = (t.client(node, metadata=(("client-api-version", "3.6"),)) for node in NODES)
    prefix = t.key + b"/"

    def enter(lease):
        key, owner = prefix + b"%x" % lease, {"request_range": oldest(prefix)}
        answer = one.Txn(compare=[created_at(key, 0)], success=[put(key, lease), owner], failure=[get(key), owner])
        own = answer.header.revision if answer.succeeded else answer.responses[0].response_range.kvs[0].create_revision
        return key, own, answer.responses[1].response_range.kvs[0].create_revision == own

    holder, waiter = one.grant(), one.grant()
    key, revision, holds = enter(holder)
    assert holds
    equal(enter(holder), (key, revision, True))
    tried, _, holds = enter(waiter)
    assert not holds
    equal(two.DeleteRange(key=tried).deleted, 1)

    own, revision, holds = enter(waiter)
    ahead = two.Range(**before(prefix, revision))
    equal((holds, [kv.key for kv in ahead.kvs]), (False, [key]))
    watch = three.watch(key=key, start_revision=ahead.header.revision)
    # The waiter's lease ends meanwhile. Only the last look tells it so.
    one.LeaseRevoke(ID=waiter)
    one.DeleteRange(key=key)
    equal(watch.events(1)[0].type, 1)
    watch.send(cancel_request={"watch_id": 0})
    assert watch.next().canceled
    equal((two.Range(**before(prefix, revision)).count, three.Range(key=own).count), (0, 0))


@check(short=True)
def test_newer_etcdctl(t):
    """the status and the members have all that newer clients rely on"""
    statuses = [t.client(node).Status() for node in NODES]
    members = t.client().MemberList(linearizable=True).members
    equal({member.ID: list(member.clientURLs) for member in members},
          {status.header.member_id: [url] for status, url in zip(statuses, t.server.urls())})
    assert all(member.name and not member.isLearner for member in members), members
    equal(len({(status.header.cluster_id, status.leader) for status in statuses}), 1)
    for status in statuses:
        assert status.leader in [member.ID for member in members] and not status.errors, status
        assert re.fullmatch(r"3\.\d+\.\d+(\+[0-9A-Za-z.-]+)?", status.version), status
        assert all((status.dbSize, status.raftIndex, status.raftTerm, status.raftAppliedIndex)), status
        assert all((status.header.cluster_id, status.header.revision, status.header.raft_term)), status
    equal(list(t.client().Alarm().alarms), [])


@check(short=True, secure=False)
def test_odd_authority(t):
    """Go 3.4 sends a URL as the `:authority`, and Go 3.5.0 its list of endpoints"""
    address = t.server.address(1)
    for authority in (f"http://{address}", f"#initially=[{address};{t.server.address(2)}]"):
        with Client(address, authority=authority) as client:
            equal((authority, outcome(client.Range, key=t.key)), (authority, ("OK", "")))


@check(short=True)
def test_jetcd(t):
    """jetcd: the Lock and Election services with `hasleader`, and a renewal that sends two messages"""
    one, two = (t.client(node, metadata=HAS_LEADER) for node in (1, 2))
    leases = one.grant(), two.grant()
    renewal = one.stream("LeaseKeepAlive").send(ID=leases[0])
    equal(rounded(renewal.next().TTL), 300)
    equal(rounded(renewal.send(ID=leases[0]).half_close().next().TTL), 300)
    equal(renewal.end(), ("OK", ""))

    key = one.Lock(name=t.key, lease=leases[0]).key
    equal(key, t.key + b"/%x" % leases[0])
    waiting = two.begin("Lock", name=t.key, lease=leases[1])
    t.await_queue(one, t.key, 2)
    assert not waiting.done()
    one.Unlock(key=key)
    two.Unlock(key=waiting.result(PATIENCE).key)

    equal(outcome(one.Leader, name=t.key), ("UNKNOWN", "election: no leader"))
    observer = two.stream("Observe").send(name=t.key).half_close()
    leader = one.Campaign(name=t.key, lease=leases[0], value=b"one").leader
    equal(observer.next().kv.value, b"one")
    waiting = two.begin("Campaign", name=t.key, lease=leases[1], value=b"two")
    t.await_queue(one, t.key, 2)
    one.Proclaim(leader=leader, value=b"again")
    equal((observer.next().kv.value, two.Leader(name=t.key).kv.value, waiting.done()), (b"again", b"again", False))
    one.Resign(leader=leader)
    equal(waiting.result(PATIENCE).leader.key, observer.next().kv.key)
    equal(outcome(one.Proclaim, leader=leader, value=b"late"), ("UNKNOWN", "election: not leader"))
    one.Resign(leader=leader)
    equal(one.Leader(name=t.key).kv.value, b"two")


def node_election(t):
    """Node's etcd3 has the lease in decimal, asks for progress on every watch, and reads revisions as doubles."""
    one, two = t.client(1), t.client(2)
    prefix, leases = b"election/" + t.key + b"/", (one.grant(), one.grant())
    keys = [prefix + b"%d" % lease for lease in leases]

    def watch(revision, **fields):
        equal(int(float(revision)), revision)
        return two.watch(start_revision=revision, progress_notify=True, **fields)

    observer = watch(two.Range(**oldest(prefix)).header.revision, **under(prefix), filters=["NODELETE"])
    for key, lease in zip(keys, leases):
        entered = one.Txn(compare=[created_at(key, 0)], success=[put(key, lease, key)], failure=[get(key)])
    equal(observer.events(2)[0].kv.value, keys[0])
    equal([kv.key for kv in two.Range(**before(prefix, entered.header.revision)).kvs], keys[:1])
    wait = watch(two.Range(key=keys[0]).header.revision, key=keys[0], filters=["NOPUT"])
    one.Put(key=keys[0], lease=leases[0], value=b"proclaimed")
    one.LeaseRevoke(ID=leases[0])
    equal([(event.type, event.kv.key) for event in wait.events(1)], [(1, keys[0])])
    assert wait.send(cancel_request={}).next().canceled
    equal(list(two.Range(**before(prefix, entered.header.revision)).kvs), [])
    one.LeaseRevoke(ID=leases[1])


@check(short=True)
def test_node(t):
    """Node's etcd3: an election, and a lock that is left by revoking its lease"""
    node_election(t)
    client = t.client()
    leases = client.grant(), client.grant()

    def acquire(lease):
        answer = client.Txn(compare=[created_at(t.key, 0)], success=[put(t.key, lease)])
        return answer.succeeded, len(answer.responses)

    equal([acquire(lease) for lease in leases], [(True, 1), (False, 0)])
    client.LeaseRevoke(ID=leases[0])
    equal(acquire(leases[1]), (True, 1))


@check()
def test_dotnet(t):
    """dotnet-etcd: watch ids of the client, previous values, and several leases on a stream that it half-closes"""
    client = t.client()
    leases = [client.grant(ttl) for ttl in (100, 200)]
    renewals = client.stream("LeaseKeepAlive").send(ID=leases[0]).send(ID=404).send(ID=leases[1]).half_close()
    equal([(answer.ID, rounded(answer.TTL)) for answer in (renewals.next(), renewals.next(), renewals.next())],
          [(leases[0], 100), (404, 0), (leases[1], 200)])
    equal(renewals.end(), ("OK", ""))
    watch = client.watch(**under(t.key), watch_id=2, progress_notify=True, prev_kv=True)
    watch.send(cancel_request={"watch_id": 3})
    key = client.Lock(name=t.key, lease=leases[0]).key
    response = watch.next()
    equal((response.watch_id, response.events[0].kv.key), (2, key))
    client.Unlock(key=key)
    equal([(event.type, event.prev_kv.lease) for event in watch.events(1)], [(1, leases[0])])


@check(short=True)
def test_kube_vip(t):
    """kube-vip: a negative lease id of the client's choice, which is free again after its end"""
    client, lease = t.client(), -0x7123456789ABCDEF
    key = t.key + b"/-7123456789abcdef"
    for _ in range(2):
        equal(client.LeaseGrant(ID=lease, TTL=300).ID, lease)
        equal(outcome(client.LeaseGrant, ID=lease, TTL=300),
              ("FAILED_PRECONDITION", "etcdserver: lease already exists"))
        equal(rounded(client.renew(lease)), 300)
        equal(client.Campaign(name=t.key, lease=lease, value=b"node").leader.key, key)
        client.LeaseRevoke(ID=lease)
        equal(client.queue(t.key), [])


@check(short=True)
def test_shedlock(t):
    """ShedLock: a key that moves to another lease outlives the first one"""
    client = t.client()
    first, second = client.grant(), client.grant()

    def acquire(lease):
        free = {"key": t.key, "target": "VERSION", "version": 0}
        return client.Txn(compare=[free], success=[put(t.key, lease, b"job")], failure=[get(t.key)]).succeeded

    equal([acquire(first), acquire(second)], [True, False])
    created = client.Range(key=t.key).kvs[0].create_revision
    client.Put(key=t.key, lease=second, value=b"at least")
    client.LeaseRevoke(ID=first)
    equal([(kv.create_revision, kv.version, kv.lease) for kv in client.Range(key=t.key).kvs], [(created, 2, second)])
    assert client.Txn(compare=[{"key": t.key, "target": "LEASE", "lease": second}], success=[delete(t.key)]).succeeded
    assert acquire(second)


@check(short=True)
def test_spring_integration(t):
    """Spring Integration: a deposed leader's heartbeat, which puts without a lease, hears that its compare fails"""
    client = t.client()
    client.Put(key=t.key, lease=client.grant(), value=b"successor")
    is_mine = {"key": t.key, "target": "VALUE", "value": b"deposed"}
    assert not client.Txn(compare=[is_mine], success=[put(t.key, 0, b"deposed")]).succeeded
    equal(client.Range(key=t.key).kvs[0].value, b"successor")
