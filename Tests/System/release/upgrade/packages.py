"""The packages for Python and Go, as they were released ("old") and as they are in this tree ("new")."""
import contextlib
import itertools
import os
import subprocess

from harness import ROOT, expect, until
from harness.team import Runner
from harness.tools import SYSTEM, go_worker

from .catalogue import unpack
from .mixed_cluster import PATIENCE

# 0.1 has no packages, so those of 0.2 meet its nodes.
PACKAGES_OF = {"f88f290": "25dce99e"}
TTL_MS = 10_000


def build_runners(commit, python):
    """Installs and compiles the packages. Returns the last arguments of each `Package`, by its kind and language."""
    commit = PACKAGES_OF.get(commit[:7], commit)
    tree = ROOT / f".build-{commit}" / "packages"
    unpack(commit, tree, "Clients", "Tests/Tools")
    tools, go = tree / "Tests/Tools", tree / ".build/upgrade-go-runner"
    old_python = subprocess.check_output([tools / "Python/environment", "upgrade", "latchd"], text=True).strip()
    subprocess.run([tools / "Clients/go/build", go], check=True)
    has_old_words = not (tools / "Workers").exists()
    script = "Clients/python/runner.py" if has_old_words else "Workers/worker.py"
    commands = {("old", "go"): ([go], has_old_words), ("new", "go"): ([go_worker()], False)}
    for way in ("threads", "asyncio"):
        commands["old", way] = [old_python, tools / script, way], has_old_words
        commands["new", way] = [python, SYSTEM / "workers/worker.py", way], False
    return commands


class Package(Runner):
    """One process with one client, from the first step to the last. Tests/System/workers/README.md has its commands."""

    def __init__(self, cluster, name, command, has_old_words):
        # The runners of 0.2 and 0.3 have other words for `take` and `cancel`, and write events.
        self.has_old_words = has_old_words
        super().__init__(name, command, os.environ | {"LATCHCTL_ENDPOINTS": cluster.endpoints})
        cluster.clients[name] = self.process
        self.numbers = itertools.count(1)

    def event(self, line):
        return line.split() if self.has_old_words else super().event(line)

    def begin(self, verb, *words):
        """Sends a command, and returns its id. That is also the name of its participant."""
        tag = f"{self.name}-{next(self.numbers)}"
        self.send(" ".join(map(str, (verb, tag, *words))))
        return tag

    def take(self, latch, wait_ms=-1, slots=1, interval_ms=0):
        if self.has_old_words:
            return self.begin("take", latch, TTL_MS, wait_ms, slots, interval_ms)
        limit = f"wait={wait_ms}" if wait_ms >= 0 else ""
        return self.begin("take", latch, TTL_MS, limit, f"slots={slots}", f"interval={interval_ms}")

    def token(self, tag):
        return int(self.says(tag, "held")[0])

    def ask(self, verb, tag, *words, answer):
        self.send(" ".join((verb, tag, *words)))
        self.says(tag, answer, is_answer=True)

    def release(self, tag):
        self.ask("release" if self.has_old_words else "cancel", tag, answer="released")

    def is_quiet(self, tag):
        return self.events(tag).empty()

    @contextlib.contextmanager
    def holding(self, latch):
        tag = self.take(latch, wait_ms=60_000)
        yield self.token(tag)
        self.ask("check", tag, answer="valid")
        self.release(tag)

    def finish(self):
        self.process.stdin.close()
        expect(f"{self.name} ends with 0", self.process.wait(PATIENCE) == 0)


class PackageHolder:
    """A package holds a latch. The package of the other kind waits behind it, and observes."""

    def __init__(self, cluster, holder, waiter, stage):
        self.cluster, self.holder, self.waiter, self.name = cluster, holder, waiter, f"{holder.name}-{stage}"
        self.held = holder.take(self.name)
        self.token = holder.token(self.held)
        self.waiting = waiter.take(self.name)
        self.observing = waiter.begin("observe", self.name)
        self.values = itertools.count(1)
        until(f"a waiter for {self.name}", PATIENCE, lambda: self.waiting in self.latch()["participants"])

    def latch(self):
        return self.cluster.ask("old", "get", self.name)

    def observe(self, *state):
        while (words := self.waiter.says(self.observing, "state")) != list(map(str, state)):
            expect(f"the observer of {self.name} sees its holder: {words}", words[0] in (self.held, self.waiting))

    def check(self):
        """The grant is valid and publishes, and the observer sees the new value under the old token."""
        expect(f"{self.held} has no loss", self.holder.is_quiet(self.held))
        expect(f"{self.waiting} still waits", self.waiter.is_quiet(self.waiting))
        self.holder.ask("check", self.held, answer="valid")
        value = f"value-{next(self.values)}"
        self.holder.ask("publish", self.held, value, answer="published")
        self.observe(self.held, self.token, value)

    def pass_on(self):
        self.holder.release(self.held)
        token = self.waiter.token(self.waiting)
        expect(f"token {token} follows {self.token}", token > self.token)
        self.observe(self.waiting, token, "-")
        self.waiter.release(self.waiting)


def use_calls(cluster, package, other, stage, level):
    """A package meets a busy latch, an eviction, slots and an interval. `other` is the package of the other kind."""
    name = f"{package.name}-calls-{stage}"
    held = package.take(name)
    token = package.token(held)
    other.says(other.take(name, wait_ms=0), "error", "busy")
    other.says(other.begin("get", name), "state", held, str(token))
    cluster.latchctl("new", "evict", name, held, "--token", str(token))
    package.says(held, "lost", "evicted")

    shared, job = package.take(f"{name}-slots", slots=2), package.take(f"{name}-job", interval_ms=3_600_000)
    if level == 1:
        package.says(shared, "error", "refused")
        package.says(job, "error", "refused")
        return
    expect(f"{shared} gets slot 0", package.says(shared, "held")[1] == "0")
    second = other.take(f"{name}-slots", slots=2)
    expect(f"{second} gets slot 1", other.says(second, "held")[1] == "1")
    other.release(second)
    package.release(shared)
    package.token(job)
    package.release(job)
    other.says(other.take(f"{name}-job", interval_ms=3_600_000), "error", "skipped")
