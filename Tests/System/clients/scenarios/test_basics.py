"""The plain calls, and the faults of real nodes."""
import json
import math
import os
import signal
import subprocess
import tempfile
import time

import pytest
from harness import (
    PATIENCE,
    RELEASED_BACKUP,
    calm_nodes,
    expect,
    free_ports,
    get,
    until,
)
from harness.team import LONG

# The TTL of a grant that must run out.
SHORT = 2


def test_basics(stage):
    """Take, try, wait at most, give up, publish, get and observe."""
    team = stage.team()
    team.send("get none @")
    team.expect("none", "state", "-", "0", "-")
    team.send("observe eye @")
    team.take("a")
    tokens = team.held("a")
    team.publish("a", "café:80")
    team.sees("eye", "a", tokens, "café:80")
    team.send("get now @")
    team.sees("now", "a", tokens, "café:80")
    team.take("try", wait=0)
    team.fails("try", "busy")
    began = time.monotonic()
    team.take("short", wait=0.3)
    team.fails("short", "busy")
    expect("the wait took its time", time.monotonic() - began >= 0.29)
    team.take("quitter", options="again")
    stage.queue_is(team, "a", "quitter")
    team.release("quitter")
    team.take("b")
    stage.queue_is(team, "a", "b")
    team.quiet("b")
    team.release("a")
    team.check("a", "invalid")
    team.sees("eye", "b", team.held("b", above=tokens))
    team.take("long", latch="x" * 1025)
    team.fails("long", "invalid", "024")
    team.finish()
    stage.queue_is(team)


@pytest.mark.usefixtures("plain")
def test_slots_and_interval(stage):
    """Two hold at once, and a third waits for a free slot. A job that ran a moment ago is skipped."""
    team = stage.team()
    for tag, slot in (("a", "0"), ("b", "1")):
        team.take(tag, slots=2)
        expect(f"{tag} has slot {slot}", all(words[1] == slot for words in team.expect(tag, "held").values()))
    team.publish("b", "second")
    team.take("try", slots=2, wait=0)
    team.fails("try", "busy")
    team.take("other", slots=3)
    team.fails("other", "refused", "slots")
    team.take("c", slots=2)
    team.release("b")
    expect("c has the slot of b", all(words[1] == "1" for words in team.expect("c", "held").values()))
    team.check("a", "valid")
    team.take("first", latch="@-job", interval=3600)
    team.held("first")
    team.release("first")
    team.take("again", latch="@-job", interval=3600)
    team.fails("again", "skipped")


def survives(stage, node, fault, remedy):
    """A client that was given only `node` keeps its grant, its place and its observer without that node."""
    team = stage.team(stage.nodes.addresses[node])
    team.take("a")
    tokens = team.held("a")
    team.take("b")
    team.send("observe eye @")
    team.sees("eye", "a", tokens)
    stage.queue_is(team, "a", "b")
    fault(node)
    team.renewed("a", LONG)
    team.quiet("b")
    team.release("a")
    tokens = team.held("b", above=tokens)
    remedy(node)
    team.sees("eye", "b", tokens)
    stage.nodes.wait()


def test_killed_leader(stage):
    survives(stage, stage.leader(), stage.nodes.kill, stage.nodes.start)


@pytest.mark.full
def test_frozen_node(stage):
    survives(stage, stage.leader() % 3 + 1, stage.nodes.freeze, stage.nodes.thaw)


def test_no_quorum(stage):
    """The loss comes at the deadline, without the network. An election goes on afterwards."""
    team, nodes = stage.team(), stage.nodes
    team.send(f"elect a @ {SHORT * 1000}")
    tokens = team.held("a")
    for node in nodes.ids[1:]:
        nodes.freeze(node)
    stage.is_in_time(team.last_loss("a"))
    for node in nodes.ids[1:]:
        nodes.thaw(node)
    team.held("a", above=tokens)
    nodes.wait()


@pytest.mark.full
def test_outage(stage):
    """A try does not take an outage for a busy latch, and leaves nothing behind."""
    team, nodes = stage.team(), stage.nodes
    team.take("first", ttl=60)
    team.held("first")
    team.release("first")
    for node in nodes.ids[1:]:
        nodes.kill(node)
    team.take("try", ttl=60, wait=0)
    team.fails("try", "unavailable")
    for node in nodes.ids[1:]:
        nodes.start(node)
    nodes.wait()
    team.take("later", ttl=60)
    team.held("later")


