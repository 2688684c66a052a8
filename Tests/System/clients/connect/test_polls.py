"""The calls of Clients/README.md against real nodes, and Examples/node, which is written by that page."""
import http.client
import json
import re
import shutil
import socket
import ssl
import subprocess
import time
from pathlib import Path

import pytest
from harness import (
    PATIENCE,
    ROOT,
    Latchd,
    Relay,
    calm_nodes,
    steady_nodes,
    tools,
    until,
)

LONG = 600_000


class Call:
    """It is sent at once. A failure answers with its reason."""

    def __init__(self, address, method, headers=(), **body):
        self.connection = http.client.HTTPConnection(address, timeout=PATIENCE * 3 / 4)
        self.connection.request("POST", f"/latchd.v1.LatchService/{method}", json.dumps(body),
                                {"content-type": "application/json", **dict(headers)})

    def answer(self):
        with self.connection.getresponse() as response:
            body = json.load(response)
        self.connection.close()
        return body if response.status == 200 else response.headers["trailer-latchd-reason"] or body["code"]


def ask(address, method, headers=(), **body):
    return Call(address, method, headers, **body).answer()


@pytest.fixture(scope="class")
def steady(programs):
    with steady_nodes(programs, is_secure=False) as nodes:
        yield nodes


class TestCalls:
    @pytest.fixture(autouse=True)
    def own_lease(self, request, steady):
        self.nodes, self.name, self.turn = steady, request.node.name, 0
        self.lease = self.ask("GrantLease", ttlMs=LONG)["leaseId"]

    @property
    def latch(self):
        return {"namespace": "default", "name": self.name}

    def send(self, method, **body):
        """Each call goes to another node."""
        self.turn += 1
        return Call(self.nodes.addresses[1 + self.turn % len(self.nodes.ids)], method, **body)

    def ask(self, method, **body):
        return self.send(method, **body).answer()

    def poll(self, number, poll=0, **more):
        acquire = {"leaseId": self.lease, "requestId": number, "latch": self.latch, "participant": f"p{number}"}
        return self.send("PollAcquire", acquire=acquire | more, pollMs=poll)

    def state(self, *words, **more):
        return self.poll(*words, **more).answer()["state"].removeprefix("ACQUIRE_STATE_")

    def hold(self, number, **more):
        return {"requestId": number, "fencingToken": self.poll(number, **more).answer()["fencingToken"]}

    def verdicts(self, *grants):
        answer = self.ask("Renew", leaseId=self.lease, grants=grants)
        assert int(answer["validForMs"]) < LONG
        return [(one["state"].removeprefix("GRANT_STATE_"), one.get("reason"), one.get("rejoinAfterMs"))
                for one in answer["grants"]]

    def release(self, number):
        assert "index" in self.ask("Release", leaseId=self.lease, requestId=number)

    def await_queue(self, *names):
        until(f"the queue {names}", PATIENCE, lambda: self.nodes.participants(self.name) == list(names))

    def test_a_repeated_poll_keeps_its_place_and_a_grant_ends_its_wait(self):
        self.hold(1)
        assert self.state(2, 50) == "QUEUED"
        third = self.poll(3, LONG)
        self.await_queue("p1", "p2", "p3")
        self.poll(2, LONG).connection.close()
        self.release(1)
        assert self.state(2) == "HOLDING"
        self.release(2)
        assert third.answer()["state"] == "ACQUIRE_STATE_HOLDING"
        assert self.state(2) == "OUT"

    def test_a_repeated_poll_writes_only_if_it_changes_something(self):
        grant, group = self.hold(1, keepsGrant=True), {"also": [self.latch | {"name": "beside"}]}
        polls = [(1, {"keepsGrant": True}), (2, {"priority": 1}), (3, group)]
        for number, more in polls:
            # The leader's own entries come once a second.
            def is_read(number=number, more=more):
                return self.poll(number, **more).answer() == self.poll(number, **more).answer()

            until(f"two answers to poll {number} with one index", PATIENCE, is_read)
        assert self.poll(2, participant="other").answer() == "invalid"
        self.state(2, priority=1, preemptDrainMs=LONG)
        assert self.verdicts(grant)[0][0] == "DRAINING"
        waiting = self.poll(2, LONG, priority=1, preemptDrainMs=LONG)
        self.release(1)
        assert waiting.answer()["state"] == "ACQUIRE_STATE_HOLDING"

    def test_a_half_closed_poll_is_answered_at_once(self):
        self.hold(1)
        call = self.poll(2, LONG)
        call.connection.sock.shutdown(socket.SHUT_WR)
        assert call.answer()["state"] == "ACQUIRE_STATE_QUEUED"

    def test_an_empty_identity_is_none(self):
        assert "identity" in ask(self.nodes.addresses[1], "Identify", {"latchd-identity": ""})

    def test_a_flood_of_empty_entries_is_refused_before_it_is_decoded(self, stack):
        # The second flood follows an unknown group, and the third lies in many small messages that are merged.
        for method, body in (("Renew", b"\x12\0" * 70_000), ("Renew", b"\x7b\x7c" + b"\x12\0" * 70_000),
                             ("PollAcquire", (b"\x0a\x64" + b"\x6a\0" * 50) * 1400)):
            connection = http.client.HTTPConnection(self.nodes.addresses[1], timeout=PATIENCE)
            stack.callback(connection.close)
            connection.request("POST", f"/latchd.v1.LatchService/{method}", body, {"content-type": "application/proto"})
            assert "more than 65536 entries" in json.load(connection.getresponse())["message"]

    def test_all_modes_work(self):
        assert [self.state(1, shared=True), self.state(2, shared=True)] == ["HOLDING"] * 2
        assert [self.state(3, LONG, waitMs=0), self.state(4, LONG, waitMs=20)] == ["BUSY"] * 2
        assert self.state(5, minIntervalMs=LONG) == "SKIPPED"
        assert self.poll(6, slots=2).answer() == "slots-mismatch"
        assert len(self.poll(7, shared=True, also=[self.latch | {"name": "second"}]).answer()["grants"]) == 2
        self.name += "-slots"
        assert [self.poll(n, slots=2).answer().get("slot", 0) for n in (10, 11)] == [0, 1]

    def test_a_renewal_tells_of_each_grant_and_a_poll_of_the_lease_tells_when(self):
        calm, asked = self.hold(1, latch=self.latch | {"name": "calm"}), self.hold(2, hearsDrain=True)
        assert self.ask("PollLease", leaseId=self.lease, pollMs=20) == {}
        poll = self.send("PollLease", leaseId=self.lease, pollMs=LONG)
        self.state(3, priority=1, preemptDrainMs=LONG)
        version = poll.answer()["version"]
        assert self.verdicts(calm, asked) == [("VALID", None, None), ("DRAINING", None, 100)]
        assert self.ask("PollLease", leaseId=self.lease, version=version, pollMs=0) == {"version": version}
        self.ask("Evict", latch=self.latch, participant="p2")
        assert self.ask("PollLease", leaseId=self.lease, version=version, pollMs=LONG)["changed"]
        assert self.verdicts(asked, calm) == [("GONE", "evicted", 2500), ("VALID", None, None)]

    def test_the_end_of_a_lease_ends_its_calls(self):
        self.hold(1, leaseId=self.ask("GrantLease", ttlMs=LONG)["leaseId"])
        calls = [self.send("PollLease", leaseId=self.lease, pollMs=LONG), self.poll(2, LONG)]
        self.await_queue("p1", "p2")
        self.ask("RevokeLease", leaseId=self.lease)
        calls += [self.send("Renew", leaseId=self.lease), self.send("PollLease", leaseId=self.lease), self.poll(2)]
        assert [call.answer() for call in calls] == ["unknown-session"] * 5

    def test_a_poll_of_a_latch_misses_no_change(self):
        def after(last, poll=LONG):
            return self.send("PollLatch", latch=self.latch, version=last.get("version", ""), pollMs=poll)

        missing = after({}).answer()
        assert "state" not in missing
        poll = after(missing)
        self.hold(1)
        held = poll.answer()
        assert (held["changed"], held["state"]["holder"]) == (True, "p1")
        assert "changed" not in after(held, 20).answer()
        self.release(1)
        self.hold(2, participant="p1")
        assert int(after(held).answer()["state"]["term"]) == int(held["state"]["term"]) + 1

    def test_bad_requests_are_refused(self):
        grant = {"requestId": 1, "fencingToken": 1}
        calls = [self.send(method) for method in ("Renew", "PollAcquire", "PollLease", "PollLatch")]
        calls += [self.send("Renew", leaseId=self.lease, grants=grants) for grants in ([{"requestId": 1}], [grant] * 1001)]
        calls += [self.send("Identify", identity="payments")]
        calls += [self.poll(1, latch={"name": "a"}), self.poll(1, also=[{"name": "a"}])]
        calls += [self.send("PollLease", leaseId=self.lease, version="1" * 65),
                  self.send("PollLatch", latch=self.latch, version="1" * 65)]
        calls += [self.send("Identify", identity=self.ask("Renew", leaseId=self.lease)["identity"], withinMs=500)]
        assert [call.answer() for call in calls] == ["invalid"] * 12


