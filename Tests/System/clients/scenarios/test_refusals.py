"""The scenarios in which all libraries must treat a refusal alike. Docs/Reference/Calls.md has the reasons."""
import itertools
import pathlib
import threading

import grpc
import pytest
from harness import PATIENCE, expect, until
from harness.scripted import holding, refuse, wire
from harness.team import Team
from latchd.v1 import latch_pb2_grpc

# No renewal is due within a scenario.
TTL = 600
# The status of each reason. `later` stands for the reasons of a later version, which only their status explains.
STATUS = {
    "invalid": "INVALID_ARGUMENT", "denied": "PERMISSION_DENIED", "no-leader": "UNAVAILABLE",
    "outcome-unknown": "UNAVAILABLE", "later-outage": "UNAVAILABLE", "overloaded": "RESOURCE_EXHAUSTED",
    "limit": "RESOURCE_EXHAUSTED", "no-such-latch": "NOT_FOUND", "no-such-participant": "NOT_FOUND",
} | dict.fromkeys(("unknown-session", "token-moved", "already-acknowledged", "gap", "other-cluster", "rules-moved",
                   "upgrade-needed", "slots-mismatch", "later"), "FAILED_PRECONDITION")
REPEATED = ("no-leader", "outcome-unknown", "overloaded", "other-cluster", "later-outage")
# The kind of the caller's error.
FINAL = {"invalid": "invalid", "denied": "denied", "limit": "unavailable"} | dict.fromkeys(
    ("already-acknowledged", "gap", "no-such-latch", "no-such-participant", "rules-moved", "upgrade-needed",
     "slots-mismatch", "later"), "refused")


def refuse_with(reason, context):
    refuse(context, grpc.StatusCode[STATUS[reason]], reason, f"because-{reason}")


class Script:
    """Answers the calls for a latch `NAME/STEP,STEP…` with one step after the other, and repeats the last one."""

    def __init__(self, node, team):
        self.node, self.team, self.numbers = node, team, itertools.count()
        node.on_acquire = self.answer

    def calls(self, name):
        return [(one.lease_id, one.request_id) for one in self.node.seen["acquire"] if one.latch.name == name]

    def answer(self, request, context):
        steps = request.latch.name.split("/")[1].split(",")
        step = steps[min(len(self.calls(request.latch.name)), len(steps)) - 1]
        if step == "queued":
            yield wire.AcquireResponse(state=wire.ACQUIRE_STATE_QUEUED, session_id=1, position=1, index=1)
            step = "no-leader"
        if step != "held":
            refuse_with(step, context)
        yield holding(5)

    def play(self, steps, error=None, is_election=False):
        """Requires a grant, or that error with the message of the last refusal. Returns the calls of each library."""
        tag = f"t{next(self.numbers)}-{steps}"
        name = f"-{tag}/{steps}"
        if is_election:
            self.team.send(f"elect {tag} @{name} {TTL * 1000}")
        else:
            self.team.take(tag, latch="@" + name, ttl=TTL, wait=PATIENCE)
        if error:
            self.team.fails(tag, error, "because-" + steps.removesuffix(",held").split(",")[-1])
        else:
            self.team.held(tag)
            self.team.release(tag)
        return {latch: self.calls(latch + name) for latch in self.team}


