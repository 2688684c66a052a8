"""Single calls: the rate of reads under h2load, and the silence when the leader fails."""

import os
import random
import statistics
import subprocess
import time
from contextlib import ExitStack

from harness import Etcd, Failure, Latchd, Servers, expect
from harness.asking import GRPC_HEADERS, call
from harness.protobuf import field, fields, framed
from run import (
    RELEASED,
    SYSTEMS,
    Run,
    figure,
    latchd_nodes,
    progress,
    ratio,
    running,
    table,
)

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


def silence(run: Run, system: str, cluster: Servers, fault: str) -> float:
    """Returns the milliseconds from a fault of the leader until a follower confirms a new write."""
    leader = cluster.await_leader()
    follower = random.choice([node for node in cluster.ids if node != leader])
    with running(run.lockload("failover", system, cluster.addresses[follower], ttl="1h")) as load:
        load.read()
        # The fault comes at any time between two heartbeats.
        time.sleep(random.uniform(0.1, 0.3))
        expect(f"{SYSTEMS[system]} has changed its leader without a fault", cluster.leads(leader))
        began = time.monotonic()
        (cluster.kill if fault == "killed" else cluster.freeze)(leader)
        load.end_input()
        load.read()
        seconds = time.monotonic() - began
    if fault == "frozen":
        cluster.kill(leader)
    cluster.resume(leader)
    return seconds * 1e3


def failover(run: Run) -> None:
    faults = ("killed", "frozen")
    clusters: dict[str, tuple[str, Servers]] = {
        f"{SYSTEMS[one]}, TLS between nodes": (one, latchd_nodes(run.bin, is_secure=True))
        for one in run.chosen("acquire")}
    clusters |= {SYSTEMS[one]: (one, run.cluster(one)) for one in run.chosen("acquire", "released", "etcd", "zookeeper")}
    gaps: dict[str, dict[str, list[float]]] = {title: {fault: [] for fault in faults} for title in clusters}
    with ExitStack() as stack:
        for _, cluster in clusters.values():
            stack.enter_context(cluster)
        for fault in faults * run.failovers:
            # The restarted nodes come to rest. ZooKeeper's heartbeats are a second apart.
            time.sleep(random.uniform(1.5, 2.5))
            for title, (system, cluster) in clusters.items():
                gaps[title][fault].append(gap := silence(run, system, cluster, fault))
                progress(f"failover, {title}, {fault}: {figure(gap)} ms")
    table(f"From a fault of the leader to the next write: median/longest of {run.failovers}, in ms", ["System", *faults], [
        [title, *(f"{figure(statistics.median(one))}/{figure(max(one))}" for one in found.values())]
        for title, found in gaps.items()])
