"""What one test works with, and on which servers it runs."""
import functools
import itertools
import os
import queue
import signal
import subprocess
import tempfile
import threading
import warnings
from contextlib import ExitStack

import harness
import pytest
from harness import ROOT, Failure, tools

from .servers import HERE
from .wire import PATIENCE

GO_CLIENT = ROOT / ".build/etcd/goclient"
ENVIRONMENTS = {
    # etcd-sdk-python does not ask for the protobuf that it needs. aetcd brings it.
    "etcd-clients": ("aetcd==1.0.0", "etcd-sdk-python==0.0.7", "etcd-client-py==0.5.1"),
    # etcd3 has stubs that a newer protobuf refuses, and its lock fails with a newer tenacity.
    "etcd3": ("etcd3==0.12.0", "protobuf==3.20.3", "tenacity==6.3.1"),
    "tooz": ("tooz==9.2.0", "etcd3gw==2.8.0"),
}


def python_of(environment):
    return tools.python_with(environment, *ENVIRONMENTS[environment])


@functools.cache
def build_go_client():
    tools.install("etcd")
    subprocess.run([ROOT / "Clients/go/debian-go", "build", "-o", GO_CLIENT], cwd=HERE / "goclient", check=True)


def seeds(count):
    first = int(os.environ.get("LATCH_SEED") or 1)
    return range(first, first + int(os.environ.get("LATCH_ETCD_SEEDS") or count))


def check(short=False, latchd=False, secure=None, elections=0):
    """Runs a test on both systems, without and with certificates. `latchd` and `secure` narrow that.

    Without certificates, a `short` test is in the short form on latchd, and `long` on etcd. All else is `full`.
    `elections` is the number of elections that the test causes. With None, it is never repeated.
    """
    servers = []
    for system, tls in itertools.product(["latchd"] if latchd else ["latchd", "etcd"], (False, True)):
        if secure in (None, tls):
            form = pytest.mark.full if tls or not short else pytest.mark.long if system == "etcd" else ()
            servers.append(pytest.param((system, tls), marks=form, id=f"on_{system}" + "_tls" * tls))

    def decorate(test):
        @functools.wraps(test)
        def repeated(t):
            without_elections([t.server], lambda: test(t), elections, t.start_over)

        return pytest.mark.parametrize("server", servers, indirect=True)(test if elections is None else repeated)

    return decorate


def without_elections(servers, work, planned=0, start_over=lambda: None):
    """Repeats work that has failed beside an election that it did not cause, as a stalled machine holds them."""
    for _ in range(2):
        before = sum(server.term() for server in servers)
        try:
            return work()
        except Exception as error:
            start_over()
            if sum(server.term() for server in servers) <= before + planned:
                raise
            warnings.warn(f"a test is repeated, because of an unplanned election: {error!r}", stacklevel=2)
    return work()


def equal(found, expected):
    __tracebackhide__ = True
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
        warnings.warn(f"{attempt.__name__} is repeated, because {seconds} s were too short", stacklevel=2)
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
    """One test against one server. All its keys begin with `name`, and its clients end with it."""

    def __init__(self, server, name):
        super().__init__()
        self.server, self.name, self.key = server, name, name.encode()

    def start_over(self):
        self.close()
        self.server.heal()
        self.name = f"again-{self.name}"
        self.key = self.name.encode()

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
        return self.start(GO_CLIENT, mode, name, ",".join(urls or self.server.urls()), self.server.certificate() or "")

    def await_queue(self, client, name, length):
        """Waits until a lock has so many keys, and returns them."""
        until(f"{length} keys of {name}", lambda: len(client.queue(name)) == length)
        return client.queue(name)
