"""curl at Connect and at etcd's gateway, in both versions of HTTP."""
import email
import email.message
import email.utils
import gzip
import json
import re
import subprocess
import time
from typing import Any, NamedTuple

import pytest
from harness import PATIENCE, Latchd, calm_nodes, until

VERSIONS: tuple[str, str] = ("--http1.1", "--http2-prior-knowledge")
LATCH, CLUSTER = "/latchd.v1.LatchService/", "/latchd.v1.Cluster/"
GRANT, ETCD = LATCH + "GrantLease", "/v3/lease/grant"
BODY, GZIP = b'{"ttlMs": 600000}', "Content-Encoding: gzip"
POLL, LARGE = LATCH + "PollAcquire", b" " * (5 << 20)


class Answer(NamedTuple):
    status: int
    fields: email.message.Message
    json: Any


def start(nodes: Latchd, path: str, *words: str, who: str = "") -> subprocess.Popen[bytes]:
    """A word with a colon is a header field."""
    options = [f"-H{word}" if ":" in word else word for word in words]
    if not any(word.startswith("Content-Type") for word in words):
        options.append("-HContent-Type: application/json")
    if nodes.is_secure:
        options += ["--cacert", "admin/ca.crt", *(["--cert", f"{who}/tls.crt", "--key", f"{who}/tls.key"] if who else [])]
    return subprocess.Popen(
        ["curl", "-qsSi", f"-m{PATIENCE}", *options, f"{nodes.scheme}://{nodes.endpoints}{path}"], cwd=nodes.folder,
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)


def finish(process: subprocess.Popen[bytes], body: bytes = b"") -> Answer:
    output, errors = process.communicate(body)
    assert process.returncode == 0, errors
    *_, head, text = output.decode().split("\r\n\r\n")
    return Answer(int(head.split()[1]), email.message_from_string(head.partition("\n")[2]), json.loads(text))


def curl(nodes: Latchd, path: str, body: bytes, *words: str, who: str = "") -> Answer:
    return finish(start(nodes, path, "--data-binary", "@-", *words, who=who), body)


@pytest.mark.parametrize("version", [*VERSIONS, "--http2"])
@pytest.mark.parametrize("habit", [
    (b'\xef\xbb\xbf{\r\n"ttl_ms": "600000"\r\n}\r\n',), (gzip.compress(BODY), GZIP),
    (BODY, "Content-Type: Application/JSON ; charset=UTF-8"), (BODY, "Transfer-Encoding: chunked"),
    (BODY, "Expect: 100-continue", "--expect100-timeout", str(2 * PATIENCE)),
    (BODY, "Connect-Timeout-Ms: 9999999999 ", "Connect-Protocol-Version: 1", "Latchd-Cluster: test"),
], ids=["bom", "gzip", "charset", "chunked", "continue", "fields"])
def test_habits_of_clients_are_served(plain, version, habit):
    assert int(curl(plain, GRANT, *habit, version).json["validForMs"]) > 500_000


