"""A cluster of latchd."""
import json
import os
import re
import signal
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from .asking import call, decoded, get, post
from .servers import ROOT, Host, Servers
from .waiting import IS_LONG, NoAnswer, must, until

# Raft's times for a test beside other work: a node that waits for a processor causes no election.
CALM_RAFT = "raft: {heartbeat: 200ms, election_timeout: 1600ms..2400ms}\n"
RELEASED_BACKUP = f"{ROOT}/Tests/Support/Fixtures/f88f290/backup.latch"
# Fields of NodeStatus in cluster.proto.
ROLE, READY, TERM, APPLIED, SESSIONS, LATCHES = 3, 4, 10, 13, 20, 21


class Latchd(Servers):
    """`settings` are more lines of the configuration.

    With `is_secure`, the folder has the certificates of `admin` and of the client `app`. `rights` are the words of a rule
    for `app`, as in `latchctl access allow`. `aliases` are further names in the nodes' certificates.
    """

    # The released backup belongs to a cluster of this name.
    name = "test"

    def __init__(
        self, programs: str, on: int | Sequence[Host] = 3, *, settings: str = "", is_secure: bool = False,
        rights: Sequence[str] = (), aliases: Sequence[str] = (), has_sites: bool = True, has_links: bool = False,
    ) -> None:
        super().__init__(on, has_links)
        self.programs, self.settings, self.has_sites = os.path.abspath(programs), settings, has_sites
        self.is_secure, self.rights, self.aliases = is_secure, rights, aliases

    def file(self, node: int) -> str:
        return f"{self.folder}/node{node}.yaml"

    def prepare(self) -> None:
        """Writes the configurations and the certificates."""
        members = ""
        for node in self.ids:
            site = f', status: "{self.site[node]}"' if self.has_sites else ""
            members += f'  - {{id: {node}, peer: "{self.host[node]}:{self.peer[node]}", client: "{self.addresses[node]}"{site}}}\n'
        for node in self.ids:
            tls = f"tls: node-{node}\n" if self.is_secure else ""
            listen = f'listen: {{peer: "127.0.0.1:{self.true_peer[node]}", client: "{self.addresses[node]}"}}\n'
            more = self.settings + (listen if self.links else "")
            Path(self.file(node)).write_text(
                f"cluster: {self.name}\nnode: {node}\ndata: data{node}\n{tls}{more}members:\n{members}")
        if self.is_secure:
            self.run("latchctl", "cert", "cluster", self.file(1), *(f"--host={name}" for name in self.aliases))
            self.run("latchctl", "cert", "client", "app")

    def start(self, node: int, *flags: str) -> None:
        self.spawn(node, [f"{self.programs}/latchd", "--config", self.file(node), *flags])

    def begin(self) -> None:
        for node in self.ids:
            self.start(node, "--bootstrap")
        self.wait()
        self.allow()

    def allow(self) -> None:
        if self.is_secure and self.rights:
            self.latchctl("access", "allow", "app", *self.rights)

    def restore(self, backup: str) -> None:
        """Takes the cluster back to a backup, as Docs/Runbooks.md says."""
        for n in self.ids:
            self.kill(n)
        self.run("latchd", "restore", backup, "--config", self.file(1))
        self.start(1)
        self.wait(1)
        for n in self.ids[1:]:
            self.wipe(n)
            self.start(n, "--join")

        def voters() -> int:
            return self.run("latchctl", "members", "--json", "--endpoints", self.addresses[1]).count('"voter"')

        self.wait()
        until("all voters", self.patience, lambda: voters() == len(self.ids))

    # Questions

    def visit(self, node: int, path: str, seconds: float = 3) -> tuple[int, str]:
        """Beyond loopback the site asks for a certificate."""
        if self.machines and self.is_secure:
            return get(f"https://{self.site[node]}/{path}", seconds, f"{self.folder}/admin")
        return super().visit(node, path, seconds)

    def is_ready(self, node: int) -> bool:
        return get(self.url(node, "readyz"))[0] == 200 if self.has_sites else bool(self.status(node)[READY])

    def leads(self, node: int) -> bool:
        if self.has_sites:
            return bool(json.loads(self.page(node, "api/node")).get("role") == "leader")
        status = self.status(node)
        return bool(status[ROLE] == 4 and status[READY])

    def status(self, node: int) -> dict[int, Any]:
        """The node must serve plaintext."""
        return decoded(call(self.addresses[node], "/latchd.v1.Cluster/Status", b"")[2])

    def applied(self) -> int:
        return int(self.status(self.await_leader())[APPLIED])

    # Clients

    @property
    def tls(self) -> str | None:
        return f"{self.folder}/app" if self.is_secure else None

    def environment(self) -> dict[str, str]:
        """For a latchctl that may do everything."""
        admin = f"{self.folder}/admin"
        return dict(
            os.environ, PATH=f"{self.programs}:{os.environ['PATH']}", LATCHCTL_TLS=admin if os.path.isdir(admin) else "",
            LATCHCTL_ENDPOINTS=self.endpoints)

    def run(self, program: str, *words: str) -> str:
        """Runs latchd or latchctl in the folder. It must succeed. Returns its output."""
        return must(f"{self.programs}/{program}", *words, cwd=self.folder, env=self.environment(), timeout=self.patience)

    def latchctl(self, *words: str) -> str:
        return self.run("latchctl", *words, "--timeout", "30s")

    def read(self, method: str, **fields: object) -> Any:
        """Asks one node after the other, without the cost of starting latchctl. The nodes must speak Connect."""
        def ask() -> list[Any]:
            for address in self.addresses.values():
                status, answer = post(f"{self.scheme}://{address}/latchd.v1.{method}", fields,
                                      f"{self.folder}/admin" if self.is_secure else "")
                if status == 200:
                    return [answer]
            raise NoAnswer(answer)

        return until(f"an answer to {method}", self.patience, ask)[0]

    def queues(self, prefix: str = "", namespace: str = "default") -> dict[str, list[str]]:
        """The participants of each latch whose name has this prefix."""
        found, token = {}, ""
        while True:
            page = self.read("Cluster/ListLatches", namespace=namespace, prefix=prefix, pageToken=token)
            found |= {one["name"]: one["state"].get("participants", []) for one in page.get("latches", ())}
            if not (token := page.get("nextPageToken", "")):
                return found

    def participants(self, latch: str) -> list[str]:
        """The names in the queue of a latch that exists."""
        return list(self.read("Cluster/GetLatch", namespace="default", name=latch)["latch"]["state"].get("participants", ()))

    def backup(self) -> int:
        """Makes a backup through the leader, and returns its bytes."""
        file = os.path.join(tempfile.mkdtemp(dir=self.folder), "copy.latch")
        subprocess.run(
            [f"{self.programs}/latchctl", "backup", file, "--endpoints", self.addresses[self.await_leader()]],
            stdout=subprocess.DEVNULL, check=True)
        return os.path.getsize(file)

    def hold(self, name: str, participant: str) -> None:
        """Starts a client that joins a latch and stays. Returns when it is in the queue."""
        log = Path(self.folder, f"client-{len(self.clients)}.log")
        with open(log, "w") as out:
            self.clients[participant] = subprocess.Popen(
                [f"{self.programs}/latchctl", "hold", "--ttl", "5s", "--participant", participant, "--", name],
                stdout=out, stderr=out, env=self.environment())
        until(f"{participant} in line for {name}", self.patience, lambda: re.search(r"(?m)^(HOLDING|waiting)", log.read_text()))

    def leave(self, participant: str) -> None:
        """Lets the client leave cleanly."""
        self.clients[participant].send_signal(signal.SIGINT)
        self.clients[participant].wait(timeout=self.patience)


def calm_nodes(programs: str, is_secure: bool = True, count: int = 3) -> Latchd:
    """For tests of clients beside other work. The certificate `app` may hold every latch."""
    return Latchd(programs, count, settings=CALM_RAFT if count > 1 else "", is_secure=is_secure, rights=("hold", "*"))


def steady_nodes(programs: str, is_secure: bool = True) -> Latchd:
    """For tests without a fault of a node. The short form has a single node, which never loses the lead."""
    return calm_nodes(programs, is_secure, 3 if IS_LONG else 1)
