"""Scenes in which the whole cluster is slow: its disks, or its network. The same code plays them on etcd."""
import base64
import contextlib
import http.client
import json
import math
import os
import signal
import statistics
import subprocess
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import PATIENCE, expect, until
from harness.asking import opener_with
from harness.network import must
from harness.relay import in_thread

from .checks import (
    allow,
    arrival,
    ending,
    expect_health,
    expect_nodes,
    judge,
    start,
    verdict,
)
from .faults import others
from .jobs import Job
from .packages import install_all

pytestmark = [pytest.mark.full, pytest.mark.isolated(before=install_all)]

# The seconds for which disks stand still, or packets are lost.
LENGTH = 30
LOST_PERCENT = 15
# The TTL of a lease that must outlast the scene.
LASTING = 3600


def holders_of(stage, programs, count):
    holders = [Job(one, "holder") for one in programs for _ in range(count)]
    start(stage, holders, stage.ttl / 3)
    expect_health(stage, holders)
    return holders


def line_up(stage, waiters):
    for job in waiters:
        job.take()
        until(f"{job.name} in line", PATIENCE,
              lambda job=job: expect_health(stage, [job]) or stage.queue_lengths(1, [job.latch]) == [2])


def kept(stage, holders):
    """No holder has heard of a loss, and the cluster still lists each."""
    lengths = stage.queue_lengths(stage.nodes.leader() or 1, [job.latch for job in holders])
    return [verdict(stage, "holders", job, length and not job.has_failed) for job, length in zip(holders, lengths)]


def figure(verdicts):
    return f"{sum(not one['is_good'] for one in verdicts)} of {len(verdicts)}"


@contextlib.contextmanager
def delayed(stage, nodes, seconds):
    machines = [stage.nodes.machines[node] for node in nodes]
    for machine in machines:
        machine.delay_syncs(seconds)
    yield
    for machine in machines:
        # etcd writes nothing for a renewal.
        expect(f"a sync of {machine.address} has waited", stage.is_etcd or machine.delayed_syncs())
        machine.mend_disk()


def syncs(stage, programs, seconds):
    """Holders keep their latches, and each grant and release succeeds with one call."""
    leavers = [Job(one, "leaver", has_own_client=False) for one in programs]
    waiters = [Job(job.program, "waiter", job.latch) for job in leavers]
    requests = [Job(one, "request", has_own_client=False) for one in programs] + [Job(one, "newcomer") for one in programs]
    start(stage, leavers, 0)
    line_up(stage, waiters)
    holders = holders_of(stage, programs, stage.holder_count)
    stage.begin(f"each sync takes {seconds} s")
    with delayed(stage, stage.nodes.ids, seconds):
        stage.spread([job.release for job in leavers] + [job.take for job in requests], stage.ttl / 2)
        time.sleep(stage.ttl + 5)
        allow(6 * seconds, lambda: all(job.has_answer for job in waiters + requests))
        held = kept(stage, holders)
        calls = [arrival(stage, "requests", job, job.seen["take"]) for job in requests]
        calls += [arrival(stage, "waiters", job, leaver.seen.get("release", stage.began)) for job, leaver in zip(waiters, leavers)]
        calls += [verdict(stage, "releases", job, "done" in job.seen and not job.has_failed and ending(stage, job, 1) == "closed")
                  for job in leavers]
    stage.verdicts = held + calls
    stage.figures = {f"syncs of {seconds} s: holders that lost": figure(held),
                     f"syncs of {seconds} s: grants and releases that failed": figure(calls)}


class Probe:
    """Asks for free latches in JSON, under a lease from before the fault. So no client's pauses count."""

    def __init__(self, stage):
        self.stage, self.is_etcd, self.count = stage, stage.is_etcd, 0
        self.lease = (self.post(1, "v3/lease/grant", {"TTL": LASTING})["ID"] if self.is_etcd else
                      self.post(1, "latchd.v1.LatchService/GrantLease", {"ttlMs": LASTING * 1000})["leaseId"])
        expect("the probe gets a latch of the healthy cluster", self.next_grant([1], PATIENCE) < math.inf)

    def post(self, node, path, body):
        nodes = self.stage.nodes
        request = urllib.request.Request(
            f"https://{nodes.addresses[node]}/{path}", json.dumps(body).encode(), {"content-type": "application/json"})
        with opener_with(f"{nodes.folder}/app").open(request, timeout=PATIENCE) as answer:
            return json.load(answer)

    def takes(self, node, number):
        name = f"probe{number}"
        if self.is_etcd:
            return "key" in self.post(node, "v3/lock/lock", {"name": base64.b64encode(name.encode()).decode(), "lease": self.lease})
        wish = {"leaseId": self.lease, "requestId": number, "participant": name, "latch": {"namespace": "default", "name": name}}
        return "fencingToken" in self.post(node, "latchd.v1.LatchService/PollAcquire", {"acquire": wish, "pollMs": 30_000})

    def next_grant(self, nodes, limit):
        """Begins a call every 200 ms. Returns the seconds until the first grant, or infinity."""
        began, grants = time.monotonic(), []

        def ask(number):
            with contextlib.suppress(OSError, http.client.HTTPException):
                if self.takes(nodes[number % len(nodes)], number):
                    grants.append(time.monotonic() - began)

        while not grants and time.monotonic() < began + limit:
            self.count += 1
            in_thread(ask, self.count)
            time.sleep(0.2)
        return min(grants, default=math.inf)


