"""What leases and held latches cost, and whether holders keep their latches under overload."""

import os
import re
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from itertools import product

from harness import NODES, Latchd, until
from harness.latchd import SESSIONS
from run import (
    HERE,
    RELEASED,
    SYSTEMS,
    Run,
    figure,
    latchd_nodes,
    ratio,
    running,
    table,
    verdict,
)

HOLDERS, HOLDER_TTL = 30, "2s"
# The latches of one lease in `lockload hold`.
LATCHES_PER_LEASE = 100_000


def slowest_persist(cluster: Latchd, node: int) -> str:
    """The bucket of the node's longest wait for its storage thread, in ms."""
    buckets = re.findall(r'(?m)^latchd_persist_duration_seconds_bucket{le="(\S+)"} (\d+)', cluster.page(node, "metrics"))
    bounds = [0, *(float(bound) * 1e3 for bound, _ in buckets)]
    last = [count for _, count in buckets].index(buckets[-1][1])
    return f"{bounds[last]:g}–{bounds[last + 1]:g}"


def tails(run: Run) -> None:
    """The slowest renewal beside the slowest plain write. Both wait for the same disks."""
    rows = []
    for first, through in enumerate(("the leader", "a follower")):
        # The last cluster's data may still be on its way to the disk.
        os.sync()
        with latchd_nodes(run.bin, has_sites=True) as cluster:
            with running(run.lockload(
                "tails", "acquire", cluster.endpoints_from_leader(first), clients=run.sessions, ttl="1h",
            )) as load:
                load.read()
                result = load.read()
            disks = ", ".join(slowest_persist(cluster, node) for node in cluster.ids)
            times = [result[f"{kind}_{what}_ms"] for kind in ("renewal", "write") for what in ("p50", "max")]
            share = result["renewal_max_ms"] / result["write_max_ms"]
            rows.append([through, *(figure(one, 1) for one in times), figure(share, 2), verdict(share <= 2), disks])
    table(
        f"{run.sessions:,} lone renewals and as many plain writes, in ms",
        ["Through", "renewal, median", "worst", "write, median", "worst", "worst to worst", "at most 2",
         "worst disk write of each node"], rows)


def renewal(run: Run) -> None:
    rows = []
    for system in run.chosen("acquire", "join", "released", "etcd"):
        row = [SYSTEMS[system]]
        with run.cluster(system) as cluster:
            for first in (0, 1):
                command = run.lockload("renew", system, cluster.endpoints_from_leader(first), ttl="10s", duration=f"{run.seconds}s")
                with running(command) as load:
                    load.read()
                    result = load.read()
                row += [figure(result["p50_ms"], 1), figure(result["max_ms"], 1)]
        rows.append(row)
    table(
        "A lone renewal on an idle cluster, in ms",
        ["System", "leader, median", "worst", "follower, median", "worst"], rows)


def sessions_command(cluster: Latchd, count: int, *flags: object) -> list[object]:
    """The command that opens this number of sessions. See sessions.py."""
    program = os.path.join(HERE, "sessions.py")
    return [sys.executable, program, "--endpoints", cluster.endpoints_from_leader(), "--sessions", count, *flags]


def idle_costs(run: Run, kinds: list[tuple[str, list[str]]]) -> list[tuple[float, float]]:
    """Returns for each system the servers' CPU time in percent of a core, and the log entries a second.

    The clusters run at the same time, so that the machine's drift is the same for all.
    """
    seconds = 10 * run.seconds
    with ExitStack() as stack:
        clusters = [stack.enter_context(run.latchd(system)) for system, _ in kinds]
        loads = [
            stack.enter_context(running(sessions_command(cluster, run.sessions, "--seconds", seconds + 10, *flags)))
            for cluster, (_, flags) in zip(clusters, kinds)]
        for load in loads:
            load.read()
        time.sleep(1)
        before, began = [(cluster.cpu_seconds(), cluster.applied()) for cluster in clusters], time.monotonic()
        time.sleep(seconds)
        after = [(cluster.cpu_seconds(), cluster.applied()) for cluster in clusters]
        seconds = time.monotonic() - began
        for (system, _), load in zip(kinds, loads):
            result = load.read()
            if result["lost"] or result["unanswered"]:
                run.fault(f"idle sessions, {SYSTEMS[system]}: {result}")
    return [((new[0] - old[0]) / seconds * 100, (new[1] - old[1]) / seconds) for old, new in zip(before, after)]


def idle(run: Run) -> None:
    rows = []
    groups: list[list[tuple[str, str, list[str]]]] = [
        [(f"sessions on streams, {RELEASED}", "released", ["--stream"]),
         ("sessions on streams", "join", ["--stream"]),
         ("leases on streams", "acquire", ["--stream", "--leases"])],
        [(f"Atomix sessions, {RELEASED}", "released", []), ("Atomix sessions", "join", [])],
    ]
    for group in groups:
        chosen = [kind for kind in group if kind[1] in run.systems]
        costs = idle_costs(run, [(system, flags) for _, system, flags in chosen]) if chosen else []
        released = costs[0][0] if "released" in run.systems else None
        for (title, _, _), (cpu, entries) in zip(chosen, costs):
            rows.append([title, figure(cpu, 1), figure(ratio(cpu, released), 2), figure(entries)])
    table(
        f"{run.sessions:,} idle leases or sessions with a TTL of 10 s",
        ["Kind", "all servers, % of a core", f"to {RELEASED}", "log entries a second"], rows)


