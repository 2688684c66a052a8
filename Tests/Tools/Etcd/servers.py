"""The clusters of the benchmark, with what the checks need of both: certificates, faults and clients."""
import re
import shutil
import subprocess
import sys
from pathlib import Path

import grpc
from links import Links
from wire import PATIENCE, Client, outcome

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent / "Bench"), str(HERE.parent / "Python")]
import clusters
from cluster import OPENER
from clusters import NODES, Failure, wait_for
from free_ports import free_ports

NAMESPACE = "etcd.v3"
SNAPSHOT_ENTRIES = 500


class Server:
    """The part that is the same for etcd and latchd. With certificates, the checks are the client `app`."""

    def __init__(self, programs, secure, has_links):
        self.programs, self.secure = Path(programs).resolve(), secure
        # With links, a node does not listen at the port that its peers know.
        self.true_peer = dict(zip(NODES, free_ports(3))) if has_links else self.peer
        self.links = Links(self.peer, self.true_peer, self.processes) if has_links else None
        self.scheme = "https" if secure else "http"
        self.title = ("latchd" if self.is_latchd else "etcd") + (" with certificates" if secure else "")

    def __exit__(self, *details):
        super().__exit__(*details)
        if self.links:
            self.links.close()

    def address(self, node):
        return self.addresses[node]

    def urls(self):
        return [f"{self.scheme}://{self.address(node)}" for node in NODES]

    def certificate(self, who="app"):
        return Path(self.folder, who) if self.secure else None

    def connect(self, node, who="app", metadata=()):
        return Client(self.address(node), self.certificate(who), metadata)

    def make_certificates(self, *words):
        subprocess.run([self.programs / "latchctl", "cert", *words], cwd=self.folder, check=True, capture_output=True)

    def leads(self, node):
        with self.connect(node) as client:
            try:
                status = client.Status(timeout=5)
            except grpc.RpcError as error:
                raise Failure(error.details()) from None
        return status.leader == status.header.member_id

    def term(self):
        """The highest Raft term of the running nodes."""
        def ask(node):
            with self.connect(node) as client:
                try:
                    return client.Status(timeout=PATIENCE).raftTerm
                except grpc.RpcError as error:
                    raise Failure(error.details()) from None

        return wait_for("the Raft term", PATIENCE, lambda: max(map(ask, list(self.processes))))

    def stop(self, node):
        super().stop(node, PATIENCE)

    def kill_all(self):
        # No node may see that another one has gone.
        for node in NODES:
            self.freeze(node)
        for node in NODES:
            self.kill(node)

    def wipe(self, *nodes):
        for node in nodes:
            shutil.rmtree(f"{self.folder}/data{node}")

    def resume(self, *nodes, flags=()):
        for node in nodes:
            self.start(node, *flags)
        # A debug build needs long to apply its log again.
        wait_for("ready nodes", 4 * PATIENCE, lambda: all(map(self.is_ready, self.processes)))

    def heal(self):
        """Starts the nodes that a check has stopped. A node that has ended by itself is a failure."""
        ended = [node for node, process in self.processes.items() if process.poll() is not None]
        logs = "".join(f"node {node} has ended:\n{self.output(node)[-2000:]}" for node in ended)
        self.resume(*ended, *(node for node in NODES if node not in self.processes))
        assert not ended, logs


class Etcd(Server, clusters.Etcd):
    is_latchd = False

    def __init__(self, programs, secure, has_links=False):
        clusters.Etcd.__init__(self)
        Server.__init__(self, programs, secure, has_links)

    def start_all(self):
        if self.secure:
            # latchctl makes certificates from the file of a node.
            other = clusters.Latchd(str(self.programs))
            other.folder, other.is_secure = self.folder, True
            other.prepare()
        self.resume(*NODES)

    def start(self, node, *more):
        own = f"{self.folder}/node-{node}"
        flags = ["--client-cert-auth", "--trusted-ca-file", f"{own}/ca.crt", "--cert-file", f"{own}/tls.crt",
                 "--key-file", f"{own}/tls.key"]
        peer = f"--listen-peer-urls=http://127.0.0.1:{self.true_peer[node]}"
        super().start(node, peer, *(flags if self.secure else []), *more)

    def begin_anew(self):
        self.wipe(*NODES)
        self.resume(*NODES)

    def replace(self, node):
        """Gives a dead node an empty disk, and brings it back."""
        self.wipe(node)
        with self.connect(self.leader()) as client:
            [old] = [member for member in client.MemberList().members if member.name == f"n{node}"]
            # etcd refuses changes until its members have been connected for some seconds.
            wait_for("the removal", PATIENCE, lambda: outcome(client.MemberRemove, ID=old.ID)[0] == "OK")
            wait_for("the addition", PATIENCE, lambda: outcome(client.MemberAdd, peerURLs=old.peerURLs)[0] == "OK")
        self.resume(node, flags=["--initial-cluster-state=existing"])

    def is_ready(self, node):
        with self.connect(node) as client:
            try:
                return bool(client.Range(key=b"health", timeout=5).header.revision)
            except grpc.RpcError:
                return False


class Latchd(Server, clusters.Latchd):
    is_latchd = True
    # Nodes that start again then read their keys from a snapshot.
    settings = clusters.Latchd.settings + f"snapshot: {{every_entries: {SNAPSHOT_ENTRIES}, keep_entries: 100}}\n"
    has_sites = True

    def __init__(self, programs, secure, has_links=False):
        clusters.Latchd.__init__(self, programs)
        Server.__init__(self, programs, secure, has_links)
        self.is_secure = secure
        self.latchd, self.latchctl = (str(self.programs / name) for name in ("latchd", "latchctl"))

    def configuration(self, node):
        return self.file(node)

    def prepare(self):
        super().prepare()
        for node in NODES if self.links else ():
            with open(self.file(node), "a") as file:
                file.write(f'listen: {{peer: "127.0.0.1:{self.true_peer[node]}", client: "{self.address(node)}"}}\n')

    def start_all(self):
        super().start_all()
        self.allow_app()

    def allow_app(self):
        if self.secure:
            self.ask("access", "allow", "app", "hold", "*", "--namespace", NAMESPACE)

    def begin_anew(self):
        self.wipe(*NODES)
        self.resume(*NODES, flags=["--bootstrap"])
        self.allow_app()

    def replace(self, node):
        """Gives a dead node an empty disk, and brings it back."""
        self.wipe(node)
        self.resume(node, flags=["--join"])

    def is_ready(self, node):
        return self.page(node, "readyz") is not None

    def page(self, node, path):
        """Raises an error unless the status is 200."""
        with OPENER.open(self.url(node, path), timeout=PATIENCE) as answer:
            return answer.read().decode()

    def metric(self, node, name):
        return float(re.search(rf"(?m)^{re.escape(name)} (\S+)$", self.page(node, "metrics"))[1])

    def ask(self, *words, code=0):
        """Runs latchctl to its end, and returns its output."""
        done = subprocess.run(
            [self.latchctl, "--timeout", f"{PATIENCE}s", *words], env=self.environment(), capture_output=True,
            text=True, timeout=2 * PATIENCE, check=False)
        assert done.returncode == code, f"latchctl {words} ends with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout + (done.stderr if code else "")
