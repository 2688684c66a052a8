"""The table of a block's ends, for all libraries and `latchctl run`. Each cell is a process with a README's program.

A test is one column: what happens meanwhile. ../README.md has the rules that `Cell.faults` applies.
"""
import resource
import signal
import sys
import time
from pathlib import Path

import pytest
from harness import PATIENCE, Failure, calm_nodes, expect, until
from harness.asking import ask
from harness.team import LONG, WORKERS, Runner

ENDINGS = ("return", "error", "panic", "cancel", "timeout", "sigint", "sigterm")
SIGNALS = {"sigint": signal.SIGINT, "sigterm": signal.SIGTERM}
# The TTL that a step outlasts.
OUTLASTED = 5


def now():
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Recorder(Runner):
    def __init__(self, name, command, nodes, stack):
        self.records, self.log = [], Path(nodes.folder, f"{name}.log")
        with self.log.open("w") as log:
            super().__init__(name, command, nodes.environment() | {"SWIFT_BACKTRACE": "enable=no"}, log)
        stack.callback(self.process.wait)
        stack.callback(self.process.kill)

    def event(self, line):
        at, job, word, *_ = line.split()
        self.records.append((int(at) / 1e9, job, word))

    def times(self, job, *words):
        return [at for at, whose, word in self.records if whose == job and word in words]

    def awaits(self, job, word):
        until(f"`{word}` of {job} in {self.name}", PATIENCE, lambda: self.times(job, word))


class Cell:
    def __init__(self, table, kind, form, ending):
        self.table, self.kind, self.form, self.ending = table, kind, form, ending
        self.name = f"{kind}-{form}-{ending}"
        self.latch = {"namespace": "default", "name": self.name}
        # A trap of Swift ends the process without any clean-up.
        self.can_release = (kind, ending) != ("swift", "panic")
        table.ask("Cluster/Expect", latch=self.latch, expectation={"successEveryMs": 10**8})
        self.worker = None if kind == "run" else table.connect(self.name, table.stage.commands[kind])

    def begin(self):
        table, folder = self.table, self.table.nodes.folder
        if self.worker:
            return self.worker.send(f"program a {self.name} {table.ttl * 1000} {self.form} {self.ending} {folder}")
        flags = ["--retry"] * (self.form == "elect") + ["--max-time=4s"] * (self.ending == "timeout")
        self.worker = table.start(self.name, [
            f"{table.nodes.programs}/latchctl", "run", self.name, f"--ttl={table.ttl}s", "--participant=a", *flags, "--",
            sys.executable, "-IS", f"{WORKERS}/command.py", "a", f"ending={self.ending}", f"folder={folder}"])

    def has_exited(self):
        return self.worker.process.poll() is not None

    def has_worked_until(self, moment):
        """`run` kills its command, and a JVM may exit under its threads."""
        return self.has_exited() or self.worker.times("a", "end") or self.worker.times("a", "work")[-1] > moment

    def term(self):
        return self.table.ask("LatchService/History", latch=self.latch)["terms"][0]

    def drain(self):
        try:
            self.table.ask("LatchService/Drain", latch=self.latch, fencingToken=self.term()["fencingToken"], drainMs=600_000, evict=True)
        except Failure as refusal:
            expect(f"only the end of its term saves {self.name} from a drain: {refusal}", "ended" in self.term())

    def faults(self):
        table = self.table
        if self.can_release or table.ttl == OUTLASTED:
            table.heir.awaits(self.name, "begin")
        for began in table.heir.times(self.name, "begin"):
            gap = began - self.worker.times("a", "work", "end")[-1]
            if gap < 0:
                yield f"two workers for {-gap:.1f} s"
            elif self.can_release and self.term()["ended"]["cause"] == "CAUSE_EXPIRED":
                yield "no release"
            elif self.can_release and table.stage.is_timed and gap > table.ttl / 2:
                yield f"nobody works for {gap:.1f} s"
        steps_down = self.form == "elect" or self.kind == "run"
        is_finished = self.ending == "return" and table.meanwhile != "close" and not (table.meanwhile == "drain" and steps_down)
        has_success = "lastSuccessMs" in table.ask("Cluster/ListJobs", prefix=self.name)["jobs"][0]
        if has_success and not is_finished:
            yield "a false success"
        elif is_finished and self.can_release and not has_success:
            yield "no success"


