"""The steps and verdicts that the scenes share."""
import contextlib
import functools

from harness import PATIENCE, Failure, expect, until

from .report import bad

# On a busy machine more would time out before the fault.
OPEN_ARRIVALS = 6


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


def ending(stage, job, node):
    """The cause that has ended the job's term. A node that has just started may know none yet."""
    if stage.is_etcd:
        return "closed" if stage.nodes.clients[job.name].poll() == 0 else "failed"
    terms = stage.latch(node, job.latch).get("terms", ())
    return ",".join(term.get("ended", {}).get("cause", "") for term in terms if term["holder"] == job.name)


def verdict(stage, check, job, is_good, seconds=0):
    return {"check": check, "way": job.program.way, "kind": job.program.kind, "is_good": bool(is_good),
            "seconds": seconds, "repetitions": job.repetitions, "story": [] if is_good else stage.told(job.name)}


def arrival(stage, check, job, since):
    is_good = "begin" in job.seen and not job.has_failed
    return verdict(stage, check, job, is_good, job.seen["begin"] - since if is_good else 0)


def judge(stage):
    """Shows one story of each sort of failure. The losses on etcd are only reported."""
    failed = bad(stage.verdicts)
    stories = {(one["check"], one["way"], one["kind"]): one["story"][-6:] for one in failed}
    lines = [f"{sort[0]}: {line[:200]}" for sort, story in stories.items() for line in story]
    expect("\n".join([f"{len(failed)} checks have failed:", *lines]), stage.is_etcd or not failed)
