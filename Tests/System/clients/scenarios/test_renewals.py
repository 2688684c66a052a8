"""The scenarios in which a renewal gets no answer in time, although the cluster is well."""
import collections
import contextlib
import functools
import math
import socket
import threading
import time

import grpc
import pytest
from harness import PATIENCE, Relay, expect, until
from harness.scripted import holding, wire
from harness.scripted_http import Call
from harness.team import POLLERS

# The first renewal is due after 3 s. The rest is too short to wait for each silent connection in turn.
TTL = 9


class Balancer(Relay):
    """A dead connection swallows its data, and stays open until the client closes it."""

    def __init__(self, ports):
        self.lock, self.dead, self.dead_addresses, self.dials = threading.Lock(), set(), set(), 0
        # So many of the next connections are dead, and so many addresses die at their next request.
        self.unlucky = self.doomed_addresses = 0
        super().__init__(ports)

    def gates(self, near, port):
        address = near.getsockname()
        with self.lock:
            self.dials += 1
            if self.unlucky:
                self.unlucky -= 1
                self.dead.add(near)

        def is_alive():
            return near not in self.dead and address not in self.dead_addresses

        def takes_request():
            with self.lock:
                if len(self.dead_addresses) < self.doomed_addresses:
                    self.dead_addresses.add(address)
            return is_alive()

        return takes_request, is_alive

    def copy(self, source, sink, gate):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                if gate():
                    sink.sendall(data)
        with contextlib.suppress(OSError):
            if sink not in self.dead:
                sink.shutdown(socket.SHUT_RDWR)

    def die(self, unlucky):
        with self.lock:
            self.dead |= self.sockets.copy()
            self.unlucky, self.dials = unlucky, 0


def port_of(address):
    return int(address.rpartition(":")[2])


def team_behind(stage, balancers, tls):
    """Each library has a balancer of its own, so that each meets the same faults."""
    for balancer in balancers.values():
        stage.stack.callback(balancer.close)
    return stage.team(lambda name: balancers[name].endpoints, is_known=bool(tls))


def relayed_team(stage, node, count):
    """Returns a team and its relay, which has so many addresses for each library."""
    relay = Relay([port_of(node.address_for(name)) for name in stage.commands for _ in range(count)])
    stage.stack.callback(relay.close)
    addresses = iter(relay.endpoints.split(","))
    return stage.team(lambda _: ",".join(next(addresses) for _ in range(count)), is_known=False), relay


def balanced_team(stage, unlucky=0):
    balancers = {name: Balancer([port_of(stage.nodes.addresses[1])]) for name in stage.commands}
    for balancer in balancers.values():
        balancer.die(unlucky)
    return team_behind(stage, balancers, stage.nodes.tls), balancers


def scripted_members(stage, count):
    """Each library gets a scripted node, whose members are so many ports of a balancer."""
    nodes = {name: stage.scripted_node() for name in stage.commands}
    balancers = {name: Balancer([port_of(node.address_for(name))] * count) for name, node in nodes.items()}
    for name, node in nodes.items():
        node.members = balancers[name].endpoints.split(",")
    return nodes, balancers


def expect_dials(stage, balancers, most):
    """A stall of the machine makes a renewal late too, so only a quiet one shows the count."""
    dials = {name: balancer.dials for name, balancer in balancers.items()}
    expect(f"at most {most} new connections: {dials}", not stage.is_timed or max(dials.values()) <= most)


