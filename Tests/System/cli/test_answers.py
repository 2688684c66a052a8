"""latchctl with answers that a real node gives only by chance."""
import itertools
import json
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from harness import PATIENCE, free_ports, get, until
from harness.scripted import refuse
from latchd.v1 import cluster_pb2, latch_pb2

from .greens.test_latches import await_text, latch, state
from .greens.test_run import ended, last_term

Code = grpc.StatusCode


class Proxy(grpc.GenericRpcHandler):
    """Passes calls on to the real node. By the method's name, `before` gets each context, and `after` edits each answer."""

    def __init__(self, stage):
        self.before, self.after = {}, {}
        self.channel = stage.stack.enter_context(grpc.insecure_channel(stage.nodes.endpoints))
        server = grpc.server(ThreadPoolExecutor(16), [self])
        self.latchctl = f"exec env LATCHCTL_ENDPOINTS=127.0.0.1:{server.add_insecure_port('127.0.0.1:0')} latchctl"
        server.start()
        stage.stack.callback(server.stop, 0)

    def service(self, details):
        name = details.method.rpartition("/")[2]

        def forward(requests, context):
            self.before.get(name, lambda _: None)(context)
            call = self.channel.stream_stream(details.method)(requests)
            context.add_callback(call.cancel)
            try:
                for answer in call:
                    yield self.edited(name, answer) if name in self.after else answer
            except grpc.RpcError:
                context.set_trailing_metadata(call.trailing_metadata())
                context.abort(call.code(), call.details())

        return grpc.stream_stream_rpc_method_handler(forward)

    def edited(self, name, data):
        answer = (vars(latch_pb2) | vars(cluster_pb2))[f"{name}Response"].FromString(data)
        self.after[name](answer)
        return answer.SerializeToString()

    def refuse(self, name, code=Code.PERMISSION_DENIED, reason="denied", calls=range(10**6)):
        count = itertools.count()
        self.before[name] = lambda context: next(count) in calls and refuse(context, code, reason, f"no {name}")

    def merge(self, name, **fields):
        self.after[name] = lambda answer: answer.MergeFrom(type(answer)(**fields))

    def stall(self, name):
        """Holds each call until its client gives it up. Returns the event of the first one."""
        arrived = threading.Event()

        def wait(context):
            over = threading.Event()
            arrived.set()
            if context.add_callback(over.set):
                over.wait(PATIENCE)
            context.abort(Code.CANCELLED, "")

        self.before[name] = wait
        return arrived


@pytest.fixture
def proxy(stage):
    return Proxy(stage)


@pytest.mark.parametrize(("code", "reason", "advice"), [
    (Code.RESOURCE_EXHAUSTED, "limit", "at one of its limits"),
    (Code.UNAVAILABLE, "outcome-unknown", "before you repeat it"),
])
def test_a_refusal_comes_with_advice(stage, proxy, code, reason, advice):
    stage.join(reason)
    proxy.refuse("Evict", code, reason)
    stage.type(f"{proxy.latchctl} evict {reason} worker --force --timeout 2s", 1, advice)


def test_a_backup_needs_its_directory_but_no_confirmation(stage, proxy):
    proxy.refuse("ConfirmBackup")
    stage.type(f"{proxy.latchctl} backup copy", says="complete, but no node has counted it")
    stage.type("latchd verify copy && mkdir gone")
    proxy.before["Backup"] = lambda _: shutil.rmtree(stage.folder / "gone")
    stage.type(f"{proxy.latchctl} backup gone/copy", 1, "gone/copy cannot be written: No such file")


def test_a_slow_deletion_shows_its_progress(stage, proxy):
    for number in range(101):
        stage.call("LatchService/OpenSession", latch=latch(f"many-{number}"))
    delays = [1.1]
    proxy.before["Delete"] = lambda _: delays and time.sleep(delays.pop())
    stage.type(f"{proxy.latchctl} delete --prefix many- --yes", says="100 of 101 …\ndeleted 101 latches")


