"""Lock cycles of one JVM with one client: the Java library beside Curator's InterProcessMutex on ZooKeeper."""

import os
import subprocess
import tempfile
from contextlib import ExitStack

from cycles import WAITS, Sample, median, rate_cell
from harness import ROOT, Servers
from harness.servers import cpu_seconds
from run import HERE, Load, Run, figure, progress, ratio, running, table, verdict

# The ratio to Curator, by the number of threads.
GOALS = {1: 1.2, 64: 2}
TITLES = {"acquire": "Java library", "zookeeper": "Curator"}
# The numbers of threads and of latches.
SHAPES = {"1 thread": (1, 1), "64 threads, each its own latch": (64, 64), "64 threads, one latch": (64, 1)}
JARS = ("gson", "curator-client", "curator-framework", "curator-recipes", "guava", "zookeeper", "slf4j-nop")
# A JVM compiles its code under load. So each system first runs each shape for so many times the option `seconds`.
# A new shape makes it compile some code again, so the warm-up ends with the shape that is measured first.
WARM_UP = dict(zip(reversed(SHAPES), (5, 20, 5), strict=True))


def build(folder: str) -> str:
    """Returns the class path."""
    subprocess.run([ROOT / "Tests/System/clients/java/build"], check=True)
    path = ":".join([folder, f"{ROOT}/.build-java/worker.jar", *(f"/usr/share/java/{jar}.jar" for jar in JARS)])
    subprocess.run(["javac", "-proc:none", "-cp", path, "-d", folder, os.path.join(HERE, "JavaLoad.java")], check=True)
    return path


def sample(load: Load, cluster: Servers, shape: str, seconds: float) -> Sample:
    print(*SHAPES[shape], round(seconds * 1000), file=load.process.stdin, flush=True)
    load.read()
    servers, own = cluster.cpu_seconds(), cpu_seconds(load.process.pid)
    load.read()
    servers, own = cluster.cpu_seconds() - servers, cpu_seconds(load.process.pid) - own
    return Sample.of(load.read(), servers, own)


def row(shape: str, ours: list[Sample], theirs: list[Sample]) -> list[str]:
    lead = ratio(median("rate", ours), median("rate", theirs))
    cells = [f"{rate_cell(one)}; {figure(median('load', one))}/{figure(median('servers', one))}" for one in (ours, theirs)]
    goal = GOALS[SHAPES[shape][0]]
    return [shape, *cells, figure(lead, 2), f"≥ {goal}", verdict(lead >= goal if lead else None)]


def measure(run: Run) -> None:
    if len(run.chosen(*TITLES)) < 2:
        return
    rows = []
    with ExitStack() as stack:
        path = build(stack.enter_context(tempfile.TemporaryDirectory()))
        clusters = {system: stack.enter_context(run.cluster(system)) for system in TITLES}
        # Each client gets its leader's address. Curator would otherwise choose a node at random, for the whole run.
        loads = {
            system: stack.enter_context(running(["java", "-cp", path, "JavaLoad", system, one.addresses[one.await_leader()]]))
            for system, one in clusters.items()}

        def play(system: str, shape: str, length: int, remark: str = "") -> Sample:
            found = sample(loads[system], clusters[system], shape, length * run.seconds)
            progress(f"{remark}{shape}, {TITLES[system]}: {rate_cell([found])} cycles/s")
            return found

        for shape, length in WARM_UP.items():
            for system in TITLES:
                play(system, shape, length, "warm-up, ")
        for shape in SHAPES:
            samples: dict[str, list[Sample]] = {system: [] for system in TITLES}
            for turn in range(run.rounds):
                for system in sorted(TITLES, reverse=turn % 2 == 1):
                    samples[system].append(play(system, shape, 2))
            rows.append(row(shape, *samples.values()))
    table(f"Cycles a second of one JVM {WAITS}; CPU time a cycle of the client/the nodes in µs",
          ["Shape", *TITLES.values(), "to Curator", "goal", "met"], rows)