def test_unlucky_balancer(stage):
    """The node behind one address dies, and the next connections go there too. All calls follow the one that works."""
    # The sixth connection comes too near the deadline for a busy machine.
    unlucky = 5 if stage.is_timed else 2
    owner, (team, balancers) = stage.team(), balanced_team(stage)
    owner.take("owner", latch="@-busy")
    tokens = owner.held("owner")
    team.take("a", ttl=TTL)
    team.held("a")
    team.take("b", latch="@-busy", ttl=TTL)
    stage.queue_is([f"{latch}-busy" for latch in team], "owner", "b")
    for balancer in balancers.values():
        balancer.die(unlucky)
    owner.release("owner")
    team.renewed("a", TTL)
    expect_dials(stage, balancers, unlucky + 4)
    for balancer in balancers.values():
        balancer.unlucky = math.inf
    if stage.is_timed:
        team.renewed("a", TTL)
        for runner in team.runners.values():
            expect(f"{runner.name}: the waiter has followed before the next renewal", not runner.events("b").empty())
    team.held("b", above=tokens)
    team.release("a")
    team.take("c", ttl=TTL)
    team.held("c")


@pytest.mark.full
def test_unlucky_new_client(stage):
    """One connection after the other would use up the time of the call."""
    team, balancers = balanced_team(stage, unlucky=6)
    team.take("a", wait=0)
    team.held("a")
    team.release("a")
    expect_dials(stage, balancers, 9)


@pytest.mark.full
def test_races_leave_no_connection(stage):
    team, balancers = balanced_team(stage)
    team.take("a", ttl=TTL)
    team.held("a")
    for _ in range(3):
        for balancer in balancers.values():
            balancer.die(unlucky=4)
        team.renewed("a", TTL)
    # The losers may answer for a TTL.
    for _ in range(4):
        team.renewed("a", TTL)
    for name, balancer in balancers.items():
        left = balancer.sockets.copy()
        expect(f"{name} keeps {len(left & balancer.dead)} dead connections", not left & balancer.dead)
        # Each of the three lanes has one. With HTTP/1.1, a periodic Identify that meets a PollLease needs another.
        most = 4 if name in POLLERS else 3
        expect(f"{name} keeps {len(left)} connections, and at most {most}", len(left) <= most)


@pytest.mark.full
def test_two_silent_of_five(stage):
    """Healthy members get no extra renewal. Then the first two that a library asks fall silent."""
    def pass_two(name, alone):
        node, balancer, began = nodes[name], balancers[name], time.monotonic()
        alone.take("a", ttl=TTL)
        alone.held("a")
        for _ in range(2):
            alone.renewed("a", TTL)
        beats = len(node.seen["beat"])
        expect(f"{name} has sent {beats} renewals, three in a TTL", beats <= (time.monotonic() - began) / TTL * 3)
        (before,) = alone.deadlines("a").values()
        balancer.doomed_addresses, balancer.dials = 2, 0
        alone.renewed("a", TTL)
        (after,) = alone.deadlines("a").values()
        moved = after - before
        expect(f"{name} asks the third node before jeopardy: {moved:.2f} s", moved < TTL * 3 / 5)
        alone.release("a")
        until(f"the release of {name}", PATIENCE, lambda: node.seen["release"])
        expect(f"{name} has met two silent nodes", len(balancer.dead_addresses) == 2)
        expect_dials(stage, {name: balancer}, 4)

    nodes, balancers = scripted_members(stage, 5)
    team = team_behind(stage, balancers, None)
    # A library that waits for a slower one would renew again meanwhile.
    team.each_alone(pass_two)


@pytest.mark.full
def test_slow_members(stage):
    """Two members overtake each other in turn. Each answers late, so neither needs a new connection."""
    def delay_first(name, _):
        if gate := gates.pop(name, None):
            gate.wait(PATIENCE)

    def overtake(name, alone):
        for _ in range(2):
            overtaken = gates[name] = threading.Event()
            alone.renewed("a", TTL)
            overtaken.set()
        # HTTP/1.1 carries one call at a time. So a library that polls connects its three lanes again after each move.
        expect_dials(stage, {name: balancers[name]}, 2 * 3 if name in POLLERS else 0)

    (nodes, balancers), gates = scripted_members(stage, 2), {}
    for name, node in nodes.items():
        node.on_beat = functools.partial(delay_first, name)
    team = team_behind(stage, balancers, None)
    team.take("a", ttl=TTL)
    team.held("a")
    team.renewed("a", TTL)
    for balancer in balancers.values():
        balancer.dials = 0
    # No library waits for another. It looks at its endpoints 5 s after the first move, and that needs connections.
    team.each_alone(overtake)


