"""Lets the programs of 8c1ef503 write their fixtures, into a folder that does not exist. README.md has the recipe.

    write-8c1ef503.py PROGRAMS FOLDER

It plays the story of 0.3 with further scenes: expectations, pauses, and the rules of the modes at cluster version 4.
The files are:

    data-10                    a snapshot of layout 10 with the latches `early-…`, and entries with the latches `late-…`
    backup.latch, snapshot-10  the backup at index 527, before the last entry, and the snapshot in it
    logs/node.gz               the node's whole log, with its digest and its snapshot after each call
    chart                      the Helm chart's default values, and their schema

Recorder-8c1ef503.swift adds logs/drill-*.gz. These random entries mix expectations and pauses with all modes.
"""
import gzip
import importlib
import shutil
import sys
from pathlib import Path

modes = importlib.import_module("write-8e0d2f68")
earlier, HOUR_MS = modes.earlier, modes.HOUR_MS


class Jobs(modes.Modes):
    def order(self, verb, name, **fields):
        self.call(f"cluster.{verb}", "oncall", latch=self.latch(name), **fields)

    def expectations(self):
        for name, end in (("done", {"exit_status": 0}), ("failed", {"exit_status": 3}), ("abandoned", {"abandoned": True})):
            self.order("Expect", name, expectation={"success_every_ms": HOUR_MS})
            self.release(self.take(name, "job"), **end)
        self.take("hung", "job")
        self.order("Expect", "hung", expectation={"max_held_ms": 1})
        for name in ("vacant", "dropped"):
            self.order("Expect", name, expectation={"max_vacant_ms": 1})
        self.order("Expect", "dropped")

        key = f"{self.prefix}key"
        self.call("cluster.Expect", "admin", latch={"namespace": "etcd.v3", "name": key}, expectation={"max_held_ms": HOUR_MS})
        self.call("kv.Put", key=key.encode(), lease=8)
        self.call("kv.DeleteRange", key=key.encode())

    def pauses(self):
        holder = self.take("paused", "holder")
        self.take("paused", "waiter")
        self.order("Pause", "paused", reason="migration")
        self.drain("paused", HOUR_MS, evict=True)
        self.release(holder)

        self.take("timed", "holder")
        self.order("Pause", "timed", reason="night", for_ms=earlier.DAY_MS)
        self.drain("timed", HOUR_MS, evict=True)

        self.take("resumed", "holder")
        self.order("Pause", "resumed", reason="mistake")
        self.drain("resumed", HOUR_MS, evict=True)
        self.order("Resume", "resumed")

        self.order("Pause", "over", reason="moment", for_ms=50)
        self.take("over", "waiter")
        earlier.until("the end of a pause", 60, lambda: self.state("over").holder)

    def kept_grant(self):
        self.take("kept", "holder", hears_drain=False, keeps_grant=True)
        self.preempt("kept", "preemptor", ms=50)

    def play(self):
        for scene in (self.kept_grant, self.expectations, self.pauses, super().play):
            scene()


def main(programs, folder):
    folder = Path(folder).absolute()
    (folder / "logs").mkdir(parents=True)
    (folder / "chart").mkdir()
    for file in earlier.ROOT.glob("Config/helm/latchd/values.*"):
        shutil.copy(file, folder / "chart")
    with earlier.Node(programs) as node:
        story = earlier.Story(node)
        story.layout_7()
        for part in (story.sessions, story.leases, story.slots, story.keys, Jobs(story, "early-").play):
            part()
        story.await_snapshot()
        node.stop(1)
        node.resume(every_entries=20_000)
        Jobs(story, "late-").play()
        shutil.copy(f"{node.folder}/backup.latch", folder)
        (folder / "snapshot-10").write_bytes(node.checkpoints[max(node.checkpoints)][1])
        text = "".join(line + "\n" for line in node.lines(node.keep(folder / "data-10")[1]))
        (folder / "logs" / "node.gz").write_bytes(gzip.compress(text.encode(), mtime=0))


if __name__ == "__main__":
    main(*sys.argv[1:])
