"""Nodes and clients grow old under load. All that they use must level off, or stay within its documented limit."""
import collections
import contextlib
import functools
import itertools
import mmap
import os
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

import grpc
import pytest
from clients.etcd.wire import Client, under
from harness import CALM_RAFT, PATIENCE, Latchd, NoAnswer, Relay, tools, until
from harness.asking import decoded, post
from harness.protobuf import field
from harness.servers import megabytes
from harness.team import Team, commands

EVERY, KEPT = 1000, 100
# The entries of a round. If a round had a fixed time, the peak of the state would follow the speed of the machine.
ROUND = 10_000
# The write-ahead log grows in rare steps, up to its limit in Docs/Internals/Storage.md.
WAL, MOST_WAL_BYTES = "latchd.sqlite-wal", 16 << 20
# The changes of keys that a node keeps for etcd's watches.
KEY_EVENTS = 10_000
# The kernel can drop the pages of a program's files, which would hide a leak of that size.
OWN = "RssAnon"
# A level series may rise by a twentieth, and by this much more.
NOISE = {"memory MB": 4, "descriptors": 4, "threads": 4, "files": 0, "files MB": 2, "latches": 0}
NAMES = map("new-{}".format, itertools.count())


def thirds(series: list[float]) -> list[float]:
    return [median(series[len(series) * n // 3:len(series) * (n + 1) // 3]) for n in range(3)]


def is_within_noise(kind: str, warm: float, last: float) -> bool:
    return last <= 1.05 * warm + NOISE[kind]


def is_level(kind: str, series: list[float]) -> bool:
    """The first third is the time to warm up."""
    return is_within_noise(kind, *thirds(series)[1:])


def is_reused(sizes: list[float]) -> bool:
    """The first three times are the time to warm up."""
    print("\nMB after each time:", *map(round, sizes))
    return is_within_noise("memory MB", sizes[2], sizes[-1])


def usage(pid: int, folder: Path) -> dict[str, float]:
    sizes = {file: file.stat().st_size for file in folder.rglob("*")}
    assert sizes.pop(folder / WAL, 0) <= MOST_WAL_BYTES
    return {"memory MB": megabytes(pid, OWN), "descriptors": len(os.listdir(f"/proc/{pid}/fd")),
            "threads": len(os.listdir(f"/proc/{pid}/task")), "files": len(sizes), "files MB": sum(sizes.values()) / 1e6}


def library(team: Team, stop: threading.Event) -> int:
    """Returns the number of grants. The jobs repeat their names, because a worker keeps a job of each name."""
    grants = 0
    while not stop.is_set():
        jobs = {f"job{n}": next(NAMES) if n else "@" for n in range(32)}
        for job, latch in jobs.items():
            team.take(job, latch)
        for job in jobs:
            team.held(job)
            team.send(f"cancel {job}")
        for job in jobs:
            team.expect(job, "released", is_answer=True)
        grants += len(jobs)
    return grants


def http(address: str, tls: Path) -> None:
    def call(method: str, **body: object) -> dict:
        status, answer = post(f"https://{address}/latchd.v1.LatchService/{method}", body, str(tls))
        if status != 200:
            raise NoAnswer(answer)
        return answer

    lease, latch = call("GrantLease", ttlMs=30_000)["leaseId"], {"namespace": "default", "name": next(NAMES)}
    assert call("PollAcquire", acquire={"leaseId": lease, "requestId": 1, "latch": latch, "participant": "p"})["fencingToken"]
    call("Renew", leaseId=lease)
    call("RevokeLease", leaseId=lease)


def atomix(address: str, tls: Path) -> None:
    def call(method: str, request: int, more: bytes = b"") -> dict:
        stub = client.channel.unary_stream(f"/atomix.leader.LeaderLatchService/{method}")
        answers = stub(field(1, header + field(3, request)) + more, timeout=PATIENCE)
        answer = decoded(next(answers) if method == "Events" else b"".join(answers))
        if decoded(answer[1])[6]:
            raise NoAnswer(f"{method} is refused")
        return answer

    with Client(address, tls) as client:
        header = field(1, field(1, next(NAMES)) + field(2, "default"))
        header += field(2, decoded(call("Create", 0)[1])[1])
        assert decoded(call("Latch", 1, field(2, "p"))[2])[2] == b"p"
        for method in ("Events", "KeepAlive", "Close"):
            call(method, 2)


def etcd(address: str, tls: Path) -> None:
    with Client(address, tls) as client:
        name, lease = next(NAMES).encode(), client.grant(30)
        client.stream("Watch").send(create_request=under(name + b"/"))
        key = client.Lock(name=name, lease=lease).key
        assert key.startswith(name)
        client.Unlock(key=key)
        client.LeaseRevoke(ID=lease)


def fill_history(nodes: Latchd) -> None:
    """The history of keys would otherwise grow for most of the hour."""
    with Client(nodes.addresses[nodes.await_leader()], Path(nodes.folder, "admin")) as client:
        lease = client.grant(3600)
        for _ in range(KEY_EVENTS // 2):
            client.Unlock(key=client.Lock(name=next(NAMES).encode(), lease=lease).key)
        client.LeaseRevoke(ID=lease)


def api(cycle: Callable[[str, Path], None], nodes: Latchd, stop: threading.Event) -> int:
    """Returns the number of whole cycles. Each has a new connection, and an election may break it off."""
    grants, addresses = 0, itertools.cycle(nodes.addresses.values())
    while not stop.is_set():
        with contextlib.suppress(NoAnswer, grpc.RpcError):
            cycle(next(addresses), Path(nodes.folder, "admin"))
            grants += 1
    return grants


def await_index(nodes: Latchd, node: int, kind: str, goal: int) -> None:
    until(f"the {kind} index {goal} of node {node}", PATIENCE, lambda: nodes.total([node], f"latchd_raft_{kind}_index") > goal)


def depose(nodes: Latchd) -> None:
    """Freezes the leader until the log of its successor has left it behind."""
    old = nodes.await_leader()
    nodes.freeze(old)
    try:
        new = until("an election", PATIENCE, lambda: [node for node in nodes.ids if node != old and nodes.leads(node)])[0]
        goal = nodes.total([new], "latchd_raft_last_log_index") + KEPT
        await_index(nodes, new, "snapshot", goal)
    finally:
        nodes.thaw(old)
    await_index(nodes, old, "applied", goal)


def one_round(nodes: Latchd, relay: Relay, loads: dict[str, Callable]) -> dict[str, int]:
    """Returns how often each thing has happened."""
    def work(entries: int) -> None:
        for done in range(0, entries, EVERY):
            await_index(nodes, 1, "applied", first + done + EVERY)

    stop, first = threading.Event(), nodes.total([1], "latchd_raft_applied_index")
    with ThreadPoolExecutor(len(loads)) as pool:
        running = {name: pool.submit(load, stop) for name, load in loads.items()}
        try:
            depose(nodes)
            work(ROUND // 2)
            cut = len(relay.sockets)
            relay.cut()
            relay.heal()
            work(ROUND)
        finally:
            stop.set()
    counts = {f"grants of {name}": load.result() for name, load in running.items()}
    used = [{"namespace": space, "name": name} for space in ("default", "etcd.v3") for name in nodes.queues("new-", space)]
    for at in range(0, len(used), 100):
        nodes.read("LatchService/Delete", latches=used[at:at + 100], evenIfHeld=True)
    return counts | {"cut connections": cut, "new names": len(used)}


@pytest.mark.full
def test_age(programs, stack, tmp_path):
    """Each round deletes its names. A million released latches would hide a leak, and make snapshots rare."""
    seconds = 60 * float(os.environ.get("LATCH_AGE_MINUTES", "60"))
    tools.java_worker()
    workers = {name: ["env", "-C", tmp_path / name, f"TMPDIR={tmp_path / name}", *command]
               for name, command in commands(programs, tools.go_worker()).items() if name != "run"}
    # Otherwise garbage touches new pages of the heap until the first full collection, which looks like a leak.
    workers["java"] += ["-XX:+AlwaysPreTouch", f"-Djava.io.tmpdir={tmp_path}/java"]
    for name in workers:
        (tmp_path / name).mkdir()
    settings = f"{CALM_RAFT}snapshot: {{every_entries: {EVERY}, keep_entries: {KEPT}}}\n"
    nodes = stack.enter_context(Latchd(programs, settings=settings, is_secure=True, rights=("hold", "*")))
    fill_history(nodes)
    relay = stack.enter_context(contextlib.closing(Relay(nodes.client.values())))
    team = Team(workers, "age", relay.endpoints, nodes.tls)
    stack.callback(team.kill)
    team.take("elder", "@-elder")
    team.held("elder")
    team.send("observe observer @")
    loads = {name: functools.partial(library, team.only(name)) for name in workers}
    loads |= {cycle.__name__: functools.partial(api, cycle, nodes) for cycle in (http, atomix, etcd)}
    watched = {f"node {n}": (process.pid, Path(nodes.data(n))) for n, process in nodes.processes.items()}
    watched |= {one.name: (one.process.pid, tmp_path / one.name) for one in team.runners.values()}

    samples, rounds, end = collections.defaultdict(list), [], time.monotonic() + seconds
    while time.monotonic() < end or len(rounds) < 3:
        rounds.append(one_round(nodes, relay, loads))
        assert all(rounds[-1].values()), f"something did not happen in round {len(rounds)}: {rounds[-1]}"
        for who, place in watched.items():
            for kind, value in usage(*place).items():
                samples[kind, who].append(value)
        samples["latches", "node 1"].append(nodes.total([1], "latchd_latches "))

    counts = {what: sum(one[what] for one in rounds) for what in rounds[0]}
    counts |= {what: nodes.total(nodes.ids, f"latchd_{what}_total")
               for what in ("raft_elections_won", "snapshots_taken", "snapshots_installed")}
    # The clients' connections move from node to node.
    samples["descriptors", "nodes"] = list(map(sum, zip(*(samples.pop(("descriptors", f"node {n}")) for n in nodes.ids))))
    growing = [key for key, series in samples.items() if not is_level(key[0], series)]
    print(f"\n{f'{len(rounds)} rounds':22}", *(f"{title:>9}" for title in ("first", "middle", "last", "highest")))
    for key, series in sorted(samples.items()):
        print(f"{key[0]:13}{key[1]:9}", *(f"{n:9.1f}" for n in (*thirds(series), max(series))), "GROWS" * (key in growing))
    print(*(f"{what:22} {count:9}" for what, count in counts.items()), sep="\n")
    assert all(counts.values()), counts
    team.check("elder", "valid")
    assert not growing


def use_once(nodes: Latchd, numbers: range, prefix: str = "once") -> None:
    """Takes these latches in groups of 64, and frees them."""
    def take(at: int) -> None:
        first, *also = ({"namespace": "default", "name": f"{prefix}-{number}"} for number in numbers[at:at + 64])
        wish = {"leaseId": lease, "requestId": at + 1, "latch": first, "also": also, "participant": "p"}
        assert nodes.read("LatchService/PollAcquire", acquire=wish)["fencingToken"]

    lease = nodes.read("LatchService/GrantLease", ttlMs=3_600_000)["leaseId"]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(take, range(0, len(numbers), 64)))
    nodes.read("LatchService/RevokeLease", leaseId=lease)


@pytest.mark.full
def test_a_full_node_forgets_old_names_and_frees_their_memory(programs, stack):
    """Nobody deletes a name here. Once the node is full, each third of the series replaces all its latches."""
    nodes = stack.enter_context(Latchd(programs, 1))
    most = nodes.total([1], "latchd_latches_limit")
    step, sizes = most // 100, []
    for first in range(0, 4 * most, step):
        use_once(nodes, range(first, first + step))
        # The metrics can be 200 ms old.
        count = min(first + step, most)
        until(f"{count} latches", PATIENCE, lambda count=count: nodes.total([1], "latchd_latches ") == count)
        sizes += nodes.megabytes(OWN)
    full = sizes[most // step:]
    print("\nMB of the full node:", *map(round, thirds(full)))
    assert not nodes.queues("once-0")
    assert nodes.queues(f"once-{3 * most}")
    assert is_level("memory MB", full)


@pytest.mark.full
def test_a_node_uses_the_memory_of_a_replaced_state_again(programs, stack):
    """A node holds two states while it installs a snapshot. So it needs no more memory after its third one."""
    nodes = stack.enter_context(Latchd(programs, settings=f"{CALM_RAFT}snapshot: {{every_entries: 100, keep_entries: 10}}\n"))
    use_once(nodes, range(20_000))
    leader, sizes = nodes.await_leader(), []
    until("the latches in the metrics", PATIENCE, lambda: nodes.total([leader], "latchd_latches ") == 20_000)
    # `read` asks the first node first.
    late = max(set(nodes.ids) - {leader})
    for _ in range(9):
        nodes.freeze(late)
        goal = nodes.total([leader], "latchd_raft_last_log_index") + 100
        while nodes.total([leader], "latchd_raft_snapshot_index") <= goal:
            use_once(nodes, range(64), "long" * 250)
        nodes.thaw(late)
        await_index(nodes, late, "applied", goal)
        sizes.append(megabytes(nodes.processes[late].pid, OWN))
    assert nodes.total([late], "latchd_snapshots_installed_total") >= len(sizes)
    assert is_reused(sizes)


@pytest.mark.full
def test_a_node_uses_the_memory_of_a_backup_again(programs, stack, tmp_path):
    nodes = stack.enter_context(Latchd(programs, 1))
    use_once(nodes, range(100_000))
    sizes = []
    for number in range(9):
        nodes.run("latchctl", "backup", f"{tmp_path}/{number}.latch")
        sizes += nodes.megabytes(OWN)
    assert is_reused(sizes)


@pytest.mark.parametrize("kind", NOISE)
def test_verdict(kind):
    assert not is_level(kind, [50 + n / 2 for n in range(90)])
    assert is_level(kind, [50 + min(n, 30) + n % 3 for n in range(89)] + [500])


def test_only_the_own_pages_of_a_process_count(tmp_path):
    def used() -> float:
        return usage(os.getpid(), tmp_path)["memory MB"]

    Path(tmp_path, "program").write_bytes(bytes(100_000_000))
    before = used()
    with open(tmp_path / "program", "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as pages:
        assert pages.find(b"x") < 0 and used() < before + 50
        copy = pages.read()
        assert used() > before + 50, len(copy)