def test_doctor_measures_only_its_endpoints_and_names_each_failure(stage, proxy):
    proxy.merge("Status", members=[{"id": 2, "client_address": f"127.0.0.1:{free_ports(1)[0]}", "role": "MEMBER_ROLE_OBSERVER"}])
    proxy.refuse("Status", calls=[20])
    (only,) = json.loads(stage.type(f"{proxy.latchctl} doctor --json", 2))["nodes"]
    assert "no Status" in only["failure"]
    proxy.refuse("CloseSession", Code.RESOURCE_EXHAUSTED, "limit")
    assert "Node 2: " in stage.type(f"{proxy.latchctl} doctor --samples 1", 1, "latchctl: no CloseSession")


def test_status_says_why_a_follower_is_not_ready(stage, proxy):
    def follow(answer):
        answer.node.ready, answer.node.role, answer.node.leader_id = False, cluster_pb2.ROLE_FOLLOWER, 2
        answer.members.add(id=2, linked=is_linked)

    proxy.after["Status"] = follow
    for is_linked in True, False:
        assert f"not ready: {'catching up' if is_linked else 'no link'}" in stage.result(f"{proxy.latchctl} status")[1]


def test_upgrade_names_a_node_of_another_release(stage, proxy):
    proxy.merge("Status", node={"version": "0.0.1"})
    stage.type(f"{proxy.latchctl} upgrade", says="unlike node 1")


def test_a_leader_stays_while_an_election_would_end_work(stage, proxy):
    proxy.merge("Status", node={"sync_ms": 900, "shortest_ttl_ms": 5000}, members=[{"id": 2, "role": "MEMBER_ROLE_VOTER"}])
    stage.type(f"{proxy.latchctl} members remove 1", 1, "node 1 leads. A disk sync takes 900 ms")


def test_a_verdict_that_keeps_changing_is_a_no(stage, proxy):
    writes = []

    def rename(answer):
        answer.node.id = answer.node.leader_id = answer.members[0].id = 1 + len(writes) % 2

    proxy.before["CloseSession"], proxy.after["Status"] = writes.append, rename
    stage.type(f"{proxy.latchctl} members wait 1 --wait 1ms", 4, "keeps changing")


def test_watch_tells_of_a_gap(stage, proxy):
    proxy.merge("Observe", reset=True)
    stage.start(f"{proxy.latchctl} watch gap --json > events")
    await_text(stage, "events", '{"event":"resynchronized"}\n')


def test_why_tells_of_a_back_off_and_of_a_hand_over_before_its_history(stage, proxy):
    for name in "old", "new":
        stage.join("passed", name)
    stage.type("latchctl handover passed new")
    proxy.merge("GetLatch", latch={"state": {"priority_pause_ms": 4000}})
    proxy.after["History"] = lambda answer: answer.terms.pop(0)
    assert "the holder before passed it on" in stage.type(f"{proxy.latchctl} why passed", says="preemption backs off for 4.0 s")


def test_a_drain_that_the_history_has_lost_is_no_success(stage, proxy):
    stage.join("forgotten")
    proxy.after["History"] = lambda answer: answer.ClearField("terms")
    stage.type(f"{proxy.latchctl} evict forgotten worker --drain 1ms", 1, "no longer shows how the drain has ended")


def test_pause_takes_a_holder_that_has_just_left_and_a_node_without_a_history(stage, proxy):
    key = stage.join("leaving")
    proxy.before["Drain"] = lambda _: stage.call("LatchService/Release", **key)
    stage.type(f"{proxy.latchctl} pause leaving --reason repair --drain 1h", says="worker released leaving in time")
    proxy.refuse("History", Code.NOT_FOUND, "no-such-latch")
    stage.type(f"{proxy.latchctl} pause unheard-of --reason repair --drain 1h", says="no such latch exists yet")


