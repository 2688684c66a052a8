"""Rights on latchd. They go by the bytes of keys, and a lease belongs to the client that got it."""
from .servers import NAMESPACE
from .trial import check, equal, until
from .wire import PATIENCE, created_at, delete, get, outcome, put, under

DENIED, OK = ("PERMISSION_DENIED", "etcdserver: permission denied"), ("OK", "")
NO_LEASE = ("NOT_FOUND", "etcdserver: requested lease not found")


def newcomer(t, who, *rules):
    """Returns a client with a new certificate and these rules: pairs of a right and a name."""
    t.server.run("latchctl", "cert", "client", who)
    for right, name in rules:
        t.server.ask("access", "allow", who, right, name, "--namespace", NAMESPACE)
    return t.client(2, who=who)


@check(latchd=True, secure=True)
def test_own_names(t):
    """a rule for a name lets etcdctl lock and elect under it, and nowhere else"""
    client = newcomer(t, "team", ("hold", t.name))
    equal(t.etcdctl("lock", t.name, "echo", "held", who="team").finish(), ["held"])
    leader = t.etcdctl("elect", t.name + "/inner", "value", who="team")
    equal([leader.line(), leader.line()][1], "value")
    refused = t.etcdctl("lock", t.name + "2", "echo", "held", who="team")
    equal(refused.finish(code=1), [])
    assert DENIED[1] in refused.complaints()
    lease, other = client.grant(), t.key + b"2"
    equal(outcome(client.Put, key=t.key, lease=lease), OK)
    for method, fields in (
        ("Put", {"key": other, "lease": lease}), ("Range", {"key": other}), ("DeleteRange", {"key": other}),
        ("Range", {"key": other, "serializable": True}), ("Txn", {"compare": [created_at(other, 0)]}),
        ("Txn", {"failure": [get(other)]}), ("Txn", {"failure": [put(other, lease)]}),
        ("Lock", {"name": other, "lease": lease}), ("Lock", {"name": other}), ("Unlock", {"key": other + b"/1"}),
        ("Campaign", {"name": other, "lease": lease}), ("Leader", {"name": other}),
    ):
        equal((method, outcome(getattr(client, method), **fields)), (method, DENIED))
    equal(client.stream("Observe").send(name=other).half_close().end(), DENIED)
    equal(t.client().Range(**under(other)).count, 0)


@check(latchd=True, secure=True)
def test_partial_range(t):
    """a range that the rules cover only in part is refused, never filtered"""
    client = newcomer(t, "partial", ("hold", t.name), ("hold", t.name + "-all*"))
    own = client.Lock(name=t.key, lease=client.grant()).key
    equal(client.Range(**under(t.key + b"/")).count, 1)
    equal(outcome(client.Range, **under(t.key + b"-all")), OK)
    stream = client.stream("Watch")
    # The first is Vault's range, which has no slash.
    for span in (under(t.key), *({"key": t.key + b"/", "range_end": end} for end in (t.key + b"1", b"\0"))):
        equal([outcome(client.Range, **span), outcome(client.Range, **span, count_only=True),
               outcome(client.DeleteRange, **span), outcome(client.Txn, compare=[{**span, "target": "VERSION"}]),
               outcome(client.Txn, success=[delete(**span)])], [DENIED] * 5)
        refusal = stream.send(create_request=span).next()
        equal((refusal.watch_id, refusal.created, refusal.canceled, refusal.cancel_reason), (-1, True, True, DENIED[1]))
    assert not stream.send(create_request=under(t.key + b"/")).next().canceled
    equal([kv.key for kv in client.queue(t.key)], [own])


@check(latchd=True, secure=True)
def test_foreign_keys(t):
    """`observe` only reads, `hold` queues but leaves others' keys and leases alone, and `operate` deletes them"""
    owner = t.client()
    reader, rival, operator = (newcomer(t, right, (right, t.name)) for right in ("observe", "hold", "operate"))
    lease = owner.grant()
    leader = owner.Campaign(name=t.key, lease=lease, value=b"owner").leader
    equal(reader.Leader(name=t.key).kv.value, b"owner")
    listener = t.etcdctl("elect", "--listen", t.name, who="observe")
    equal(listener.line(), leader.key.decode())
    equal(outcome(reader.Lock, name=t.key), DENIED)

    equal([outcome(rival.Unlock, key=leader.key), outcome(rival.Resign, leader=leader),
           outcome(rival.Proclaim, leader=leader, value=b"rival"), outcome(rival.DeleteRange, **under(t.key + b"/")),
           outcome(rival.Put, key=leader.key, lease=rival.grant())], [DENIED] * 5)
    for other in (rival, operator):
        equal([outcome(other.LeaseRevoke, ID=lease), outcome(other.Put, key=t.key, lease=lease),
               outcome(other.Lock, name=t.key, lease=lease)], [NO_LEASE] * 3)
        equal((other.renew(lease), other.LeaseTimeToLive(ID=lease).TTL), (0, -1))
        assert lease not in [one.ID for one in other.LeaseLeases().leases]
    waiting = rival.begin("Lock", name=t.key, lease=rival.grant())
    equal(t.await_queue(owner, t.key, 2)[0].value, b"owner")
    operator.Unlock(key=leader.key)
    waiting.result(PATIENCE)


@check(latchd=True, secure=True)
def test_no_rule(t):
    """a client without a rule sees the members and a healthy node, but gets no lease"""
    client = newcomer(t, "nobody")
    equal((outcome(client.LeaseGrant, TTL=60), len(client.MemberList().members)), (DENIED, 3))
    t.etcdctl("endpoint", "health", who="nobody").finish()


@check(latchd=True, secure=True)
def test_withdrawal(t):
    """a withdrawn right ends watches at once; the holder learns of it, and its lock passes on by the TTL"""
    client, other = newcomer(t, "leaving", ("hold", t.name)), t.client()
    holder = t.etcdctl("lock", "--ttl", "4", t.name, who="leaving")
    holder.line()
    watch, waiting = client.watch(key=t.key), other.begin("Lock", name=t.key, lease=other.grant())
    t.server.ask("access", "drop", "leaving")
    ended = watch.next()
    equal((ended.canceled, ended.cancel_reason), (True, DENIED[1]))
    holder.finish(code=None)
    assert "session expired" in holder.complaints()
    until("the next holder", waiting.done)
    waiting.result()
