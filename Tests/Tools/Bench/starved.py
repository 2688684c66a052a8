"""The cost of a renewal as the processor gets scarce. `measure` runs this file for each library, in its own namespaces."""

import json
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from harness import ROOT, Latchd
from harness.latchd import calm_nodes
from harness.network import isolation
from harness.servers import cpu_seconds
from harness.team import Runner, commands
from harness.tools import install, python_with
from run import Run, figure, progress, running, table
from takeover import GO_WORKER

LIBRARIES = {"swift": "Swift", "asyncio": "Python", "go": "Go", "java": "Java"}
SHARES = (1, 0.1, 0.05, 0.02, 0.01)
CLIENTS, TTL = 50, 10
PERIOD = TTL / 3
# The seconds of CPU that a worker can save up. With less, it would spend its share on the signals.
SLICE = 0.01


def dials() -> int:
    """The connections that were begun in this network namespace."""
    names, values = (line.split() for line in Path("/proc/net/snmp").read_text().splitlines() if line.startswith("Tcp:"))
    return int(values[names.index("ActiveOpens")])


class Ration:
    """Stops a process that has used more than its share of a core."""

    def __init__(self, pid: int, share: float) -> None:
        self.pid, self.share, self.allowed, self.is_stopped = pid, share, cpu_seconds(pid) + SLICE, False

    def enforce(self, seconds: float) -> None:
        end = (last := time.monotonic()) + seconds
        while last < end:
            time.sleep(SLICE / 2)
            now, used = time.monotonic(), cpu_seconds(self.pid)
            self.allowed, last = min(self.allowed + self.share * (now - last), used + SLICE), now
            if self.allowed >= used + SLICE if self.is_stopped else self.allowed < used:
                self.is_stopped = not self.is_stopped
                os.kill(self.pid, signal.SIGSTOP if self.is_stopped else signal.SIGCONT)


def row(nodes: Latchd, kind: str, share: float) -> list[str]:
    environment = dict(os.environ, LATCHCTL_ENDPOINTS=nodes.endpoints_from_leader(0), LATCHCTL_TLS=f"{nodes.folder}/app")
    worker = Runner(kind, commands(nodes.programs, GO_WORKER)[kind], environment)
    pid, cells = worker.process.pid, [LIBRARIES[kind], f"{100 * share:g} %"]
    jobs = [f"job-{pid}-{number}" for number in range(CLIENTS)]
    for job in jobs:
        worker.send(f"take {job} {job} {TTL * 1000} own")
        time.sleep(PERIOD / CLIENTS)
        worker.says(job, "held")
    time.sleep(2 * PERIOD)
    ration = Ration(pid, share)
    # The last phase includes two of a client's periodic comparisons of the endpoints.
    for frozen, seconds in (((), TTL), (nodes.ids, TTL), ((), 60)):
        dialled, used, due = dials(), cpu_seconds(pid), CLIENTS * seconds / PERIOD
        for node in frozen:
            nodes.freeze(node)
        ration.enforce(PERIOD)
        for node in frozen:
            nodes.thaw(node)
        ration.enforce(seconds - PERIOD)
        lost = sum(not worker.events(job).empty() for job in jobs)
        cells.append(f"{figure((dials() - dialled) / due, 2)}/{figure(1000 * (cpu_seconds(pid) - used) / due, 2)}/{lost}")
    worker.process.kill()
    worker.process.wait()
    progress("starved: " + ", ".join(cells))
    return cells


def measure(run: Run) -> None:
    install("lan-short")
    subprocess.run([ROOT / "Tests/System/clients/go/build", GO_WORKER], check=True)
    subprocess.run([ROOT / "Tests/System/clients/java/build"], check=True)
    alone = [*isolation(), "sh", "-ec", 'ip link set lo up; "$@"; exit', "sh", python_with("newest", "latchd"), __file__, run.bin]
    with ExitStack() as stack:
        loads = [stack.enter_context(running([*alone, kind])) for kind in LIBRARIES]
        table(f"{CLIENTS} starved clients: new connections/ms of CPU for each due renewal/losses so far",
              ["Library", "of a core", "healthy", "nodes pause", "the next minute"],
              [cells for load in loads for cells in load.read()["rows"]])


if __name__ == "__main__":
    with calm_nodes(sys.argv[1]) as cluster:
        print(json.dumps({"rows": [row(cluster, sys.argv[2], share) for share in SHARES]}))
