"""Three real nodes with certificates, and the faults that the client scenarios need."""
import json
import os
import shutil
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.append(os.path.join(HERE, "..", "Python"))
from cluster import CALM_RAFT, Cluster, expect, get, until
from free_ports import free_ports

__all__ = ["IS_LONG", "PATIENCE", "RELEASED_BACKUP", "Nodes", "SteadyNodes", "expect", "free_ports", "get", "until"]

# Debug builds on a busy machine are slow. No step depends on this time.
PATIENCE = 60
IS_LONG = "LATCH_LONG" in os.environ
RELEASED_BACKUP = os.path.join(HERE, "..", "..", "Support", "Fixtures", "f88f290", "backup.latch")


class Nodes(Cluster):
    """The certificate `app` may hold every latch. Without `is_secure` the nodes speak plaintext."""

    # The released backup belongs to a cluster of this name.
    name = "test"
    patience = PATIENCE
    settings = CALM_RAFT

    def __init__(self, programs, is_secure=True):
        super().__init__(programs)
        self.is_secure = is_secure

    @property
    def tls(self):
        return f"{self.folder}/app" if self.is_secure else None

    def start_all(self):
        super().start_all()
        self.allow()

    def latchctl(self, *words):
        return self.run("latchctl", *words, "--timeout", "30s")

    def participants(self, latch):
        """The names in the queue of a latch that exists."""
        return [one["name"] for one in json.loads(self.latchctl("queue", latch, "--json"))["participants"]]

    def allow(self):
        if self.tls:
            self.latchctl("access", "allow", "app", "hold", "*")

    def restart(self):
        """Restarts one node after the other."""
        for n in self.ids:
            self.stop(n)
            self.start(n)
            self.wait()

    def restore(self, backup):
        """Takes the cluster back to a backup, as Docs/Operations.md says."""
        for n in self.ids:
            self.kill(n)
        self.run("latchd", "restore", backup, "--config", self.file(1))
        self.start(1)
        self.wait(1)
        for n in self.ids[1:]:
            shutil.rmtree(f"{self.folder}/data{n}")
            self.start(n, "--join")

        def voters():
            return self.run("latchctl", "members", "--json", "--endpoints", self.addresses[1]).count('"voter"')

        self.wait()
        until("three voters", PATIENCE, lambda: voters() == len(self.ids))


class SteadyNodes(Nodes):
    """For tests without a fault of a node. The short form has a single node, which never loses the lead."""

    ids, settings = (Nodes.ids, CALM_RAFT) if IS_LONG else ((1,), "")
