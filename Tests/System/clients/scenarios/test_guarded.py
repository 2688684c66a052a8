"""Scenarios about `latchctl guard`, and about what a library tells it."""
import contextlib
import json
import os
import pathlib
import signal
import socket
import tempfile
import threading

import grpc
import pytest
from harness import PATIENCE, expect, until
from harness.scripted import holding, refuse, wire
from harness.scripted_http import Node

# No wait of a test outlasts this TTL.
HOUR = 3600


class TicketNode(Node):
    revokes = True

    def GrantLease(self, request, context):
        answer = super().GrantLease(request, context)
        answer.ticket = f"test.{answer.lease_id}"
        return answer

    def RevokeLease(self, request, context):
        answer = super().RevokeLease(request, context)
        if not self.revokes:
            refuse(context, grpc.StatusCode.PERMISSION_DENIED, "denied")
        return answer


class Scene:
    """A team with a scripted node. The guard's socket exists after `listen`, and accepts only within `said`."""

    def __init__(self, stage):
        self.path = f"{stage.stack.enter_context(tempfile.TemporaryDirectory())}/guard"
        self.socket = stage.stack.enter_context(socket.socket(socket.AF_UNIX))
        self.node = stage.stack.enter_context(contextlib.closing(TicketNode()))
        prefix = ["env", f"LATCHD_GUARD={self.path}", "WORKER_CLOSES_PATIENTLY=1"]
        self.team = stage.team(self.node.address_for, is_known=False, prefix=prefix)
        self.lines = []

    def listen(self, backlog=100):
        self.socket.bind(self.path)
        self.socket.listen(backlog)
        self.socket.setblocking(False)

    def said(self, runner):
        """All lines so far that name this process, without its id."""
        with contextlib.suppress(BlockingIOError):
            while True:
                with self.socket.accept()[0] as connection, connection.makefile() as text:
                    connection.settimeout(PATIENCE)
                    self.lines.append(text.readline().split(" ", 1))
        return [rest for pid, rest in self.lines if int(pid) == runner.process.pid]

    def has_said(self, team, *suffixes):
        """Requires these lines about the lease of each library, and no others."""
        tickets = {one.latch.name: f"test.{one.lease_id}" for one in self.node.seen["acquire"]}
        for latch, runner in team.runners.items():
            said, wanted = self.said(runner), [f"{tickets[latch]}{suffix}\n" for suffix in suffixes]
            expect(f"{runner.name} tells the guard {wanted}, not {said}", said == wanted)


def take_and_release(team, tag, ttl):
    team.take(tag, ttl=ttl)
    team.held(tag)
    team.release(tag)


def test_guarded_crash(stage):
    """A killed program loses its grant and its place in a queue long before its TTL, and the history says why."""
    folder = pathlib.Path(stage.stack.enter_context(tempfile.TemporaryDirectory()))
    old = stage.team(prefix=[
        f"{stage.nodes.programs}/latchctl", "guard", "--", "sh", "-c", ': > "$0/$$"; exec "$@"', str(folder)])
    for runner in old.runners.values():
        # After a failure, a worker may outlive its guard.
        stage.stack.callback(runner.process.stdin.close)
    new, others = stage.team(), [f"{latch}-other" for latch in old]
    old.take("holder", ttl=HOUR)
    new.take("bystander", latch="@-other")
    tokens = old.held("holder")
    new.held("bystander")
    # With another TTL it has a lease of its own.
    old.take("waiter", latch="@-other", ttl=HOUR - 1)
    new.take("successor")
    stage.queue_is(old, "holder", "successor")
    stage.queue_is(others, "bystander", "waiter")
    for file in folder.iterdir():
        os.kill(int(file.name), signal.SIGKILL)
    new.held("successor", above=tokens)
    stage.queue_is(others, "bystander")
    new.check("bystander", "valid")
    for latch, runner in old.runners.items():
        terms = json.loads(stage.nodes.latchctl("history", latch, "--json"))["terms"]
        expect(f"only the holder has crashed: {terms}", [one["holder"] for one in terms if one.get("crashed")] == ["holder"])
        until(f"a failure of the guard of {runner.name}", PATIENCE, runner.process.poll)
    stage.teams.remove(old)


def test_guard_hears(stage):
    """The guard knows of a lease by its first Acquire, and of its end after a clean close."""
    scene = Scene(stage)
    team, node = scene.team, scene.node
    scene.listen()
    may_hold = threading.Event()
    stage.stack.callback(may_hold.set)

    def queue(*_):
        yield wire.AcquireResponse(state=wire.ACQUIRE_STATE_QUEUED, index=1)
        may_hold.wait()
        yield holding(2)

    node.on_acquire = queue
    team.take("a", ttl=HOUR)
    until("each Acquire", PATIENCE, lambda: {one.latch.name for one in node.seen["acquire"]} == set(team))
    scene.has_said(team, "")
    may_hold.set()
    team.held("a")
    team.release("a")
    team.finish()
    scene.has_said(team, "", " ended")


def test_guard_is_deaf(stage):
    """A guard that is missing, stopped or killed changes nothing. Each TTL needs a new lease."""
    scene = Scene(stage)
    take_and_release(scene.team, "missing", HOUR - 2)
    scene.listen(backlog=0)
    with socket.socket(socket.AF_UNIX) as filler:
        filler.setblocking(False)
        filler.connect_ex(scene.path)
        take_and_release(scene.team, "stopped", HOUR - 1)
    scene.socket.close()
    take_and_release(scene.team, "killed", HOUR)


@pytest.mark.full
def test_guard_keeps_a_living_lease(stage):
    """A lease that the close could not revoke has not ended."""
    scene = Scene(stage)
    scene.listen()
    scene.node.revokes = False
    take_and_release(scene.team, "a", HOUR)
    scene.team.finish()
    used, refused = ({one.lease_id for one in scene.node.seen[call]} for call in ("acquire", "revoke"))
    expect(f"each library tries to revoke its lease: {refused} of {used}", refused == used)
    scene.has_said(scene.team, "")


@pytest.mark.full
def test_guard_forgets_an_expired_lease(stage):
    """A lease that the close could not revoke ends with its TTL."""
    scene = Scene(stage)
    scene.listen()
    scene.node.revokes = False
    team = scene.team.only("threads", "asyncio", "go", "java")
    take_and_release(team, "a", 3)

    def have_ended():
        # Java has no timer for this, and looks at each close.
        team.send("close closer")
        return all(scene.said(runner)[-1].endswith(" ended\n") for runner in team.runners.values())

    until("the end of each lease", PATIENCE, have_ended)