def queue_waiters(node, team, ttl, then):
    """Queues `b` of each library, and returns their streams. `then` goes on with each."""
    def answer(request, context):
        streams.append(context)
        latches.add(request.latch.name)
        yield wire.AcquireResponse(state=wire.ACQUIRE_STATE_QUEUED, index=2)
        yield from then(context)

    streams, latches, node.on_acquire = [], set(), answer
    team.take("b", latch="@-busy", ttl=ttl)
    until("the waiters", PATIENCE, lambda: len(latches) == len(team.runners))
    return streams


@pytest.mark.full
def test_slow_node(stage):
    """Every answer takes longer than an attempt may, and a new connection takes two such round trips.

    The renewals still count. So a waiter whose connection breaks must get its grant, and its release must arrive.
    """
    def grant_slowly(request, context):
        time.sleep(delay)
        return [holding(3)]

    node, ttl, delay = stage.scripted_node(), 15, 2.5
    node.on_beat = lambda request: time.sleep(delay)
    team, relay = relayed_team(stage, node, 1)
    team.take("a", ttl=ttl)
    team.held("a")
    streams = queue_waiters(node, team, ttl, node.stay)
    team.renewed("a", ttl)
    node.on_acquire, relay.handshake = grant_slowly, 2 * delay
    for port in [port_of(stream.peer()) for stream in streams if stream.is_active()]:
        with contextlib.suppress(OSError):
            relay.by_port[port].shutdown(socket.SHUT_RDWR)
    team.held("b")
    team.release("b")
    until("the releases", PATIENCE, lambda: len(node.seen["release"]) >= len(team.runners))


@pytest.mark.full
def test_slow_writes(stage):
    """Renewals are fast. A write is answered only after the library has sent it again, and no repetition is."""
    def delay(node, kind, context):
        count, first = len(node.seen[kind]), firsts.setdefault((node, kind), context)
        arrivals.setdefault(node, time.monotonic())
        if first is context:
            until("a repetition", PATIENCE, lambda: len(node.seen[kind]) > count)
        else:
            node.stay(context)
        return [holding(3)]

    nodes, firsts, arrivals = {name: stage.scripted_node() for name in stage.commands}, {}, {}
    for node in nodes.values():
        node.on_grant, node.on_release = (functools.partial(delay, node, kind) for kind in ("grant", "release"))
        node.on_acquire = lambda _, context, node=node: delay(node, "acquire", context)
    team = stage.team(lambda name: nodes[name].address_for(name), is_known=False)
    # No renewal moves this deadline.
    team.take("a", ttl=600)
    team.held("a")
    for name, node in nodes.items():
        waited = time.monotonic() - arrivals[node]
        (words,) = team.only(name).check("a", "valid").values()
        life = waited + int(words[0]) / 1000
        # Clients round to milliseconds.
        expect(f"the deadline of {name} counts from the first GrantLease: {life}", life <= 600.005)
    team.release("a")
    for node in nodes.values():
        node.on_grant, node.on_acquire = lambda _: None, lambda *_: [holding(4)]
    team.take("b", ttl=TTL)
    team.held("b")
    for _ in range(2):
        team.renewed("b", TTL)
    for name, node in nodes.items():
        expect(f"{name} has taken the late answer to its Release: {node.seen['release']}", len(node.seen["release"]) <= 3)
        node.on_release = lambda _: None


