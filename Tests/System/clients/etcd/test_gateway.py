"""The JSON gateway: curl, tooz, etcd3gw, and the forms of JSON and HTTP that other clients send."""
import base64
import http.client
import json
import re
import ssl

from harness import ROOT

from .servers import HERE
from .trial import check, equal, python_of
from .wire import PATIENCE, rounded


def text(data):
    return base64.b64encode(data).decode()


class Plain:
    """One connection of HTTP/1.1. With certificates it uses TLS without ALPN."""

    def __init__(self, t, who="app"):
        address, folder = t.server.address(1), t.server.certificate(who or "app")
        if folder:
            context = ssl.create_default_context(cafile=folder / "ca.crt")
            if who:
                context.load_cert_chain(folder / "tls.crt", folder / "tls.key")
            self.link = http.client.HTTPSConnection(address, timeout=PATIENCE, context=context)
        else:
            self.link = http.client.HTTPConnection(address, timeout=PATIENCE)
        t.callback(self.link.close)

    def send(self, path, body):
        """`body` is a text, a dict, or an iterator of chunks. None makes a GET."""
        self.link.request("GET" if body is None else "POST", path if path.startswith("/") else "/v3/" + path,
                          json.dumps(body) if isinstance(body, dict) else body)
        return self

    def ask(self, path, body, status=200):
        """`status` is a tuple where the versions of etcd differ."""
        answer = self.send(path, body).link.getresponse()
        content = answer.read()
        assert answer.status in (status if isinstance(status, tuple) else [status]), (path, body, content)
        return json.loads(content) if content.startswith(b"{") else content

    def stream(self, path, body):
        """Returns the results of a stream, as they come."""
        return (json.loads(line)["result"] for line in self.send(path, body).link.getresponse())


def curl(t, path, body, *options):
    folder = t.server.certificate()
    words = ["--cacert", folder / "ca.crt", "--cert", folder / "tls.crt", "--key", folder / "tls.key"] if folder else []
    return t.start("curl", "-qsSN", *words, *options, f"{t.server.urls()[0]}/v3/{path}", "-d", json.dumps(body))


@check(short=True, secure=False)
def test_gateway_manual(t):
    """the commands of Docs/Etcd.md lock, fence, renew and unlock with curl"""
    [lines] = re.findall(r"(?s)```sh\n(set -euo pipefail\napi=.*?)```", (ROOT / "Docs/Etcd.md").read_text())
    lines = lines.replace("127.0.0.1:7401", t.server.address(1)).replace("nightly-report", t.name)
    client = t.client()
    first = client.Lock(name=t.key, lease=client.grant()).key
    program = t.start("bash", "-c", lines)
    own = t.await_queue(client, t.key, 2)[1]
    assert program.is_quiet()
    client.Unlock(key=first)
    fence, ttl = map(int, program.finish()[:2])
    assert fence == own.create_revision and 0 < ttl <= 30, (fence, ttl)
    equal(client.queue(t.key), [])


@check(short=True)
def test_gateway_forms(t):
    """one connection takes each spelling of JSON, and answers have etcd's"""
    plain, lease, key = Plain(t), 2**62 + 2**53 + 1, t.key + b"/\xfb\xff\xfe\xfb\xff"
    assert re.fullmatch(r"3\.\d+\.\d+", plain.ask("/version", None)["etcdserver"])
    equal(plain.ask("/health", None)["health"], "true")
    socket = plain.link.sock
    equal(plain.ask("/v3beta/lease/grant", {"ID": lease, "TTL": "300", "x": [{}]})["ID"], str(lease))
    absent = {"key": text(key), "target": "CREATE", "result": 0, "create_revision": 0}
    txn = {"compare": [absent], "success": [{"requestPut": {"key": text(key), "lease": lease}}], "failure": None}
    revision = plain.ask("kv/txn", txn)["header"]["revision"]
    equal(plain.ask("kv/txn", txn).keys(), {"header"})
    stored = {"key": text(key), "create_revision": revision, "mod_revision": revision, "version": "1",
              "lease": str(lease)}
    for spelling in (text(key), text(key).replace("/", "\\/"), text(key)[:4] + "\\r\\n" + text(key)[4:] + "\\n",
                     "".join(f"\\u{ord(letter):04X}" for letter in text(key))):
        body = f' {{"key" : "{spelling}", "sort_order": "DESCEND", "sortTarget": "MOD"}}\n'
        equal(plain.ask("kv/range", iter([body[:9].encode(), body[9:].encode()]))["kvs"], [stored])
    equal(plain.ask("kv/lease/timetolive", {"ID": lease, "keys": True})["grantedTTL"], "300")
    for nothing in ("", iter([b"nu", b"ll"])):
        assert {"ID": str(lease)} in plain.ask("lease/leases", nothing)["leases"]
    renewals = plain.stream("lease/keepalive", f'{{"ID":{lease}}}\n{{"ID":1}}\n')
    equal(["TTL" in renewal and rounded(renewal["TTL"]) for renewal in renewals], [300, False])
    equal(plain.ask("kv/deleterange", {"key": text(key), "prev_kv": True})["prev_kvs"], [stored])
    plain.ask("kv/lease/revoke", {"ID": lease})
    equal(plain.ask("lease/timetolive", {"ID": lease})["TTL"], "-1")
    assert all(member["clientURLs"] for member in plain.ask("cluster/member/list", {})["members"])
    equal(plain.ask("maintenance/alarm", {"action": "GET"}).keys() - {"header"}, set())
    assert plain.link.sock is socket


