"""A cluster whose nodes run the released ("old") or this ("new") latchd."""
import json
import os

from harness import Failure, Latchd, expect, must, until

KINDS = ("old", "new")
# Debug builds on a busy machine are slow. No step depends on this time.
PATIENCE = 90


class MixedCluster(Latchd):
    """It begins with three old nodes."""

    def __init__(self, folders):
        # A node that was away for a moment then needs a snapshot.
        super().__init__(folders["old"], settings="snapshot: {every_entries: 100, keep_entries: 0}\n")
        self.folders = {kind: os.path.abspath(folder) for kind, folder in folders.items()}
        self.kinds = dict.fromkeys(self.ids, "old")

    def start(self, n, *flags):
        self.programs = self.folders[self.kinds[n]]
        super().start(n, *flags)

    def output(self, n):
        # The frames of a trap would push its message out.
        return "".join(line for line in super().output(n).splitlines(keepends=True) if "<unavailable>" not in line)

    def command(self, kind, verb, *words):
        return [f"{self.folders[kind]}/latchctl", verb, "--endpoints", self.endpoints, "--timeout", "30s", *words]

    def latchctl(self, kind, *words, code=0):
        """Runs a latchctl to its end, and returns its output."""
        return must(*self.command(kind, *words), code=code, timeout=PATIENCE)

    def ask(self, kind, *words):
        return json.loads(self.latchctl(kind, *words, "--json"))

    def latchd(self, kind, *words, code=0):
        """Runs a latchd that ends by itself, and returns its output."""
        return must(f"{self.folders[kind]}/latchd", *words, code=code, timeout=PATIENCE)

    def halt(self, n):
        code, _ = self.stop(n)
        expect(f"node {n} stops with 0, not {code}", code == 0)

    def resume(self, n):
        self.start(n)
        until(f"a ready node {n}", PATIENCE, lambda: self.is_alive(n) and self.is_ready(n))

    def is_alive(self, n):
        expect(f"node {n} runs, but it ended with {self.processes[n].poll()}", self.processes[n].poll() is None)
        return True

    def install(self, kind, *nodes):
        """Replaces the program of one node after the other, as Docs/Runbooks.md says."""
        for n in nodes:
            self.halt(n)
            self.kinds[n] = kind
            self.resume(n)
            self.agree()

    def lead_by(self, kind):
        """Restarts leaders of the other kind until one of this kind leads. Returns it."""
        for _ in range(10):
            leader = until("a leader", PATIENCE, self.leader)
            if self.kinds[leader] == kind:
                return leader
            self.install(self.kinds[leader], leader)
        raise Failure(f"no {kind} node becomes the leader")

    def agree(self):
        """Waits until all nodes are at one index, and compares their digests there. Returns their status."""
        def at_one_index():
            nodes = self.ask("old", "status")["nodes"]
            is_even = all(node.get("ready") for node in nodes) and len({node["last_applied"] for node in nodes}) == 1
            return all(map(self.is_alive, self.ids)) and is_even and nodes

        nodes = until("three nodes at one index", PATIENCE, at_one_index)
        expect(f"all nodes have one digest: {nodes}", len({node["state_digest"] for node in nodes}) == 1)
        return nodes

    def send_snapshot(self, kind, to):
        """Keeps a node away until only a snapshot helps it, and lets a leader of this kind send that."""
        others = [n for n in self.ids if n != to]
        expect(f"only {kind} nodes can send it", all(self.kinds[n] == kind for n in others))
        self.halt(to)

        def snapshots():
            return [self.metric(n, "latchd_raft_snapshot_index") or 0 for n in others]

        # The node's log may reach a little into the time of the next snapshot, but not of the one after it.
        for _ in range(2):
            before = max(snapshots())
            until("a snapshot on both other nodes", PATIENCE, lambda before=before: min(snapshots()) > before)
        self.resume(to)
        self.agree()
        until(f"an installed snapshot on node {to}", PATIENCE, lambda: self.metric(to, "latchd_snapshots_installed_total"))
