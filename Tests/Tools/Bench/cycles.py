"""Whole lock cycles (acquire, release) of every system in every shape."""

import json
import os
import shutil
import statistics
import subprocess
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any, Self

from harness import Failure, Servers
from harness.servers import cpu_seconds
from run import (
    HERE,
    PLACEMENTS,
    RELEASED,
    SYSTEMS,
    Run,
    figure,
    progress,
    ratio,
    running,
    table,
    verdict,
)


@dataclass(frozen=True)
class Shape:
    title: str
    clients: int
    # A lock for each client (own), a new one for each cycle (new), or one for all (one).
    names: str
    # The least ratio to the rate of the best peer.
    goal: float | None = None
    # Without it, each client has its own connection.
    connections: int | None = None
    # The least ratio of latchd to etcd, when etcd's client drives both.
    stock_goal: float | None = None
    # Idle watches of other keys.
    watches: int = 0
    # All slots but one stay held.
    slots: int = 1
    # Whether it also runs below the capacity.
    is_paced: bool = False


SHAPES = {
    "single": Shape("1 client", 1, "own", 2, stock_goal=1, is_paced=True),
    "own": Shape("256 clients, each its own latch", 256, "own", stock_goal=2),
    "new": Shape("256 clients, new names", 256, "new"),
    "10": Shape("one latch, 10 contenders", 10, "one", 3.5, stock_goal=2, is_paced=True),
    "1000": Shape("one latch, 1,000 contenders", 1000, "one", stock_goal=2),
    "10000": Shape("one latch, 10,000 contenders", 10_000, "one"),
    "shared": Shape("256 clients on 12 connections, each its own latch", 256, "own", 3, 12, is_paced=True),
    "shared-new": Shape("256 clients on 12 connections, new names", 256, "new", 3.5, 12),
    "shared-1000": Shape("one latch, 1,000 contenders on 12 connections", 1000, "one", 3, 12),
    "slots": Shape("10 contenders for the last of 1,000 slots", 10, "one", slots=1000),
    "watched": Shape("one latch, 10 contenders, 10,000 other watches", 10, "one", watches=10_000),
}
# The parts of its own capacity at which each system runs a paced shape.
SHARES = {"a tenth": 0.1, "half": 0.5}
# The least ratio of the hand-offs among 10 contenders to the limit.
LIMIT_GOAL = 1 / 3
# The largest ratio of the CPU time of a hand-off with many contenders, slots or watches to that with 10 contenders.
LONG_QUEUE_GOAL = 1.3
PEERS = ("etcd", "zookeeper")
WAITS = "(median/99th percentile of an acquisition in ms)"


@dataclass(frozen=True)
class Sample:
    rate: float
    # Microseconds of CPU time a cycle.
    servers: float | None = None
    load: float | None = None
    # Milliseconds from a call to its grant.
    median: float | None = None
    p99: float | None = None

    @classmethod
    def of(cls, result: dict[str, Any], servers: float, load: float) -> Self:
        """Takes the last line of a load program, and seconds of CPU time."""
        cycles = result["cycles"]
        return cls(
            cycles / result["seconds"], servers / max(cycles, 1) * 1e6, load / max(cycles, 1) * 1e6,
            result.get("p50_ms"), result.get("p99_ms") if cycles >= 100 else None)


def median(kind: str, samples: Sequence[Sample]) -> float | None:
    values = [getattr(sample, kind) for sample in samples]
    return statistics.median(values) if values and None not in values else None


def rate_cell(samples: Sequence[Sample]) -> str:
    """The rate and its range, with the median and the 99th percentile of an acquisition."""
    times = [median(kind, samples) for kind in ("median", "p99")]
    waits = "/".join(figure(one, 1 if one and one < 10 else 0) for one in times)
    rates = sorted(one.rate for one in samples)
    spread = f" [{figure(rates[0])}–{figure(rates[-1])}]" if len(rates) > 1 else ""
    return figure(median("rate", samples)) + spread + (f" ({waits})" if times[0] else "")


class Results:
    """The rounds, by shape and system."""

    def __init__(self) -> None:
        self.samples: dict[tuple[str, str], list[Sample]] = {}
        # By shape, system and share.
        self.paced: dict[tuple[str, str, str], list[Sample]] = {}

    def median(self, kind: str, shape: str, system: str) -> float | None:
        return median(kind, self.samples.get((shape, system), []))

    def rate(self, shape: str, system: str) -> float | None:
        return self.median("rate", shape, system)

    def best(self, shape: str, server: str) -> str:
        """The system with the faster placement of this server's clients."""
        return max(PLACEMENTS[server], key=lambda system: self.rate(shape, system) or 0)

    def lead(self, shape: str) -> float | None:
        """The ratio of latchd's rate to that of the best peer, each with its best placement."""
        ours, *theirs = (self.rate(shape, self.best(shape, server)) or 0 for server in ("acquire", *PEERS))
        return ratio(ours, max(theirs))


