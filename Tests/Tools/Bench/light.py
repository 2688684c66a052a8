"""What a quiet cluster writes, and what `latchctl run` costs beside `etcdctl lock`."""

import os
import random
import re
import statistics
import time
from contextlib import ExitStack
from pathlib import Path

from harness import Etcd, Latchd, Servers, must
from harness.servers import cpu_seconds
from run import SYSTEMS, Run, figure, ratio, running, table

COMPARED = ("acquire", "released", "etcd")
TTL = 10
# The length of an idle measurement, as a multiple of --seconds.
WINDOW = 7.5
STARTS_PER_ROUND = 15


def written(cluster: Servers) -> list[int]:
    """The bytes that each node has sent to its disk."""
    return [
        int(re.findall(r"(?m)^write_bytes: (\d+)", Path(f"/proc/{process.pid}/io").read_text())[0])
        for process in cluster.processes.values()]


def wear(run: Run) -> None:
    systems, seconds, rows = run.chosen(*COMPARED), WINDOW * run.seconds, []
    for count, is_spread in ((count, one) for count in run.holders for one in (False, True) if systems):
        with ExitStack() as stack:
            clusters = [stack.enter_context(run.cluster(system)) for system in systems]
            for system, cluster in zip(systems, clusters):
                endpoints = cluster.endpoints_from_leader(1) if is_spread else cluster.addresses[cluster.await_leader()]
                stack.enter_context(running(run.lockload(
                    "idle", system, endpoints, clients=count, connections=count, ttl=f"{TTL}s"))).read()
            # All holders begin to renew.
            time.sleep(TTL / 2)
            before = list(map(written, clusters))
            time.sleep(seconds)
            most = [max(new - old for old, new in zip(olds, written(one))) for olds, one in zip(before, clusters)]
        title = f"{count:,}, {'spread' if is_spread else 'at the leader'}"
        rows.append([title, *(figure(one / seconds * 86400 / 1e9, 2) for one in most)])
    table(
        f"Writes of the busiest node in GB a day, with a TTL of {TTL} s, over {seconds:g} s",
        ["Holders", *(SYSTEMS[system] for system in systems)], rows)


def start_clusters(run: Run, stack: ExitStack, is_secure: bool) -> dict[str, Servers]:
    return {
        system: stack.enter_context(
            Etcd(run.etcd_program, certified_by=run.bin if is_secure else "") if system == "etcd" else
            Latchd(run.released if system == "released" else run.bin, is_secure=is_secure, rights=("hold", "*")))
        for system in run.chosen(*COMPARED)}


def locked(run: Run, cluster: Servers, first: int, *work: str) -> list[str]:
    """The command that does the work under a lock."""
    endpoints, app = f"--endpoints={cluster.endpoints_from_leader(first)}", f"{cluster.folder}/app"
    if isinstance(cluster, Latchd):
        command, tls = [f"{cluster.programs}/latchctl", "run", f"--ttl={TTL}s"], [f"--tls={app}"]
    else:
        command = [os.path.join(os.path.dirname(run.etcd_program), "etcdctl"), "lock", f"--ttl={TTL}"]
        tls = [f"--cacert={app}/ca.crt", f"--cert={app}/tls.crt", f"--key={app}/tls.key"]
    return [*command, endpoints, *(tls if cluster.is_secure else []), "x", "--", *work]


def report(run: Run, title: str, results: dict[bool, dict[str, float]], digits: int) -> None:
    others = run.chosen("released", "etcd")
    head = ["TLS", *(SYSTEMS[one] for one in run.chosen(*COMPARED)), *(f"latchd to {SYSTEMS[one]}" for one in others)]
    table(title, head, [
        ["with" if is_secure else "without", *(figure(one, digits) for one in found.values()),
         *(figure(ratio(found.get("acquire"), found[one]), 2) for one in others)]
        for is_secure, found in results.items() if found])


def shell(run: Run) -> None:
    count, results = STARTS_PER_ROUND * run.rounds, {}
    for is_secure in (False, True):
        times: dict[str, list[float]] = {}
        with ExitStack() as stack:
            clusters = start_clusters(run, stack, is_secure)
            for turn in range(count):
                for system, cluster in random.sample(list(clusters.items()), len(clusters)):
                    command = locked(run, cluster, turn, "true")
                    began = time.monotonic()
                    must(*command)
                    times.setdefault(system, []).append(1000 * (time.monotonic() - began))
        results[is_secure] = {system: statistics.median(times[system]) for system in clusters}
    report(run, f"`latchctl run x -- true` or `etcdctl lock x true`: median of {count}, in ms", results, 1)


def family_cpu_seconds(pid: int) -> float:
    """The processor time of a process and all its living descendants."""
    children = (child for file in Path(f"/proc/{pid}/task").glob("*/children") for child in file.read_text().split())
    return cpu_seconds(pid) + sum(family_cpu_seconds(int(child)) for child in children)


def holding(run: Run) -> None:
    seconds, results = 2 * WINDOW * run.seconds, {}
    for is_secure in (False, True):
        with ExitStack() as stack:
            # etcdctl passes no input to its command, so the command ends by itself.
            work = f"echo {{}}; exec sleep {seconds + TTL}"
            loads = {
                system: stack.enter_context(running(locked(run, cluster, 0, "sh", "-c", work)))
                for system, cluster in start_clusters(run, stack, is_secure).items()}
            for load in loads.values():
                load.read()
            time.sleep(TTL / 2)
            before = {system: family_cpu_seconds(load.process.pid) for system, load in loads.items()}
            time.sleep(seconds)
            results[is_secure] = {
                system: (family_cpu_seconds(load.process.pid) - before[system]) / seconds * 100
                for system, load in loads.items()}
    report(run, f"`latchctl run` or `etcdctl lock` while it only holds: % of a core, over {seconds:g} s", results, 3)
