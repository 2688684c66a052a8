"""Machines on one switch, with a name server. Each machine is a network namespace.

A program that makes a `Network` must run under `isolation()`, as a test with the fixture `network` does. It then has no
way out, and all its processes, links and temporary files end with it.
"""
import os
import re
import socket
import struct
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from .relay import in_thread
from .waiting import Failure, expect, must

# The address of the program itself.
SWITCH = "10.0.0.1"


def isolation(as_root: bool = False) -> list[str]:
    """The words before a command that makes a `Network`. Raises `Failure` if this system allows none."""
    sudo = ["sudo"] if os.geteuid() and as_root else []
    user = ["--user", "--map-root-user"] if os.geteuid() and not as_root else []
    # Debian keeps these folders off the path of an ordinary user.
    words = [*sudo, "env", f"PATH={os.environ['PATH']}:/usr/sbin:/sbin", "setpriv", "--pdeathsig=KILL",
             "unshare", *user, "--net", "--pid", "--mount-proc", "--kill-child"]
    trial = ("ip link add lan0 type bridge; ip link add lan1 type veth; "
             "nft 'add table ip trial; add chain ip trial in { type nat hook prerouting priority 0; }'")
    done = subprocess.run([*words, "sh", "-ec", trial], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Failure(f"this system allows no private network: {done.stderr.strip()}")
    return words


def is_isolated() -> bool:
    """Whether this process may make a `Network`."""
    return os.getpid() == 1 and not must("ip", "-o", "link", "show", "up")


def serve_names(server: socket.socket, names: dict[str, Sequence[str]]) -> None:
    while True:
        query, asker = server.recvfrom(512)
        at, labels = 12, []
        while query[at]:
            labels.append(query[at + 1:at + 1 + query[at]].decode())
            at += 1 + query[at]
        name, asks_for_ipv4 = ".".join(labels).lower(), query[at + 1:at + 3] == b"\0\1"
        found = names.get(name, ()) if asks_for_ipv4 else ()
        head = struct.pack(">5H", 0x8580 if name in names else 0x8583, 1, len(found), 0, 0)
        records = b"".join(struct.pack(">3HIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(one) for one in found)
        server.sendto(query[:2] + head + query[12:at + 5] + records, asker)


class Network:
    def __init__(self) -> None:
        links = [name for _, name in socket.if_nameindex()]
        expect(f"a Network needs isolation(), but this process sees {links}", is_isolated())
        # nscd would answer from outside.
        for folder in filter(os.path.isdir, ("/dev/shm", "/run/nscd")):
            must("mount", "-t", "tmpfs", "lan", folder)
        tempfile.tempdir = os.environ["TMPDIR"] = "/dev/shm"
        self.folder = Path(tempfile.mkdtemp())
        for name, text in {"resolv.conf": f"nameserver {SWITCH}\n", "nsswitch.conf": "hosts: files dns\n"}.items():
            (self.folder / name).write_text(text)
            must("mount", "--bind", f"{self.folder}/{name}", f"/etc/{name}")
        for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
            del os.environ[name]
        must("ip", "-batch", "-", text=(
            "link set lo up\nlink add switch address 02:00:00:00:00:01 type bridge\n"
            f"address add {SWITCH}/16 dev switch\nlink set switch up\n"))
        # The name server's answers, in their order.
        self.names: dict[str, Sequence[str]] = {}
        self.name_server = socket.socket(type=socket.SOCK_DGRAM)
        self.name_server.bind((SWITCH, 53))
        in_thread(serve_names, self.name_server, self.names)


class Machine:
    """The address lies in 10.0.0.0/16. Machines share the file system, and each has a `folder` in it."""

    def __init__(self, network: Network, address: str) -> None:
        self.address, self.folder = address, network.folder / address
        self.folder.mkdir()
        self.disk_orders, space = self.folder / "disk-orders", self.folder / "net"
        space.touch()
        must("unshare", f"--net={space}", "true")
        must("ip", "link", "add", "name", address, "up", "master", "switch",
             "type", "veth", "peer", "name", "eth0", "netns", str(space))
        self.enter = ["nsenter", f"--net={space}"]
        self.run("ip", "-batch", "-", text=f"link set lo up\naddress add {address}/16 dev eth0\nlink set eth0 up\n")

    def run(self, *words: str, text: str = "") -> str:
        return must(*self.enter, *words, text=text)

    def set_rules(self, table: str, chains: str) -> None:
        """Replaces a table of nftables in one step."""
        self.run("nft", "-f", "-", text=f"table ip {table}\ndelete table ip {table}\ntable ip {table} {{\n{chains}\n}}\n")

    def packets(self, table: str) -> int:
        """The sum of the table's counters."""
        return sum(map(int, re.findall(r"packets (\d+)", self.run("nft", "list", "table", "ip", table))))

    def drop(self, others: Sequence[str] = ("10.0.0.0/16",)) -> None:
        """Loses all packets from and to these addresses. The machine still answers ARP, so no sender gets an error."""
        listed = ", ".join(others)
        self.set_rules("lost", f"""
            chain in {{ type filter hook input priority 0; ip saddr {{ {listed} }} counter drop; }}
            chain out {{ type filter hook output priority 0; ip daddr {{ {listed} }} counter drop; }}""")

    def drop_some(self, percent: int) -> None:
        """Loses this share of the packets that arrive."""
        self.set_rules("lost", f"""
            chain in {{ type filter hook input priority 0; iif eth0 numgen random mod 100 < {percent} counter drop; }}""")

    def add_faulty_disk(self) -> None:
        """Programs that start from now on obey `delay_syncs`."""
        program = self.folder.parent / "disk"
        if not program.exists():
            must("cc", "-pthread", "-o", str(program), str(Path(__file__).with_name("disk.c")))
        self.enter += [str(program), str(self.disk_orders)]

    def delay_syncs(self, seconds: float) -> None:
        self.disk_orders.write_text(f"{round(seconds * 1000)}\n")

    def delayed_syncs(self) -> int:
        return self.disk_orders.read_text().count("sync")

    def mend_disk(self) -> None:
        self.disk_orders.unlink()
