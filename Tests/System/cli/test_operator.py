"""Questions, JSON, and the rarer ends of an operator's changes."""
import json
import socket

import pytest
from harness import PATIENCE, calm_nodes, free_ports, until

from .greens.test_latches import await_text, hold, latch, state
from .greens.test_run import ended
from .terminal.terminal import Terminal


def test_delete_asks_on_a_terminal(stage):
    stage.term("asked")
    terminal = Terminal(stage.folder, stage.nodes.environment(), {})
    stage.stack.callback(terminal.close)
    terminal.await_prompt()
    for keys, status in ("\n", 200), ("\x04", 200), ("y\n", 404):
        terminal.screen = b""
        terminal.press("latchctl delete asked\n")
        terminal.until("the question", lambda: b"[y/N]" in terminal.screen)
        terminal.press(keys)
        terminal.await_prompt()
        stage.call("Cluster/GetLatch", status, **latch("asked"))
    assert terminal.lines("prompts") == ["0", "1", "1", "0"]


def test_answers_in_json(stage):
    def answer(words):
        return json.loads(stage.result(f"latchctl {words} --json 2> /dev/null")[1])

    stage.type("latchctl access allow app hold pay")
    assert answer("access show")["rules"] == [{"identity": "app", "right": "hold", "namespace": "default", "latch": "pay"}]
    limits = {"max_held_ms": 1000}
    assert answer("expect pay --max-held 1s") == {"done": "expected", **latch("pay"), "expectation": limits}
    assert answer("expect pay --drop") == {"done": "dropped", **latch("pay"), "former": limits}
    verdict = answer("members ok-to-stop 1")
    assert (verdict["ok"], verdict["answer"]) == (False, "no") and "outage" in verdict["reason"]
    own = stage.call("Cluster/Status")["node"]
    assert answer("upgrade") == {"level": own["level"], "newest_level": own["knownLevel"], "nodes": [
        {"id": 1, "version": own["version"], "known_level": own["knownLevel"]}]}
    report = answer("doctor --samples 2 --ttl 1s --directory .")
    assert [one["count"] for one in (report["nodes"][0]["round_trip"], report["write"], report["fsync"])] == [2, 5, 8]
    assert report["ttl_ms"] == 1000 < report["takeover_bound_ms"] < report["takeover_bound_with_election_ms"]
    assert "warning" in [one["level"] for one in report["findings"]]


def test_readers_and_missing_slots_are_not_handed_over(stage):
    for name in "first", "second":
        stage.join("read", name, shared=True)
    stage.type("latchctl handover read second", 1, "readers hold the latch")
    stage.type("latchctl why read", says="2 readers hold read:\n  first since")
    stage.join("pair", slots=2)
    stage.type("latchctl handover pair next --slot 2", 1, "2 slots, counted from 0, so no slot 2")


def draining(stage, verb, name, participant):
    process = stage.start(f"latchctl {verb} {name} {participant} --drain 1h")
    until("the drain", PATIENCE, lambda: state(stage, name).get("drains"))
    return process


def test_a_second_hand_over_replaces_the_first(stage):
    for name in "old", "first", "second":
        stage.join("rivals", name)
    first = draining(stage, "handover", "rivals", "first")
    stage.start("latchctl handover rivals second --drain 1h")
    assert "another hand-over has replaced this one; old still holds" in ended(first, 1)
    stage.type("latchctl handover rivals second --drain 1ms && latchctl why rivals", says="the time ran out, so the change was forced")


def test_the_end_of_a_pause_calls_an_eviction_off(stage):
    stage.join("spared")
    stage.call("Cluster/Pause", latch=latch("spared"))
    evict = draining(stage, "evict", "spared", "worker")
    stage.call("Cluster/Resume", latch=latch("spared"))
    assert "the end of a pause has called the drain off; worker still holds" in ended(evict, 1)


def test_a_crash_ends_a_drain(stage):
    lease = stage.call("LatchService/GrantLease", ttlMs=3_600_000)
    stage.join("fragile", leaseId=lease["leaseId"])
    evict = draining(stage, "evict", "fragile", "worker")
    stage.call("LatchService/RevokeLease", crashTicket=lease["ticket"])
    assert "worker crashed during the drain" in ended(evict)
    assert "released it in time" not in stage.type("latchctl why fragile", says="worker crashed")


def test_a_waiting_group_makes_way_and_queues_again(stage):
    second = stage.join("way-b")
    stage.type("latchctl run --if-free way-a --also way-b -- true", 123, "one of the latches is held by worker")
    stage.start("exec latchctl hold way-a --also way-b --participant group --ttl 1h > group")
    await_text(stage, "group", "waiting")
    first = stage.join("way-a", "next")
    stage.type("latchctl handover way-a next --drain 1h && latchctl why way-a", says="group did no work")
    for key in first, second:
        stage.call("LatchService/Release", **key)
    await_text(stage, "group", "HOLDING")


def test_a_group_that_has_lost_one_latch_keeps_the_other_until_a_signal(stage):
    group = hold(stage, "kept-a", "--also kept-b --participant group --ttl 1h")
    stage.type("latchctl evict kept-a group --force")
    await_text(stage, "kept-a", "LOST")
    stage.type("latchctl run --if-free kept-b -- true", 123)
    group.terminate()
    ended(group, 3)
    assert "holder" not in state(stage, "kept-b")


def test_an_existing_directory_gets_a_right_with_a_warning(stage):
    nodes = stage.use(calm_nodes(stage.programs, count=1))
    client = f"cd {nodes.folder} && latchctl cert client app --operate"
    stage.type(f"{client} one --endpoints {nodes.endpoints}", says=f"app/endpoints has nothing, and not {nodes.endpoints}")
    stage.type(f"rm {nodes.tls}/tls.key && {client} two", says="has no tls.key")
    stage.type("latchctl access can app operate one && latchctl access can app operate two")


def test_why_names_only_a_withdrawn_right_to_its_latch(stage):
    stage.use(calm_nodes(stage.programs, count=1))
    for rule, counts in ("'*' --namespace '*'", True), ("'*' --namespace other", False):
        stage.type(f"latchctl access allow guest hold {rule} && latchctl run --ttl 1h pay -- latchctl access drop guest {rule}")
        assert ("the right of guest to hold it was withdrawn" in stage.type("latchctl why pay")) == counts, rule


@pytest.mark.long
def test_hold_ends_a_connection_without_a_request(stage):
    port = free_ports(1)[0]
    process = hold(stage, "visited", f"--ttl 1h --http 127.0.0.1:{port}")
    with socket.create_connection(("127.0.0.1", port), PATIENCE) as visitor:
        assert visitor.recv(1) == b"" and process.poll() is None
