"""The time from kill -9 of a holder until its successor works.

`measure` builds the programs. It then runs this file in namespaces of its own, which have only loopback, and whose
processes all end with it.
"""

import itertools
import json
import os
import queue
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

from harness import (
    PATIENCE,
    ROOT,
    Etcd,
    Failure,
    Latchd,
    Servers,
    ZooKeeper,
    expect,
    until,
)
from harness.network import must
from harness.team import Runner, commands
from harness.tools import python_with
from postgres import Postgres
from run import Run, figure, progress, table, verdict

GUARDED = {"swift": "Swift, guarded", "python": "Python, guarded", "go": "Go, guarded", "java": "Java, guarded"}
WITH_GOAL = GUARDED | {"run": "`latchctl run`"}
# These wait for their TTL, so they get only the short one.
EXPIRING = {"unguarded": "Go, unguarded", "etcd": "etcd", "zookeeper": "ZooKeeper"}
KINDS = WITH_GOAL | EXPIRING | {"postgres": "PostgreSQL, one server, no TTL"}
SHORT_TTL, LONG_TTL = 10, 300
GOAL_MEDIAN_MS, GOAL_LONGEST_MS = 50, 250
# The seconds in which a new waiter's process comes to rest.
REST = 0.2
# Debian keeps these folders off the path of an ordinary user.
PATH = f"{os.environ['PATH']}:/usr/sbin:/sbin"
GO_WORKER = f"{ROOT}/.build-go/runner"
numbers = itertools.count(1)


@dataclass
class Plan:
    kinds: list[str]
    kills: int
    bin: str
    etcd: str
    lockload: str

    def cluster(self, kind: str) -> Servers:
        if kind == "etcd":
            return Etcd(self.etcd)
        if kind == "zookeeper":
            return ZooKeeper()
        return Postgres() if kind == "postgres" else Latchd(self.bin, is_secure=True, rights=("hold", "*"))


@dataclass
class Lock:
    plan: Plan
    kind: str
    cluster: Servers
    ttl: int
    name: str

    def program(self, job: str, endpoints: str) -> tuple[list[str], str]:
        """Returns a command and its input. It prints a worker's record `begin`, and holds until its input ends."""
        workers, begin = commands(self.plan.bin, GO_WORKER), f"0 {job} begin {self.name} 0"
        if isinstance(self.cluster, Postgres):
            return self.cluster.psql, f"SELECT '{begin} 0' FROM pg_advisory_lock(1);"
        if not isinstance(self.cluster, Latchd):
            flags = [f"-system={self.kind}", f"-endpoints={endpoints}", f"-ttl={self.ttl}s"]
            return [self.plan.lockload, *flags, "take", job, self.name], ""
        if self.kind == "run":
            work = f"echo {begin} $LATCHD_FENCING_TOKEN; exec cat"
            return [*workers["run"], self.name, f"--ttl={self.ttl}s", f"--participant={job}", "--", "sh", "-c", work], ""
        worker = {"python": "threads", "unguarded": "go"}.get(self.kind, self.kind)
        return workers[worker], f"take {job} {self.name} {self.ttl * 1000}"

    def has_waiter(self) -> bool:
        if isinstance(self.cluster, Postgres):
            return bool(self.cluster.ask("SELECT pid FROM pg_locks WHERE NOT granted"))
        return len(json.loads(self.cluster.page(1, f"api/latch?namespace=default&name={self.name}"))["participants"]) == 2


class Participant:
    def __init__(self, lock: Lock) -> None:
        number, cluster = next(numbers), lock.cluster
        self.job, self.log = f"job-{number}", Path(cluster.folder, f"job-{number}.log")
        self.pid, self.token, self.began = 0, 0, 0.0
        # Each node is the first of the list in turn.
        endpoints = cluster.endpoints_from_leader(number)
        environment = dict(os.environ, LATCHCTL_ENDPOINTS=endpoints, LATCHCTL_TLS=f"{cluster.folder}/app")
        guard = [f"{lock.plan.bin}/latchctl", "guard", "--"] if lock.kind in GUARDED else []
        command, order = lock.program(self.job, endpoints)
        with open(self.log, "w") as log:
            self.runner = Runner(
                lock.kind, [*guard, "sh", "-c", 'echo 0 $0 pid $$; exec "$@"', self.job, *command], environment, log)
        if order:
            self.runner.send(order)

    def hear(self, word: str) -> int:
        """Requires this event, and returns its first number."""
        for _ in range(PATIENCE):
            try:
                event = self.runner.events(self.job).get(timeout=1)
            except queue.Empty:
                self.expect_life()
            else:
                expect(f"{self.job} says `{' '.join(event)}` instead of `{word}`", event[0] == word)
                return int(event[1])
        raise self.failure(f"did not say `{word}` within {PATIENCE} s")

    def failure(self, what: str) -> Failure:
        return Failure(f"{self.job} {what}: {self.log.read_text()[-1000:].strip()}")

    def expect_life(self) -> None:
        if (status := self.runner.process.poll()) is not None:
            raise self.failure(f"has ended with status {status}")

    def await_work(self) -> None:
        self.token = self.hear("held")
        self.began = self.runner.heard_at[self.job]

    def close(self) -> None:
        process = self.runner.process
        try:
            process.stdin.close()
            process.wait(timeout=10)
        except (BrokenPipeError, subprocess.TimeoutExpired):
            process.kill()
            process.wait()


