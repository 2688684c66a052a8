"""One fault of a minority, which all ways and all kinds of clients meet at once."""
import contextlib
import functools
import time

from faults import FAULTS, move_name, others
from harness import PATIENCE, Failure, expect, until
from jobs import Job
from stage import RENEWAL, Stage

# On a busy machine more would time out before the fault.
OPEN_ARRIVALS = 6


def choose_victims(stage, role, leader):
    followers = stage.dice.sample(others(stage, [leader]), len(stage.nodes.ids) // 2)
    return [leader, *followers[1:]] if role == "leader" else followers


def start(stage, holders, seconds):
    """Renewals are due at all moments afterwards, if the seconds are a multiple of their period."""
    def take(job):
        until("room for an arrival", 2 * PATIENCE,
              lambda: sum("take" in one.seen and not one.has_answer for one in holders) < OPEN_ARRIVALS)
        job.take()

    stage.spread([functools.partial(take, job) for job in holders], seconds)
    until("an answer for each holder", 2 * PATIENCE, lambda: all(job.has_answer for job in holders))


def expect_health(stage, jobs):
    failed = [job for job in jobs if job.has_failed]
    expect(f"no job fails before the fault, but {len(failed)} did: {failed and stage.told(failed[0].name)}", not failed)


def expect_nodes(stage):
    for node, process in stage.nodes.processes.items():
        expect(f"node {node} runs, but it ended with {process.poll()}", process.poll() is None)


def allow(seconds, condition):
    """The verdicts tell what has not come."""
    with contextlib.suppress(Failure):
        until("it", seconds, condition)


def ask(nodes, question):
    """Takes the first answer, because a rolling restart stops each of the nodes."""
    def once():
        for node in nodes:
            with contextlib.suppress(Failure):
                return [question(node)]

    return until("an answer of the majority", PATIENCE, once)[0]


def ending(stage, job, node):
    """The cause that has ended the job's term. A node that has just started may know none yet."""
    if stage.options.etcd:
        return "closed" if stage.nodes.clients[job.name].poll() == 0 else "failed"
    terms = stage.latch(node, job.latch).get("terms", ())
    return ",".join(term.get("ended", {}).get("cause", "") for term in terms if term["holder"] == job.name)


def verdict(stage, check, job, is_good, seconds=0):
    return {"check": check, "way": job.program.way, "kind": job.program.kind, "is_good": bool(is_good),
            "seconds": seconds, "repetitions": job.repetitions, "story": [] if is_good else stage.told(job.name)}


def arrival(stage, check, job, since):
    is_good = "begin" in job.seen and not job.has_failed
    return verdict(stage, check, job, is_good, job.seen["begin"] - since if is_good else 0)


def play(options, fault, role, size):
    with Stage(options, size, has_faulty_disks=fault == "disk") as stage:
        nodes, period = stage.nodes, stage.ttl / 3
        # It covers a call with all its attempts.
        patience = PATIENCE if options.short else 12
        leader = nodes.await_leader()
        victims = choose_victims(stage, role, leader)
        programs = [one for way in options.ways for one in stage.programs(way, options.kinds, victims)]
        holders = [Job(one, "holder") for one in programs for _ in range(options.holders)]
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
        streams = [stage.total(some, f"latchd_grpc_open_calls{{{RENEWAL}") for some in (victims, nodes.ids)]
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
        remark = "" if options.etcd else f"{streams[0]} of {streams[1]} renewal streams were at the victims"
        return {"verdicts": verdicts, "stall": stage.stall, "remark": remark}
