"""The locks of etcd's clients as latches: latchctl, the page, the metrics, backup and restore."""
import json
from urllib.parse import urlencode

from harness import NODES

from .servers import NAMESPACE
from .test_shapes import node_election
from .trial import check, equal, until
from .wire import PATIENCE, outcome, under


def latchctl(t, verb, *words, code=0):
    return t.server.ask(verb, "--namespace", NAMESPACE, *words, code=code)


def shown(t, verb, *words):
    return json.loads(latchctl(t, verb, "--json", *words))


@check(short=True, latchd=True)
def test_shown_by_latchctl(t):
    """get, list, queue, why and history show the holder, the waiters, the create revision and the ledger"""
    client = t.client()
    leases = client.grant(), client.grant()
    leader = client.Campaign(name=t.key, lease=leases[0], value=b"10.0.0.1").leader
    waiting = client.begin("Campaign", name=t.key, lease=leases[1], value=b"10.0.0.2")
    queue = t.await_queue(client, t.key, 2)
    keys = [kv.key.decode() for kv in queue]
    latch = shown(t, "get", t.name)
    equal((latch["holder"], latch["participants"], latch["value"]), (keys[0], keys, "10.0.0.1"))
    listed = shown(t, "list", "--prefix", t.name)["latches"]
    equal([(one["name"], one["holder"]) for one in listed], [(t.name, keys[0])])
    equal([int(one["session_id"]) for one in shown(t, "queue", t.name)["participants"]],
          [kv.create_revision for kv in queue])
    assert f"{keys[0]} holds {t.name}" in latchctl(t, "why", t.name)
    client.Resign(leader=leader)
    waiting.result(PATIENCE)
    equal(shown(t, "get", t.name)["value"], "10.0.0.2")
    client.LeaseRevoke(ID=leases[1])
    terms = shown(t, "history", t.name)["terms"]
    equal([(term["holder"], term["ended"]["cause"]) for term in terms], list(zip(keys, ("resigned", "closed"))))
    assert int(terms[0]["fencing_token"]) < int(terms[1]["fencing_token"])


@check(latchd=True)
def test_names_of_latches(t):
    """a lease id in decimal or below zero queues too, any other key is a latch, and bytes are escaped"""
    client = t.client()
    lease, negative = client.grant(), client.LeaseGrant(ID=-77, TTL=300).ID
    client.Put(key=t.key + b"/%d" % lease, lease=lease)
    client.Put(key=t.key + b"/%x" % negative, lease=negative)
    client.Put(key=t.key + b"/plain", lease=lease)
    client.Put(key=t.key + b"\x1b[2J\xff", value=b"\x1b[2J\xff", lease=lease)
    equal({one["name"]: len(one["participants"]) for one in shown(t, "list", "--prefix", t.name)["latches"]},
          {t.name: 2, t.name + "/plain": 1, t.name + r"\x1b[2J\xff": 1})
    assert "\x1b" not in latchctl(t, "get", t.name + r"\x1b[2J\xff")


@check(latchd=True)
def test_own_namespace(t):
    """latchd's own clients neither join nor hand over these latches, and their latch of the same name is another"""
    client = t.client()
    key = client.Lock(name=t.key, lease=client.grant()).key
    waiting = client.begin("Lock", name=t.key, lease=client.grant())
    waiter = t.await_queue(client, t.key, 2)[1].key.decode()
    assert "etcd client" in latchctl(t, "hold", t.name, code=1)
    assert "etcd client" in latchctl(t, "hold", t.name + "-new", code=1)
    assert "etcd client" in latchctl(t, "handover", t.name, waiter, code=1)
    t.server.ask("run", "--if-free", t.name, "--", "true")
    equal((client.queue(t.key)[0].key, waiting.done()), (key, False))


