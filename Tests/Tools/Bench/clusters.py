"""Three durable nodes on loopback, of each system that the benchmark measures. Tests/Tools/Etcd uses them too."""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from typing import Any, Self, TypeVar

from protobuf import fields, framed

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.append(os.path.join(HERE, "..", "Python"))
import cluster
from cluster import NODES
from free_ports import free_ports

GRPC_HEADERS = ["-H", "content-type: application/grpc", "-H", "te: trailers"]
ZOOKEEPER_JAR = "/usr/share/java/zookeeper.jar"
# Fields of NodeStatus in cluster.proto.
ROLE, READY, TERM, APPLIED, SESSIONS, LATCHES = 3, 4, 10, 13, 20, 21

Value = TypeVar("Value")


class Failure(Exception):
    """A measurement could not be made, or it found a fault."""


def call(port: int, path: str, message: bytes) -> dict[int, Any]:
    """Makes one unary gRPC call through curl, and returns the fields of the answer."""
    done = subprocess.run(
        ["curl", "-s", "--max-time", "10", "--http2-prior-knowledge", *GRPC_HEADERS, "--data-binary", "@-",
         f"http://127.0.0.1:{port}{path}"],
        input=framed(message), stdout=subprocess.PIPE, check=False)
    if done.returncode != 0 or len(done.stdout) < 5:
        raise Failure(f"no answer from 127.0.0.1:{port}{path}")
    return dict(fields(done.stdout[5:]))


def wait_for(what: str, seconds: float, check: Callable[[], Value | None]) -> Value:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        try:
            if value := check():
                return value
        except (Failure, KeyError, ValueError, OSError):
            pass
        time.sleep(0.05)
    raise Failure("gave up waiting for " + what)


def cpu_seconds(pid: int) -> float:
    """The processor time of all threads of a process. The clock is that of clock_getcpuclockid(3) on Linux."""
    return time.clock_gettime(~pid << 3 | 2)


class Cluster(cluster.Servers):
    """The questions that the benchmark asks of every system."""

    def __enter__(self) -> Self:
        super().__enter__()
        try:
            self.leader()
        except BaseException:
            self.__exit__(Failure)
            raise
        return self

    def leads(self, node: int) -> bool:
        """Raises an error if the node does not answer."""
        raise NotImplementedError

    def leader(self) -> int:
        """Waits until all running nodes answer, and one leads."""
        return wait_for("a leader", 60, lambda: [node for node in self.processes if self.leads(node)])[0]

    def follower(self) -> int:
        leader = self.leader()
        return next(node for node in NODES if node != leader)

    def endpoints(self, first: int = 0) -> str:
        """The client addresses. The list begins with the leader if `first` is 0, and else with a follower."""
        start = NODES.index(self.leader()) + first
        return ",".join(self.addresses[NODES[(start + step) % 3]] for step in range(3))

    def cpu_seconds(self) -> float:
        return sum(cpu_seconds(process.pid) for process in self.processes.values())

    def megabytes(self, kind: str = "VmRSS") -> list[float]:
        """The resident memory of each node. With `VmHWM`: its peak."""
        found = []
        for process in self.processes.values():
            with open(f"/proc/{process.pid}/status") as status:
                found.append(int(re.findall(kind + r":\s+(\d+)", status.read())[0]) * 1024 / 1e6)
        return found