class Table:
    """All cells run at the same time."""

    def __init__(self, stage, meanwhile, ttl, form, endings=ENDINGS):
        limits = resource.getrlimit(resource.RLIMIT_CORE)
        stage.stack.callback(resource.setrlimit, resource.RLIMIT_CORE, limits)
        resource.setrlimit(resource.RLIMIT_CORE, (0, limits[1]))
        self.stage, self.meanwhile, self.ttl = stage, meanwhile, ttl
        self.nodes = stage.stack.enter_context(calm_nodes(stage.programs, is_secure=False, count=1))
        self.workers = []
        self.heir = self.connect("heir", [sys.executable, f"{WORKERS}/worker.py", "asyncio"])
        # `run` has no client to close, and only signals cancel it.
        self.cells = [Cell(self, kind, form, ending) for kind in ("run", *stage.commands) for ending in endings
                      if kind != "run" or (meanwhile != "close" and ending != "cancel")]

    def start(self, name, command):
        return Recorder(name, command, self.nodes, self.stage.stack)

    def connect(self, name, command):
        """Starts a worker. More than three at a time would starve each other."""
        for earlier in self.workers[:-2]:
            earlier.awaits("ready", "done")
        self.workers.append(self.start(name, command))
        self.workers[-1].send(f"get ready {name}")
        return self.workers[-1]

    def ask(self, method, **body):
        return ask(self.nodes.endpoints, method, **body)

    def begin(self):
        """No lease begins while the processes start, because that takes all processors."""
        for worker in self.workers:
            worker.awaits("ready", "done")
        # The time limit of `run` must not come before the drain, so it begins last.
        for cell in sorted(self.cells, key=lambda one: (one.kind == "run", one.ending == "timeout")):
            cell.begin()
            cell.worker.awaits("a", "work")
            self.heir.send(f"take {cell.name} {cell.name} 600000")

    def disturb(self):
        if self.meanwhile == "close":
            Path(self.nodes.folder, "close").touch()
        for cell in self.cells:
            if self.meanwhile == "drain":
                cell.drain()
            elif self.meanwhile == "close":
                until(f"the close of {cell.name}", PATIENCE, lambda cell=cell: cell.worker.times("a", "closing") or cell.has_exited())
            if cell.ending in SIGNALS:
                cell.worker.process.send_signal(SIGNALS[cell.ending])
        for cell in self.cells:
            if (cell.kind, cell.ending) == ("run", "timeout"):
                cell.worker.awaits("a", "lost")

    def work_for(self, seconds):
        moment = now() + seconds
        for cell in self.cells:
            until(f"the work of {cell.name}", PATIENCE, lambda cell=cell: cell.has_worked_until(moment))

    def play(self):
        self.begin()
        self.disturb()
        self.work_for(1.5 * self.ttl if self.ttl == OUTLASTED else 0.5)
        if self.meanwhile == "outage":
            self.nodes.freeze(1)
            self.work_for(1)
        Path(self.nodes.folder, "end").touch()
        self.work_for(float("inf"))
        if self.meanwhile == "outage":
            self.nodes.thaw(1)
            self.nodes.wait()
            for cell in self.cells:
                # A program that has ended in the outage cannot repeat its release.
                cell.can_release &= not cell.has_exited() or "ended" in cell.term()
        wrong = [f"\n    {cell.name}: {fault}" for cell in self.cells for fault in cell.faults()]
        expect(f"these cells are wrong:{''.join(wrong)}", not wrong)


def test_error_after_a_close(stage):
    """The short form: its TTL cannot run out."""
    Table(stage, "close", LONG, "lock", ["error"]).play()


@pytest.mark.full
@pytest.mark.parametrize("form", ["lock", "elect"])
@pytest.mark.parametrize("meanwhile", ["nothing", "close", "drain", "outage"])
def test_endings(stage, meanwhile, form):
    """`test_no_quorum` has the outage that outlasts a grant."""
    Table(stage, meanwhile, LONG if meanwhile == "outage" else OUTLASTED, form).play()
