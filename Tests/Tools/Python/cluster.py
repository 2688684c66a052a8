"""Three real nodes on loopback, for all tools and examples that are written in Python."""
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Self, TypeVar

from free_ports import free_ports

NODES = (1, 2, 3)
# It ignores the proxies of the environment.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# Raft's times for a test beside other work: a node that waits for a processor causes no election.
CALM_RAFT = "raft: {heartbeat: 200ms, election_timeout: 1600ms..2400ms}\n"

Value = TypeVar("Value")


def get(url: str) -> tuple[int, str]:
    """Returns the status and the text. The status is 0 without an answer."""
    try:
        with OPENER.open(url, timeout=3) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError:
        return 0, ""


def until(what: str, seconds: float, check: Callable[[], Value | None]) -> Value:
    """Calls `check` until its result is true, and returns it. Ends the program when the time is over."""
    end = time.monotonic() + seconds
    while True:
        found = check()
        if found:
            return found
        if time.monotonic() > end:
            sys.exit(f"FAILED: {what} did not come within {seconds} s")
        time.sleep(0.05)


def expect(what: str, is_so: object) -> None:
    if not is_so:
        sys.exit(f"FAILED: {what}")


class Servers:
    """The processes of any system. They run inside a `with` block, and their folder is removed at its end."""

    ids: tuple[int, ...] = NODES

    def __init__(self) -> None:
        # The running nodes, and other programs that end with them.
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.clients: dict[str, subprocess.Popen[bytes]] = {}
        self.peer = dict(zip(self.ids, free_ports(3)))
        self.client = dict(zip(self.ids, free_ports(3)))
        self.addresses = {node: f"127.0.0.1:{port}" for node, port in self.client.items()}
        self.folder = ""

    def __enter__(self) -> Self:
        self.folder = tempfile.mkdtemp(prefix="latchd-nodes-")
        try:
            self.start_all()
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        for node, process in self.processes.items():
            if kind and process.poll() is not None:
                print(f"node {node} has ended:\n{self.output(node)[-2000:]}", file=sys.stderr)
        for process in [*self.clients.values(), *self.processes.values()]:
            process.kill()
            process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)

    def start_all(self) -> None:
        """Starts the nodes for the first time, and waits until they serve."""
        raise NotImplementedError

    def log(self, node: int) -> str:
        return f"{self.folder}/node{node}.log"

    def output(self, node: int) -> str:
        return Path(self.log(node)).read_text(errors="replace")

    def spawn(self, node: int, command: list[str]) -> None:
        with open(self.log(node), "ab") as log:
            self.processes[node] = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                env=dict(os.environ, SWIFT_BACKTRACE="enable=no"))

    def kill(self, node: int) -> None:
        """Sends kill -9."""
        process = self.processes.pop(node)
        process.kill()
        process.wait()

    def stop(self, node: int, seconds: float = 60) -> tuple[int, list[str]]:
        """Sends SIGTERM. Returns the exit code, and the warnings and errors that the node logged afterwards."""
        before = len(self.output(node))
        self.processes[node].terminate()
        try:
            code = self.processes[node].wait(timeout=seconds)
        finally:
            self.kill(node)
        return code, re.findall(r"(?m)^\S+ (?:warning|error|critical) .*", self.output(node)[before:])

    def freeze(self, node: int) -> None:
        self.processes[node].send_signal(signal.SIGSTOP)

    def thaw(self, node: int) -> None:
        self.processes[node].send_signal(signal.SIGCONT)


class Latchd(Servers):
    """Configures and starts nodes of latchd. A tool may change the attributes below before the `with`."""

    name = "test"
    # More lines of the configuration.
    settings = ""
    # With certificates, the folder has those of `admin` and of the client `app`, which has no rights yet.
    is_secure = False
    has_sites = True
    # The seconds that a start or a command may take.
    patience: float = 60

    def __init__(self, programs: str) -> None:
        super().__init__()
        self.programs = os.path.abspath(programs)
        self.site = {node: f"127.0.0.1:{port}" for node, port in zip(self.ids, free_ports(3))}

    def start_all(self) -> None:
        self.prepare()
        for node in self.ids:
            self.start(node, "--bootstrap")
        self.wait()

    def file(self, node: int) -> str:
        return f"{self.folder}/node{node}.yaml"

    def prepare(self) -> None:
        """Writes the configurations and the certificates."""
        members = ""
        for node in self.ids:
            site = f', status: "{self.site[node]}"' if self.has_sites else ""
            members += f'  - {{id: {node}, peer: "127.0.0.1:{self.peer[node]}", client: "{self.addresses[node]}"{site}}}\n'
        for node in self.ids:
            tls = f"tls: node-{node}\n" if self.is_secure else ""
            Path(self.file(node)).write_text(
                f"cluster: {self.name}\nnode: {node}\ndata: data{node}\n{tls}{self.settings}members:\n{members}")
        if self.is_secure:
            self.run("latchctl", "cert", "cluster", self.file(1))
            self.run("latchctl", "cert", "client", "app")

    def start(self, node: int, *flags: str) -> None:
        self.spawn(node, [f"{self.programs}/latchd", "--config", self.file(node), *flags])

    def url(self, node: int, path: str = "") -> str:
        return f"http://{self.site[node]}/{path}"

    def is_ready(self, node: int) -> bool:
        return get(self.url(node, "readyz"))[0] == 200

    def wait(self, *nodes: int) -> None:
        """Waits until these nodes are ready. The default is all of them."""
        until("ready nodes", self.patience, lambda: all(map(self.is_ready, nodes or self.ids)))

    def environment(self) -> dict[str, str]:
        """For a latchctl that may do everything."""
        admin = f"{self.folder}/admin"
        return dict(
            os.environ, PATH=f"{self.programs}:{os.environ['PATH']}", LATCHCTL_TLS=admin if os.path.isdir(admin) else "",
            LATCHCTL_ENDPOINTS=",".join(self.addresses.values()))

    def run(self, program: str, *words: str) -> str:
        """Runs latchd or latchctl in the folder. It must succeed. Returns its output."""
        done = subprocess.run([f"{self.programs}/{program}", *words], cwd=self.folder, env=self.environment(),
                              capture_output=True, text=True, timeout=self.patience, check=False)
        expect(f"{program} {' '.join(words)} succeeds:\n{done.stdout}{done.stderr}", done.returncode == 0)
        return done.stdout


class Cluster(Latchd):
    """The nodes as clients see them, and clients that hold latches."""

    @property
    def endpoints(self) -> str:
        return ",".join(self.addresses.values())

    def leader(self) -> int:
        """The id of the node that knows that it leads. 0 if there is none."""
        for node in self.ids:
            status, text = get(self.url(node, "api/node"))
            if status == 200 and json.loads(text).get("role") == "leader":
                return node
        return 0

    def hold(self, name: str, participant: str) -> None:
        """Starts a client that joins a latch and stays. Returns when it is in the queue."""
        log = Path(self.folder, f"client-{len(self.clients)}.log")
        with open(log, "w") as out:
            self.clients[participant] = subprocess.Popen(
                [f"{self.programs}/latchctl", "hold", "--ttl", "5s", "--participant", participant, "--", name],
                stdout=out, stderr=out, env=self.environment())
        until(f"{participant} in line for {name}", self.patience, lambda: re.search(r"(?m)^(HOLDING|waiting)", log.read_text()))

    def leave(self, participant: str) -> None:
        """Lets the client leave cleanly."""
        self.clients[participant].send_signal(signal.SIGINT)
        self.clients[participant].wait(timeout=self.patience)