def kill_holders(lock: Lock, kills: int, term_seconds: float = 0) -> list[float]:
    """Kills one holder after the other, each at least `term_seconds` after its grant. Returns the gaps in ms."""
    gaps = []
    with ExitStack() as stack:
        def join() -> Participant:
            participant = stack.enter_context(closing(Participant(lock)))
            participant.pid = participant.hear("pid")
            return participant

        def is_queued() -> bool:
            holder.expect_life()
            successor.expect_life()
            # Where the lease must expire, a successor has most of a TTL to get into the queue.
            return lock.kind in EXPIRING or lock.has_waiter()

        holder = join()
        holder.await_work()
        for _ in range(kills):
            successor = join()
            until(f"the waiter {successor.job}", PATIENCE, is_queued)
            time.sleep(max(REST, holder.began + term_seconds - time.monotonic()))
            holder.expect_life()
            killed = time.monotonic()
            os.kill(holder.pid, signal.SIGKILL)
            successor.await_work()
            expect(f"{successor.job} began beside a living holder", successor.began > killed)
            expect(f"token {successor.token} follows {holder.token}", successor.token > holder.token or lock.kind == "postgres")
            gaps.append(1000 * (successor.began - killed))
            holder.close()
            holder = successor
    return gaps


def sample(plan: Plan, kind: str, cluster: Servers, ttl: int) -> list[float]:
    if kind not in EXPIRING:
        return kill_holders(Lock(plan, kind, cluster, ttl, f"ttl-{ttl}"), plan.kills)

    def kill(number: int) -> float:
        # The gap depends on the time since the last renewal, so the kills are spread over one period of renewals.
        term_seconds = REST + ttl / 3 * (number + 0.5) / plan.kills
        time.sleep(number * REST)
        return kill_holders(Lock(plan, kind, cluster, ttl, f"lock-{number}"), 1, term_seconds)[0]

    with ThreadPoolExecutor(plan.kills) as pool:
        return list(pool.map(kill, range(plan.kills)))


def row(plan: Plan, kind: str) -> list[str]:
    cells, is_met = ["–", "–"], True
    with plan.cluster(kind) as cluster:
        for column, ttl in enumerate((SHORT_TTL, LONG_TTL) if kind in WITH_GOAL else (SHORT_TTL,)):
            gaps = sample(plan, kind, cluster, ttl)
            progress(f"takeover, {kind}, TTL {ttl} s: {' '.join(map(figure, gaps))} ms")
            median, longest = statistics.median(gaps), max(gaps)
            cells[column] = "/".join(figure(gap, 1 if gap < 10 else 0) for gap in (median, longest))
            is_met &= median <= GOAL_MEDIAN_MS and longest <= GOAL_LONGEST_MS
    goal = [f"≤ {GOAL_MEDIAN_MS}/{GOAL_LONGEST_MS}", verdict(is_met)] if kind in WITH_GOAL else ["–", "–"]
    return [KINDS[kind], *cells, *goal]


def report(plan: Plan) -> bool:
    """Returns whether all kinds were measured."""
    rows = []
    for kind in plan.kinds:
        try:
            rows.append(row(plan, kind))
        except (Failure, OSError) as failure:
            progress(f"FAILED: takeover, {kind}: {failure}")
    table(f"From kill -9 of the holder to its successor's work: median/longest of {plan.kills}, in ms",
          ["Holder", f"TTL {SHORT_TTL} s", f"TTL {LONG_TTL // 60} min", "goal", "met"], rows)
    return len(rows) == len(plan.kinds)


def measure(run: Run) -> None:
    kinds = set(run.kinds)
    if kinds & {"go", "unguarded"}:
        subprocess.run([ROOT / "Tests/System/clients/go/build", GO_WORKER], check=True)
    if "java" in kinds:
        subprocess.run([ROOT / "Tests/System/clients/java/build"], check=True)
    python = python_with("newest", "latchd") if "python" in kinds else sys.executable
    plan = Plan(run.kinds, run.kills, os.path.abspath(run.bin), run.etcd_program if "etcd" in kinds else "",
                run.lockload_binary if kinds & {"etcd", "zookeeper"} else "")
    user = ["--map-current-user", "--keep-caps"] if os.geteuid() else []
    # The shell stays process 1, and reaps orphans.
    alone = ["setpriv", "--pdeathsig=KILL", "unshare", *user, "--net", "--ipc", "--pid", "--mount-proc", "--kill-child",
             "env", "-u", "LATCHD_GUARD", f"PATH={PATH}", "sh", "-ec", 'ip link set lo up; "$@"; exit', "sh"]
    try:
        must(*alone, "true")
    except Failure as failure:
        raise Failure(f"this system allows no private network: {failure}") from None
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        # PostgreSQL may run as another user.
        os.chmod(folder, 0o711)
        done = subprocess.run([*alone, python, __file__, json.dumps(vars(plan))], env=dict(os.environ, TMPDIR=folder),
                              start_new_session=True, check=False)
    expect("a kind of holder could not be measured; the cause is above", done.returncode == 0)


if __name__ == "__main__":
    sys.exit(not report(Plan(**json.loads(sys.argv[1]))))
