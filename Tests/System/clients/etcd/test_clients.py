"""The real clients: etcdctl, Go's concurrency package, three Python clients, and the Rust client."""
import json
import re
import sys

from harness import NODES, ROOT

from .servers import HERE
from .trial import check, equal, in_time, python_of, until
from .wire import PATIENCE, rounded


@check(short=True)
def test_etcdctl_lock(t):
    """waiters get the lock in their order, after Ctrl-C at once and after kill -9 by the TTL"""
    client = t.client()

    def pass_on_to_second(ttl):
        """Returns nothing if the short lease has run out before the kill."""
        name, programs, keys = f"{t.name}-{ttl}", [], []
        for seconds in (300, 2 * ttl, 300):
            programs.append(t.etcdctl("lock", "--ttl", seconds, name))
            new = until("a new key or an exit", lambda: {kv.key.decode() for kv in client.queue(name.encode())} - {*keys}
                        or programs[-1].process.poll() is not None)
            if new is True:
                return None
            keys.extend(new)
        first, second, third = programs
        equal(first.line(), keys[0])
        are_quiet = second.is_quiet() and third.is_quiet()
        first.interrupt()
        line, is_quiet = second.next_or_none(), third.is_quiet()
        if not client.Range(key=keys[1].encode()).count:
            return None
        equal((are_quiet, line, is_quiet), (True, keys[1], True))
        return name, keys, second, third

    name, keys, second, third = in_time(pass_on_to_second)
    second.kill()
    equal(third.line(), keys[2])
    third.interrupt()
    equal(client.queue(name.encode()), [])


@check(short=True)
def test_etcdctl_command(t):
    """the command of `etcdctl lock` gets its key, and a revision that grows"""
    words = "lock", "--ttl", 300, t.name, "printenv", "ETCD_LOCK_KEY", "ETCD_LOCK_REV"
    runs = [t.etcdctl(*words).finish() for _ in range(2)]
    assert all(key.startswith(t.name + "/") for key, _ in runs), runs
    assert 0 < int(runs[0][1]) < int(runs[1][1]), runs


@check(short=True)
def test_etcdctl_elect(t):
    """a listener sees each leader of `etcdctl elect`"""
    client, listener = t.client(), t.etcdctl("elect", "--listen", t.name)
    first = t.etcdctl("elect", t.name, "one")
    won = [first.line(), first.line()]
    equal(won[1], "one")
    equal([listener.line(), listener.line()], won)
    second = t.etcdctl("elect", t.name, "two")
    key = t.await_queue(client, t.key, 2)[1].key.decode()
    assert second.is_quiet()
    first.interrupt()
    equal([second.line(), second.line()], [key, "two"])
    equal([listener.line(), listener.line()], [key, "two"])


@check()
def test_etcdctl_keys(t):
    """etcdctl grants, renews, lists and revokes a lease, and puts, gets, watches and deletes its keys"""
    lease = t.etcdctl("lease", "grant", "300").finish()[0].split()[1]
    put = json.loads(t.etcdctl("put", "--lease", lease, t.name, "value", "-w", "json").finish()[0])
    watch = t.etcdctl("watch", "--rev", put["header"]["revision"], t.name)
    equal([watch.line() for _ in range(3)], ["PUT", t.name, "value"])
    equal(t.etcdctl("get", "--prefix", t.name).finish(), [t.name, "value"])
    assert t.name in t.etcdctl("get", "--prefix", "--keys-only", "").finish()
    [renewed] = t.etcdctl("lease", "keep-alive", "--once", lease).finish()
    equal(rounded(re.fullmatch(rf"lease {lease} keepalived with TTL\((\d+)\)", renewed)[1]), 300)
    assert f"attached keys([{t.name}])" in t.etcdctl("lease", "timetolive", "--keys", lease).finish()[0]
    assert lease in t.etcdctl("lease", "list").finish()
    equal(t.etcdctl("del", t.name).finish(), ["1"])
    equal([watch.line() for _ in range(2)], ["DELETE", t.name])
    t.etcdctl("lease", "revoke", lease).finish()
    equal(t.etcdctl("lease", "timetolive", lease).finish(), [f"lease {lease} already expired"])


