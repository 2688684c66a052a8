"""What is refused, with which code and text. Clients compare the texts of etcd whole."""
from .trial import check, equal, until
from .wire import created_at, delete, get, outcome, put, under

INVALID = "INVALID_ARGUMENT"


@check(short=True)
def test_texts_of_etcd(t):
    """bad requests get the codes and texts of etcd, and change nothing"""
    client = t.client()
    key, lease, unknown = t.key, client.grant(), 404
    no_lease = ("NOT_FOUND", "etcdserver: requested lease not found")
    no_key = (INVALID, "etcdserver: key is not provided")
    too_many = (INVALID, "etcdserver: too many operations in txn request")
    twice = (INVALID, "etcdserver: duplicate key given in txn request")
    no_leader_field = ("UNKNOWN", '"leader" field must be provided')
    cases = [
        ("Put", {"key": key, "lease": unknown}, no_lease),
        ("Txn", {"success": [put(key, lease), put(key + b"2", unknown)]}, no_lease),
        ("LeaseRevoke", {"ID": unknown}, no_lease),
        ("LeaseGrant", {"TTL": 2**62}, ("OUT_OF_RANGE", "etcdserver: too large lease TTL")),
        ("Put", {"lease": lease}, no_key), ("Range", {}, no_key), ("DeleteRange", {}, no_key),
        ("Txn", {"compare": [created_at(b"", 0)]}, no_key), ("Txn", {"failure": [get(b"")]}, no_key),
        ("Put", {"key": key, "ignore_lease": True}, (INVALID, "etcdserver: key not found")),
        ("Put", {"key": key, "lease": lease, "ignore_value": True}, (INVALID, "etcdserver: key not found")),
        ("Put", {"key": key, "lease": lease, "ignore_lease": True}, (INVALID, "etcdserver: lease is provided")),
        ("Put", {"key": key, "lease": lease, "value": b"v", "ignore_value": True},
         (INVALID, "etcdserver: value is provided")),
        ("Txn", {"compare": [created_at(key, 0)] * 129}, too_many), ("Txn", {"failure": [get(key)] * 129}, too_many),
        ("Txn", {"compare": [created_at(key, 0)] * 128, "success": [get(key)] * 128}, ("OK", "")),
        ("Txn", {"success": [put(key, lease)] * 2}, twice),
        ("Txn", {"failure": [delete(**under(key)), put(key, lease)]}, twice),
        ("Txn", {"failure": [put(key, unknown)]}, ("OK", "")),
        ("Range", {"key": key, "revision": 2**62},
         ("OUT_OF_RANGE", "etcdserver: mvcc: required revision is a future revision")),
        ("Authenticate", {"name": "a", "password": "b"},
         ("FAILED_PRECONDITION", "etcdserver: authentication is not enabled")),
        ("Proclaim", {}, no_leader_field), ("Resign", {}, no_leader_field),
    ]
    found = [(method, fields, outcome(getattr(client, method), **fields), wanted) for method, fields, wanted in cases]
    equal([case for case in found if case[2] != case[3]], [])
    equal(client.Range(**under(key)).count, 0)


@check(short=True, latchd=True)
def test_no_store(t):
    """a key without a lease is refused in the branch that is taken, with a sentence that etcdctl shows"""
    client, text = t.client(), "latchd: every key needs a lease; this is no key-value store"
    equal(outcome(client.Put, key=t.key), (INVALID, text))
    equal(outcome(client.Txn, success=[put(t.key, 0)], failure=[put(t.key, client.grant())]), (INVALID, text))
    equal(client.Txn(compare=[created_at(t.key, 1)], success=[put(t.key, 0)]).succeeded, False)
    program = t.etcdctl("put", t.name, "value")
    program.finish(code=1)
    assert text in program.complaints()
    equal(client.Range(key=t.key).count, 0)


@check(short=True, latchd=True)
def test_not_served(t):
    """nested transactions, compaction and administration are UNIMPLEMENTED, with advice"""
    client = t.client()
    found = {method: outcome(getattr(client, method)) for method in (
        "Compact", "MemberAdd", "MemberRemove", "MemberUpdate", "MemberPromote", "Defragment", "Hash", "HashKV",
        "Snapshot", "MoveLeader", "Downgrade", "AuthEnable", "UserAdd", "UserList", "RoleAdd", "RoleGrantPermission")}
    found["nested"] = outcome(client.Txn, success=[{"request_txn": {}}])
    found["Alarm"] = outcome(client.Alarm, action="ACTIVATE", alarm="NOSPACE")
    equal({method: (code, text) for method, (code, text) in found.items()
           if code != "UNIMPLEMENTED" or not text.startswith("latchd: ")}, {})


