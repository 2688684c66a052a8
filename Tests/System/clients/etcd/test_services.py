"""The Lock and Election services: what happens to a waiting call."""
from functools import partial

from .trial import check, equal, holds_within, in_time, until
from .wire import PATIENCE, outcome

NO_LEASE = ("NOT_FOUND", "etcdserver: requested lease not found")


def held(t):
    """Returns a client, and the key with which it holds the lock of the check."""
    client = t.client()
    return client, client.Lock(name=t.key, lease=client.grant()).key


def is_queued(t, client, leases, is_over):
    """Returns whether all leases were seen in the queue before their time was over."""
    def look():
        return "seen" if set(leases) <= {kv.lease for kv in client.queue(t.key)} else is_over()

    return until("the waiters", look) == "seen"


@check(short=True)
def test_without_lease(t):
    """a call without a lease gets one of 60 s"""
    client = t.client()
    key = client.Lock(name=t.key).key
    lease = client.Range(key=key).kvs[0].lease
    equal((key, client.LeaseTimeToLive(ID=lease).grantedTTL), (t.key + b"/%x" % lease, 60))
    leader = client.Campaign(name=t.key + b"-election").leader
    equal(client.LeaseTimeToLive(ID=leader.lease).grantedTTL, 60)


@check(short=True)
def test_cancelled_call(t):
    """a waiter that cancels its call, passes its deadline or closes its connection leaves the queue"""
    client, key = held(t)

    def cancel(lease, _, method="Lock"):
        waiting = client.begin(method, name=t.key, lease=lease)
        t.await_queue(client, t.key, 2)
        return waiting.cancel()

    def pass_deadline(lease, seconds):
        call = client.begin("Lock", name=t.key, lease=lease, timeout=seconds)
        was_queued = is_queued(t, client, [lease], call.done)
        assert outcome(call.result, PATIENCE)[0] != "OK"
        return was_queued

    def disconnect(lease, _):
        with t.server.connect(2) as other:
            waiting = other.begin("Lock", name=t.key, lease=lease)
            t.await_queue(client, t.key, 2)
        return waiting

    for end in (cancel, partial(cancel, method="Campaign"), pass_deadline, disconnect):
        def end_a_waiting_call(seconds, end=end):
            lease = client.grant()
            was_waiting = end(lease, seconds)
            # etcd keeps the key if the call ends between its write and its wait. Nothing shows that it waits.
            if was_waiting and (t.server.is_latchd or holds_within(seconds, lambda: len(client.queue(t.key)) == 1)):
                return t.await_queue(client, t.key, 1)
            client.LeaseRevoke(ID=lease)

        equal([kv.key for kv in in_time(end_a_waiting_call)], [key])


@check(short=True)
def test_repeated_call(t):
    """a repeated call keeps its place; on latchd the end of the earlier call does not take its key"""
    client, key = held(t)
    lease = client.grant()
    first = client.begin("Lock", name=t.key, lease=lease)
    own = t.await_queue(client, t.key, 2)[1]
    behind = client.begin("Lock", name=t.key, lease=client.grant())
    t.await_queue(client, t.key, 3)
    second = t.client(2).begin("Lock", name=t.key, lease=lease)
    if t.server.is_latchd:
        until("the second call", lambda: client.Range(key=own.key).kvs[0].mod_revision > own.mod_revision)
        first.cancel()
    client.Unlock(key=key)
    equal(second.result(PATIENCE).key, own.key)
    equal(client.Lock(name=t.key, lease=lease).key, own.key)
    equal((client.queue(t.key)[0].create_revision, behind.done()), (own.create_revision, False))


@check(short=True, latchd=True)
def test_waiter_without_lease(t):
    """a waiter whose lease expires or is revoked never wins (etcd 3.4 tells it that it has won)"""
    client, key = held(t)
    revoked = client.grant()
    calls = [t.client(2).begin("Lock", name=t.key, lease=revoked)]
    t.await_queue(client, t.key, 2)

    def wait_with_short_leases(ttl):
        leases = client.grant(ttl), client.grant(ttl)
        calls.extend(client.begin(method, name=t.key, lease=lease) for method, lease in zip(("Lock", "Campaign"), leases))
        return is_queued(t, client, leases, lambda: client.LeaseTimeToLive(ID=leases[0]).TTL < 0)

    in_time(wait_with_short_leases)
    client.LeaseRevoke(ID=revoked)
    t.await_queue(client, t.key, 1)
    client.Unlock(key=key)
    equal([outcome(call.result, PATIENCE) for call in calls], [NO_LEASE] * len(calls))
    equal([outcome(call, name=t.key, lease=revoked) for call in (client.Lock, client.Campaign)], [NO_LEASE] * 2)


@check(latchd=True)
def test_waiter_without_key(t):
    """a waiter whose key is deleted does not win beside the next one"""
    client, key = held(t)
    dropped = client.begin("Lock", name=t.key, lease=client.grant())
    own = t.await_queue(client, t.key, 2)[1].key
    behind = client.begin("Lock", name=t.key, lease=client.grant())
    t.await_queue(client, t.key, 3)
    client.DeleteRange(key=own)
    client.Unlock(key=key)
    behind.result(PATIENCE)
    assert outcome(dropped.result, PATIENCE)[0] != "OK"


@check()
def test_middle_leaves(t):
    """a waiter goes on waiting when the one before it leaves"""
    client, key = held(t)
    middle = client.begin("Lock", name=t.key, lease=client.grant())
    t.await_queue(client, t.key, 2)
    last = t.client(3).begin("Lock", name=t.key, lease=client.grant())
    t.await_queue(client, t.key, 3)
    middle.cancel()
    t.await_queue(client, t.key, 2)
    released = client.Unlock(key=key).header.revision
    assert last.result(PATIENCE).header.revision >= released


@check()
def test_nested_names(t):
    """a lock on `a` waits for a holder of `a/b`, and not for one of `ab`"""
    client = t.client()
    client.Lock(name=t.key + b"b", lease=client.grant())
    inner = client.Lock(name=t.key + b"/b", lease=client.grant()).key
    outer = client.begin("Lock", name=t.key, lease=client.grant())
    t.await_queue(client, t.key, 2)
    assert not outer.done()
    client.Unlock(key=inner)
    outer.result(PATIENCE)


@check()
def test_observe(t):
    """Observe sends the leader at once, then each new value and leader, also after a time without one"""
    client = t.client()
    leases = client.grant(), client.grant()
    leader = client.Campaign(name=t.key, lease=leases[0], value=b"one").leader
    equal((leader.name, leader.lease, leader.rev), (t.key, leases[0], client.queue(t.key)[0].create_revision))
    observer = t.client(2).stream("Observe").send(name=t.key).half_close()
    equal(observer.next().kv.value, b"one")
    equal(client.Campaign(name=t.key, lease=leases[0], value=b"again").leader, leader)
    equal(observer.next().kv.value, b"again")
    client.LeaseRevoke(ID=leases[0])
    client.Campaign(name=t.key, lease=leases[1], value=b"two")
    equal(observer.next().kv.value, b"two")