@check(latchd=True)
def test_eviction(t):
    """evict and delete revoke the lease, so the holder notices, and its other locks end too"""
    client, holder = t.client(), t.etcdctl("lock", "--ttl", "6", t.name)
    key, lease = holder.line(), client.grant()
    other = client.Lock(name=t.key + b"-other", lease=lease).key
    waiting = client.begin("Lock", name=t.key, lease=lease)
    t.await_queue(client, t.key, 2)
    latchctl(t, "evict", "--force", t.name, key)
    waiting.result(PATIENCE)
    holder.finish(code=None)
    assert "session expired" in holder.complaints()
    equal(shown(t, "history", t.name)["terms"][0]["ended"]["cause"], "evicted")
    watch = client.watch(key=other)
    latchctl(t, "delete", "--yes", "--force", t.name)
    equal((watch.events(1)[0].type, client.renew(lease), client.Range(**under(t.key)).count), (1, 0, 0))
    client.Lock(name=t.key, lease=client.grant())


@check(latchd=True, elections=None)
def test_page_and_metrics(t):
    """the page's data has the latch, and the metrics count keys, watches and calls"""
    server, client = t.server, t.client()
    key = client.Lock(name=t.key, lease=client.grant()).key.decode()
    rows, page = [], {"next": ""}
    while page.get("next") is not None:
        page = json.loads(server.page(1, "api/latches?" + urlencode({"q": t.name, "after": page["next"]}), PATIENCE))
        rows += page["latches"]
    equal([(row["namespace"], row["name"], row["holder"]) for row in rows], [(NAMESPACE, t.name, key)])
    detail = json.loads(server.page(1, "api/latch?" + urlencode({"namespace": NAMESPACE, "name": t.name}), PATIENCE))
    equal([term["holder"] for term in detail["terms"]], [key])
    # Requests share one reading for 200 ms.
    until("the call", lambda: server.metric(1, 'latchd_grpc_calls_total{method="/v3lockpb.Lock/Lock",code="OK"}'))
    until("the number of keys", lambda: server.metric(1, "latchd_etcd_keys") == client.Range(
        key=b"\0", range_end=b"\0", count_only=True).count)
    watch = client.watch(key=t.key)
    until("one watch", lambda: server.metric(1, "latchd_etcd_watches") == 1)
    watch.reset()
    until("no watch", lambda: all(server.metric(node, "latchd_etcd_watches") == 0 for node in NODES))


@check(short=True, latchd=True, elections=None)
def test_one_state(t):
    """after all these checks the nodes have one digest"""
    def digests():
        nodes = json.loads(t.server.ask("status", "--json"))["nodes"]
        return len({node.get("last_applied") for node in nodes}) == 1 and {node["state_digest"] for node in nodes}

    equal(len(until("three nodes at one index", digests)), 1)


@check(latchd=True, elections=None)
def test_restore(t):
    """a restore ends all leases, wakes all waiters and keeps the ledger; revisions grow, and fit into a double"""
    server, client = t.server, t.client()
    backup, saved, lost = f"{server.folder}/copy.latch", client.grant(), client.grant()
    keys = [client.Lock(name=t.key, lease=saved).key]
    server.ask("backup", backup)
    keys.append(client.Lock(name=t.key + b"-later", lease=lost).key)
    newest = client.Range(key=t.key).header.revision
    for _ in range(2):
        server.restore(backup)
        client = t.client(2)
        read = client.Range(key=b"\0", range_end=b"\0")
        assert read.count == 0 and newest < read.header.revision < 2**53, (newest, read)
        equal((client.renew(saved), client.renew(lost)), (0, 0))
        equal([client.watch(key=key, start_revision=newest).events(1)[0].type for key in keys], [1, 1])
        equal(outcome(client.Range, key=t.key, revision=newest)[0], "OUT_OF_RANGE")
        equal(shown(t, "history", t.name)["terms"][0]["ended"]["cause"], "restored")
        lease = client.grant()
        assert lease not in (saved, lost)
        node_election(t)
        lost, newest = lease, client.Lock(name=t.key, lease=lease).header.revision
