"""All libraries go through each fault together. A scenario that passes leaves the cluster healthy for the next one."""
import contextlib
import os
import re
import shlex

import pytest
from harness import IS_LONG, PATIENCE, calm_nodes, expect, tools, until
from harness.scripted_http import Node
from harness.team import Team, commands


class Clusters(contextlib.ExitStack):
    """Each kind of cluster starts when a scenario first needs it."""

    def __init__(self, programs):
        super().__init__()
        self.programs, self.running = programs, {}

    def get(self, is_plain):
        if is_plain not in self.running:
            self.running[is_plain] = self.enter_context(calm_nodes(self.programs, not is_plain, 1 if is_plain else 3))
            self.callback(self.running.pop, is_plain)
        return self.running[is_plain]


class Stage:
    """The nodes, and the teams of one scenario. `is_timed` adds the checks that need a quiet machine."""

    def __init__(self, name, clusters, commands, stack, is_timed):
        self.name, self.clusters, self.commands, self.stack, self.is_timed = name, clusters, commands, stack, is_timed
        self.programs, self.teams, self.is_plain = clusters.programs, [], False

    @property
    def nodes(self):
        return self.clusters.get(self.is_plain)

    def team(self, endpoints=None, is_known=True, prefix=()):
        commands = {name: [*prefix, *command] for name, command in self.commands.items()}
        self.teams.append(Team(
            commands, self.name, endpoints or self.nodes.endpoints, self.nodes.tls if is_known else None))
        return self.teams[-1]

    def scripted_node(self):
        node = Node()
        self.stack.callback(node.close)
        return node

    def queue_is(self, latches, *names):
        for latch in latches:
            until(f"the queue {names} of {latch}", PATIENCE,
                  lambda latch=latch: self.nodes.participants(latch) == list(names))

    def is_in_time(self, late):
        """The histories prove when a library sets its timer. Only a quiet machine shows that the timer fires then."""
        expect(f"the loss is signalled by the deadline: {late}", not self.is_timed or max(late.values()) <= 0.25)

    def leader(self):
        return until("a leader", PATIENCE, self.nodes.leader)


@pytest.fixture(scope="package")
def workers(programs, pytestconfig):
    """The command line of each library. ../README.md explains LATCH_WORKERS."""
    words = shlex.split(os.environ.get("LATCH_WORKERS", "")) or ["threads", "asyncio", "go", "java", "swift"]
    if "java" in words:
        tools.java_worker()
    ours = commands(programs, tools.go_worker(*["-race"] * pytestconfig.option.full) if "go" in words else None)
    return {name: shlex.split(command) or ours[name] for name, _, command in (word.partition("=") for word in words)}


@pytest.fixture(scope="package")
def clusters(programs):
    with Clusters(programs) as shared:
        yield shared


@pytest.fixture
def stage(request, clusters, workers, stack):
    name = "-".join(re.findall(r"[a-z0-9]+", request.node.name.removeprefix("test_")))
    stage, failures = Stage(name, clusters, workers, stack, request.config.option.full), request.session.testsfailed
    yield stage
    for team in stage.teams:
        team.kill()
    if request.session.testsfailed > failures:
        # The fault may still be there.
        clusters.close()


@pytest.fixture
def plain(stage):
    """The short form gets a single node without TLS, which halves the cost of the workers."""
    stage.is_plain = not stage.is_timed and not IS_LONG


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    """The clean exit of its workers is a part of each scenario."""
    yield
    if "stage" in item.funcargs:
        for team in item.funcargs["stage"].teams:
            team.finish()
