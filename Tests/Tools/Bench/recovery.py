"""How nodes with many latches restart, join and take snapshots, and how a crowd of clients comes back."""

import os
import re
import time
from collections.abc import Callable

from calls import Repeater
from harness import NODES, Latchd, until
from harness.latchd import APPLIED, LATCHES, READY
from leases import sessions_command
from run import Run, figure, latchd_nodes, running, table


def timed(cluster: Latchd, title: str, step: Callable[[], object]) -> list[str]:
    """Returns a row with the time of the step, and the longest turn that a node has logged meanwhile."""
    # A node logs slow turns up to a second later.
    time.sleep(1.5)
    known = {node: os.path.getsize(cluster.log(node)) for node in NODES}
    began = time.monotonic()
    step()
    seconds = time.monotonic() - began
    time.sleep(1.5)
    turns: list[int] = []
    for node in NODES:
        with open(cluster.log(node), "rb") as log:
            log.seek(known[node])
            turns += map(int, re.findall(rb"slow turns .* longest_ms=(\d+)", log.read()))
    return [title, figure(seconds, 2), figure(max(turns)) if turns else "under 20"]


def restarts(run: Run) -> None:
    count = run.latches[0]
    with latchd_nodes(run.bin) as cluster:
        with running(sessions_command(cluster, count, "--ttl", 86400, "--join", "--seconds", 0)) as load:
            load.read()
        writer = Repeater(cluster, writes=True)

        def start(node: int, *flags: str) -> None:
            goal = cluster.applied()
            cluster.start(node, *flags)
            until("the started node", 120, lambda: (
                (status := cluster.status(node)).get(READY) and status[LATCHES] >= count and status[APPLIED] >= goal))

        def restart(title: str, node: int, *flags: str) -> list[str]:
            cluster.kill(node)
            if flags:
                cluster.wipe(node)
            return timed(cluster, title, lambda: start(node, *flags))

        def write() -> None:
            goal = cluster.applied() + 250_000
            while cluster.applied() < goal:
                writer.rate(cluster.await_leader(), 4, 64, 1)

        rows = [
            restart("a killed follower starts", cluster.follower()),
            restart("a killed leader starts", cluster.await_leader()),
            timed(cluster, "a backup", cluster.backup),
            restart("a node with an empty disk joins, and installs a snapshot", cluster.follower(), "--join"),
            timed(cluster, "250,000 writes, with their snapshots", write),
        ]
    table(f"Nodes with {count:,} held latches", ["Step", "seconds", "longest turn of a node, ms"], rows)


def reconnect(run: Run) -> None:
    """Clients lose their connections and come back to one node at once, while the cluster renews other sessions."""
    rows = []
    with latchd_nodes(run.bin, is_secure=True) as cluster, running(
        sessions_command(cluster, run.sessions, "--ttl", 5, "--seconds", 15, "--stream"),
    ) as others:
        others.read()
        for count in (500, 1000):
            certificate = os.path.join(cluster.folder, "admin")
            command = sessions_command(cluster, count, "--ttl", 5, "--seconds", 2, "--reconnect", certificate)
            with running(command) as crowd:
                result = [crowd.read() for _ in range(3)][-1]
            rows.append([f"{count:,} come back at once", figure(result["seconds"], 1), figure(result["lost"])])
        rows.append([f"{run.sessions:,} others stay connected", "–", figure(others.read()["lost"])])
    table("Clients with TLS and sessions of 5 s", ["Clients", "seconds", "renewals that found the session lost"], rows)
