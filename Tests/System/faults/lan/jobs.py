"""The programs of a client machine. A job asks for one latch once, and holds it until it is told to release."""
import contextlib
import itertools
import os
import signal
import subprocess
import time

from harness.relay import in_thread

NUMBERS = itertools.count(1)
# A library's call has 10 s. It ends up to a second sooner if the pause before its next attempt would not fit.
TIMEOUT = 9


class Job:
    def __init__(self, program, role, latch=None, has_own_client=True):
        self.program, self.role, self.has_own_client = program, role, has_own_client
        self.name = f"{program.way}-{program.kind}-{role}{next(NUMBERS)}"
        self.latch = latch or self.name
        # The first moment of each record, and of the orders `take` and `release`.
        self.seen = {}
        self.repetitions, self.will_repeat = 0, False

    def may_repeat(self, text):
        """All attempts of a call may meet the victims. nginx chooses the node of each, and dnat that of a connection."""
        if self.role not in ("request", "newcomer") or "begin" in self.seen:
            return False
        if self.program.way == "dnat":
            has_timed_out = text.startswith("error unavailable") and time.monotonic() - self.seen["take"] >= TIMEOUT
            return has_timed_out and not self.repetitions
        return self.program.way == "nginx" and text.startswith(("error", "done")) and self.repetitions < 2

    def hear(self, text):
        self.program.stage.tell(self.name, text)
        word = text.partition(" ")[0]
        self.will_repeat |= self.may_repeat(text)
        if not (word in ("error", "done") and self.will_repeat):
            self.seen.setdefault(word, time.monotonic())
        elif word == "done" and not self.program.stage.is_over:
            self.repetitions, self.will_repeat = self.repetitions + 1, False
            self.take()

    def take(self):
        self.hear("take")
        self.program.take(self)

    def release(self):
        if "release" not in self.seen and not self.has_failed:
            self.hear("release")
            with contextlib.suppress(BrokenPipeError):
                self.program.release(self)

    @property
    def ended_at(self):
        return min(self.seen.get(word, float("inf")) for word in ("lost", "error", "crash", "done"))

    @property
    def has_failed(self):
        """Whether it has ended without an order. After one, `lost` is only the signal to stop."""
        return self.ended_at < self.seen.get("release", float("inf"))

    @property
    def has_answer(self):
        return "begin" in self.seen or self.has_failed


class Program:
    def __init__(self, stage, way, kind, enter, endpoints):
        self.stage, self.way, self.kind, self.enter, self.endpoints = stage, way, kind, enter, endpoints
        self.name, self.ttl_ms = f"{way}-{kind}{next(NUMBERS)}", round(stage.ttl * 1000)
        self.processes = stage.nodes.clients

    def sibling(self):
        """The same program in another process."""
        return type(self)(self.stage, self.way, self.kind, self.enter, self.endpoints)

    def spawn(self, name, command, hear, end):
        environment = dict(os.environ, LATCHCTL_ENDPOINTS=self.endpoints, LATCHCTL_TLS=f"{self.stage.nodes.folder}/app",
                           SWIFT_BACKTRACE="enable=no")
        group = {"start_new_session": True} if self.stage.has_client_sessions else {"process_group": 0}
        process = self.processes[name] = subprocess.Popen(
            [*self.enter, *command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
            env=environment, text=True, bufsize=1, **group)

        def read_log():
            for line in process.stderr:
                self.stage.tell(name, f"log: {line.strip()}")

        def read():
            for line in process.stdout:
                hear(line.strip())
            end(f"done {process.wait()}")

        in_thread(read_log)
        in_thread(read)


class Library(Program):
    """One worker for all its jobs. ../../workers/README.md has its commands and records."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.jobs = {}
        self.spawn(self.name, self.stage.commands[self.kind], self.hear, self.crash)

    def hear(self, line):
        _, name, text = line.split(" ", 2)
        if name in self.jobs:
            self.jobs[name].hear(text)
        else:
            self.crash(text)

    def crash(self, text):
        for job in list(self.jobs.values()):
            job.hear(f"crash {text}")

    def take(self, job):
        self.jobs[job.name] = job
        self.processes[self.name].stdin.write(f"take {job.name} {job.latch} {self.ttl_ms}{' own' * job.has_own_client}\n")

    def release(self, job):
        self.processes[self.name].stdin.write(f"cancel {job.name}\n")


class Run(Program):
    """One `latchctl run` for each job. SIGTERM counts as a loss."""

    def take(self, job):
        words = [job.latch, f"--ttl={self.ttl_ms}ms", f"--participant={job.name}", "--wait=10m",
                 "--", "sh", "-c", "trap 'echo lost; exit' TERM; echo begin; read -r line"]
        self.spawn(job.name, self.stage.commands["run"] + words, job.hear, job.hear)

    def release(self, job):
        self.processes[job.name].stdin.write("\n")


class Etcdctl(Program):
    """One `etcdctl lock` for each job. It has no command, because only then does it end at a loss."""

    def take(self, job):
        command = [*self.stage.etcdctl(self.endpoints), "lock", f"--ttl={self.ttl_ms // 1000}", job.latch]
        self.spawn(job.name, command, lambda key: key and job.hear("begin"), job.hear)

    def release(self, job):
        self.processes[job.name].send_signal(signal.SIGINT)


COMMANDS = {"run": Run, "etcdctl": Etcdctl}