@pytest.mark.parametrize("has_leases", [True, pytest.param(False, marks=pytest.mark.full)], ids=["lease", "session"])
def test_late_answer(stage, has_leases):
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
        return all(deadline > first[latch] for latch, deadline in team.deadlines("a").items())

    node, lock, repetitions = stage.scripted_node(), threading.Lock(), collections.defaultdict(threading.Event)
    node.has_leases, node.on_beat = has_leases, answer
    team = stage.team(node.address_for, is_known=False)
    if not has_leases:
        # A library that polls has no sessions.
        team, pollers = team.by_protocol()
        pollers.take("a", ttl=TTL)
        pollers.fails("a", "refused")
    # A grant gets only one renewal here, so it could end while another worker still starts.
    team.take("ready", ttl=3600)
    team.held("ready")
    team.release("ready")
    team.take("a", ttl=TTL)
    team.held("a")
    streams = queue_waiters(node, team, TTL, node.stay) if has_leases else []
    # No first deadline is as late as this.
    first = {latch: runner.heard_at["a"] + TTL for latch, runner in team.runners.items()}
    until("the effect of the late answer", PATIENCE, is_renewed)
    if not stage.is_timed:
        # A short stall of the machine makes a poll late, and it is then sent again.
        team, streams = team.by_protocol()[0], [one for one in streams if not isinstance(one, Call)]
    expect("no waiter has left its stream", all(stream.is_active() for stream in streams))
    expect("no waiter has asked again", len(streams) <= len(team.runners))


@pytest.mark.parametrize(("outage", "ttl"), [(0, TTL), (1.7, 5)], ids=["plain", "after_an_outage"])
@pytest.mark.full
def test_forgotten_connections(stage, outage, ttl):
    """The connections to all four addresses fall silent, but new ones work. That costs no latch."""
    team, relay = relayed_team(stage, stage.scripted_node(), 4)
    if outage:
        # Its length must not count as the network's round trip.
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


def proxied_team(stage):
    """Each library holds `a`, and has renewed it. Also returns the streams of the renewals."""
    node, streams = stage.scripted_node(), []
    node.on_stream = streams.append
    team = stage.team(node.address_for, is_known=False)
    team.take("a", ttl=TTL)
    team.held("a")
    team.renewed("a", TTL)
    return node, team, streams


@pytest.mark.full
def test_jeopardy_in_a_full_proxy(stage):
    """The node cannot renew for a moment, and only the open streams still reach it.

    A library that polls has no stream to keep its place in a proxy. So it meets only the node's refusals.
    """
    def refuse(context):
        context.abort(grpc.StatusCode.UNAVAILABLE, "full")

    node, team, _ = proxied_team(stage)
    node.on_stream, node.news = refuse, {"state": wire.SESSION_STATE_JEOPARDY}
    node.seen["beat"].clear()

    def is_repeated():
        counts = collections.Counter(beat.leases[0].lease_id for beat in list(node.seen["beat"]))
        return sum(count > 1 for count in counts.values()) == len(team.runners)

    until("a second try in each open stream", PATIENCE, is_repeated)
    node.news = {}
    team.renewed("a", TTL)


@pytest.mark.full
def test_idle_stream_ends(stage):
    """A proxy ends the stream, or the idle connections, between two renewals. That moves no waiter."""
    node, team, streams = proxied_team(stage)
    waiters = queue_waiters(node, team, TTL, node.stay)
    team.renewed("a", TTL)
    for stream in streams.copy():
        stream.cancel()
    node.end_idle_connections()
    for _ in range(2):
        team.renewed("a", TTL)
    expect("no waiter has left its stream", all(waiter.is_active() for waiter in waiters))


@pytest.mark.full
def test_hung_disk_behind_a_balancer(stage):
    """The first connection of each request leads to a node that refuses as overloaded."""
    def answer(request, context):
        if hung.setdefault(request.latch.name, context.peer()) == context.peer():
            context.set_trailing_metadata([("latchd-reason", "overloaded")])
            context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "the disk of this node does not answer")
        return [holding(3)]

    node, hung = stage.scripted_node(), {}
    node.on_acquire = answer
    team = stage.team(node.address_for, is_known=False)
    team.take("a", ttl=600, wait=0)
    team.held("a")
