"""Lock cycles from one Python process: the package in Clients/python beside etcd3 and kazoo."""

import os
import statistics
import subprocess
from collections import defaultdict
from contextlib import ExitStack

from clusters import HERE, Cluster, Failure, cpu_seconds
from run import Run, figure, progress, ratio, running, table, verdict

# The title, the system and the environment of each library of pyload.py.
LIBRARIES = {
    "latchd": ("latchd, threads", "acquire", ["newest", "latchd"]),
    "asyncio": ("latchd, asyncio", "acquire", ["newest", "latchd"]),
    # The stubs of etcd3 need this protobuf, and its lock cannot wait with a newer tenacity.
    "etcd3": ("etcd3", "etcd", ["etcd3", "etcd3==0.12.0", "protobuf==3.20.3", "tenacity==6.3.1"]),
    "kazoo": ("kazoo", "zookeeper", ["kazoo", "kazoo==2.11.0"]),
}
OWN, PEERS = ("latchd", "asyncio"), ("etcd3", "kazoo")
SHAPES = {
    "1 worker": (1, "own"), "16 workers, each its own latch": (16, "own"),
    "256 workers, each its own latch": (256, "own"), "one latch, 10 contenders": (10, "one"),
}


def sample(python: str, library: str, cluster: Cluster, shape: str, turn: int, seconds: float) -> tuple[float, float]:
    """Returns the cycles a second, and the CPU time of the Python process for each cycle in µs."""
    program = os.path.join(HERE, "pyload.py")
    with running([python, program, library, cluster.endpoints(turn), *SHAPES[shape], 1, seconds]) as load:
        load.read()
        cpu = cpu_seconds(load.process.pid)
        result = load.read()
        cpu = cpu_seconds(load.process.pid) - cpu
    return result["cycles"] / result["seconds"], cpu / max(result["cycles"], 1) * 1e6


def measure(run: Run) -> None:
    pythons = {
        library: subprocess.check_output([os.path.join(HERE, "..", "Python", "environment"), *needs], text=True).strip()
        for library, (_, system, needs) in LIBRARIES.items() if system in run.systems}
    samples: dict[tuple[str, str], list[tuple[float, float]]] = defaultdict(list)
    with ExitStack() as stack:
        clusters = {one: stack.enter_context(run.cluster(one)) for one in run.chosen("acquire", "etcd", "zookeeper")}
        if "kazoo" in pythons:
            # The JVM compiles its code under load.
            sample(pythons["kazoo"], "kazoo", clusters["zookeeper"], list(SHAPES)[1], 0, run.seconds * 10)
        for shape in SHAPES:
            for turn in range(run.rounds):
                for library, python in pythons.items():
                    title, system, _ = LIBRARIES[library]
                    try:
                        rate, cpu = sample(python, library, clusters[system], shape, turn, run.seconds)
                    except Failure as failure:
                        run.fault(f"Python, {shape}, {title}: {failure}")
                        continue
                    samples[shape, library].append((rate, cpu))
                    progress(f"Python, {shape}, {title}: {rate:,.0f} cycles/s; µs a cycle: {cpu:,.0f}")

    def row(shape: str) -> list[str]:
        means = {one: [*map(statistics.fmean, zip(*samples[shape, one]))] for one in pythons if samples[shape, one]}
        own, peers = ([means[one][0] for one in some if one in means] for some in (OWN, PEERS))
        lead = ratio(min(own, default=None), max(peers, default=None))
        cells = [f"{figure(means[one][0])} ({figure(means[one][1])})" if one in means else "–" for one in pythons]
        return [shape, *cells, figure(lead, 2), "≥ 2", verdict(lead >= 2 if lead else None)]

    head = ["Shape", *(LIBRARIES[one][0] for one in pythons), "the slower way to the best peer", "goal", "met"]
    table("Cycles a second from one Python process (its CPU time a cycle in µs)", head, [
        row(shape) for shape in SHAPES if pythons])
