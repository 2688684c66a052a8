"""The scenarios in which a renewal gets no answer in time, although the node is well."""
import collections
import contextlib
import socket
import threading
import time

from harness import PATIENCE, Relay, expect, until
from harness.scripted import Node, holding, wire

# The first renewal is due after 3 s. The rest is too short to wait for each silent connection in turn.
TTL = 9


def queue_waiters(node, team, ttl, then):
    """Queues `b` of each library, and returns their streams. `then` goes on with each."""
    def answer(request, context):
        streams.append(context)
        yield wire.AcquireResponse(state=wire.ACQUIRE_STATE_QUEUED, index=2)
        yield from then(context)

    streams, node.on_acquire = [], answer
    team.take("b", latch="@-busy", ttl=ttl)
    until("the waiters", PATIENCE, lambda: len(streams) >= len(team.runners))
    return streams


def slow_node(stage, ttl=15, delay=2.5):
    """Every answer takes longer than an attempt may, and a new connection takes two such round trips.

    The renewals still count. So a waiter whose connection breaks must get its grant, and its release must arrive.
    """
    def grant_slowly(request, context):
        time.sleep(delay)
        return [holding(3)]

    node = Node()
    stage.stack.callback(node.server.stop, 0)
    node.on_beat = lambda request: time.sleep(delay)
    relay = Relay([int(node.address.split(":")[1])])
    stage.stack.callback(relay.close)
    team = stage.team(relay.endpoints, is_known=False)
    team.take("a", ttl=ttl)
    team.held("a")
    streams = queue_waiters(node, team, ttl, node.stay)
    team.renewed("a", ttl)
    node.on_acquire, relay.handshake = grant_slowly, 2 * delay
    for port in [int(stream.peer().rpartition(":")[2]) for stream in streams if stream.is_active()]:
        with contextlib.suppress(OSError):
            relay.by_port[port].shutdown(socket.SHUT_RDWR)
    team.held("b")
    team.release("b")
    until("the releases", PATIENCE, lambda: len(node.seen["release"]) >= len(team.runners))


def late_answer(stage, has_leases=True):
    """The first renewal is answered after the library has sent it again, and no other one is. It counts.

    It keeps the place of a waiter too, so the waiter must keep its stream: the next one would be as slow.
    """
    def answer(request):
        owner = request.leases[0].lease_id if request.leases else request.sessions[0].id
        with lock:
            is_first, repeated = owner not in repetitions, repetitions[owner]
        if is_first:
            return repeated.wait(PATIENCE)
        repeated.set()
        return False

    def is_renewed():
        asked = time.monotonic()
        return all(asked + int(words[0]) / 1000 > first[latch] for latch, words in team.check("a", "valid").items())

    node, lock, repetitions = Node(), threading.Lock(), collections.defaultdict(threading.Event)
    stage.stack.callback(node.server.stop, 0)
    node.has_leases, node.on_beat = has_leases, answer
    team = stage.team(node.address, is_known=False)
    team.take("a", ttl=TTL)
    team.held("a")
    streams = queue_waiters(node, team, TTL, node.stay) if has_leases else []
    # No first deadline is as late as this.
    first = {latch: runner.heard_at["a"] + TTL for latch, runner in team.runners.items()}
    until("the effect of the late answer", PATIENCE, is_renewed)
    expect("no waiter has left its stream", all(stream.is_active() for stream in streams))
    expect("no waiter has asked again", len(streams) <= len(team.runners))


def late_answer_for_a_session(stage):
    late_answer(stage, has_leases=False)


def forgotten_connections(stage, outage=0, ttl=TTL):
    """The connections to all four addresses fall silent, but new ones work. That costs no latch."""
    node = Node()
    stage.stack.callback(node.server.stop, 0)
    relay = Relay([int(node.address.split(":")[1])] * 4)
    stage.stack.callback(relay.close)
    team = stage.team(relay.endpoints, is_known=False)
    if outage:
        relay.answers.clear()
        team.take("early")
        threading.Timer(outage, relay.heal).start()
        team.held("early")
        team.release("early")
    team.take("a", ttl=ttl)
    team.held("a")
    relay.forget()
    team.renewed("a", ttl)
    team.release("a")


def forgotten_after_an_outage(stage):
    """The connections were made during an outage. Its length must not count as the network's round trip."""
    forgotten_connections(stage, outage=1.7, ttl=5)