class TestCertificates:
    def ask(self, method, who="app", **body):
        """Ends its side of the connection after the request, and reads to the end of the other side."""
        folder, text = f"{self.nodes.folder}/{who}", json.dumps(body)
        context = ssl.create_default_context(cafile=f"{folder}/ca.crt")
        context.load_cert_chain(f"{folder}/tls.crt", f"{folder}/tls.key")
        with context.wrap_socket(socket.create_connection(("127.0.0.1", self.nodes.client[1]), PATIENCE),
                                 server_hostname="127.0.0.1") as link:
            link.sendall(f"POST /latchd.v1.LatchService/{method} HTTP/1.1\r\nHost: 127.0.0.1\r\n"
                         f"Content-Type: application/json\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())
            socket.socket.shutdown(link, socket.SHUT_WR)
            return json.loads(b"".join(iter(link.recv, b"")).split(b"\r\n\r\n")[1])

    def test_a_repeated_poll_needs_its_owner_and_its_right_and_restores_a_withdrawn_grant(self, secure):
        self.nodes = secure
        lease = self.ask("GrantLease", ttlMs=LONG)["leaseId"]
        acquire = {"leaseId": lease, "requestId": 1, "latch": {"namespace": "default", "name": "a"}, "participant": "p"}
        grants = [{"requestId": 1, "fencingToken": self.ask("PollAcquire", acquire=acquire)["fencingToken"]}]
        assert self.ask("PollAcquire", "admin", acquire=acquire)["code"] == "failed_precondition"
        self.nodes.latchctl("access", "drop", "app")
        assert self.ask("PollAcquire", acquire=acquire)["code"] == "permission_denied"
        assert self.ask("Renew", leaseId=lease, grants=grants)["grants"][0]["state"] == "GRANT_STATE_GONE"
        self.nodes.allow()
        self.ask("PollAcquire", acquire=acquire)
        assert self.ask("Renew", leaseId=lease, grants=grants)["grants"][0]["state"] == "GRANT_STATE_VALID"


def test_a_node_that_an_identity_lacks_judges_it_by_the_other_disks(nodes):
    def verdicts():
        answer = ask(nodes.addresses[1], "Identify")
        if isinstance(answer, str):
            return None
        life, _, second, *_ = answer["identity"].split(".")
        answers = [ask(nodes.addresses[1], "GrantLease", {"latchd-identity": f"{life}.{disks}"})
                   for disks in (second, f"{second}.3-1", "4-1")]
        return ["leaseId" in one or one for one in answers]

    # The node learns the other disks from its log.
    until("one lease and two refusals", PATIENCE, lambda: verdicts() == [True, "other-cluster", "other-cluster"])


class TestIdentity:
    @pytest.fixture(autouse=True)
    def own_node(self, programs, stack):
        self.nodes = stack.enter_context(Latchd(programs, 1))
        self.address = self.nodes.addresses[1]
        self.identity = ask(self.address, "Identify")["identity"]

    def refusals(self):
        answers = [ask(self.address, "Identify", identity=self.identity, withinMs=LONG),
                   ask(self.address, "GrantLease", {"latchd-identity": self.identity})]
        return [answer for answer in answers if isinstance(answer, str)]

    def test_it_outlasts_a_restart_but_no_new_bootstrap(self):
        self.nodes.restart()
        assert self.refusals() == []
        self.nodes.kill(1)
        self.nodes.wipe(1)
        self.nodes.begin()
        assert self.refusals() == ["other-cluster"] * 2

    def test_it_ends_with_a_restore(self):
        self.nodes.latchctl("backup", "copy.latch")
        self.nodes.restore("copy.latch")
        assert self.refusals() == ["other-cluster"] * 2

    def test_a_cloned_machine_is_another_cluster(self, programs, stack):
        clone = stack.enter_context(Latchd(programs, 1))
        for nodes in (self.nodes, clone):
            nodes.kill(1)
        clone.wipe(1)
        shutil.copytree(self.nodes.data(1), clone.data(1))
        for nodes in (self.nodes, clone):
            nodes.resume(1)

        def compared():
            sent, identity = time.monotonic(), ask(self.address, "Identify")["identity"]
            return ask(clone.addresses[1], "Identify", identity=identity,
                       withinMs=int(1000 * (time.monotonic() - sent)) + 500)

        until("the refusal", PATIENCE, lambda: compared() == "other-cluster")


class TestNodeWorker:
    SCRIPT = f"{ROOT}/Examples/node/worker.mjs"

    @pytest.fixture(autouse=True)
    def node_js(self):
        tools.install("clients")

    def start(self, name, endpoints, ttl):
        self.log = Path(self.nodes.folder, "workers.log")
        with self.log.open("ab") as log:
            self.nodes.clients[name] = subprocess.Popen(
                [self.SCRIPT, "--name", name, "--endpoints", endpoints, "--ttl", str(ttl), "--tls", self.nodes.tls or ""],
                stdout=log, stderr=log)

    def read(self, text):
        until(f"the line {text!r}", PATIENCE, lambda: text in self.log.read_text())
        return self.log.read_text()

    def test_it_has_at_most_150_lines(self):
        assert len(Path(self.SCRIPT).read_text().splitlines()) <= 150

    def test_it_reads_the_endpoints_of_its_folder_and_a_drain_is_no_success(self, programs, stack):
        self.nodes = stack.enter_context(calm_nodes(programs, count=1))
        Path(self.nodes.tls, "endpoints").write_text(f"{self.nodes.endpoints}\n")
        self.nodes.latchctl("expect", "node-worker", "--success-every", "1d")
        self.start("ada", "", 600)
        self.read("ada works")
        self.nodes.latchctl("pause", "node-worker", "--reason", "repair", "--drain", "50s")
        assert json.loads(self.nodes.latchctl("get", "node-worker", "--json"))["job"].get("last_success_ms") is None

    def test_a_holder_and_a_waiter_outlast_their_node(self, programs, stack):
        self.nodes = stack.enter_context(calm_nodes(programs))
        self.start("ada", self.nodes.endpoints_from_leader(), 600)
        self.read("ada works")
        self.start("bob", self.nodes.endpoints_from_leader(), 600)
        until("the waiter", PATIENCE, lambda: self.nodes.participants("node-worker") == ["ada", "bob"])
        self.nodes.kill(self.nodes.await_leader())
        self.nodes.await_leader()
        assert "stops" not in self.log.read_text()
        self.nodes.leave("ada")
        assert re.search(r"\A(\d+ ada works\n)+\d+ ada stops\n\d+ bob works", self.read("bob works"))

    def test_a_holder_that_is_cut_off_stops_by_its_own_clock(self, programs, stack):
        self.nodes = stack.enter_context(Latchd(programs, 1))
        relay = Relay(self.nodes.client.values())
        stack.callback(relay.close)
        self.start("ada", relay.endpoints, 3)
        self.read("ada works")
        relay.answers.clear()
        relay.requests.clear()
        self.start("bob", f"http://{self.nodes.endpoints}/", 600)
        self.read("ada stops")
        assert "ada works" not in self.read("bob works").split("bob works", 1)[1]

    def test_it_takes_no_latch_from_two_clusters(self, programs, stack):
        self.nodes, other = (stack.enter_context(Latchd(programs, 1)) for _ in range(2))
        self.start("ada", f"{self.nodes.endpoints},{other.endpoints}", 600)
        assert "works" not in self.read("two clusters")

    def test_it_stops_when_a_silent_endpoint_turns_out_to_be_another_cluster(self, programs, stack):
        self.nodes, other = (stack.enter_context(Latchd(programs, 1)) for _ in range(2))
        other.freeze(1)
        self.start("ada", f"{self.nodes.endpoints},{other.endpoints}", 3)
        self.read("ada works")
        other.thaw(1)
        assert "ada stops" in self.read("two clusters")