@check(short=True)
def test_etcdctl_cluster(t):
    """etcdctl shows the members, their status and their health, also with --user"""
    members = json.loads(t.etcdctl("member", "list", "-w", "json").finish()[0])["members"]
    equal(sorted(url for member in members for url in member["clientURLs"]), sorted(t.server.urls()))
    rows = t.etcdctl("endpoint", "status", "--cluster").finish()
    equal(sorted(row.split(", ")[4] for row in rows), ["false", "false", "true"])
    health = json.loads(t.etcdctl("endpoint", "health", "-w", "json").finish()[0])
    equal([one["health"] for one in health], [True] * 3)
    equal(t.etcdctl("alarm", "list").finish(), [])
    equal(t.etcdctl("--user", "somebody:secret", "lock", "--ttl", 300, t.name, "echo", "held").finish(), ["held"])


@check(secure=True)
def test_stranger(t):
    """a client without a certificate gets no lock"""
    program = t.start(
        "etcdctl", "--endpoints", t.server.urls()[0], "--cacert", t.server.certificate() / "ca.crt",
        "--command-timeout", "3s", "lease", "grant", "60")
    equal(program.finish(code=1), [])


@check(short=True, latchd=True, secure=False)
def test_readme(t):
    """the lines of Docs/Languages.md work, with the ports of this cluster"""
    [lines] = re.findall(r"(?s)```sh\n(etcdctl --endpoints .*?)```", (ROOT / "Docs/Languages.md").read_text())
    for node in NODES:
        lines = lines.replace(f"127.0.0.1:740{node}", t.server.address(node))
    limits = (f"ETCDCTL_{kind}_TIMEOUT={PATIENCE}s" for kind in ("DIAL", "COMMAND"))
    output = t.start("env", *limits, "bash", "-ec", lines, environment=t.server.environment()).finish()
    assert output[0] == "mine" and "nightly-report" in "".join(output[1:]), output


@check()
def test_go_mutex(t):
    """four sessions of Go take turns without an error, never two at once, with growing revisions"""
    program = t.go("turns", t.name)
    program.tell(100)
    equal(program.line(), "0")
    program.finish()
    equal(t.client().queue(t.key), [])


@check()
def test_go_election(t):
    """Go campaigns, proclaims, resigns and observes"""
    t.go("election", t.name).finish()


@check()
def test_go_gives_up(t):
    """a Go waiter whose time is over leaves the queue"""
    client = t.client()
    key = client.Lock(name=t.key, lease=client.grant()).key
    t.go("giveup", t.name).finish()
    equal([kv.key for kv in client.queue(t.key)], [key])


@check()
def test_vault(t):
    """the calls of Vault find the members, take the lock and name the leader"""
    t.go("vault", t.name).finish()


def python(t, kind, node):
    interpreter = sys.executable if kind == "aetcd" else python_of("etcd3" if kind == "etcd3" else "etcd-clients")
    return t.start(
        interpreter, HERE / "python_client.py", kind, t.name, t.server.client[node], t.server.certificate() or "")


def hand_over(t, *kinds):
    holder = python(t, kinds[0], 1)
    equal(holder.line(), "holding")
    for turn, kind in enumerate(kinds[1:], 1):
        waiter = python(t, kind, NODES[turn % 3])
        equal(waiter.line(), "busy")
        assert waiter.is_quiet()
        holder.finish()
        equal(waiter.line(), "holding")
        holder = waiter
    holder.finish()
    equal(t.client().Range(key=b"/locks/" + t.key).count, 0)


@check()
def test_python_clients(t):
    """etcd3 and etcd-sdk-python pass a lock to each other"""
    hand_over(t, "etcd3", "pyetcd", "etcd3")


@check(short=True, secure=False)
def test_python_aetcd(t):
    """aetcd, which has no TLS, waits for a lock, renews and releases it"""
    hand_over(t, "aetcd", "aetcd")


@check(secure=False)
def test_rust(t):
    """the Rust client, with and without a lease of its own, stands in one queue with etcdctl"""
    client, first = t.client(), python(t, "rust-without-ttl", 1)
    equal(first.line(), "holding")
    second = t.etcdctl("lock", t.name)
    t.await_queue(client, t.key, 2)
    third = python(t, "rust", 2)
    t.await_queue(client, t.key, 3)
    assert second.is_quiet()
    first.finish()
    second.line()
    assert third.is_quiet()
    second.interrupt()
    equal(third.line(), "holding")
    third.finish()
    until("an empty queue", lambda: not client.queue(t.key))