@check()
def test_gateway_errors(t):
    """errors have etcd's codes, texts and HTTP statuses"""
    plain, name = Plain(t), text(t.key)
    for path, body, status, code, message in (
            ("kv/range", {}, 400, 3, "etcdserver: key is not provided"), ("kv/range", '{"key":', 400, 3, ""),
            *(("kv/range", {"key": name, "range_end": end}, 400, 3, "base64") for end in ("!!!!", "0", "日本")),
            ("kv/range", {"key": name, "limit": "x"}, 400, 3, ""),
            ("kv/txn", {"compare": [{"key": name, "result": "equal"}]}, 400, 3, ""),
            ("lease/revoke", {"ID": 1}, 404, 5, "etcdserver: requested lease not found"),
            ("lease/grant", {"ID": t.client().grant(), "TTL": 9}, (400, 412), 9, "etcdserver: lease already exists"),
            ("auth/authenticate", {}, (400, 412), 9, "etcdserver: authentication is not enabled"),
            ("election/leader", {"name": name}, 500, 2, "election: no leader")):
        error = plain.ask(path, body, status)
        assert error["code"] == code and message in error["message"], error
    plain.ask("kv/nothing", {}, 404)
    plain.ask("kv/range", None, (405, 501))
    if t.server.is_latchd:
        for path in ("auth/user/add", "cluster/member/add", "maintenance/defragment", "kv/compaction"):
            assert plain.ask(path, {}, 501)["error"].startswith("latchd: ")


@check()
def test_gateway_streams(t):
    """a watch and an observer see an election, and a closed connection removes a waiter's key"""
    plain, client, name = Plain(t), t.client(), text(t.key)
    watch = Plain(t).stream("watch", {"create_request": {"key": name, "range_end": text(t.key + b"0")}})
    assert next(watch)["created"]
    leader = plain.ask("election/campaign", {"name": name, "lease": client.grant(), "value": "MQ=="})["leader"]
    observer = Plain(t).stream("election/observe", {"name": name})
    equal(next(observer)["kv"]["value"], "MQ==")
    plain.ask("election/proclaim", {"leader": leader, "value": "Mg=="})
    equal(next(observer)["kv"]["value"], "Mg==")
    waiter = Plain(t).send("lock/lock", {"name": name, "lease": client.grant()})
    t.await_queue(client, t.key, 2)
    waiter.link.close()
    t.await_queue(client, t.key, 1)
    plain.ask("election/resign", {"leader": leader})
    kinds = []
    while len(kinds) < 5:
        kinds += [event.get("type") for event in next(watch)["events"]]
    equal(kinds, [None, None, None, "DELETE", "DELETE"])


@check()
def test_gateway_curl(t):
    """curl waits for a lock and renews it in each version of HTTP"""
    client = t.client()
    for options in (["--http1.0", "--no-alpn"], ["--http1.1", "-H", "Expect: 100-continue"], ["--http2"],
                    ["--http2", "-H", "Expect: 100-continue"], ["--http1.1", "-H", "Transfer-Encoding: chunked"]):
        first, lease = client.Lock(name=t.key, lease=client.grant()).key, client.grant()
        killed = curl(t, "lock/lock", {"name": text(t.key), "lease": client.grant()}, *options)
        t.await_queue(client, t.key, 2)
        waiter = curl(t, "lock/lock", {"name": text(t.key), "lease": lease}, *options)
        own = t.await_queue(client, t.key, 3)[2].key
        killed.kill()
        client.Unlock(key=first)
        equal(json.loads(*waiter.finish())["key"], text(own))
        renewal = json.loads(*curl(t, "lease/keepalive", {"ID": lease}, *options).finish())
        equal(rounded(renewal["result"]["TTL"]), 300)
        client.Unlock(key=own)


@check(latchd=True, secure=True)
def test_gateway_rights(t):
    """the certificate of the connection decides, and a web page is refused even with one"""
    body, stranger = {"key": text(t.key)}, Plain(t, who=None)
    equal(stranger.ask("/health", None)["health"], "true")
    equal(stranger.ask("kv/range", body, 401)["code"], 16)
    t.server.run("latchctl", "cert", "client", "gateway")
    equal(Plain(t, "gateway").ask("kv/range", body, 403)["message"], "etcdserver: permission denied")
    for version in ("--http1.1", "--http2"):
        equal(json.loads(*curl(t, "kv/range", body, version, "-H", "Origin: https://a.example").finish())["code"], 7)


def hand_over(t, kind):
    def start(node):
        return t.start(python_of("tooz"), HERE / "gateway_client.py", kind, t.name,
                       t.server.client[node], t.server.certificate() or "")

    holder = start(1)
    equal(holder.line(), "holding")
    waiter = start(2)
    equal(waiter.line(), "busy")
    assert waiter.is_quiet()
    holder.finish()
    equal(waiter.finish(), ["holding"])


@check()
def test_tooz_lock(t):
    """OpenStack's tooz waits for a lock, renews and releases it"""
    hand_over(t, "tooz")


@check()
def test_etcd3gw_lock(t):
    """etcd3gw watches a lock, takes it, renews and releases it"""
    hand_over(t, "etcd3gw")
