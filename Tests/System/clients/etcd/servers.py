"""A cluster of etcd or latchd as the checks see it: through etcd's API."""
from pathlib import Path

import grpc
from harness import NODES, Etcd, Latchd, NoAnswer, must, until

from .wire import PATIENCE, Client, outcome

HERE = Path(__file__).resolve().parent
NAMESPACE = "etcd.v3"
SNAPSHOT_ENTRIES = 500
# Nodes that start again then read their keys from a snapshot.
SETTINGS = f"limits: {{client_connections: 15000}}\nsnapshot: {{every_entries: {SNAPSHOT_ENTRIES}, keep_entries: 100}}\n"


class Server:
    """It also has all attributes of its `nodes`. With certificates, the checks are the client `app`."""

    def __init__(self, system, programs, secure, has_links=False):
        self.programs, self.secure, self.is_latchd = Path(programs).resolve(), secure, system == "latchd"
        self.title = system + (" with certificates" if secure else "")
        if self.is_latchd:
            self.nodes = Latchd(programs, settings=SETTINGS, is_secure=secure, has_links=has_links,
                                rights=("hold", "*", "--namespace", NAMESPACE))
        else:
            self.nodes = Etcd(certified_by=programs if secure else "", has_links=has_links)
        # A debug build needs long to apply its log again.
        self.nodes.patience = 4 * PATIENCE
        self.latchctl = str(self.programs / "latchctl")

    def __getattr__(self, name):
        return getattr(self.nodes, name)

    def __enter__(self):
        self.nodes.__enter__()
        return self

    def __exit__(self, *details):
        self.nodes.__exit__(*details)

    def address(self, node):
        return self.addresses[node]

    def urls(self):
        return [f"{self.scheme}://{self.address(node)}" for node in NODES]

    def certificate(self, who="app"):
        return Path(self.folder, who) if self.secure else None

    def connect(self, node, who="app", metadata=()):
        return Client(self.address(node), self.certificate(who), metadata)

    def term(self):
        """The highest Raft term of the running nodes."""
        def ask(node):
            with self.connect(node) as client:
                try:
                    return client.Status(timeout=PATIENCE).raftTerm
                except grpc.RpcError as error:
                    raise NoAnswer(error.details()) from None

        return until("the Raft term", PATIENCE, lambda: max(map(ask, list(self.processes))))

    def heal(self):
        """Starts the nodes that a check has stopped. A node that has ended by itself is a failure."""
        ended = [node for node, process in self.processes.items() if process.poll() is not None]
        logs = "".join(f"node {node} has ended:\n{self.output(node)[-2000:]}" for node in ended)
        self.resume(*ended, *(node for node in NODES if node not in self.processes))
        assert not ended, logs

    def begin_anew(self):
        self.wipe(*NODES)
        self.begin()

    def replace(self, node):
        """Gives a dead node an empty disk, and brings it back."""
        self.wipe(node)
        if self.is_latchd:
            self.resume(node, flags=["--join"])
            return
        with self.connect(self.await_leader()) as client:
            [old] = [member for member in client.MemberList().members if member.name == f"n{node}"]
            # etcd refuses changes until its members have been connected for some seconds.
            until("the removal", PATIENCE, lambda: outcome(client.MemberRemove, ID=old.ID)[0] == "OK")
            until("the addition", PATIENCE, lambda: outcome(client.MemberAdd, peerURLs=old.peerURLs)[0] == "OK")
        self.resume(node, flags=["--initial-cluster-state=existing"])

    def ask(self, *words, code=0):
        """Runs latchctl to its end, and returns its output."""
        return must(self.latchctl, "--timeout", f"{PATIENCE}s", *words, code=code, env=self.environment(), timeout=2 * PATIENCE)