def election(stage, programs, seconds, rounds, limit):
    """The leader dies while all disks are slow. Returns the median time to the next grant. The losses are only reported."""
    nodes, probe, times, held, holders = stage.nodes, Probe(stage), [], [], []
    for _ in range(rounds):
        holders = [job for job in holders if not job.has_failed]
        holders += holders_of(stage, [one for one in programs if all(job.program is not one for job in holders)], 1)
        with delayed(stage, nodes.ids, seconds):
            time.sleep(stage.ttl / 10 + stage.dice.uniform(0, seconds))
            until("a slow sync on each node", PATIENCE,
                  lambda: probe.is_etcd or all(machine.delayed_syncs() for machine in nodes.machines.values()))
            leader = nodes.await_leader()
            stage.begin(f"node {leader} leads and dies; each sync takes {seconds} s")
            nodes.kill(leader)
            times.append(probe.next_grant(others(stage, [leader]), limit))
            stage.tell("-", f"the next grant took {times[-1]:.1f} s")
        nodes.resume(leader)
        held += kept(stage, holders)

    def text(took):
        return f"{took:.1f} s" if took < math.inf else f"over {limit:.0f} s"

    median, title = statistics.median(times), f"syncs of {seconds} s, and the leader dies"
    print(f"{stage.system}: the next grants took {', '.join(map(text, times))}")
    stage.figures = {f"{title}: the next grant, median of {rounds}": text(median), f"{title}: holders that lost": figure(held)}
    return median


def stall(stage, programs):
    """The same holders meet three stalls. In each a client dies, and its waiter gets the latch afterwards."""
    nodes, holders = stage.nodes, holders_of(stage, programs, stage.holder_count * 10)
    for title, places in {"all disks": (0, 1, 2), "the disks of the leader and a follower": (0, 1),
                          "the disks of both followers": (1, 2)}.items():
        mortal = Job(stage.dice.choice(programs).sibling(), "mortal")
        heir = Job(programs[0], "heir", mortal.latch)
        start(stage, [mortal], 0)
        line_up(stage, [heir])
        leader = nodes.await_leader()
        order = [leader, *others(stage, [leader])]
        stage.begin(f"{title} stand still; node {leader} leads")
        with delayed(stage, [order[place] for place in places], LASTING):
            # Its lease ends in the middle of the stall.
            time.sleep(LENGTH / 6)
            os.killpg((nodes.clients.get(mortal.name) or nodes.clients[mortal.program.name]).pid, signal.SIGKILL)
            time.sleep(LENGTH * 5 / 6)
        mended = time.monotonic()
        allow(2 * stage.ttl, lambda heir=heir: heir.has_answer)
        # Each holder renews once more.
        time.sleep(max(0, mended + stage.ttl / 2 - time.monotonic()))
        expect_nodes(stage)
        held = kept(stage, holders)
        stage.verdicts += [*held, arrival(stage, "waiters", heir, mended)]
        stage.figures[f"{title} stand still for {LENGTH} s: holders that lost"] = figure(held)
        if not (holders := [job for job, one in zip(holders, held) if one["is_good"]]):
            break


def power(stage, programs):
    """A stall ends in a power cut. Only the rivals reach the nodes afterwards, so the holders work until their deadlines."""
    nodes, near = stage.nodes, {one.kind: one for one in programs if one.way == "name"}
    holders = holders_of(stage, [one for one in programs if one.way == "list"], stage.holder_count)
    for program in near.values():
        program.ttl_ms = LASTING * 1000
    rivals = [Job(near[job.program.kind], "rival", job.latch) for job in holders]
    line_up(stage, rivals)
    stage.begin("all disks stand still")
    for node, machine in nodes.machines.items():
        # No sync ends after this copy, so it is what the disk keeps.
        nodes.freeze(node)
        machine.delay_syncs(LASTING)
        must("cp", "-a", nodes.data(node), f"{machine.folder}/synced")
        nodes.thaw(node)
    time.sleep(LENGTH)
    working = [verdict(stage, "holders", job, not job.has_failed) for job in holders]
    stage.client_machines["list"].drop()
    nodes.kill_all()
    stage.tell("-", "the power is cut")
    for node, machine in nodes.machines.items():
        differs = subprocess.run(["diff", "-rq", nodes.data(node), f"{machine.folder}/synced"], capture_output=True, check=False)
        expect(f"node {node} loses a write", stage.is_etcd or differs.returncode == 1)
        nodes.wipe(node)
        os.rename(f"{machine.folder}/synced", nodes.data(node))
        machine.mend_disk()
    nodes.resume(*nodes.ids)
    back = time.monotonic()
    allow(PATIENCE, lambda: all(job.has_answer for job in rivals))
    gaps = [rival.seen.get("begin", math.inf) - min(job.ended_at, time.monotonic()) for job, rival in zip(holders, rivals)]
    alone = [verdict(stage, "overlaps", job, gap > 0) for job, gap in zip(holders, gaps)]
    passed_on = [arrival(stage, "waiters", job, back) for job in rivals]
    print(f"{stage.system}: the shortest gap between two workers was {min(gaps):.1f} s")
    stage.verdicts = working + alone + passed_on
    stage.figures = {"a stall, and then a power cut: latches with two workers": figure(alone),
                     "a stall, and then a power cut: waiters that got no latch": figure(passed_on)}


