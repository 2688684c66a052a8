"""One fault of a minority, which all ways and all kinds of clients meet at once."""
import contextlib
import functools
import itertools
import time

import pytest
from harness import PATIENCE, Failure, until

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
from .faults import FAULTS, move_name, others
from .jobs import Job
from .packages import install_all, install_short
from .stage import RENEWAL, WAYS


def choose_victims(stage, role, leader):
    followers = stage.dice.sample(others(stage, [leader]), len(stage.nodes.ids) // 2)
    return [leader, *followers[1:]] if role == "leader" else followers


def ask(nodes, question):
    """Takes the first answer, because a rolling restart stops each of the nodes."""
    def once():
        for node in nodes:
            with contextlib.suppress(Failure):
                return [question(node)]

    return until("an answer of the majority", PATIENCE, once)[0]


def play(stage, fault, role, ways):
    nodes, period = stage.nodes, stage.ttl / 3
    # It covers a call with all its attempts.
    patience = PATIENCE if stage.is_short else 12
    leader = nodes.await_leader()
    victims = choose_victims(stage, role, leader)
    programs = [one for way in ways for one in stage.programs(way, stage.kinds, victims)]
    holders = [Job(one, "holder") for one in programs for _ in range(stage.holder_count)]
    leavers = [Job(one, "leaver", has_own_client=False) for one in programs]
    waiters = [Job(job.program, "waiter", job.latch) for job in leavers]
    # The first kind uses the client of the leaver. The second has never seen the cluster.
    requests = [Job(one, "request", has_own_client=False) for one in programs]
    requests += [Job(one, "newcomer") for one in programs]

    # One after the other, because a busy machine would let calls time out that all begin at once.
    for leaver, waiter in zip(leavers, waiters):
        start(stage, [leaver], 0)
        waiter.take()
    latches = [job.latch for job in waiters]
    until("all waiters in line", PATIENCE,
          lambda: expect_health(stage, leavers + waiters) or set(stage.queue_lengths(leader, latches)) == {2})
    start(stage, holders, period)
    if (successor := nodes.await_leader()) != leader:
        victims = choose_victims(stage, role, successor)
    stage.point_dnat_at(nodes.ids)
    majority = others(stage, victims)
    streams = [nodes.total(some, f"latchd_grpc_open_calls{{{RENEWAL}") for some in (victims, nodes.ids)]
    if not stage.is_etcd:
        print(f"{streams[0]} of {streams[1]} renewal streams are at the victims")
    expect_health(stage, holders + leavers + waiters)

    stage.begin(f"{fault}: the nodes {victims}; node {successor} leads")
    with FAULTS[fault](stage, nodes, victims):
        move_name(stage, victims)
        # Half of the requests come when the victims know of their fault.
        takes = [job.take for job in stage.dice.sample(requests, len(requests))]
        stage.spread([job.release for job in leavers] + takes[::2], period)
        stage.spread(takes[1::2], period)
        # A lease without a renewal has ended by then, also after an election and its grace.
        time.sleep(max(0, stage.began + stage.ttl + 5 - time.monotonic()))
        allow(patience, lambda: all(job.has_answer for job in waiters + requests))
        # A node of a rolling restart may not live long enough for all questions.
        lengths = [length for first in range(0, len(holders), 12) for length in ask(
            majority, functools.partial(stage.queue_lengths, names=[job.latch for job in holders[first:first + 12]]))]
        verdicts = [verdict(stage, "holders", job, length and not job.has_failed) for job, length in zip(holders, lengths)]
        verdicts += [arrival(stage, "waiters", job, leaver.seen.get("release", stage.began))
                     for job, leaver in zip(waiters, leavers)]
        verdicts += [arrival(stage, "requests", job, job.seen["take"]) for job in requests]

        kept = [job for job, one in zip(holders, verdicts) if one["is_good"]]
        stage.spread([job.release for job in kept], 0)
        allow(patience, lambda: all("done" in job.seen for job in leavers + kept))
        done, ends = [job for job in leavers + kept if "done" in job.seen], {}

        def all_have_ended():
            for job in done:
                if job not in ends and (cause := ask(majority, functools.partial(ending, stage, job))):
                    ends[job] = cause
                    stage.tell(job.name, f"its term ended as {cause}")
            return len(ends) == len(done)

        allow(PATIENCE, all_have_ended)
        # A latch that has only expired does not count.
        verdicts += [verdict(stage, "releases", job, ends.get(job) == "closed" and not job.has_failed,
                             job.seen.get("done", 0) - job.seen.get("release", float("inf")))
                     for job in leavers + kept]
    expect_nodes(stage)
    stage.verdicts = verdicts
    judge(stage)


def rows():
    for fault, role, size in itertools.product(FAULTS, ("leader", "follower"), (3, 5)):
        title = f"{fault}-{role}-{size}"
        # Clients connect again all the time in a restart. The handshakes of all ways at once would fill two cores.
        for half, ways in ({"-a": WAYS[::2], "-b": WAYS[1::2]} if fault == "restart" else {"": WAYS}).items():
            yield pytest.param(fault, role, size, ways, 10, id=f"table-{title}{half}")
        # The handshakes and the new processes of both ways would fill two cores for a whole TTL.
        for way in ("list", "name"):
            yield pytest.param(fault, role, size, [way], 3, id=f"short-ttl-{title}-{way}")


@pytest.mark.full
@pytest.mark.isolated(before=install_all)
@pytest.mark.parametrize(("fault", "role", "size", "ways", "ttl"), list(rows()))
def test_no_holder_loses(new_stage, pytestconfig, fault, role, size, ways, ttl):
    stage = new_stage(f"{fault}-{role}-{size}", size=size, ttl=ttl, has_faulty_disks=fault == "disk",
                      is_etcd=pytestconfig.getoption("on_etcd", False))
    play(stage, fault, role, ways)


@pytest.mark.isolated(before=install_short, if_allowed=True)
def test_no_holder_loses_beside_a_frozen_follower(new_stage):
    """The way `name` leaves nothing to chance, and with this TTL a stall of some seconds costs no latch."""
    stage = new_stage(ttl=21, is_short=True)
    play(stage, "frozen", "follower", ["name" if stage.network else "list"])
