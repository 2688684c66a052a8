"""Whether holders with a short TTL notice a client that holds most latches and does the heaviest things."""

import os
import re
import shutil
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from harness import NODES, Failure, Latchd, get, until
from harness.latchd import APPLIED, TERM
from run import Load, Run, figure, latchd_nodes, progress, running, table

HOLDERS, TTL = 30, "1s"
# The holders, the observed latch and the keys need latches too, and a cluster has at most a million.
SPARE_LATCHES = 1000
# The deeds of lockload/neighbour.go.
DEEDS = {
    "revoke": "revokes a lease with a fifth of the latches, and takes them again",
    "expire": "lets such a lease expire, and takes them again",
    "queue": "ends a full queue of waiters at once",
    "observe": "passes a latch on before a crowd of observers",
    "list": "lists latches with 64 calls at once",
    "transact": "writes and reads large Txns",
}


def do(neighbour: Load, deed: str) -> None:
    assert neighbour.process.stdin
    print(deed, file=neighbour.process.stdin, flush=True)
    neighbour.read()


def browse(cluster: Latchd, seconds: float) -> None:
    node, end = cluster.await_leader(), time.monotonic() + seconds

    def repeat(path: str) -> None:
        answers = 0
        while time.monotonic() < end:
            answers += get(cluster.url(node, path))[0] == 200
        if not answers:
            raise Failure(f"the status site gave no answer to /{path}")

    paths = ["metrics", "api/overview", "api/latches?q=nothing", "api/lanes?q=nothing"]
    with ThreadPoolExecutor(len(paths)) as pool:
        list(pool.map(repeat, paths))


def replace(cluster: Latchd, node: int) -> None:
    goal = cluster.applied()
    cluster.kill(node)
    shutil.rmtree(os.path.join(cluster.folder, f"data{node}"))
    cluster.start(node, "--join")
    until("the new node", 300, lambda: cluster.is_ready(node) and cluster.status(node)[APPLIED] >= goal)


def slowest_turn(cluster: Latchd, known: dict[int, int]) -> str:
    """The logged turn with the most CPU time, after the first `known` characters of each node's log."""
    pattern = r'slow turns cause="?(.*?)"? count=\d+ cpu_ms=(\d+)'
    turns = [(int(cpu), cause) for node in NODES for cause, cpu in re.findall(pattern, cluster.output(node)[known[node]:])]
    return "{}: {}".format(*max(turns)) if turns else "under 20"


def beside_holders(run: Run, cluster: Latchd, nodes: list[int], title: str, deed: Callable[[], object]) -> list[str]:
    progress("a neighbour " + title)
    term, known = cluster.status(cluster.await_leader())[TERM], {node: len(cluster.output(node)) for node in NODES}
    endpoints = ",".join(cluster.addresses[node] for node in nodes)
    with running(run.lockload("holders", "acquire", endpoints, clients=HOLDERS, ttl=TTL)) as holders:
        holders.read()
        began = time.monotonic()
        deed()
        seconds = time.monotonic() - began
        # A node logs slow turns up to a second later.
        time.sleep(1.5)
        holders.end_input()
        result = holders.read()
    elections = cluster.status(cluster.await_leader())[TERM] - term
    if result["lost"] or elections:
        run.fault(f"a neighbour {title}: {result['lost']} holders have lost their latch, {elections} elections")
    return [
        title, figure(seconds, 1), f"{result['lost']} of {HOLDERS}", figure(result["max_ms"]), figure(elections),
        slowest_turn(cluster, known)]


def measure(run: Run) -> None:
    count, seconds = min(max(run.latches), 1_000_000 - SPARE_LATCHES), run.rounds * run.seconds
    with latchd_nodes(run.bin, has_sites=True) as cluster, running(run.lockload(
        "neighbours", "acquire", cluster.endpoints_from_leader(), clients=count, ttl="10s", duration=f"{seconds}s",
    )) as neighbour:
        leader = cluster.await_leader()
        neighbour.read()
        deeds: dict[str, Callable[[], object]] = {title: partial(do, neighbour, deed) for deed, title in DEEDS.items()}
        deeds["makes a backup"] = cluster.backup
        deeds["searches on the page, and reads the metrics"] = partial(browse, cluster, seconds)
        rows = [beside_holders(run, cluster, list(NODES), title, deed) for title, deed in deeds.items()]
        # The connections of the holders and of the neighbour must outlast this one.
        lost = next(node for node in NODES if node not in (leader, cluster.await_leader()))
        rows.append(beside_holders(
            run, cluster, [node for node in NODES if node != lost], "replaces a node, which gets the snapshot",
            partial(replace, cluster, lost)))
    table(
        f"Holders with a TTL of {TTL}, beside a neighbour with {count:,} latches",
        ["The neighbour", "seconds", "holders that lost", "their worst renewal, ms", "elections", "slow turn, ms of CPU"],
        rows)
