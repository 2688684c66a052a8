"""The scenarios for readers, groups, priorities and drains."""
import contextlib
import json
import pathlib

import grpc
import pytest
from harness import PATIENCE, expect
from harness.relay import Relay
from harness.scripted import holding, refuse, wire
from latchd.v1 import latch_pb2_grpc

# Neither a renewal nor an expiry comes within a scenario, so only the watch and a release can explain an event.
TTL = 600


@contextlib.contextmanager
def operator(stage):
    """Yields a function that asks a holder to drain. `latchctl` would wait for the result."""
    nodes = stage.nodes
    files = (pathlib.Path(nodes.folder, "admin", name).read_bytes() for name in ("ca.crt", "tls.key", "tls.crt"))
    with grpc.secure_channel(nodes.addresses[stage.leader()], grpc.ssl_channel_credentials(*files)) as channel:
        def drain(tokens, milliseconds, to=""):
            for latch, token in tokens.items():
                latch_pb2_grpc.LatchServiceStub(channel).Drain(wire.DrainRequest(
                    latch={"namespace": "default", "name": latch}, fencing_token=token, to=to, evict=not to,
                    drain_ms=milliseconds), timeout=PATIENCE)

        yield drain


@pytest.mark.full
def test_readers(stage):
    """Readers hold together, a writer alone, and no reader passes a waiting writer."""
    team = stage.team()
    for tag in ("a", "b"):
        team.take(tag, options="shared")
        tokens = team.held(tag)
    team.take("writer")
    stage.queue_is(team, "a", "b", "writer")
    team.take("try", wait=0, options="shared")
    team.fails("try", "busy")
    team.send("elect c @ 30000 shared")
    team.release("a")
    stage.queue_is(team, "b", "writer", "c")
    team.quiet("writer")
    team.release("b")
    tokens = team.held("writer", above=tokens)
    team.quiet("c")
    team.release("writer")
    team.held("c", above=tokens)
    for number, options in enumerate(("shared priority=1", "shared preempt=1000", "also=@", "preempt=0")):
        team.take(f"wrong{number}", options=options)
        team.fails(f"wrong{number}", "invalid")


@pytest.mark.full
def test_groups(stage):
    """A group gets all latches or none, each with its token. The loss of one ends all."""
    team = stage.team()
    team.take("one", latch="@-2")
    single = team.held("one")
    for tag, wait in (("try", 0), ("short", 0.2)):
        team.take(tag, wait=wait, options="also=@-2")
        team.fails(tag, "busy")
    team.take("a", ttl=TTL, options="also=@-2")
    stage.queue_is(team, "a")
    team.take("b", latch="@-2", wait=PATIENCE, options="also=@")
    stage.queue_is(team, "a", "b")
    team.quiet("a")
    team.release("one")
    for latch, words in team.expect("a", "held").items():
        shown = [json.loads(stage.nodes.latchctl("get", name, "--json")) for name in (latch, f"{latch}-2")]
        expect(f"{latch}: {words} has the tokens of {shown}", words[::2] == [str(one["fencing_token"]) for one in shown])
        stage.nodes.latchctl("evict", f"{latch}-2", "a", "--force", "--yes")
    team.lost("a", "evicted")
    team.release("a")
    team.held("b", above=single)
    team.finish()
    stage.queue_is([latch + end for latch in team for end in ("", "-2")])


@pytest.mark.usefixtures("plain")
def test_preferred_leader(stage):
    """A waiter of higher priority goes first. If it preempts, an election steps down and queues again."""
    team = stage.team()
    team.send(f"elect low @ {TTL * 1000} priority=-1")
    tokens = team.held("low")
    team.take("plain")
    stage.queue_is(team, "low", "plain")
    team.take("high", options=f"priority=5 preempt={TTL * 1000}")
    team.expect("low", "draining")
    tokens = team.held("high", above=tokens)
    team.check("low", "invalid")
    stage.queue_is(team, "high", "plain", "low")
    team.release("high")
    tokens = team.held("plain", above=tokens)
    team.release("plain")
    team.held("low", above=tokens)


@pytest.mark.full
def test_drained_hand_over(stage):
    """A plain grant shows the signal and stays valid. Its release passes the latch to the named successor."""
    team = stage.team()
    team.take("a", ttl=TTL, options="also=@-2")
    tokens = team.held("a")
    for queue in (("a", "b"), ("a", "b", "c")):
        team.take(queue[-1])
        stage.queue_is(team, *queue)
    with operator(stage) as drain:
        drain(tokens, TTL * 1000, to="c")
    team.expect("a", "draining")
    team.check("a", "valid")
    team.quiet("c")
    team.release("a")
    team.held("c", above=tokens)
    team.quiet("b")