@pytest.mark.usefixtures("plain")
def test_paused_client(stage):
    """A holder that was stopped beyond its TTL knows at once that it holds nothing."""
    old, new = stage.team(), stage.team()
    old.take("old", ttl=SHORT)
    tokens = old.held("old")
    old.signal(signal.SIGSTOP)
    new.take("new")
    new.held("new", above=tokens)
    old.send("check old")
    old.signal(signal.SIGCONT)
    old.expect("old", "invalid", is_answer=True)
    old.lost("old", "deadline|ended")
    old.take("next", latch="@-next", ttl=SHORT)
    old.held("next")


@pytest.mark.usefixtures("plain")
def test_eviction(stage):
    """The holder learns of it long before its next renewal, keeps its other latch, and stays out for a while."""
    team = stage.team()
    team.send("elect a @ 600000")
    team.take("other", latch="@-other", ttl=600)
    tokens = team.held("a")
    team.held("other")
    evicted = {}
    for latch in team:
        evicted[latch] = time.monotonic()
        stage.nodes.latchctl("evict", latch, "a", "--force", "--yes")
    team.expect("a", "lost", "evicted")
    for latch, runner in team.runners.items():
        words = runner.next("a")
        expect(f"{runner.name} holds again: {words}", words[0] == "held" and int(words[1]) > tokens[latch])
        expect(f"{runner.name} stayed out for 2.5 s", runner.heard_at["a"] - evicted[latch] >= 2.5)
    team.check("other", "valid")


@pytest.mark.full
def test_hand_over(stage):
    """An operator passes the latch on. The former holder gets it again after the new one. A deletion ends that."""
    team = stage.team()
    team.send("elect a @ 60000")
    tokens = team.held("a")
    team.take("b")
    stage.queue_is(team, "a", "b")
    for latch in team:
        stage.nodes.latchctl("handover", latch, "b", "--yes")
    team.lost("a", "handed-over")
    tokens = team.held("b", above=tokens)
    team.release("b")
    tokens = team.held("a", above=tokens)
    for latch in team:
        stage.nodes.latchctl("delete", latch, "--force", "--yes")
    team.expect("a", "lost", "deleted")
    team.held("a", above=tokens)


def test_withdrawn_right(stage):
    """The grant ends at its deadline and names the cause. A refusal is final and has the server's message."""
    team = stage.team()
    team.take("a", ttl=9)
    team.held("a")
    stage.nodes.latchctl("access", "drop", "app")
    stage.is_in_time(team.lost("a", "denied"))
    team.take("b")
    team.fails("b", "denied", "latchctl access allow")
    stranger = stage.team(is_known=False)
    stranger.take("c")
    stranger.fails("c", "denied|refused", "certificate")
    stage.nodes.allow()
    team.take("d")
    team.held("d")


def test_blind_site(stage):
    """`latchctl hold --http` says once that it may no longer observe its latch, and again when it may."""
    nodes, address = stage.nodes, f"127.0.0.1:{free_ports(1)[0]}"

    def answer():
        return json.loads(get(f"http://{address}/")[1] or "{}")

    with tempfile.TemporaryFile("a+") as log, subprocess.Popen(
            [f"{nodes.programs}/latchctl", "hold", stage.name, "--ttl", "10m", "--http", address,
             "--endpoints", nodes.endpoints, "--tls", nodes.tls], stdout=subprocess.DEVNULL, stderr=log) as holder:
        try:
            until("the latch in the answer", PATIENCE, lambda: "latch" in answer())
            nodes.latchctl("access", "drop", "app")
            blind = until("the error in the answer", PATIENCE, lambda: "latch_error" in (now := answer()) and now)
            expect(f"the answer has the remedy: {blind}", "access allow" in blind["latch_error"] and "latch" not in blind)
            # The holder asks again every second.
            until("a repetition", PATIENCE, lambda: answer().get("remaining_ms", math.inf) < blind["remaining_ms"] - 1500)
            nodes.allow()
            until("the latch again", PATIENCE, lambda: answer().keys() & {"latch", "latch_error"} == {"latch"})
            until("the report of that", PATIENCE, lambda: b"latch again" in os.pread(log.fileno(), 1 << 16, 0))
        finally:
            # After SIGTERM it would wait for the ten minutes that it has promised.
            holder.kill()
        holder.wait(PATIENCE)
        log.seek(0)
        text = log.read()
    expect(f"it tells the remedy and the end once:\n{text}", text.count("access allow") == text.count("latch again") == 1)