def takes_part(system: str, shape: Shape) -> bool:
    if shape.slots > 1:
        return system == "acquire"
    if shape.watches:
        return system in ("stock", "etcd")
    # A latch of etcd's clients refuses contender 1,025. The recipes of the peers read the whole queue at each hand-off.
    if shape.clients > 1024:
        return system not in (*PLACEMENTS["etcd"], *PLACEMENTS["zookeeper"], "stock")
    # The library chooses its connections itself.
    return system != "swift" or shape.connections is None


def sample(
    run: Run, system: str, cluster: Servers, shape: Shape, first: int, seconds: float, rate: float = 0,
) -> Sample:
    endpoints, warm_up = cluster.endpoints_from_leader(first), min(1, run.seconds / 2)
    if any(system == at_leader for at_leader, _ in PLACEMENTS.values()):
        endpoints = cluster.addresses[cluster.await_leader()]
    if system == "swift":
        command = [
            os.path.join(run.bin, "latchbench"), endpoints, str(shape.clients), shape.names, str(warm_up), str(seconds)]
    else:
        command = run.lockload(
            "cycles", system, endpoints, clients=shape.clients, names=shape.names, warm_up=f"{warm_up}s",
            connections=shape.connections or run.connections, duration=f"{seconds}s", watches=shape.watches,
            slots=shape.slots, rate=rate)
    with running(command) as load:
        load.read()
        servers, own = cluster.cpu_seconds(), cpu_seconds(load.process.pid)
        result = load.read()
        servers, own = cluster.cpu_seconds() - servers, cpu_seconds(load.process.pid) - own
    return Sample.of(result, servers, own)


def limit_of(shape: Shape, seconds: float) -> Sample:
    """A hand-off needs one write. A cycle without contention needs two, one after the other."""
    return Sample(limit(1, seconds) if shape.names == "one" else limit(shape.clients, seconds) / 2)


def limit(in_flight: int, seconds: float) -> float:
    """The replicated durable writes a second of processes that do nothing else. See limit.c."""
    with tempfile.TemporaryDirectory(prefix="latchd-bench-") as folder:
        binary = os.path.join(folder, "limit")
        subprocess.run([shutil.which("cc") or "clang", "-O2", "-o", binary, os.path.join(HERE, "limit.c")], check=True)
        return float(json.loads(subprocess.check_output([binary, folder, str(seconds), str(in_flight)]))["per_second"])


def measure_shape(run: Run, name: str, clusters: dict[str, Servers], results: Results) -> None:
    shape = SHAPES[name]
    # A long queue takes seconds to fill, so its rounds are longer. Only systems that can fail the run repeat them.
    is_long = shape.clients >= 1000
    seconds = run.rounds * run.seconds if is_long else run.seconds
    judged = (*PLACEMENTS["acquire"], "released") if "released" in clusters else ()
    for turn in range(run.rounds):
        systems = [one for one in run.systems if takes_part(one, shape) and (not is_long or turn == 0 or one in judged)]
        for system, cluster in clusters.items():
            if system not in systems:
                continue
            try:
                one = sample(run, system, cluster, shape, turn, seconds)
            except Failure as failure:
                run.fault(f"{shape.title}, {SYSTEMS[system]}: {failure}")
                continue
            results.samples.setdefault((name, system), []).append(one)
            progress(
                f"{shape.title}, {SYSTEMS[system]}: {rate_cell([one])} cycles/s; µs a cycle: "
                f"servers {figure(one.servers)}, load {figure(one.load)}")
        if "limit" in systems:
            results.samples.setdefault((name, "limit"), []).append(limit_of(shape, min(run.seconds, 2)))


def measure_paced(run: Run, name: str, clusters: dict[str, Servers], results: Results) -> None:
    """Few cycles end at a low rate, so one round gets the time of all, up to 6 s."""
    shape = SHAPES[name]
    for title, share in SHARES.items():
        for server in run.chosen("acquire", *PEERS):
            system = results.best(name, server)
            if not (capacity := results.rate(name, system)):
                continue
            try:
                one = sample(run, system, clusters[system], shape, 0, min(run.rounds * run.seconds, 6), share * capacity)
            except Failure as failure:
                run.fault(f"{shape.title}, {SYSTEMS[system]} at {title}: {failure}")
                continue
            results.paced[name, server, title] = [one]
            progress(f"{shape.title}, {SYSTEMS[system]} at {title}: {rate_cell([one])} cycles/s")


