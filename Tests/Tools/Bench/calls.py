"""Single calls, repeated by h2load: the rate of reads, and the silence when the leader fails."""

import os
import signal
import statistics
import subprocess
import time
from contextlib import ExitStack
from itertools import pairwise

from harness import Etcd, Failure, Latchd
from harness.asking import GRPC_HEADERS, call
from harness.protobuf import field, fields, framed
from run import RELEASED, SYSTEMS, Run, figure, latchd_nodes, ratio, table

ATOMIX = "/atomix.leader.LeaderLatchService/"


class Repeater:
    """Repeats one call. The call concerns a latch or a key that exists."""

    def __init__(self, cluster: Latchd | Etcd, writes: bool) -> None:
        self.cluster = cluster
        self.body, self.log = (os.path.join(cluster.folder, name) for name in ("body", "requests.log"))
        address = cluster.addresses[cluster.await_leader()]
        if isinstance(cluster, Etcd):
            message = field(1, "bench/bench/latch")
            write_path, read_path = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range"
        else:
            name = field(1, field(1, "bench") + field(2, "bench"))
            session = fields(call(address, ATOMIX + "Create", field(1, name) + field(2, field(1, 86400)))[1])[1]
            message = field(1, name + field(2, session))
            write_path, read_path = ATOMIX + "Latch", ATOMIX + "Get"
        write = message + field(2, "participant-1")
        call(address, write_path, write)
        self.path = write_path if writes else read_path
        with open(self.body, "wb") as out:
            out.write(framed(write if writes else message))

    def start(self, node: int, connections: int, streams: int, seconds: float) -> "subprocess.Popen[bytes]":
        # h2load appends to its log.
        with open(self.log, "w"):
            pass
        return subprocess.Popen(
            ["h2load", "-t", "1", "-c", str(connections), "-m", str(streams), "-D", f"{seconds * 1000:.0f}ms",
             "--log-file", self.log, "-d", self.body, *GRPC_HEADERS,
             f"{self.cluster.scheme}://127.0.0.1:{self.cluster.client[node]}{self.path}"],
            stdout=subprocess.DEVNULL)

    def answers(self, load: "subprocess.Popen[bytes]") -> list[float]:
        """Waits for the end of the load, and returns the wall clock of each answer."""
        load.wait()
        with open(self.log) as log:
            rows = [line.split() for line in log]
        ends = sorted((int(start) + int(took)) / 1e6 for start, status, took, *_ in rows if status == "200")
        if load.returncode != 0 or len(ends) < 2:
            raise Failure(f"h2load got {len(ends)} answers, and ended with status {load.returncode}")
        return ends

    def rate(self, node: int, connections: int, streams: int, seconds: float) -> float:
        ends = self.answers(self.start(node, connections, streams, seconds))
        return (len(ends) - 1) / (ends[-1] - ends[0])


def reads(run: Run) -> None:
    clusters: dict[str, Latchd | Etcd] = {"latchd": latchd_nodes(run.bin), "with TLS": latchd_nodes(run.bin, is_secure=True)}
    for system in run.chosen("released", "etcd"):
        clusters[SYSTEMS[system]] = Etcd(run.etcd_program) if system == "etcd" else run.latchd(system)
    rows = []
    with ExitStack() as stack:
        for cluster in clusters.values():
            stack.enter_context(cluster)
        readers = {title: Repeater(cluster, writes=False) for title, cluster in clusters.items()}
        for through, connections, streams in (("leader", 1, 1), ("follower", 1, 1), ("leader", 8, 32)):
            samples: dict[str, list[float]] = {title: [] for title in readers}
            for _ in range(run.rounds):
                for title, reader in readers.items():
                    node = reader.cluster.await_leader() if through == "leader" else reader.cluster.follower()
                    samples[title].append(reader.rate(node, connections, streams, run.seconds / run.rounds))
            rates = {title: statistics.median(found) for title, found in samples.items()}
            load = f"{connections * streams} in flight, through the {through}"
            rows.append([load, *map(figure, rates.values()), figure(ratio(rates["latchd"], rates.get(RELEASED)), 2)])
            run.compare("reads, " + load, rates["latchd"], rates.get(RELEASED))
    table("Linearizable reads a second", ["Load", *clusters, f"latchd to {RELEASED}"], rows)


def silence(cluster: Latchd, writer: Repeater, fault: signal.Signals) -> float:
    """Returns the milliseconds without an answered write around a fault of the leader. Writes through a follower."""
    leader = cluster.await_leader()
    load = writer.start(cluster.follower(), 4, 4, 3.5)
    time.sleep(1)
    at = time.time()
    cluster.processes[leader].send_signal(fault)
    ends = writer.answers(load)
    if fault == signal.SIGKILL:
        cluster.kill(leader)
        cluster.start(leader)
    else:
        cluster.processes[leader].send_signal(signal.SIGCONT)
    # Answers that were on their way arrive just after the fault.
    if ends[-1] < at + 2:
        raise Failure("the cluster did not answer again after the leader's fault")
    return max(later - earlier for earlier, later in pairwise(ends) if later > at) * 1e3


def failover(run: Run) -> None:
    rows = []
    for is_secure, suffix in ((False, ""), (True, ", with TLS")):
        with latchd_nodes(run.bin, is_secure) as cluster:
            writer = Repeater(cluster, writes=True)
            for fault, title in ((signal.SIGKILL, "killed"), (signal.SIGSTOP, "frozen")):
                found = [silence(cluster, writer, fault) for _ in range(run.rounds)]
                rows.append([title + suffix, figure(statistics.median(found)), figure(max(found))])
    table(
        "The time without an answer when the leader fails, in ms",
        ["The leader is", "median", f"worst of {run.rounds}"], rows)
