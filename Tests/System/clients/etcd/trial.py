"""The list of checks, and what one check works with."""
import os
import queue
import signal
import subprocess
import tempfile
import threading
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass

import harness
from harness import Failure
from servers import HERE
from wire import PATIENCE

# Tests/System/clients/etcd/run installs the clients there.
BUILD = HERE.parents[2] / ".build"


@dataclass
class Check:
    """The docstring of `run` is the promise."""

    run: Callable
    # It is a part of `make test`.
    short: bool = False
    # It does not apply to etcd.
    latchd: bool = False
    # It runs only with certificates (True), or only without (False).
    secure: bool | None = None
    # It disturbs other checks, or they disturb it.
    alone: bool = False
    # The number of elections that it causes, if it runs alone and that is known.
    elections: int | None = None


CHECKS = []


def check(**options):
    return lambda function: CHECKS.append(Check(function, **options))


def equal(found, expected):
    assert found == expected, f"found {found!r}, expected {expected!r}"


def until(what, condition):
    return harness.until(what, PATIENCE, condition)


def holds_within(seconds, condition):
    try:
        return harness.until("", seconds, condition)
    except Failure:
        return False


def in_time(attempt):
    """Runs a setup that must end within the seconds that it gets. If it returns nothing, it gets more."""
    for seconds in (2, 6):
        if found := attempt(seconds):
            return found
        print(f"{attempt.__name__} is repeated, because {seconds} s were too short", flush=True)
    found = attempt(18)
    assert found, f"{attempt.__name__} was never in time"
    return found


class Program:
    """A running client, which prints lines."""

    def __init__(self, command, environment):
        self.errors, self.lines = tempfile.TemporaryFile(), queue.SimpleQueue()  # noqa: SIM115
        self.process = subprocess.Popen(
            list(map(str, command)), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.errors, text=True,
            errors="replace", env=environment)
        threading.Thread(target=self.read_all, daemon=True).start()

    def read_all(self):
        with self.process.stdout as output:
            for line in output:
                self.lines.put(line.rstrip("\n"))
        self.lines.put(None)

    def complaints(self):
        return os.pread(self.errors.fileno(), 1 << 20, 0).decode(errors="replace")[-2000:]

    def next_or_none(self):
        try:
            return self.lines.get(timeout=PATIENCE)
        except queue.Empty:
            raise AssertionError(f"{self.process.args} is silent for {PATIENCE} s: {self.complaints()}") from None

    def line(self):
        line = self.next_or_none()
        assert line is not None, f"{self.process.args} has ended: {self.complaints()}"
        return line

    def tell(self, line):
        print(line, file=self.process.stdin, flush=True)

    def is_quiet(self):
        """Whether it runs, and has printed nothing new."""
        return self.process.poll() is None and self.lines.empty()

    def finish(self, code=0):
        """Ends its input, waits for its end, and returns the rest of its lines. A `code` of None allows any."""
        self.process.stdin.close()
        lines = list(iter(self.next_or_none, None))
        found = self.process.wait(timeout=PATIENCE)
        assert code in (None, found), f"{self.process.args} ends with {found}: {lines} {self.complaints()}"
        return lines

    def interrupt(self):
        self.process.send_signal(signal.SIGINT)
        return self.finish()

    def kill(self):
        self.process.kill()
        self.process.wait()


class Trial(ExitStack):
    """One check against one server. All its keys begin with `name`, and its clients end with it."""

    def __init__(self, server, name):
        super().__init__()
        self.server, self.name, self.key = server, name, name.encode()

    def client(self, node=1, **options):
        return self.enter_context(self.server.connect(node, **options))

    def start(self, *command, environment=None):
        # These variables would name other servers.
        kept = {name: value for name, value in (environment or os.environ).items()
                if not name.startswith("ETCDCTL_") and not name.lower().endswith("_proxy")}
        program = Program(command, kept)
        self.callback(program.kill)
        return program

    def etcdctl(self, *words, who="app"):
        folder = self.server.certificate(who)
        files = [f"--cacert={folder}/ca.crt", f"--cert={folder}/tls.crt", f"--key={folder}/tls.key"] if folder else []
        return self.start(
            "etcdctl", "--endpoints", ",".join(self.server.urls()), "--dial-timeout", f"{PATIENCE}s",
            "--command-timeout", f"{PATIENCE}s", *files, *words)

    def go(self, mode, name, urls=None):
        return self.start(
            BUILD / "etcd/goclient", mode, name, ",".join(urls or self.server.urls()), self.server.certificate() or "")

    def await_queue(self, client, name, length):
        """Waits until a lock has so many keys, and returns them."""
        until(f"{length} keys of {name}", lambda: len(client.queue(name)) == length)
        return client.queue(name)