@check(short=True, latchd=True)
def test_sizes(t):
    """keys and values have at most 1,024 bytes, and a TTL at most 9,000,000,000 s"""
    client = t.client()
    lease, longest = client.LeaseGrant(TTL=9 * 10**9), t.key.ljust(1024, b"k")
    assert client.renew(lease.ID) > 9 * 10**9 - 10
    equal(client.LeaseTimeToLive(ID=lease.ID).grantedTTL, 9 * 10**9)
    equal(outcome(client.LeaseGrant, TTL=9 * 10**9 + 1), ("OUT_OF_RANGE", "etcdserver: too large lease TTL"))
    until("the shortest TTL", lambda: [client.LeaseGrant(TTL=ttl).TTL for ttl in (0, -2**63)] == [2, 2])
    client.Put(key=longest, value=b"v" * 1024, lease=lease.ID)
    for call, fields in (
        (client.Put, {"key": longest + b"k"}), (client.Put, {"key": t.key, "value": b"v" * 1025}),
        (client.Lock, {"name": longest}), (client.Campaign, {"name": t.key, "value": b"v" * 1025}),
    ):
        equal(outcome(call, lease=lease.ID, **fields), (INVALID, "etcdserver: request is too large"))
    equal(client.Range(**under(t.key)).count, 1)
    client.LeaseRevoke(ID=lease.ID)


@check(latchd=True)
def test_extreme_numbers(t):
    """the largest and smallest numbers, and unknown values of enums, get an answer"""
    client = t.client()
    client.Put(key=t.key, lease=client.grant())
    for number in (-2**63, -1, 2**63 - 1):
        equal(client.LeaseGrant(ID=number, TTL=300).ID, number)
        equal(client.Lock(name=t.key, lease=number).key, t.key + b"/%x" % number)
        client.LeaseRevoke(ID=number)
        equal(len(client.Range(key=t.key, limit=number).kvs), 1)
        for name in ("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"):
            equal(client.Range(**under(t.key), sort_target="CREATE", limit=1, **{name: number}).count, 1)
        equal(outcome(client.Range, key=t.key, revision=number)[0], "OK" if number < 0 else "OUT_OF_RANGE")
        equal(client.Txn(compare=[{**created_at(t.key, number), "result": "GREATER"}]).succeeded, number < 0)
        for name in ("start_revision", "watch_id"):
            assert client.stream("Watch").send(create_request={"key": t.key, name: number}).next().created
    for call, fields in (
        (client.Range, {"key": t.key, "sort_order": 9}), (client.Range, {"key": t.key, "sort_target": 9}),
        (client.Txn, {"compare": [{"key": t.key, "target": 9}]}), (client.Txn, {"success": [{}]}),
    ):
        equal(outcome(call, **fields)[0], INVALID)


def is_limit(found, limit):
    code, text = found
    assert code == "RESOURCE_EXHAUSTED" and text.startswith("latchd: ") and limit in text, found


@check(latchd=True, secure=False)
def test_keys_of_a_lease(t):
    """a lease has at most 1,024 keys, and a refused Txn writes none"""
    client = t.client()
    lease = client.grant()
    writes = [put(t.key + b"-%d" % number, lease) for number in range(1025)]
    for first in range(0, 1000, 100):
        client.Txn(success=writes[first:first + 100])
    is_limit(outcome(client.Txn, success=writes[1000:]), "1024")
    equal(client.Range(**under(t.key), count_only=True).count, 1000)
    client.Txn(success=writes[1000:1024])
    client.Txn(success=writes[:100])
    equal(len(client.LeaseTimeToLive(ID=lease, keys=True).keys), 1024)
    client.LeaseRevoke(ID=lease)
    equal(client.Range(**under(t.key), count_only=True).count, 0)


@check(latchd=True, secure=False, elections=None)
def test_keys_of_a_latch(t):
    """a latch has at most 1,024 keys"""
    client, leases = t.client(), []
    for _ in range(8):
        some = [call.result().ID for call in [client.begin("LeaseGrant", TTL=3600) for _ in range(128)]]
        client.Txn(success=[put(t.key + b"/%x" % lease, lease) for lease in some])
        leases += some
    is_limit(outcome(client.Lock, name=t.key, lease=client.grant()), "1024")
    equal(client.DeleteRange(**under(t.key)).deleted, 1024)


@check(latchd=True, secure=False, elections=None)
def test_large_ranges(t):
    """an answer has at most 3 MiB, pages get all of it, and one request deletes at most 10,000 keys"""
    client = t.client()
    leases = [client.grant() for _ in range(11)]
    for number in range(101):
        value = b"v" * 1000 if number < 32 else b""
        keys = [t.key + b"%03d-%02d" % (number, one) for one in range(100)]
        client.Txn(success=[put(key, leases[number // 10], value) for key in keys])
    is_limit(outcome(client.Range, **under(t.key)), str(3 << 20))
    equal(len(client.Range(**under(t.key), keys_only=True).kvs), 10_100)
    page = client.Range(**under(t.key), limit=2000)
    equal((len(page.kvs), page.more, page.count), (2000, True, 10_100))
    is_limit(outcome(client.DeleteRange, **under(t.key)), "10000")
    equal(client.Range(**under(t.key), count_only=True).count, 10_100)
    for lease in leases:
        client.LeaseRevoke(ID=lease)