class Latchd(Cluster, cluster.Latchd):
    scheme = "http"
    name = "bench"
    settings = "limits: {client_connections: 15000}\n"
    has_sites = False

    def wait(self, *nodes: int) -> None:
        wait_for("ready nodes", 60, lambda: all(map(self.is_ready, nodes or NODES)))

    def is_ready(self, node: int) -> bool:
        return bool(self.status(node).get(READY))

    def status(self, node: int) -> dict[int, Any]:
        return dict(fields(call(self.client[node], "/latchd.v1.Cluster/Status", b"")[2]))

    def leads(self, node: int) -> bool:
        status = self.status(node)
        return status.get(ROLE) == 4 and status.get(READY) == 1

    def applied(self) -> int:
        return int(self.status(self.leader())[APPLIED])

    def serves(self, node: int, path: str) -> bool:
        """Whether the status site answers."""
        return cluster.get(self.url(node, path))[0] == 200

    def backup(self) -> int:
        """Makes a backup through the leader, and returns its bytes."""
        file = os.path.join(tempfile.mkdtemp(dir=self.folder), "copy.latch")
        subprocess.run(
            [f"{self.programs}/latchctl", "backup", file, "--endpoints", self.addresses[self.leader()]],
            stdout=subprocess.DEVNULL, check=True)
        return os.path.getsize(file)


class SecureLatchd(Latchd):
    """The nodes use certificates. h2load cannot show one, so clients without one are served too."""

    scheme = "https"
    settings = Latchd.settings + "insecure: true\n"
    is_secure = True


class Etcd(Cluster):
    scheme = "http"

    def __init__(self, program: str = "etcd") -> None:
        super().__init__()
        self.program = program

    def start_all(self) -> None:
        for node in NODES:
            self.start(node)

    def start(self, node: int, *flags: str) -> None:
        initial = ",".join(f"n{one}=http://127.0.0.1:{self.peer[one]}" for one in NODES)
        peer, client = f"http://127.0.0.1:{self.peer[node]}", f"{self.scheme}://127.0.0.1:{self.client[node]}"
        self.spawn(node, [
            self.program, "--name", f"n{node}", "--data-dir", f"{self.folder}/data{node}",
            "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
            "--listen-client-urls", client, "--advertise-client-urls", client,
            "--initial-cluster", initial, "--initial-cluster-state", "new", "--log-level", "error", *flags])

    def leads(self, node: int) -> bool:
        status = call(self.client[node], "/etcdserverpb.Maintenance/Status", b"")
        return bool(status[4] == fields(status[1])[2])


class ZooKeeper(Cluster):
    """The times are those of Debian's zoo.cfg. `forceSync` keeps its default, so every write is durable."""

    def start_all(self) -> None:
        servers = "".join(
            f"server.{node}=127.0.0.1:{self.peer[node]}:{election}\n" for node, election in zip(NODES, free_ports(3)))
        for node in NODES:
            data = os.path.join(self.folder, f"data{node}")
            os.mkdir(data)
            with open(os.path.join(data, "myid"), "w") as out:
                out.write(f"{node}\n")
            with open(data + ".cfg", "w") as out:
                out.write(
                    f"tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={data}\nmaxClientCnxns=0\n"
                    f"clientPortAddress=127.0.0.1\nclientPort={self.client[node]}\nadmin.enableServer=false\n{servers}")
            self.spawn(node, [
                "java", "-cp", ZOOKEEPER_JAR, "-Dzookeeper.jmx.log4j.disable=true",
                "org.apache.zookeeper.server.quorum.QuorumPeerMain", data + ".cfg"])

    def leads(self, node: int) -> bool:
        with socket.create_connection(("127.0.0.1", self.client[node]), timeout=5) as link:
            link.sendall(b"srvr")
            with link.makefile() as answer:
                mode = re.search(r"Mode: (\w+)", answer.read())
        if not mode:
            raise Failure(f"node {node} of ZooKeeper does not serve yet")
        return mode[1] == "leader"


def limit(in_flight: int, seconds: float) -> float:
    """The replicated durable writes a second of processes that do nothing else. See limit.c."""
    with tempfile.TemporaryDirectory(prefix="latchd-bench-") as folder:
        binary = os.path.join(folder, "limit")
        subprocess.run([shutil.which("cc") or "clang", "-O2", "-o", binary, os.path.join(HERE, "limit.c")], check=True)
        return float(json.loads(subprocess.check_output([binary, folder, str(seconds), str(in_flight)]))["per_second"])