def beside_holders(run: Run, cluster: Latchd, title: str, trouble: Callable[[], str]) -> list[str]:
    """Returns a row that says how holders with short leases fare during the trouble."""
    with running(run.lockload("holders", "acquire", cluster.endpoints_from_leader(), clients=HOLDERS, ttl=HOLDER_TTL)) as holders:
        holders.read()
        outcome = trouble()
        holders.end_input()
        result = holders.read()
    if result["lost"]:
        run.fault(f"{title}: {result['lost']} holders have lost their latch")
    return [title, outcome, f"{result['lost']} of {HOLDERS}", figure(result["p50_ms"]), figure(result["max_ms"])]


def flood(run: Run, cluster: Latchd, **flags: object) -> dict[str, float]:
    """Returns the calls a second that were sent, and that ended in each way."""
    with running(run.lockload("flood", "acquire", cluster.endpoints_from_leader(), **flags)) as load:
        load.read()
        result = load.read()
    return {what: count / result["seconds"] for what, count in {"sent": result["sent"], **result["outcomes"]}.items()}


def listed(outcomes: dict[str, float]) -> str:
    return ", ".join(f"{figure(count)} {what}" for what, count in sorted(outcomes.items()))


def too_many_calls(run: Run, cluster: Latchd, capacity: float, connections: int) -> str:
    rates = flood(run, cluster, rate=10 * capacity, connections=connections, duration=f"{5 * run.seconds}s")
    sent = rates.pop("sent")
    return f"a second: {figure(sent)} sent ({sent / capacity:.1f} ×), {listed(rates)}"


def too_many_leases(run: Run, cluster: Latchd, count: int) -> str:
    command = run.lockload(
        "leases", "acquire", cluster.endpoints_from_leader(), clients=count, connections=30, ttl=HOLDER_TTL,
        duration=f"{run.rounds * run.seconds}s")
    with running(command) as load:
        load.read()
        result = load.read()
    if result["lost"]:
        run.fault(f"{result['lost']} leases were granted and then lost")
    return f"{listed(result['outcomes'])}; {figure(result['lost'])} lost"


def overload(run: Run) -> None:
    rows = []
    for connections in (192, 3000):
        with run.latchd("acquire") as cluster:
            capacity = flood(run, cluster, connections=24, duration=f"{run.seconds}s")["served"]
            title = f"10 × the {figure(capacity)} tries a second that the cluster serves, on {connections:,} connections"
            rows.append(beside_holders(run, cluster, title, partial(too_many_calls, run, cluster, capacity, connections)))
    with run.latchd("acquire") as cluster:
        count = 6 * run.sessions
        title = f"{count:,} leases of {HOLDER_TTL}"
        rows.append(beside_holders(run, cluster, title, partial(too_many_leases, run, cluster, count)))
    table(
        f"Overload, beside holders with a TTL of {HOLDER_TTL}",
        ["Asked for", "Outcome", "holders that lost", "their renewals, median ms", "worst"], rows)


def await_participants(cluster: Latchd, count: int) -> None:
    until(
        f"{count} participants on every node", 60,
        lambda: all(cluster.status(node).get(SESSIONS, 0) == count for node in NODES))


def held(run: Run) -> None:
    rows = []
    first: tuple[float, float] | None = None
    for system, release, count in product(("acquire", *run.chosen("released")), (False, True), run.latches):
        kept = 0 if release else count
        with run.latchd(system) as cluster:
            empty = max(cluster.megabytes())
            with running(run.lockload("hold", "acquire", cluster.endpoints_from_leader(), clients=count, release=release)) as load:
                load.read()
                seconds = load.read()["seconds"]
                await_participants(cluster, kept)
                now, peak = cluster.megabytes(), cluster.megabytes("VmHWM")
                load.end_input()
                revoke = load.read()["revoke_ms"]
            await_participants(cluster, max(0, kept - LATCHES_PER_LEASE))
        first = first or (seconds, max(now))
        rows.append([
            f"{count:,} {'released' if release else 'held'} ({SYSTEMS[system]})", figure(seconds, 1),
            " / ".join(map(figure, now)), " / ".join(map(figure, peak)), figure((max(now) - empty) * 1e6 / count),
            f"{seconds / first[0]:.1f}, {max(now) / first[1]:.1f}", figure(revoke)])
    table("Latches that one client holds, or has released", [
        "Latches", "seconds to acquire", "MB of each node", "peak", "bytes a latch", "time, memory to the first row",
        f"RevokeLease of up to {LATCHES_PER_LEASE:,}, ms"], rows)


def backup(run: Run) -> None:
    contenders, goal, rows = 1000, 2000, []
    for system in run.chosen("acquire", "join", "released"):
        with run.latchd(system) as cluster, running(run.lockload(
            "cycles", system, cluster.endpoints_from_leader(), clients=contenders, names="one", connections=run.connections,
            duration=f"{5 * run.seconds}s",
        )) as load:
            load.read()
            hand_offs = load.read()["all_cycles"]
            await_participants(cluster, contenders)
            each = cluster.backup() / contenders
        rows.append([SYSTEMS[system], figure(hand_offs), figure(each), verdict(each <= goal)])
    table(
        f"A backup with {contenders:,} contenders",
        ["System", "hand-offs", "bytes a contender", f"at most {goal:,}"], rows)
