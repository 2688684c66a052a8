"""Many clients on a cluster that is healthy, paused, slow and overloaded. The nodes count what they get."""
import contextlib
import json
import math
import os
import subprocess
import time
from pathlib import Path

import pytest
from harness import PATIENCE, expect, until
from harness.servers import CLIENT_PORT
from harness.team import POLLERS

from .checks import expect_health, judge, start, verdict
from .jobs import Job
from .packages import FLOOD, install_flood
from .stage import LIBRARIES, RENEWAL

CLIENTS = 1000
# The length of a phase, in periods of renewal.
PERIODS = 6
# The clients that arrive in one period. The next ones wait until these hold.
ARRIVALS = 100
# Java compares its endpoints after so many seconds. A client that has lost a race at the start returns to the leader in
# the first comparison, and dials it in the second.
COMPARISON = 25
# More clients would wait for each other in one interpreter of Python.
IN_A_PROCESS = 50
# The shares of the crowd. One core stands for a thousand machines, and Go needs the least of it for a connection.
SHARES = {"go": 7}
# The weight of a process follows what its clients need.
NICENESS = {"go": 13, "swift": 11, "java": 9, "python": 9}


@contextlib.contextmanager
def healthy(stage, seconds):
    yield


@contextlib.contextmanager
def paused(stage, seconds):
    """All nodes stand still until each client has a late renewal. The handshakes must not starve the clients."""
    for node in stage.nodes.ids:
        stage.nodes.freeze(node)
    time.sleep(stage.ttl / 3)
    for node in stage.nodes.ids:
        stage.nodes.thaw(node)
    yield


@contextlib.contextmanager
def slow(stage, seconds):
    """Each sync alone takes longer than a client waits before its second try."""
    for machine in stage.nodes.machines.values():
        machine.delay_syncs(stage.ttl * 0.06)
    yield
    for machine in stage.nodes.machines.values():
        expect(f"the disk of {machine.address} was slow", machine.delayed_syncs() >= PERIODS)
        machine.mend_disk()


@contextlib.contextmanager
def overloaded(stage, seconds):
    """The benchmark's flood sends more than the nodes can do. It has no certificate."""
    stage.nodes.latchctl("access", "allow", "anonymous", "hold", "*", "--namespace", "bench")
    flood = stage.nodes.clients["flood"] = subprocess.Popen(
        [FLOOD, f"-endpoints={stage.nodes.endpoints}", "-connections=192", "-rate=1000000", "-ttl=1h",
         f"-duration={seconds}s", "flood"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
    expect("the flood begins", flood.stdout.readline())
    yield
    report = flood.stdout.readline()
    stage.tell("flood", report)
    expect(f"the nodes refuse a part of the flood: {report}", report and json.loads(report)["outcomes"].get("overloaded"))


# The most that a phase may bring for each renewal that is due: renewals in the log, and new streams or connections.
# A phase cuts a period in two at each end, and that explains the 5 %.
LIMITS = {healthy: (1.05, 0), paused: (2, 1), slow: (2, 1), overloaded: (2, 1)}


def counts(stage):
    """A node may merge two renewals of a lease. But each further try is a new stream or a call of Renew, so none is missed."""
    nodes = stage.nodes
    renewals, at = nodes.total([1], "latchd_renewals_total"), time.monotonic()
    streams = nodes.total(nodes.ids, f"latchd_grpc_open_calls{{{RENEWAL}", f"latchd_grpc_calls_total{{{RENEWAL}")
    calls = nodes.total(nodes.ids, 'latchd_grpc_calls_total{method="/latchd.v1.LatchService/Renew"')
    return at, renewals, streams, calls, sum(machine.packets("dials") for machine in nodes.machines.values())


def weigh(program):
    """Linux schedules a session as one autogroup. So many threads get no more of a core than one does."""
    def is_accepted():
        # Without privileges, the kernel takes ten changes a second.
        with contextlib.suppress(BlockingIOError):
            return Path(f"/proc/{program.processes[program.name].pid}/autogroup").write_text(str(niceness))

    # Without autogroups, the weights of `Stage.share` remain.
    with contextlib.suppress(FileNotFoundError, IndexError):
        niceness = min(int(Path("/proc/self/autogroup").read_text().split()[-1]) + NICENESS[program.kind], 19)
        until(f"the weight of {program.name}", PATIENCE, is_accepted)


@pytest.mark.full
@pytest.mark.isolated(before=install_flood)
@pytest.mark.parametrize("way", ["list", "dnat"])
def test_a_crowd_keeps_its_latches_and_adds_little_load(new_stage, way):
    # The nodes and the flood get one half of the cores, and the clients the other. Beside a busy node a client would starve.
    cores = sorted(os.sched_getaffinity(0))
    own = cores[:len(cores) // 2] or cores
    os.sched_setaffinity(0, cores[len(cores) // 2:])
    stage = new_stage(has_faulty_disks=True)
    stage.client_cores = ["taskset", "-c", ",".join(map(str, own))]
    stage.has_client_sessions = True
    period, failures = stage.period, []
    for machine in stage.nodes.machines.values():
        machine.set_rules("dials", f"""chain in {{
            type filter hook input priority 0; ip saddr != 10.0.0.0/24 tcp dport {CLIENT_PORT} tcp flags == syn counter
        }}""")
    kinds = [kind for kind in LIBRARIES for _ in range(SHARES.get(kind, 1))]
    programs = stage.programs(way, kinds * math.ceil(CLIENTS / IN_A_PROCESS / len(kinds)), stage.nodes.ids)
    for program in programs:
        weigh(program)
    holders = [Job(programs[number % len(programs)], "holder") for number in range(CLIENTS)]
    for first in range(0, len(holders), ARRIVALS):
        start(stage, holders[first:first + ARRIVALS], period)
    # Each client has renewed, and has all its connections, before the count begins.
    time.sleep(2 * COMPARISON + period)
    expect_health(stage, holders)
    stage.begin("all hold")
    links_lost = stage.nodes.total(stage.nodes.ids, "latchd_peer_links_lost_total")
    for phase, (most_renewals, most_tries) in LIMITS.items():
        stage.tell("-", phase.__name__)
        with phase(stage, PERIODS * period):
            before = counts(stage)
            time.sleep(PERIODS * period)
            seconds, renewals, streams, calls, dials = (new - old for new, old in zip(counts(stage), before))
        due = round(len(holders) * seconds / period)
        # Each further call of a library that polls counts as a new stream.
        pollers = sum(job.program.kind in POLLERS for job in holders)
        calls_due = pollers * seconds / period
        streams += max(0, calls - math.ceil(LIMITS[healthy][0] * calls_due))
        if renewals > most_renewals * due or max(streams, dials) > most_tries * due:
            failures.append(f"the {phase.__name__} cluster gets too much: {due=} {renewals=} {streams=} {dials=}")
        if renewals < due / 2 or calls < calls_due / 2:
            failures.append(f"the {phase.__name__} cluster has counted too few renewals: {due=} {renewals=} {calls=}")
        # A loss may come late, and the clients forget the slow round trips.
        time.sleep(0 if phase in (healthy, paused) else stage.ttl)
        stage.phases.append([f"{way}, {phase.__name__}", due, renewals, streams, dials, sum(job.has_failed for job in holders)])
    if lost := stage.nodes.total(stage.nodes.ids, "latchd_peer_links_lost_total") - links_lost:
        failures.append(f"the nodes have lost {lost} links")
    stage.verdicts = [verdict(stage, "crowd", job, not job.has_failed) for job in holders]
    assert not failures
    judge(stage)