@pytest.mark.parametrize("method", ["GrantLease", "Acquire", "Publish"])
def test_a_signal_ends_a_hold_that_waits_for_an_answer(stage, proxy, method):
    arrived = proxy.stall(method)
    process = stage.start(f"{proxy.latchctl} hold stalled --publish here --ttl 1h --timeout 1h")
    assert arrived.wait(PATIENCE)
    process.terminate()
    assert "published" not in ended(process)


@pytest.mark.parametrize(("verb", "rest"), [("hold", ""), ("run", "-- sleep 600")])
def test_a_holder_stays_without_its_value(stage, proxy, verb, rest):
    # With a lease, the request of `run` would carry the value.
    proxy.refuse("GrantLease", Code.FAILED_PRECONDITION, "upgrade-needed")
    proxy.refuse("Publish")
    stage.start(f"{proxy.latchctl} {verb} mute-{verb} --participant mute --publish here --ttl 1h {rest} 2> errors")
    await_text(stage, "errors", "The value was not published")
    assert state(stage, f"mute-{verb}")["holder"] == "mute"


def test_a_site_keeps_its_promise_if_it_never_hears_of_the_preemptor(stage, proxy):
    proxy.stall("WatchLease")
    proxy.after["KeepAlive"] = lambda answer: [lease.ClearField("drains") for lease in answer.leases]
    address = f"127.0.0.1:{free_ports(1)[0]}"
    stage.start(f"{proxy.latchctl} hold unwarned --ttl 4s --http {address}")

    def promise():
        asked, (status, body) = time.monotonic(), get(f"http://{address}/leader")
        return status == 200 and asked + json.loads(body)["remaining_ms"] / 1000

    promised = until("a promise", PATIENCE, promise)
    stage.type("latchctl run --quiet --priority 1 --preempt --drain 1ms unwarned -- true")
    assert time.monotonic() >= promised


def test_a_command_may_end_before_its_value_is_published(stage, proxy):
    leaving = threading.Event()
    proxy.refuse("GrantLease", Code.FAILED_PRECONDITION, "upgrade-needed")
    proxy.before["Publish"] = lambda context: leaving.wait(PATIENCE) and refuse(context, Code.PERMISSION_DENIED, "denied")
    proxy.before["CloseSession"] = proxy.before["Leave"] = lambda _: leaving.set()
    assert stage.type(f"{proxy.latchctl} run --quiet brief --publish here --ttl 1h --timeout 1m -- true") == ""


def test_run_repeats_a_refused_release_and_needs_no_history(stage, proxy):
    proxy.refuse("Release", Code.INVALID_ARGUMENT, "invalid", calls=[0, 1])
    proxy.refuse("History")
    assert stage.type(f"{proxy.latchctl} run --quiet --ttl 1h repeated -- false", 1) == ""
    assert last_term(stage, "repeated")["exitStatus"] == 1


def test_run_does_not_wait_for_its_command_if_it_cannot_read_the_latch(stage, proxy):
    stage.join("unread")
    proxy.refuse("GetLatch")
    stage.type(f"{proxy.latchctl} run unread --also spare -- ./missing", 127, "cannot run ./missing")


def evicted_run(stage, proxy, name):
    stage.join(name)
    run = stage.start(f"{proxy.latchctl} run --ttl 1h --min-interval 1ms --participant job {name} -- true")
    assert "waiting" in run.stdout.readline()
    stage.call("LatchService/Evict", latch=latch(name), participant="job")
    return run


@pytest.mark.parametrize(("code", "reason", "status"), [(Code.NOT_FOUND, "no-such-latch", 121), (Code.PERMISSION_DENIED, "denied", 122)])
def test_run_that_cannot_look_for_an_unused_term(stage, proxy, code, reason, status):
    proxy.refuse("History", code, reason)
    ended(evicted_run(stage, proxy, reason), status)


def test_run_asks_again_if_it_was_removed_without_a_cause(stage, proxy):
    proxy.after["Acquire"] = lambda answer: answer.ClearField("cause")
    evicted_run(stage, proxy, "nightly")
    until("the new request", PATIENCE, lambda: state(stage, "nightly")["participants"] == ["worker", "job"])
