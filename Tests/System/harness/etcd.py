"""A cluster of etcd."""
from collections.abc import Sequence

from .asking import get
from .latchd import Latchd
from .servers import Host, Servers


class Etcd(Servers):
    """With `certified_by`, a folder with latchctl, clients need a certificate. The files are those of `Latchd`."""

    def __init__(
        self, program: str = "etcd", on: int | Sequence[Host] = 3, *, certified_by: str = "",
        aliases: Sequence[str] = (), has_links: bool = False,
    ) -> None:
        super().__init__(on, has_links)
        self.program, self.is_secure = program, bool(certified_by)
        # latchctl makes certificates from the file of a node.
        self.twin = Latchd(certified_by, on, is_secure=True, aliases=aliases) if certified_by else None

    def prepare(self) -> None:
        if self.twin:
            self.twin.folder = self.folder
            self.twin.prepare()

    def start(self, node: int, *flags: str) -> None:
        peers = {one: f"http://{self.host[one]}:{self.peer[one]}" for one in self.ids}
        client, own = f"{self.scheme}://{self.addresses[node]}", f"{self.folder}/node-{node}"
        tls = ["--client-cert-auth", "--trusted-ca-file", f"{own}/ca.crt", "--cert-file", f"{own}/tls.crt",
               "--key-file", f"{own}/tls.key"]
        self.spawn(node, [
            self.program, "--name", f"n{node}", "--data-dir", self.data(node),
            "--listen-peer-urls", f"http://{self.host[node]}:{self.true_peer[node]}",
            "--initial-advertise-peer-urls", peers[node], "--listen-metrics-urls", f"http://{self.site[node]}",
            "--listen-client-urls", client, "--advertise-client-urls", client,
            "--initial-cluster", ",".join(f"n{one}={url}" for one, url in peers.items()),
            "--initial-cluster-state", "new", "--log-level", "error", *(tls if self.is_secure else []), *flags])

    def is_ready(self, node: int) -> bool:
        return get(self.url(node, "health"))[0] == 200

    def leads(self, node: int) -> bool:
        return "\netcd_server_is_leader 1\n" in self.page(node, "metrics")
