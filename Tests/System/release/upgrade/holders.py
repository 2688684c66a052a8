"""The clients that work while the nodes change: old and new latchctl, on the same latches."""
import itertools
import re
import subprocess
import threading
import time
from pathlib import Path

from harness import expect, until

from .mixed_cluster import KINDS, PATIENCE


def other(kind):
    return KINDS[1 - KINDS.index(kind)]


class Holder:
    """`latchctl hold` or `run` holds a latch, and a latchctl of the other kind waits behind it."""

    def __init__(self, cluster, kind, verb, stage):
        self.cluster, self.kind, self.name = cluster, kind, f"{kind}-{verb}-{stage}"
        # The command of `run` ends with its input, so it cannot outlive this program.
        job = ["--", "sh", "-c", 'echo "HOLDING token $LATCHD_FENCING_TOKEN"; exec cat'] if verb == "run" else []
        self.holder = self.begin(kind, verb, "holder", job)
        self.token = until(f"the grant of {self.name}", PATIENCE, lambda: self.granted("holder"))
        self.waiter = self.begin(other(kind), "hold", "waiter", [])
        until(f"a waiter for {self.name}", PATIENCE, lambda: "waiting" in self.output("waiter"))

    def begin(self, kind, verb, who, job):
        with open(f"{self.cluster.folder}/{self.name}-{who}.log", "w") as log:
            process = subprocess.Popen(
                self.cluster.command(kind, verb, self.name, "--participant", who, *job),
                stdin=subprocess.PIPE, stdout=log, stderr=log)
        self.cluster.clients[f"{self.name}-{who}"] = process
        return process

    def output(self, who):
        return Path(f"{self.cluster.folder}/{self.name}-{who}.log").read_text()

    def granted(self, who):
        found = re.search(r"HOLDING.*token (\d+)", self.output(who))
        return int(found[1]) if found else None

    def check(self):
        story = f"{self.name}:\n{self.output('holder')}{self.output('waiter')}"
        expect(f"holder and waiter run; {story}", self.holder.poll() is None and self.waiter.poll() is None)
        expect(f"the waiter has no grant; {story}", self.granted("waiter") is None)
        latch = self.cluster.ask(self.kind, "get", self.name)
        expect(f"{self.name} is unchanged under token {self.token}: {latch}",
               latch["participants"] == ["holder", "waiter"] and int(latch["fencing_token"]) == self.token)

    def pass_on(self):
        """The holder leaves, and the waiter gets a larger token."""
        if "run" in self.holder.args:
            self.holder.stdin.close()
        else:
            self.holder.terminate()
        expect(f"the holder of {self.name} ends with 0", self.holder.wait(PATIENCE) == 0)
        token = until(f"the hand-off of {self.name}", PATIENCE, lambda: self.granted("waiter"))
        expect(f"token {token} follows {self.token}", token > self.token)
        self.waiter.terminate()
        expect(f"the waiter of {self.name} ends with 0", self.waiter.wait(PATIENCE) == 0)


class Turns:
    """Two old and two new `latchctl run` and all packages take turns at one latch. One file has each begin and end."""

    JOB = 'echo "begin $LATCHD_FENCING_TOKEN $1" >> "$0"; sleep 0.02; echo "end $LATCHD_FENCING_TOKEN $1" >> "$0"'

    def __init__(self, cluster, packages):
        self.cluster = cluster
        self.workers = [*KINDS, *(package.name for package in packages)]
        self.file = Path(cluster.folder, "turns")
        self.file.touch()
        self.failures = []
        self.is_over = threading.Event()
        self.threads = [threading.Thread(target=self.work, args=(kind,)) for kind in KINDS * 2]
        self.threads += [threading.Thread(target=self.work_in, args=(package,)) for package in packages]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.is_over.set()
        for thread in self.threads:
            thread.join()

    def work(self, kind):
        command = self.cluster.command(kind, "run", "turns", "--wait", "60s", "--", "sh", "-c", self.JOB)
        while not self.is_over.is_set():
            done = subprocess.run([*command, self.file, kind], capture_output=True, text=True, check=False)
            if done.returncode != 0:
                self.failures.append(f"the {kind} latchctl run ended with {done.returncode}: {done.stderr}")
                return

    def work_in(self, package):
        try:
            while not self.is_over.is_set():
                with package.holding("turns") as token, open(self.file, "a", buffering=1) as file:
                    file.write(f"begin {token} {package.name}\n")
                    time.sleep(0.02)
                    file.write(f"end {token} {package.name}\n")
        except (SystemExit, OSError) as failure:
            self.failures.append(f"{package.name}: {failure}")

    def check(self):
        """Checks all turns so far, and returns the token and the worker of each."""
        expect(f"every run succeeds: {self.failures}", not self.failures)
        lines = [line.split() for line in self.file.read_text().split("\n")[:-1]]
        turns = []
        for begin, end in zip(lines[::2], lines[1::2]):
            expect(f"no two runs overlap: {begin}, {end}", begin[0] == "begin" and end == ["end", *begin[1:]])
            turns.append((int(begin[1]), begin[2]))
        for before, after in itertools.pairwise(turns):
            expect(f"tokens grow: {before}, {after}", before[0] < after[0])
        return turns

    def go_on(self):
        """Waits for five more turns of each worker."""
        before = len(self.check())

        def has_all():
            workers = [worker for _, worker in self.check()[before:]]
            return all(workers.count(worker) >= 5 for worker in self.workers)

        until("turns of all workers", PATIENCE, has_all)