@pytest.mark.full
def test_returned_right(stage):
    """A right that returns before the deadline costs no latch.

    But `Renew` says that such a grant is gone. So a library that polls loses it, and takes the latch again.
    """
    everybody = stage.team()
    team, pollers = everybody.by_protocol()
    everybody.take("a", ttl=9)
    tokens = everybody.held("a")
    stage.nodes.latchctl("access", "drop", "app")
    # Only a renewal without the right starts the withdrawal.
    until("a renewal without the right", PATIENCE, lambda: all(
        int(words[0]) < 5500 for words in team.check("a", "valid").values()))
    pollers.lost("a", "denied")
    stage.nodes.allow()
    team.renewed("a", 9)
    pollers.take("b", ttl=9)
    pollers.held("b", above={latch: tokens[latch] for latch in pollers})


@pytest.mark.full
def test_rotated_certificate(stage):
    """The client needs its new files, because the nodes trust only the new authority in the end."""
    team, nodes = stage.team(), stage.nodes
    team.take("a")
    team.held("a")
    nodes.run("latchctl", "cert", "rotate")
    nodes.restart()
    nodes.run("latchctl", "cert", "rotate", "--finish", "--force")
    nodes.restart()
    team.renewed("a", LONG)
    team.publish("a", "still")


@pytest.mark.full
def test_restore(stage):
    """The grant ends, and the same client goes on in the restored cluster, with larger tokens."""
    team, nodes = stage.team(), stage.nodes
    team.send("elect a @ 6000")
    tokens = team.held("a")
    nodes.latchctl("backup", "restore.latch")
    nodes.restore("restore.latch")
    team.expect("a", "lost", "ended|deadline")
    team.held("a", above=tokens)


@pytest.mark.full
def test_two_clusters(stage):
    """Endpoints of two clusters get no latch, although both have the same name."""
    one, other = (stage.stack.enter_context(calm_nodes(stage.programs, is_secure=False)) for _ in range(2))
    team = stage.team(f"{one.addresses[1]},{other.addresses[2]}", is_known=False)
    team.take("a")
    team.fails("a", "mixed", other.addresses[2])


@pytest.mark.full
def test_level_1(stage):
    """A cluster without leases serves by sessions, and refuses what they cannot do until the upgrade is finished.

    A library that polls has no sessions. It names the remedy, and works after the upgrade.
    """
    nodes = stage.nodes
    nodes.restore(RELEASED_BACKUP)
    nodes.allow()
    everybody = stage.team()
    team, pollers = everybody.by_protocol()
    pollers.take("a")
    pollers.fails("a", "refused", "upgrade")
    team.take("a")
    tokens = team.held("a")
    team.publish("a", "old")
    team.take("try", wait=0)
    team.fails("try", "busy")
    team.take("b")
    stage.queue_is(team, "a", "b")
    for tag, options in (("slots", {"slots": 2}), ("interval", {"interval": 60}), ("reader", {"options": "shared"}),
                         ("group", {"options": "also=@-other"}), ("preferred", {"options": "priority=1"})):
        team.take(tag, latch="@-new", **options)
        team.fails(tag, "refused")
    leader = stage.leader()
    nodes.kill(leader)
    team.renewed("a", LONG)
    nodes.start(leader)
    nodes.wait()
    for latch in team:
        nodes.latchctl("evict", latch, "a", "--force", "--yes")
    team.lost("a", "evicted")
    team.held("b", above=tokens)
    nodes.latchctl("upgrade", "--finish")
    # A library may remember for 5 s that there are no leases.
    for _ in range(2):
        team.renewed("b", LONG)
    everybody.take("now", latch="@-new", slots=2)
    everybody.held("now")
