"""curl at Connect and at etcd's gateway, in both versions of HTTP."""
import email
import email.message
import email.utils
import gzip
import json
import os
import subprocess
import time
import unittest
from typing import Any, NamedTuple

from harness import PATIENCE, Latchd, calm_nodes, until

PROGRAMS: str = os.environ["LATCHD_PROGRAMS"]
VERSIONS: tuple[str, str] = ("--http1.1", "--http2-prior-knowledge")
LATCH, CLUSTER = "/latchd.v1.LatchService/", "/latchd.v1.Cluster/"
GRANT, ETCD = LATCH + "GrantLease", "/v3/lease/grant"
BODY, GZIP = b'{"ttlMs": 600000}', "Content-Encoding: gzip"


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


class Plaintext(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.nodes = cls.enterClassContext(calm_nodes(PROGRAMS, False, 1))

    def test_habits_of_clients_are_served(self) -> None:
        habits = [
            (b'\xef\xbb\xbf{\r\n"ttl_ms": "600000"\r\n}\r\n',), (gzip.compress(BODY), GZIP),
            (BODY, "Content-Type: Application/JSON ; charset=UTF-8"), (BODY, "Transfer-Encoding: chunked"),
            (BODY, "Expect: 100-continue", "--expect100-timeout", str(2 * PATIENCE)),
            (BODY, "Connect-Timeout-Ms: 9999999999 ", "Connect-Protocol-Version: 1", "Latchd-Cluster: test"),
        ]
        for version in (*VERSIONS, "--http2"):
            for body, *words in habits:
                with self.subTest(version=version, words=words):
                    self.assertGreater(int(curl(self.nodes, GRANT, body, version, *words).json["validForMs"]), 500_000)
            self.assertEqual(curl(self.nodes, CLUSTER + "Status?a=b", b"", version).json["cluster"], "test")

    def test_mistakes_name_their_cause_and_invite_no_repetition(self) -> None:
        poll, large = LATCH + "PollAcquire", b" " * (5 << 20)
        mistakes = [
            (415, "curl --json", GRANT, BODY, "Content-Type: application/x-www-form-urlencoded"),
            (415, "is missing", GRANT, BODY, "Content-Type:"), (405, "only POST", GRANT, b"", "-G"),
            (404, "no path", LATCH + "Grant", BODY), (501, "call Renew", LATCH + "KeepAlive", b"{}"),
            (501, '"br"', GRANT, BODY, "Content-Encoding: br"), (400, "not compressed", GRANT, BODY, GZIP),
            (429, "limit", GRANT, gzip.compress(large), GZIP), (429, "limit", GRANT, large),
            (429, "limit", GRANT, large, "Transfer-Encoding: chunked", "Content-Type: application/proto"),
            (400, "not a latchd.v1.GrantLeaseRequest", GRANT, BODY, "Content-Type: application/proto"),
            (400, '"5s"', GRANT, BODY, "Connect-Timeout-Ms: 5s"), (400, "send 1", GRANT, BODY, "Connect-Protocol-Version: 2"),
            (400, '"sharde" is unknown', poll, b'{"acquire": {"sharde": true}}'),
            (400, 'true or false.*"shared"', poll, b'{"acquire": {"also": [{"name": ":\\"}"}], "shared": 1, "slots": 1}}'),
            (400, 'whole number.*"ttlMs"', GRANT, b'{"ttlMs": "10s"}'), (400, 'UTF-8.*"name"', CLUSTER + "GetLatch", b'{"name": "\xe9"}'),
            (400, "more text", GRANT, BODY + BODY), (400, "ends inside", GRANT, BODY[:-1]), (400, "begin with", GRANT, b"[]"),
            (400, "deeper", GRANT, b'{"a":' * 99), (404, "no latch", CLUSTER + "GetLatch", '{"name": "é\\r\\nA: b"}'.encode()),
        ]
        for version in VERSIONS:
            for status, cause, *request in mistakes:
                with self.subTest(cause, version=version):
                    answer = curl(self.nodes, *request, version)
                    self.assertRegex(answer.json["message"], cause)
                    self.assertEqual((answer.status, answer.fields["content-type"]), (status, "application/json"))
                    self.assertEqual(answer.json["details"][0]["debug"], {"reason": answer.fields["trailer-latchd-reason"]})

    def test_both_gateways_check_the_header_fields(self) -> None:
        refusals = [
            (400, "belongs to cluster", "Latchd-Cluster: other"), (400, "belongs to cluster", "Latchd-Known-Disks: 1,2"),
            (403, "web pages", "Origin: https://a.example"), (403, "web pages", "Sec-Fetch-Site: cross-site"),
        ]
        hosts = [(403, "host name", "Host: a.example:1"), (400, "one Host", "Host:")]
        for path in (GRANT, ETCD):
            for version, cases in zip(VERSIONS, (refusals + hosts, refusals), strict=True):
                for status, cause, field in cases:
                    with self.subTest(field, path=path, version=version):
                        answer = curl(self.nodes, path, b"{}", version, field)
                        self.assertEqual(answer.status, status)
                        self.assertIn(cause, answer.json["message"])
                before = time.time()
                answer = curl(self.nodes, path, b"{}", version, "Grpc-Timeout: 60S ")
                self.assertEqual(answer.status, 200)
                self.assertTrue(before - 2 <= email.utils.parsedate_to_datetime(answer.fields["date"]).timestamp() <= time.time())

    def test_a_poll_ends_with_its_client_or_its_node(self) -> None:
        def await_polls(count: int) -> None:
            name = f'latchd_grpc_open_calls{{method="{LATCH}PollLease"}}'
            until(f"{count} open polls", PATIENCE / 2, lambda: nodes.metric(1, name) == count)

        with calm_nodes(PROGRAMS, False, 1) as nodes:
            with open(f"{nodes.folder}/poll", "w") as file:
                json.dump({"leaseId": curl(nodes, GRANT, BODY).json["leaseId"], "pollMs": 60_000}, file)
            polls = [start(nodes, LATCH + "PollLease", "-d@poll", version) for version in 2 * VERSIONS]
            await_polls(4)
            for poll in polls[:2]:
                poll.kill()
                poll.communicate()
            await_polls(2)
            self.assertEqual(nodes.stop(1), (0, []))
            for answer in map(finish, polls[2:]):
                self.assertEqual((answer.status, answer.fields["trailer-latchd-retry-after-ms"]), (503, "50"))


class Secure(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.nodes = cls.enterClassContext(calm_nodes(PROGRAMS, True, 1))

    def test_rights_are_those_of_grpc(self) -> None:
        pause = (CLUSTER + "Pause", b'{"latch": {"namespace": "default", "name": "a"}}')
        cases = [("app", (GRANT, BODY), 200), ("node-1", (GRANT, BODY), 403), ("app", pause, 403), ("admin", pause, 200)]
        for version in ("--http1.1", "--http2"):
            for who, request, status in cases:
                self.assertEqual(curl(self.nodes, *request, version, who=who).status, status, (who, request))

    def test_a_stranger_reads_the_refusal_although_the_body_is_late(self) -> None:
        for version in ("--http1.1", "--http2"):
            for path in (GRANT, ETCD, "/v3/lease/keepalive"):
                process = start(self.nodes, path, version, "-v", "Expect:", "-XPOST", "-T-")
                # curl has sent the header fields, and the node has answered a later call.
                next(line for line in process.stderr if line.strip() == b">")
                curl(self.nodes, GRANT, BODY, who="app")
                answer = finish(process, b"{}")
                self.assertEqual((answer.status, answer.fields["www-authenticate"]), (401, 'Certificate realm="latchd"'))
                self.assertIn("there is no certificate", answer.json["message"])
