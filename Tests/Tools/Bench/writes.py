"""Lone writes on real nodes, which run under a tool that counts their work."""

import itertools
import os
import re
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from harness import PATIENCE, Latchd, expect
from harness.protobuf import field, fields
from latency import LATCH, Connection

WARM_UP, WRITES, TRACED_WRITES = 10, 100, 40
# Their number depends on how long a write takes, which strace multiplies.
CLOCK_CALLS = ("clock_gettime", "timerfd_settime")


class WatchedNodes(Latchd):
    """Each node runs under `tool`, in whose words OUT stands for a file of that node."""

    patience = 4 * PATIENCE

    def __init__(self, programs: str, count: int, *tool: str) -> None:
        # Few writes meet a heartbeat, and a slow tool causes no election.
        super().__init__(programs, count, settings="raft: {heartbeat: 500ms, election_timeout: 2500ms..3500ms}\n")
        self.tool = tool

    def spawn(self, node: int, command: list[str]) -> None:
        super().spawn(node, [word.replace("OUT", f"{self.folder}/out{node}") for word in self.tool] + command)

    def outputs(self) -> set[Path]:
        return set(Path(self.folder).glob("out*"))

    def are_asleep(self) -> bool:
        threads = (one for node in self.processes.values() for one in Path(f"/proc/{node.pid}/task").iterdir())
        try:
            return all(b") S " in (thread / "stat").read_bytes() for thread in threads)
        except (FileNotFoundError, ProcessLookupError):
            # A thread has just ended.
            return False

    def writes(self) -> Iterator[bytes]:
        """Acquires and releases one latch through the leader. Each step is one write."""
        client = Connection(self.client[self.await_leader()])
        with client.socket:
            lease = fields(client.call("GrantLease", field(1, 3_600_000)))[1]
            for number in itertools.count(1):
                request = field(1, lease) + field(2, number)
                yield client.call("Acquire", request + field(3, LATCH) + field(4, "holder"))
                yield client.call("Release", request)


def system_calls(programs: str) -> dict[str, float]:
    """The calls of all threads of three nodes for one write, by kind."""
    # A turn may find one input or several. On one core and without a wait for the disk, that varies little.
    tool = ("taskset", "-c", str(min(os.sched_getaffinity(0))), "chrt", "--batch", "0",
            "strace", "-Dfqqy", "-s0", "--inject=fsync,fdatasync:retval=0", "-o", "OUT")
    samples: list[Counter[str]] = []
    with WatchedNodes(programs, 3, *tool) as nodes, ExitStack() as stack:
        writes, end = nodes.writes(), time.monotonic() + nodes.patience
        traces = [stack.enter_context(path.open(errors="replace")) for path in nodes.outputs()]
        while len(samples) < TRACED_WRITES:
            next(writes)
            # The slower follower still works after the answer.
            text, is_over = "", False
            while not is_over:
                expect(f"only {len(samples)} writes have ended without a timer", time.monotonic() < end)
                time.sleep(0.001)
                are_asleep = nodes.are_asleep()
                more = "".join(trace.read() for trace in traces)
                text, is_over = text + more, are_asleep and not more
            if not re.search(r"read\(\S+timerfd", text):
                samples.append(Counter(re.findall(r"(?m)^\d+ +(\w+)\(", text)))
    expect("strace has counted nothing", all(samples))
    middle = sorted(samples, key=Counter.total)[TRACED_WRITES // 4:-TRACED_WRITES // 4]
    return {kind: calls / len(middle) for kind, calls in sum(middle, Counter[str]()).most_common()}


def storage_instructions(programs: str, *callgrind: str) -> float:
    """The instructions of one node's storage thread for one write."""
    # Each dump has the work of the syncing thread since its last sync.
    flags = ("--separate-threads=yes", "--dump-before=fdatasync", "--dump-before=fsync", "--callgrind-out-file=OUT")
    with WatchedNodes(programs, 1, *callgrind, *flags) as nodes:
        writes = nodes.writes()
        list(itertools.islice(writes, WARM_UP))
        earlier = nodes.outputs()
        list(itertools.islice(writes, WRITES))
        totals = re.findall(r"(?m)^totals: (\d+)", "".join(dump.read_text() for dump in nodes.outputs() - earlier))
    expect(f"callgrind has seen {len(totals)} syncs for {WRITES} writes", len(totals) >= WRITES)
    # A busy machine adds the leader's own entries. A second sync for each write would show among the system calls.
    return sum(map(int, totals)) / len(totals)
