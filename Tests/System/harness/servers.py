"""The nodes of any system, as real processes."""
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import ClassVar, Protocol, Self

from .asking import get
from .free_ports import free_ports
from .relay import Links
from .waiting import PATIENCE, NoAnswer, until

ROOT = Path(__file__).resolve().parents[3]
# The commits of 0.1, 0.2 and so on.
RELEASES: list[str] = re.findall(r"(?m)^RELEASES := (.*)", (ROOT / "Makefile").read_text())[0].split()
NODES = (1, 2, 3)
# The ports of a node that has a machine of its own.
PEER_PORT, CLIENT_PORT, SITE_PORT = 7301, 7401, 7501


class Host(Protocol):
    address: str
    # A command that begins with these words runs there.
    enter: list[str]


def cpu_seconds(pid: int) -> float:
    """The processor time of all threads of a process. The clock is that of clock_getcpuclockid(3) on Linux."""
    return time.clock_gettime(~pid << 3 | 2)


def megabytes(pid: int, kind: str = "VmRSS") -> float:
    """The resident memory of a process. With `VmHWM`: its peak."""
    return int(re.findall(kind + r":\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) * 1024 / 1e6


class Servers:
    """The nodes run inside a `with` block, and their folder is removed at its end.

    `on` is a number of nodes on loopback, or one machine for each. With `has_links`, nodes on loopback reach each other
    through `links`, which can break.
    """

    # The seconds that a start or a command may take.
    patience: float = PATIENCE
    is_secure = False
    # A failed test shows their logs.
    running: ClassVar[list["Servers"]] = []

    def __init__(self, on: int | Sequence[Host] = 3, has_links: bool = False) -> None:
        self.machines = {} if isinstance(on, int) else dict(enumerate(on, 1))
        self.ids = tuple(range(1, on + 1) if isinstance(on, int) else self.machines)
        # The running nodes, and other programs that end with them.
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.clients: dict[str, subprocess.Popen[bytes]] = {}
        self.host = {node: self.machines[node].address if self.machines else "127.0.0.1" for node in self.ids}
        self.peer, self.client = self.ports(PEER_PORT), self.ports(CLIENT_PORT)
        self.addresses = {node: f"{self.host[node]}:{port}" for node, port in self.client.items()}
        self.site = {node: f"{self.host[node]}:{port}" for node, port in self.ports(SITE_PORT).items()}
        # With links, a node does not listen at the port that its peers know.
        self.true_peer = self.ports(PEER_PORT) if has_links else self.peer
        self.links = Links(self.peer, self.true_peer, self.processes) if has_links else None
        self.folder = ""

    def ports(self, usual: int) -> dict[int, int]:
        return dict.fromkeys(self.ids, usual) if self.machines else dict(zip(self.ids, free_ports(len(self.ids))))

    def __enter__(self) -> Self:
        self.folder = tempfile.mkdtemp(prefix="latchd-nodes-")
        self.running.append(self)
        try:
            self.start_all()
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        if self in self.running:
            self.running.remove(self)
        if kind and kind is not KeyboardInterrupt:
            print(self.last_lines(), file=sys.stderr)
        everything = [*self.clients.values(), *self.processes.values()]
        for process in everything:
            process.kill()
        for process in everything:
            process.wait()
        if self.links:
            self.links.close()
        shutil.rmtree(self.folder, ignore_errors=True)

    # What each system defines

    def prepare(self) -> None:
        """Writes the files that the nodes need."""

    def start(self, node: int, *flags: str) -> None:
        raise NotImplementedError

    def is_ready(self, node: int) -> bool:
        raise NotImplementedError

    def leads(self, node: int) -> bool:
        """Raises `NoAnswer` if the node does not answer."""
        raise NotImplementedError

    def begin(self) -> None:
        """Starts all nodes with empty disks, and waits until they serve."""
        self.resume(*self.ids)

    # Starts and faults

    def start_all(self) -> None:
        self.prepare()
        self.begin()

    def spawn(self, node: int, command: list[str]) -> None:
        enter = self.machines[node].enter if self.machines else []
        with open(self.log(node), "ab") as log:
            self.processes[node] = subprocess.Popen(
                enter + command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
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
        """Waits until all threads have stopped, which takes a while on a busy machine."""
        process = self.processes[node]
        process.send_signal(signal.SIGSTOP)
        if process.poll() is None:
            os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def thaw(self, node: int) -> None:
        self.processes[node].send_signal(signal.SIGCONT)

    def wait(self, *nodes: int) -> None:
        """Waits until these nodes are ready. The default is all of them."""
        until("ready nodes", self.patience, lambda: all(map(self.is_ready, nodes or self.ids)))

    def resume(self, *nodes: int, flags: Sequence[str] = ()) -> None:
        """Starts these nodes, and waits until all running ones are ready."""
        for node in nodes:
            self.start(node, *flags)
        self.wait(*self.processes)

    def restart(self) -> None:
        """Restarts one node after the other."""
        for node in self.ids:
            self.stop(node)
            self.resume(node)

    def kill_all(self) -> None:
        # No node may see that another one has gone.
        for node in self.ids:
            self.freeze(node)
        for node in self.ids:
            self.kill(node)

    def wipe(self, *nodes: int) -> None:
        for node in nodes:
            shutil.rmtree(self.data(node))

    # Questions

    def data(self, node: int) -> str:
        return f"{self.folder}/data{node}"

    def log(self, node: int) -> str:
        return f"{self.folder}/node{node}.log"

    def output(self, node: int) -> str:
        return Path(self.log(node)).read_text(errors="replace")

    def last_lines(self) -> str:
        """The end of each node's log."""
        lines = []
        for node in filter(lambda node: os.path.exists(self.log(node)), self.ids):
            runs = node in self.processes and self.processes[node].poll() is None
            lines += [f"node {node} {'runs' if runs else 'has ended'}:", *self.output(node).splitlines()[-20:]]
        return "\n".join(lines)

    def url(self, node: int, path: str = "") -> str:
        return f"http://{self.site[node]}/{path}"

    def visit(self, node: int, path: str, seconds: float = 3) -> tuple[int, str]:
        return get(self.url(node, path), seconds)

    def page(self, node: int, path: str, seconds: float = 3) -> str:
        """Raises `NoAnswer` unless the status is 200."""
        status, text = self.visit(node, path, seconds)
        if status != 200:
            raise NoAnswer(f"{self.url(node, path)} gives {status or 'no answer'}")
        return text

    def metric(self, node: int, name: str) -> float | None:
        """`name` includes the labels. None if the node does not answer, or does not have the metric."""
        found = re.search(rf"(?m)^{re.escape(name)} (\S+)$", self.visit(node, "metrics")[1])
        return float(found[1]) if found else None

    def total(self, nodes: Sequence[int], *starts: str) -> int:
        """Adds up all metrics of these nodes whose lines begin so."""
        pages = "".join(self.page(node, "metrics", PATIENCE) for node in nodes)
        return round(sum(float(line.split()[-1]) for line in pages.splitlines() if line.startswith(starts)))

    def leader(self) -> int:
        """The id of the node that knows that it leads. 0 if there is none."""
        for node in self.ids:
            with contextlib.suppress(NoAnswer):
                if self.leads(node):
                    return node
        return 0

    def await_leader(self) -> int:
        """Waits until all running nodes answer, and one leads."""
        return until("a leader", self.patience, lambda: list(filter(self.leads, list(self.processes))))[0]

    def follower(self) -> int:
        leader = self.await_leader()
        return next(node for node in self.ids if node != leader)

    @property
    def scheme(self) -> str:
        return "https" if self.is_secure else "http"

    @property
    def endpoints(self) -> str:
        return ",".join(self.addresses.values())

    def endpoints_from_leader(self, offset: int = 0) -> str:
        """The list begins with the node that comes `offset` places after the leader."""
        start = (self.ids.index(self.await_leader()) + offset) % len(self.ids)
        return ",".join(self.addresses[node] for node in self.ids[start:] + self.ids[:start])

    def cpu_seconds(self) -> float:
        return sum(cpu_seconds(process.pid) for process in self.processes.values())

    def megabytes(self, kind: str = "VmRSS") -> list[float]:
        return [megabytes(process.pid, kind) for process in self.processes.values()]