@pytest.mark.full
def test_forced_drains(stage):
    """A holder with a priority that does not leave in time loses its grant, and learns why."""
    team = stage.team()
    team.take("a", ttl=TTL, options="priority=-1")
    tokens = team.held("a")
    team.take("high", ttl=TTL, options="priority=1 preempt=200")
    team.expect("a", "draining")
    team.lost("a", "preempted")
    team.release("a")
    tokens = team.held("high", above=tokens)
    with operator(stage) as drain:
        drain(tokens, TTL * 1000)
        team.expect("high", "draining")
        drain(tokens, 1)
    team.lost("high", "evicted")


@pytest.mark.full
def test_unseen_grant_is_preempted(stage):
    """A waiter gets the latch and loses it while it is cut off. Its release frees the latch long before the TTL."""
    relay = Relay(stage.nodes.client.values())
    stage.stack.callback(relay.close)
    team, far = stage.team(), stage.team(relay.endpoints)
    team.take("a", ttl=TTL)
    tokens = team.held("a")
    far.send(f"elect b @ {TTL * 1000} priority=-1")
    stage.queue_is(team, "a", "b")
    relay.cut()
    team.release("a")
    team.take("high", ttl=TTL, options="priority=1 preempt=1")
    stage.queue_is(team, "b", "high")
    # Drains run out in the order of their deadlines, so a later one shows that this one is over.
    team.take("witness", latch="@-2", ttl=TTL, options="priority=-1")
    team.held("witness")
    team.take("rival", latch="@-2", ttl=TTL, options="priority=1 preempt=200")
    team.expect("witness", "draining")
    team.lost("witness", "preempted")
    relay.heal()
    tokens = team.held("high", above=tokens)
    team.release("high")
    far.held("b", above=tokens)


@pytest.mark.full
def test_asked_holder(stage):
    """A preemptor asks a plain holder, and waits for its release, long after the time to drain."""
    team, ttl = stage.team(), 6
    team.take("a", ttl=ttl)
    tokens = team.held("a")
    team.take("high", options="priority=1 preempt=1")
    team.expect("a", "draining")
    for _ in range(4):
        team.renewed("a", ttl)
    team.quiet("high")
    team.release("a")
    team.held("high", above=tokens)
    team.release("high")
    team.send(f"elect b @ {TTL * 1000}")
    tokens = team.held("b")
    team.take("higher", options=f"priority=1 preempt={TTL * 1000}")
    team.expect("b", "draining")
    team.held("higher", above=tokens)


@pytest.mark.full
def test_refused_preemption(stage):
    """No preemptor asks a holder that refuses, with or without a priority. An operator still does."""
    team, ttl = stage.team(), 6
    for tag, options in (("plain", "no-preempt"), ("low", "no-preempt priority=-1")):
        team.take(tag, ttl=ttl, options=options)
        tokens, high = team.held(tag), f"above-{tag}"
        team.take(high, options="priority=1 preempt=1")
        stage.queue_is(team, tag, high)
        team.renewed(tag, ttl)
        team.quiet(high)
        with operator(stage) as drain:
            drain(tokens, TTL * 1000, to=high)
        team.expect(tag, "draining")
        team.release(tag)
        team.held(high, above=tokens)
        team.release(high)


def test_modes_at_old_nodes(stage):
    """An old node, an old cluster version and an answer without all grants never give a plain lock."""
    node = stage.scripted_node()
    node.has_connect = False
    team = stage.team(node.address_for, is_known=False)
    for number, options in enumerate(("shared", "priority=1", "preempt=1000", "also=@-2")):
        team.take(f"old{number}", ttl=TTL, options=options)
        for some, need in zip(team.by_protocol(), ("cluster version 3", "0.4")):
            some.fails(f"old{number}", "refused", need)
    node.has_connect = True
    node.on_mode = lambda _, context: refuse(context, grpc.StatusCode.FAILED_PRECONDITION, "upgrade-needed", "finish-it")
    team.send(f"elect election @ {TTL * 1000} priority=1")
    team.fails("election", "refused", "finish-it")

    answered = set()

    def answer_in_part(request, _):
        whole = holding(7)
        whole.grants.extend(wire.GroupGrant(fencing_token=token) for token in (7, 8))
        is_repeated = request.latch.name in answered
        answered.add(request.latch.name)
        yield whole if is_repeated else holding(5)

    node.on_mode = answer_in_part
    team.take("group", ttl=TTL, options="also=@-2")
    team.expect("group", "held", "7", "0", "8", "0")
    expect("no library fell back to Acquire", not node.seen["acquire"])
    team.take("plain", latch="@-plain", ttl=TTL)
    team.held("plain")
    for one in node.seen["acquire"] + node.seen["mode"]:
        is_ranked = bool(one.priority or one.preempt_drain_ms)
        expect(f"an old node may preempt only a holder that names a priority: {one}", one.hears_drain == is_ranked)