@pytest.mark.parametrize("version", [*VERSIONS, "--http2"])
def test_a_query_and_an_empty_body_are_served(plain, version):
    assert curl(plain, CLUSTER + "Status?a=b", b"", version).json["cluster"] == "test"


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("mistake", [
    (415, "curl --json", GRANT, BODY, "Content-Type: application/x-www-form-urlencoded"),
    (415, "is missing", GRANT, BODY, "Content-Type:"), (405, "only POST", GRANT, b"", "-G"),
    (404, "no path", LATCH + "Grant", BODY), (501, "call Renew", LATCH + "KeepAlive", b"{}"),
    (501, '"br"', GRANT, BODY, "Content-Encoding: br"), (400, "not compressed", GRANT, BODY, GZIP),
    (429, "limit", GRANT, gzip.compress(LARGE), GZIP), (429, "limit", GRANT, LARGE),
    (429, "limit", GRANT, LARGE, "Transfer-Encoding: chunked", "Content-Type: application/proto"),
    (400, "not a latchd.v1.GrantLeaseRequest", GRANT, BODY, "Content-Type: application/proto"),
    (400, '"5s"', GRANT, BODY, "Connect-Timeout-Ms: 5s"), (400, "send 1", GRANT, BODY, "Connect-Protocol-Version: 2"),
    (400, '"sharde" is unknown', POLL, b'{"acquire": {"sharde": true}}'),
    (400, 'true or false.*"shared"', POLL, b'{"acquire": {"also": [{"name": ":\\"}"}], "shared": 1, "slots": 1}}'),
    (400, 'whole number.*"ttlMs"', GRANT, b'{"ttlMs": "10s"}'), (400, 'UTF-8.*"name"', CLUSTER + "GetLatch", b'{"name": "\xe9"}'),
    (400, "more text", GRANT, BODY + BODY), (400, "ends inside", GRANT, BODY[:-1]), (400, "begin with", GRANT, b"[]"),
    (400, "deeper", GRANT, b'{"a":' * 99), (404, "no latch", CLUSTER + "GetLatch", '{"name": "é\\r\\nA: b"}'.encode()),
    (400, "right is missing", CLUSTER + "GetAccess", b'{"question": {}}'),
    (400, "at least one limit", CLUSTER + "Expect", b'{"latch": {"namespace": "a", "name": "a"}, "expectation": {}}'),
    (400, "only slot 0", LATCH + "Publish", b'{"session": {"latch": {"name": "a"}, "id": 7}, "fencingToken": 1, "slot": 1}'),
], ids=lambda mistake: mistake[1])
def test_mistakes_name_their_cause_and_invite_no_repetition(plain, version, mistake):
    status, cause, *request = mistake
    answer = curl(plain, *request, version)
    assert re.search(cause, answer.json["message"])
    assert (answer.status, answer.fields["content-type"]) == (status, "application/json")
    assert answer.json["details"][0]["debug"] == {"reason": answer.fields["trailer-latchd-reason"]}


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("path", [GRANT, ETCD])
def test_both_gateways_check_the_header_fields(plain, path, version):
    refusals = [
        (400, "belongs to cluster", "Latchd-Cluster: other"), (400, "belongs to cluster", "Latchd-Known-Disks: 1,2"),
        (403, "web pages", "Origin: https://a.example"), (403, "web pages", "Sec-Fetch-Site: cross-site"),
    ]
    hosts = [(403, "host name", "Host: a.example:1"), (400, "one Host", "Host:")] if version == "--http1.1" else []
    for status, cause, field in refusals + hosts:
        answer = curl(plain, path, b"{}", version, field)
        assert answer.status == status and cause in answer.json["message"], field
    before = time.time()
    answer = curl(plain, path, b"{}", version, "Grpc-Timeout: 60S ")
    assert answer.status == 200
    assert before - 2 <= email.utils.parsedate_to_datetime(answer.fields["date"]).timestamp() <= time.time()


def test_a_poll_ends_with_its_client_or_its_node(programs):
    def await_polls(count: int):
        name = f'latchd_grpc_open_calls{{method="{LATCH}PollLease"}}'
        until(f"{count} open polls", PATIENCE / 2, lambda: nodes.metric(1, name) == count)

    with calm_nodes(programs, False, 1) as nodes:
        with open(f"{nodes.folder}/poll", "w") as file:
            json.dump({"leaseId": curl(nodes, GRANT, BODY).json["leaseId"], "pollMs": 60_000}, file)
        polls = [start(nodes, LATCH + "PollLease", "-d@poll", version) for version in 2 * VERSIONS]
        await_polls(4)
        for poll in polls[:2]:
            poll.kill()
            poll.communicate()
        await_polls(2)
        assert nodes.stop(1) == (0, [])
        for answer in map(finish, polls[2:]):
            assert (answer.status, answer.fields["trailer-latchd-retry-after-ms"]) == (503, "50")


@pytest.mark.parametrize("version", ["--http1.1", "--http2"])
def test_rights_are_those_of_grpc(secure, version):
    grant, pause = (GRANT, BODY), (CLUSTER + "Pause", b'{"latch": {"namespace": "default", "name": "a"}}')
    for who, request, status in [("app", grant, 200), ("node-1", grant, 403), ("app", pause, 403), ("admin", pause, 200)]:
        assert curl(secure, *request, version, who=who).status == status, (who, request)
    for who, about, status in [("app", "app", 200), ("app", "admin", 403), ("admin", "app", 200)]:
        body = json.dumps({"question": {"identity": about, "right": "RIGHT_ADMIN"}}).encode()
        assert curl(secure, CLUSTER + "GetAccess", body, version, who=who).status == status, (who, about)


@pytest.mark.parametrize("version", ["--http1.1", "--http2"])
@pytest.mark.parametrize("path", [GRANT, ETCD, "/v3/lease/keepalive"])
def test_a_stranger_reads_the_refusal_although_the_body_is_late(secure, path, version):
    process = start(secure, path, version, "-v", "Expect:", "-XPOST", "-T-")
    # curl has sent the header fields, and the node has answered a later call.
    next(line for line in process.stderr if line.strip() == b">")
    curl(secure, GRANT, BODY, who="app")
    answer = finish(process, b"{}")
    assert (answer.status, answer.fields["www-authenticate"]) == (401, 'Certificate realm="latchd"')
    assert "there is no certificate" in answer.json["message"]