def measure(run: Run) -> None:
    results = Results()
    with ExitStack() as stack:
        clusters = {
            system: stack.enter_context(run.cluster(system)) for system in run.chosen(*SYSTEMS) if system != "limit"}
        for system, cluster in clusters.items():
            progress(f"{SYSTEMS[system]}: warm-up, pids {[process.pid for process in cluster.processes.values()]}")
            # The JVM compiles its code under load.
            sample(run, system, cluster, SHAPES["own"], 0, 60 if system in PLACEMENTS["zookeeper"] else run.seconds / 2)
        # Names that are used once stay in the stores, so that shape comes last.
        for name in sorted(run.shapes, key=lambda name: SHAPES[name].names == "new"):
            measure_shape(run, name, clusters, results)
            if SHAPES[name].is_paced:
                measure_paced(run, name, clusters, results)
    report(run, results)
    for name in run.shapes:
        for system in ("acquire", "spread"):
            what = f"{SHAPES[name].title}, {SYSTEMS[system]}"
            run.compare(what, results.rate(name, system), results.rate(name, "released"))


def goal_rows(name: str, results: Results) -> list[list[str]]:
    shape, rows = SHAPES[name], []

    def add(what: str, value: float | None, least: float | None = None, most: float | None = None) -> None:
        if value and least:
            rows.append([shape.title, what, figure(value, 2), f"≥ {least:.3g}", verdict(value >= least)])
        elif value and most:
            rows.append([shape.title, what, figure(value, 2), f"≤ {most:.3g}", verdict(value <= most)])

    add("rate to the best peer", results.lead(name), shape.goal)
    add("rate to etcd, with etcd's client", ratio(results.rate(name, "stock"), results.rate(name, "etcd")), shape.stock_goal)
    if name == "10":
        add("rate to the limit", ratio(results.rate(name, "acquire"), results.rate(name, "limit")), LIMIT_GOAL)
    if system := {"10000": "acquire", "slots": "acquire", "1000": "stock", "watched": "stock"}.get(name):
        growth = ratio(results.median("servers", name, system), results.median("servers", "10", system))
        add(f"CPU time to that with 10 contenders ({SYSTEMS[system]})", growth, most=LONG_QUEUE_GOAL)
    return rows


def report(run: Run, results: Results) -> None:
    def titles(systems: list[str]) -> list[str]:
        return ["Shape", *(SYSTEMS[system] for system in systems)]

    def cells(name: str, systems: list[str]) -> list[str]:
        return [SHAPES[name].title, *(rate_cell(results.samples.get((name, system), [])) for system in systems)]

    common = [name for name in run.shapes if not SHAPES[name].watches]
    first = run.chosen(*(system for both in PLACEMENTS.values() for system in both), "limit")
    paced = run.chosen("acquire", *PEERS)
    table("Cycles a second " + WAITS, [*titles(first), "best to the best peer"], [
        [*cells(name, first), figure(results.lead(name), 2)] for name in common if first])
    table("Cycles a second below each system's capacity " + WAITS, [*titles(paced), "load"], [
        [SHAPES[name].title, *(rate_cell(results.paced.get((name, system, share), [])) for system in paced), share]
        for name in run.shapes if SHAPES[name].is_paced and paced for share in SHARES])
    table("Cycles a second with etcd's own client " + WAITS, ["Shape", "latchd", "etcd", "to etcd"], [
        [*cells(name, ["stock", "etcd"]), figure(ratio(results.rate(name, "stock"), results.rate(name, "etcd")), 2)]
        for name in run.shapes if results.rate(name, "stock")])
    ways, compared = run.chosen("acquire", "spread", "swift", "join", "released"), run.chosen("acquire", "spread")
    if ways != run.chosen("acquire"):
        head = titles(ways) + [f"{SYSTEMS[system]} to {RELEASED}" for system in compared]
        table("Cycles a second by each way into latchd " + WAITS, head, [
            cells(name, ways)
            + [figure(ratio(results.rate(name, system), results.rate(name, "released")), 2) for system in compared]
            for name in common])
    served = [system for system in run.chosen(*SYSTEMS) if system != "limit"]
    table("CPU time a cycle in µs: all three servers (the load program)", titles(served), [
        [SHAPES[name].title] + [
            f"{figure(cpu)} ({figure(results.median('load', name, system))})"
            if (cpu := results.median("servers", name, system)) else "–" for system in served]
        for name in run.shapes if served])
    table("Goals", ["Shape", "Measure", "value", "goal", "met"], [
        row for name in run.shapes for row in goal_rows(name, results)])
