"""The scenarios in which a renewal gets no answer in time, although the node is well."""
import collections
import threading
import time

from nodes import PATIENCE, until
from relay import Relay
from scripted import Node

# The first renewal is due after 3 s. The rest is too short to wait for each silent connection in turn.
TTL = 9


def late_answer(stage, has_leases=True):
    """The first renewal is answered after the library has sent it again, and no other one is. It counts."""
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
    # No first deadline is as late as this.
    first = {latch: runner.heard_at["a"] + TTL for latch, runner in team.runners.items()}
    until("the effect of the late answer", PATIENCE, is_renewed)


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
