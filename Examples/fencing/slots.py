#!/usr/bin/env python3
"""Shows why a latch with several slots needs one fence for each slot.

`old` and `steady` hold the two slots of a latch. `old` is stopped for longer than its TTL, so `new` gets
its slot. Then all three write. Exit code 0: each slot has the write of its holder; 1: one does not.
The cluster is that of LATCHCTL_ENDPOINTS.
"""

import argparse
import contextlib
import json
import os
import signal
import sqlite3
import subprocess
import sys

# The condition of each kind of write.
FENCES: dict[str, str] = {
    "none": "slot = :slot",
    "token": "slot = :slot AND (SELECT max(token) FROM shard) <= :token",
    "slot": "slot = :slot AND token <= :token",
}


class Worker:
    """A participant that holds a slot. `latchctl hold` keeps its lease alive."""

    def __init__(self, name: str, ttl: str, workers: contextlib.ExitStack) -> None:
        self.name: str = name
        self.process: subprocess.Popen[str] = workers.enter_context(subprocess.Popen(
            ["latchctl", "hold", f"shards-{os.getpid()}", "--slots", "2", "--participant", name, "--ttl", ttl,
             "--json"], stdout=subprocess.PIPE, text=True))
        workers.callback(self.process.kill)
        events = (json.loads(line) for line in self.process.stdout or [])
        grant = next((event for event in events if event["event"] == "holding"), None)
        if grant is None:
            print(f"slots: {name} got no slot", file=sys.stderr)
            sys.exit(2)
        self.slot: int = grant["slot"]
        self.token: int = int(grant["fencing_token"])
        print(f"  {name}: holds slot {self.slot} with token {self.token}")

    def write(self, store: sqlite3.Connection, fence: str) -> None:
        changed = store.execute(
            f"UPDATE shard SET owner = :owner, token = :token WHERE {FENCES[fence]}",
            {"owner": self.name, "slot": self.slot, "token": self.token}).rowcount
        print(f"  {self.name}: its write {'took effect' if changed else 'was refused'}")


def race(fence: str) -> int:
    store = sqlite3.connect(":memory:")
    store.execute("CREATE TABLE shard (slot INTEGER PRIMARY KEY, owner TEXT, token BIGINT NOT NULL)")
    store.execute("INSERT INTO shard VALUES (0, 'nobody', 0), (1, 'nobody', 0)")
    with contextlib.ExitStack() as workers:
        old = Worker("old", "2s", workers)
        steady = Worker("steady", "10s", workers)
        old.process.send_signal(signal.SIGSTOP)
        print("  old: is stopped before its write")
        new = Worker("new", "10s", workers)
        for worker in (new, steady, old):
            worker.write(store, fence)
    owners = dict(store.execute("SELECT slot, owner FROM shard"))
    print(f"  the slots belong to: {owners[0]}, {owners[1]}")
    return 0 if owners == {new.slot: "new", steady.slot: "steady"} else 1


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--fence", choices=FENCES, default="slot")
    sys.exit(race(parser.parse_args().fence))