def test_refusals(stage):
    """A call repeats its request only if that can help. An election outlasts a limit."""
    node = stage.scripted_node()
    team = stage.team(node.address_for, is_known=False)
    script = Script(node, team)

    # A library that polls sends a copy beside a late call. Only a quiet machine shows that it sends no other.
    racers = {} if stage.is_timed else team.by_protocol()[1].runners

    def check(what, calls, count, different):
        for latch, own in calls.items():
            sent = min(len(own), count) if latch in racers else len(own)
            expect(f"{latch}: {what}, but the calls are {own}", (sent, len(set(own))) == (count, different))

    for reason, kind in FINAL.items():
        check(f"{reason} is final", script.play(f"{reason},held", kind), 1, 1)
    for reason in REPEATED:
        check(f"{reason} is repeated with the same id", script.play(f"{reason},held"), 2, 1)
    check("a new lease follows the end of one", script.play("unknown-session,held"), 2, 2)
    check("a waiter keeps its place", script.play("queued,later,limit,held"), 4, 1)
    script.play("queued,denied", "denied")
    check("an election tries again with a new id", script.play("limit,held", is_election=True), 2, 2)
    for reason in ("invalid", "slots-mismatch"):
        check(f"{reason} ends an election", script.play(f"{reason},held", FINAL[reason], is_election=True), 1, 1)

    node.on_observe = lambda _, context: refuse_with("denied", context)
    team.send("observe eye @")
    team.fails("eye", "denied", "because-denied")

    node.on_publish = lambda _, context: refuse_with("token-moved", context)
    team.take("former", latch="@/held", ttl=TTL)
    team.held("former")
    team.send("publish former value")
    for runner in team.runners.values():
        # A library may end the grant at once.
        while (words := runner.next("former"))[0] == "lost":
            pass
        expect(f"{runner.name}: a moved token is a loss, not {words}", words[:2] == ["error", "lost"])

    node.seen["grant"].clear()
    node.on_grant = lambda context: refuse_with("limit", context)
    team.take("lease", ttl=TTL + 1, wait=PATIENCE)
    team.fails("lease", "unavailable", "because-limit")
    asked = [fields for fields in node.seen["grant"] if not (racers and "latchd-identity" in fields)]
    expect("each library asked for one lease", len(asked) == len(team.runners) - len(racers))


@pytest.mark.full
def test_full_latch(stage):
    """A real queue is full. A call ends at once and names the limit, and a later one gets a place."""
    places, nodes = 16_384, stage.nodes
    files = (pathlib.Path(nodes.tls, name).read_bytes() for name in ("ca.crt", "tls.key", "tls.crt"))
    with grpc.secure_channel(nodes.addresses[stage.leader()], grpc.ssl_channel_credentials(*files)) as channel:
        service = latch_pb2_grpc.LatchServiceStub(channel)
        lease = service.GrantLease(wire.GrantLeaseRequest(ttl_ms=3_600_000), timeout=PATIENCE).lease_id
        for first in range(1, places, 64):
            calls = [service.Acquire(wire.AcquireRequest(
                lease_id=lease, request_id=number, latch={"namespace": "default", "name": "full"}, participant="p"),
                timeout=PATIENCE) for number in range(first, first + 64)]
            for call in calls:
                next(call)
                call.cancel()
        team = stage.team()
        team.take("late", latch="full", wait=PATIENCE)
        team.fails("late", "unavailable", f"the latch has {places}")
        service.RevokeLease(wire.RevokeLeaseRequest(lease_id=lease), timeout=PATIENCE)
    team.take("later", latch="full", slots=len(team.runners))
    team.held("later")


@pytest.mark.full
def test_mixture_is_over(stage):
    """A call begins after the end of a mixture, while an older comparison of the endpoints waits for a silent one."""
    def play_with(name, command):
        def status(context):
            # Only its first answer has another log.
            other.life = 1 if has_differed.is_set() else 2
            has_differed.set()

        def identify(request, call):
            if request.identity and not has_differed.is_set():
                has_differed.set()
                refuse(call, grpc.StatusCode.FAILED_PRECONDITION, "other-cluster")
            return wire.IdentifyResponse(identity=one.name, cluster=one.name)

        one, other, silent = nodes = [stage.scripted_node() for _ in range(3)]
        has_differed = threading.Event()
        other.on_status, one.Identify, other.Identify = status, identify, identify
        silent.on_status, silent.Identify = silent.stay, lambda _, call: call.hold(PATIENCE)
        team = Team({name: command}, stage.name, ",".join(node.address_for(name) for node in nodes), None)
        stage.teams.append(team)
        team.take("early", latch="@-early")
        until("an answer that differs", PATIENCE, has_differed.is_set)
        # Calls with one TTL also share their request for a lease.
        team.take("late")
        team.take("apart", latch="@-apart", ttl=TTL)
        team.held("late")
        team.held("apart")

    for runner in stage.commands.items():
        play_with(*runner)
