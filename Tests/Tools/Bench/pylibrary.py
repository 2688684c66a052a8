"""Lock cycles from one Python process: the package in Clients/python beside etcd3 and kazoo."""

import os
from collections import defaultdict
from contextlib import ExitStack

from cycles import WAITS, Sample, median, rate_cell
from harness import Failure, Servers
from harness.servers import cpu_seconds
from harness.tools import python_with
from run import HERE, Run, figure, progress, ratio, running, table, verdict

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
    "one latch, 10 readers": (10, "read"), "one latch, 9 readers and a writer": (10, "mixed"),
}


def sample(python: str, library: str, cluster: Servers, shape: str, turn: int, seconds: float) -> Sample:
    program = os.path.join(HERE, "pyload.py")
    with running([python, program, library, cluster.endpoints_from_leader(turn), *SHAPES[shape], min(1, seconds / 2), seconds]) as load:
        load.read()
        servers, own = cluster.cpu_seconds(), cpu_seconds(load.process.pid)
        result = load.read()
        return Sample.of(result, cluster.cpu_seconds() - servers, cpu_seconds(load.process.pid) - own)


def measure(run: Run) -> None:
    pythons = {library: python_with(*needs) for library, (_, system, needs) in LIBRARIES.items() if system in run.systems}
    samples: dict[tuple[str, str], list[Sample]] = defaultdict(list)
    with ExitStack() as stack:
        clusters = {one: stack.enter_context(run.cluster(one)) for one in run.chosen("acquire", "etcd", "zookeeper")}
        if "kazoo" in pythons:
            # The JVM compiles its code under load.
            sample(pythons["kazoo"], "kazoo", clusters["zookeeper"], list(SHAPES)[1], 0, run.seconds * 10)
        for shape in SHAPES:
            for turn in range(run.rounds):
                for library, python in pythons.items():
                    title, system, _ = LIBRARIES[library]
                    if library == "etcd3" and SHAPES[shape][1] in ("read", "mixed"):
                        continue
                    try:
                        found = sample(python, library, clusters[system], shape, turn, run.seconds)
                    except Failure as failure:
                        run.fault(f"Python, {shape}, {title}: {failure}")
                        continue
                    samples[shape, library].append(found)
                    progress(f"Python, {shape}, {title}: {rate_cell([found])} cycles/s; µs a cycle: {figure(found.load)}")

    def row(shape: str) -> list[str]:
        own, peers = ([rate for one in some if (rate := median("rate", samples[shape, one]))] for some in (OWN, PEERS))
        lead = ratio(min(own, default=None), max(peers, default=None))
        rounds = [samples[shape, one] for one in pythons]
        cells = [f"{rate_cell(one)}; {figure(median('load', one))}" if one else "–" for one in rounds]
        return [shape, *cells, figure(lead, 2), "≥ 2", verdict(lead >= 2 if lead else None)]

    head = ["Shape", *(LIBRARIES[one][0] for one in pythons), "the slower way to the best peer", "goal", "met"]
    table(f"Cycles a second from one Python process {WAITS}; its CPU time a cycle in µs", head, [
        row(shape) for shape in SHAPES if pythons])
