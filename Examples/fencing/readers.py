#!/usr/bin/env python3
"""Shows how a store fences readers and writers.

Two accounts always add up to 100. A writer moves money, and a reader adds the accounts in two steps.
Exit code 0: the store has refused the holders that were stopped for longer than their TTL, and no others;
1: it has not. The cluster is that of LATCHCTL_ENDPOINTS.
"""

import argparse
import contextlib
import json
import os
import signal
import sqlite3
import subprocess
import sys

# The conditions for a read and for a write. `seen` is the largest token so far, and `written` that of a writer.
FENCES: dict[str, tuple[str, str]] = {
    "none": ("1", "1"),
    "writers": ("1", "written <= :token"),
    "token": ("seen <= :token", "seen <= :token"),
    "mode": ("written <= :token", "seen <= :token"),
}


class Store:
    def __init__(self, fence: str) -> None:
        self.may_read, self.may_write = FENCES[fence]
        self.database: sqlite3.Connection = sqlite3.connect(":memory:")
        self.database.execute("CREATE TABLE bank (a INTEGER, b INTEGER, seen BIGINT, written BIGINT)")
        self.database.execute("INSERT INTO bank VALUES (50, 50, 0, 0)")

    def read(self, account: str, token: int) -> int | None:
        """Returns the balance, or None if the reader is refused."""
        row = self.database.execute(
            f"UPDATE bank SET seen = max(seen, :token) WHERE {self.may_read} RETURNING {account}",
            {"token": token}).fetchone()
        return None if row is None else int(row[0])

    def move(self, token: int) -> None:
        self.database.execute(
            f"UPDATE bank SET a = a - 10, b = b + 10, seen = :token, written = :token WHERE {self.may_write}",
            {"token": token})


class Holder:
    """A reader or a writer. `latchctl hold` keeps its lease alive."""

    def __init__(self, latch: str, mode: str, ttl: str, holders: contextlib.ExitStack) -> None:
        options = ["--shared"] if mode == "reader" else []
        self.process: subprocess.Popen[str] = holders.enter_context(subprocess.Popen(
            ["latchctl", "hold", f"{latch}-{os.getpid()}", *options, "--ttl", ttl, "--json"],
            stdout=subprocess.PIPE, text=True))
        holders.callback(self.process.kill)
        events = (json.loads(line) for line in self.process.stdout or [])
        grant = next((event for event in events if event["event"] == "holding"), None)
        if grant is None:
            print(f"readers: the {mode} did not get the latch", file=sys.stderr)
            sys.exit(2)
        self.token: int = int(grant["fencing_token"])

    def pause(self) -> None:
        self.process.send_signal(signal.SIGSTOP)


def total(first: int | None, second: int | None) -> int | None:
    return None if first is None or second is None else first + second


def late_reader(store: Store, holders: contextlib.ExitStack) -> int | None:
    """A reader is stopped between its reads, and a writer gets the latch."""
    reader = Holder("late-reader", "reader", "2s", holders)
    first = store.read("a", reader.token)
    reader.pause()
    store.move(Holder("late-reader", "writer", "10s", holders).token)
    return total(first, store.read("b", reader.token))


def late_writer(store: Store, holders: contextlib.ExitStack) -> int | None:
    """A writer is stopped before its write, which then comes between the reads of the next holder."""
    writer = Holder("late-writer", "writer", "2s", holders)
    writer.pause()
    reader = Holder("late-writer", "reader", "10s", holders)
    first = store.read("a", reader.token)
    store.move(writer.token)
    return total(first, store.read("b", reader.token))


def two_readers(store: Store, holders: contextlib.ExitStack) -> int | None:
    """Nobody is stopped. The later reader has the larger token, and both hold the latch."""
    reader = Holder("two-readers", "reader", "10s", holders)
    first = store.read("a", reader.token)
    store.read("a", Holder("two-readers", "reader", "10s", holders).token)
    return total(first, store.read("b", reader.token))


def race(fence: str) -> int:
    with contextlib.ExitStack() as holders:
        sums = [story(Store(fence), holders) for story in (late_reader, late_writer, two_readers)]
    words = ["refused" if found is None else str(found) for found in sums]
    print(f"  late reader: {words[0]}; late writer: {words[1]}; two readers: {words[2]}")
    return 0 if sums == [None, 100, 100] else 1


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--fence", choices=FENCES, default="mode")
    sys.exit(race(parser.parse_args().fence))
