"""Lets the programs of 8e0d2f68 write their fixtures, into a folder that does not exist. README.md has the recipe.

    write-8e0d2f68.py PROGRAMS FOLDER

It plays the story of 0.2, and then its scenes of the modes twice. The names begin with `early-` in the snapshot, and
with `late-` after it. The files are:

    data-9                    a snapshot of layout 9 at index 300, and entries up to 431
    backup.latch, snapshot-9  the backup at index 431, and the snapshot in it
    logs/node.gz              the node's whole log, with its digest and its snapshot after each call

Recorder-8e0d2f68.swift adds these:

    logs/drill-*.gz           random entries with all modes and small portions
    logs/contest-*.gz         random preemptions and their pauses, among drains, groups and intervals
    logs/crowd.gz             a writer preempts 300 readers of one lease
"""
import gzip
import importlib
import itertools
import shutil
import sys
from pathlib import Path

earlier = importlib.import_module("write-25dce99e")
HOUR_MS = 3_600_000


class Modes:
    """One scene for each latch. The names of the latches begin with `prefix`."""

    def __init__(self, story, prefix):
        self.story, self.call, self.prefix = story, story.call, prefix
        self.lease = story.lease()
        # A group uses the numbers after its own.
        self.numbers = itertools.count(100, 100)

    def latch(self, name):
        return earlier.latch(self.prefix + name)

    def take(self, name, participant, also=(), **more):
        """Returns the fields that name the acquisition."""
        key = {"lease_id": more.pop("lease", self.lease), "request_id": next(self.numbers)}
        self.call("v1.AcquireInMode", **key, latch=self.latch(name), participant=participant, report_position=True,
                  also=list(map(self.latch, also)), **{"hears_drain": True} | more)
        return key

    def preempt(self, name, participant, ms=HOUR_MS, priority=5):
        return self.take(name, participant, priority=priority, preempt_drain_ms=ms)

    def release(self, key, **more):
        self.call("v1.Release", **key, **more)

    def state(self, name):
        return self.story.state(self.prefix + name)

    def drain(self, name, ms, **more):
        self.call("v1.Drain", "oncall", latch=self.latch(name), fencing_token=self.state(name).fencing_token,
                  drain_ms=ms, **more)

    def await_loss(self, key):
        def lost():
            return [loss.request_id for loss in self.story.node.ask("v1.WatchLease", lease_id=self.lease).losses]

        earlier.until("the end of a drain", 60, lambda: key["request_id"] in lost())

    def readers(self):
        first = self.take("catalog", "reader-0", shared=True)
        for n in (1, 2):
            self.take("catalog", f"reader-{n}", shared=True)
        self.take("catalog", "writer")
        self.take("catalog", "reader-3", shared=True)
        self.release(first)

    def groups(self):
        self.take("accounts", "both", also=["invoices"])
        self.take("orders", "blocked", also=["invoices"])
        self.release(self.take("nightly", "idle", also=["invoices"]))
        self.take("nightly", "job", min_interval_ms=earlier.DAY_MS)

    def drains(self):
        first, _, third, _ = (self.take("service", name) for name in ("one", "two", "three", "four"))
        self.drain("service", HOUR_MS, to="three")
        self.release(first)
        self.drain("service", 50, evict=True)
        self.await_loss(third)
        self.drain("service", HOUR_MS, to="four")

    def preemptions(self):
        low = self.take("leader", "low")
        middle = self.preempt("leader", "middle")
        self.release(low)
        self.preempt("leader", "high", ms=50, priority=6)
        self.await_loss(middle)
        self.release(middle)
        self.preempt("leader", "highest", priority=7)

        self.take("called-off", "holder")
        self.release(self.preempt("called-off", "leaving"))
        self.take("deaf", "holder", hears_drain=False)
        self.preempt("deaf", "preemptor")

        self.take("inherited", "holder")
        patient = self.preempt("inherited", "patient")
        self.preempt("inherited", "hasty", ms=1_000)
        self.release(patient)

        self.preempt("handed", "preemptor")
        self.take("handed", "heir")
        self.call("v1.HandOver", "oncall", latch=self.latch("handed"), to="heir",
                  fencing_token=self.state("handed").fencing_token)

    def failures(self):
        """Eight failures make the longest pause."""
        for name, mode in (("crashing", {"priority": 5, "preempt_drain_ms": HOUR_MS}), ("failing", {})):
            for _ in range(8):
                failing = self.take(name, "failing", **mode)
                humble = self.take(name, "humble", priority=-1)
                self.release(failing, exit_status=1)
                self.release(humble, exit_status=0)
            first = self.take(name, "first", priority=-1)
            self.take(name, "humble", priority=-1)
            self.preempt(name, "urgent", priority=100)
            self.release(first, exit_status=0)

    def portions(self):
        lease = self.story.lease()
        names = [f"many-{n}" for n in range(64)]
        for n in range(9):
            self.take(names[0], f"group-{n}", also=names[1:], lease=lease)
        self.call("v1.RevokeLease", lease_id=lease)
        self.call("v1.Delete", "oncall", latches=list(map(self.latch, names)))

    def long_lease(self):
        lease = self.call("lease.LeaseGrant", TTL=9_000_000_000).ID
        self.call("kv.Put", key=f"{self.prefix}lasting".encode(), value=b"long", lease=lease)

    def play(self):
        for scene in (self.readers, self.groups, self.drains, self.preemptions, self.portions, self.long_lease,
                      self.failures):
            scene()


def main(programs, folder):
    folder = Path(folder).absolute()
    (folder / "logs").mkdir(parents=True)
    with earlier.Node(programs) as node:
        story = earlier.Story(node)
        story.layout_7()
        for part in (story.sessions, story.leases, story.slots, story.keys, Modes(story, "early-").play):
            part()
        story.await_snapshot()
        node.stop(1)
        node.resume(every_entries=20_000)
        Modes(story, "late-").play()
        shutil.copy(f"{node.folder}/backup.latch", folder)
        (folder / "snapshot-9").write_bytes(node.checkpoints[max(node.checkpoints)][1])
        text = "".join(line + "\n" for line in node.lines(node.keep(folder / "data-9")[1]))
        (folder / "logs" / "node.gz").write_bytes(gzip.compress(text.encode(), mtime=0))


if __name__ == "__main__":
    main(*sys.argv[1:])