def packets(stage, programs):
    holders = holders_of(stage, programs, stage.holder_count * 2)
    machines = [*stage.nodes.machines.values(), *stage.client_machines.values()]
    stage.begin(f"{LOST_PERCENT} % of all packets are lost")
    for machine in machines:
        machine.drop_some(LOST_PERCENT)
    time.sleep(LENGTH)
    for machine in machines:
        expect(f"{machine.address} has lost packets", machine.packets("lost"))
        machine.set_rules("lost", "")
    time.sleep(stage.ttl / 2)
    stage.verdicts = kept(stage, holders)
    stage.figures = {f"{LOST_PERCENT} % of all packets are lost for {LENGTH} s: holders that lost": figure(stage.verdicts)}


def play_beside_etcd(new_stage, scene, *arguments):
    """Plays and judges the scene on latchd and etcd at the same time, since both mostly wait. Returns both results."""
    def play(stage):
        programs = [one for way in ("list", "name") for one in stage.programs(way, stage.kinds, stage.nodes.ids)]
        result = scene(stage, programs, *arguments)
        expect_nodes(stage)
        judge(stage)
        return result

    stages = [new_stage(has_faulty_disks=True, is_etcd=is_etcd) for is_etcd in (False, True)]
    with ThreadPoolExecutor() as pool:
        return list(pool.map(play, stages))


@pytest.mark.parametrize("seconds", [0.7, 2.5])
def test_slow_syncs_cost_no_latch_and_no_call(new_stage, seconds):
    play_beside_etcd(new_stage, syncs, seconds)


@pytest.mark.parametrize(("seconds", "rounds"), [(0.7, 5), (2.5, 3)])
def test_an_election_ends_in_time_and_before_that_of_etcd(new_stage, seconds, rounds):
    goal = 1 + 6 * seconds
    ours, theirs = play_beside_etcd(new_stage, election, seconds, rounds, goal + 5)
    assert ours <= goal
    assert ours < theirs


def ask(nodes, *words):
    return subprocess.run([f"{nodes.programs}/latchctl", *map(str, words), "--timeout=30s"], env=nodes.environment(),
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


@pytest.mark.parametrize(("seconds", "ttl"), [(0.005, 3), (0.7, 13), (2.5, 40)])
def test_the_advised_ttl_outlasts_the_leader(new_stage, seconds, ttl):
    stage = new_stage(has_faulty_disks=True, ttl=ttl)
    nodes, programs = stage.nodes, [one for way in ("list", "name") for one in stage.programs(way, stage.kinds, stage.nodes.ids)]
    holders = holders_of(stage, programs, 10)
    for fault in ("kill", "freeze", "stop"):
        with delayed(stage, nodes.ids, seconds):
            leader = nodes.await_leader()
            if fault == "kill":
                advice = ask(nodes, "doctor", "--samples=1").stdout
                # The real sync adds to the delay, so the advice may be a second longer.
                assert any(f"a TTL of {one}.0 s or more" in advice for one in (ttl, ttl + 1)), advice
            else:
                answer = ask(nodes, "members", "ok-to-stop", leader, "--wait=1m")
                assert answer.returncode == 0, answer.stdout
            stage.begin(f"{fault} of the leader, node {leader}; each sync takes {seconds} s")
            getattr(nodes, fault)(leader)
            # Each holder renews or loses in this time.
            time.sleep(ttl)
        if fault == "freeze":
            nodes.kill(leader)
        nodes.resume(leader)
        stage.verdicts += (held := kept(stage, holders))
        stage.figures[f"syncs of {seconds} s, a TTL of {ttl} s, {fault} of the leader: holders that lost"] = figure(held)
    judge(stage)


def test_no_planned_step_begins_an_election_that_outlasts_a_ttl(new_stage):
    stage = new_stage(has_faulty_disks=True)
    holders_of(stage, stage.programs("list", ["run"], stage.nodes.ids), 1)
    nodes, leader = stage.nodes, stage.nodes.await_leader()
    with delayed(stage, nodes.ids, 1.2):
        assert ask(nodes, "members", "ok-to-stop", others(stage, [leader])[0], "--wait=1m").returncode == 0
        for verb, status in {"ok-to-stop": 4, "remove": 1}.items():
            answer = ask(nodes, "members", verb, leader)
            assert answer.returncode == status and "an election can end work" in answer.stdout, answer.stdout
    nodes.latchctl("members", "ok-to-stop", str(leader), "--wait=1m")


@pytest.mark.parametrize("scene", [stall, power, packets])
def test_holders_work_on_and_alone(new_stage, scene):
    play_beside_etcd(new_stage, scene)
