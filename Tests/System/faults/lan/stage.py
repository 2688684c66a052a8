"""A cluster on its network, and the ways by which clients reach it."""
import json
import os
import shutil
import time
from pathlib import Path

from harness import CALM_RAFT, PATIENCE, Etcd, Latchd, balancers
from harness.network import Machine, must
from harness.servers import CLIENT_PORT

from .jobs import COMMANDS, Library

BALANCERS = {"dnat": "10.0.1.1", "haproxy": "10.0.1.2", "nginx": "10.0.1.3"}
WAYS = ("list", "name", "moving", *BALANCERS)
LIBRARIES = ("swift", "python", "go", "java")
RENEWAL = 'method="/latchd.v1.LatchService/KeepAlive"'


class Stage:
    """Without a network the nodes run on loopback. A stage of etcd fits on one network with a stage of latchd."""

    def __init__(self, network, programs, commands, dice, size=3, ttl=10, has_faulty_disks=False, is_etcd=False, is_short=False):
        self.network, self.commands, self.dice, self.ttl = network, commands, dice, ttl
        self.is_etcd, self.is_short = is_etcd, is_short
        self.system, self.kinds, self.first_host = ("etcd", ["etcdctl"], 21) if is_etcd else ("latchd", ["run", *LIBRARIES], 11)
        self.names = {"name": f"all.{self.system}.test", "moving": f"moving.{self.system}.test"}
        # For each kind and way.
        self.holder_count = 1 if is_short else 3
        self.period = min(self.ttl / 3, 0.5) if self.ttl < 5 else self.ttl / 3
        machines = [Machine(network, f"10.0.0.{self.first_host + number}") for number in range(size)] if network else []
        for machine in machines if has_faulty_disks else ():
            machine.add_faulty_disk()
        self.client_cores, self.client_machines, self.has_client_sessions = [], {}, False
        aliases = [*self.names.values(), *BALANCERS.values()]
        if is_etcd:
            self.nodes = Etcd(on=machines, certified_by=programs, aliases=aliases)
        else:
            self.nodes = Latchd(programs, machines or size, settings=CALM_RAFT if is_short else "",
                                is_secure=True, rights=("hold", "*"), aliases=aliases)
        self.balancers, self.story, self.began, self.stall = {}, [], time.monotonic(), 0
        self.is_over = False
        # report.py prints these.
        self.verdicts, self.figures, self.phases = [], {}, []

    def watch_stalls(self):
        while not self.is_over:
            due = time.monotonic() + 0.1
            time.sleep(0.1)
            self.stall = max(self.stall, time.monotonic() - due)

    def tell(self, who, text):
        self.story.append((time.monotonic(), who, text))

    def begin(self, text):
        """The times of the story count from here."""
        self.began, self.stall = time.monotonic(), 0
        self.tell("-", f"{text}, at {time.strftime('%T')}")

    def told(self, who=None):
        return [f"{at - self.began:+.2f} {name} {text}" for at, name, text in self.story if who in (None, name)]

    def keep_logs(self, folder):
        os.makedirs(folder, exist_ok=True)
        Path(folder, "story.txt").write_text("\n".join(self.told()) + "\n")
        for log in Path(self.nodes.folder).glob("*.log"):
            shutil.copy(log, folder)

    def spread(self, deeds, seconds):
        """Does each deed at a random moment of the next seconds."""
        start = time.monotonic()
        for at, number in sorted((self.dice.uniform(0, seconds), number) for number in range(len(deeds))):
            time.sleep(max(0, start + at - time.monotonic()))
            deeds[number]()

    # Ways

    def hosts(self, nodes):
        return [self.nodes.host[node] for node in nodes]

    def point_name_at(self, nodes):
        if self.network:
            self.network.names[self.names["moving"]] = self.hosts(nodes)

    def point_dnat_at(self, nodes):
        if "dnat" in self.balancers:
            balancers.dnat(self.balancers["dnat"], self.hosts(nodes))

    def open_way(self, way, first):
        """Returns the endpoints. They lead to the nodes `first`, as far as the way has a choice."""
        order = sorted(self.nodes.ids, key=lambda node: node not in first)
        if way == "list":
            return ",".join(self.nodes.addresses[node] for node in order)
        if way in self.names:
            self.network.names[self.names[way]] = self.hosts(order if way == "name" else first)
            return f"{self.names[way]}:{CLIENT_PORT}"
        self.balancers[way] = Machine(self.network, BALANCERS[way])
        if way == "dnat":
            self.point_dnat_at(first)
        else:
            getattr(balancers, way)(self.balancers[way], self.nodes)
        return f"{BALANCERS[way]}:{CLIENT_PORT}"

    def programs(self, way, kinds, first):
        """Makes a client machine that uses this way. Returns its programs."""
        endpoints, enter = self.open_way(way, first), []
        if self.network:
            machine = self.client_machines[way] = Machine(self.network, f"10.0.2.{self.first_host + WAYS.index(way)}")
            enter = machine.enter + self.client_cores
            if way in BALANCERS:
                machine.drop(self.hosts(self.nodes.ids))
        return [COMMANDS.get(kind, Library)(self, way, kind, enter + self.share(kind), endpoints) for kind in kinds]

    def share(self, kind):
        """On machines of their own, clients could take no processor from the nodes or from each other. Here each
        thread has its own weight. The others run a few threads at once, but Python only one, so that gets three shares."""
        return [] if self.is_short else ["nice", "-n", "5" if kind == "python" else "10"]

    # What the cluster says

    def etcdctl(self, endpoints):
        app, urls = f"{self.nodes.folder}/app", ",".join(f"https://{one}" for one in endpoints.split(","))
        return ["etcdctl", f"--endpoints={urls}", f"--cacert={app}/ca.crt", f"--cert={app}/tls.crt", f"--key={app}/tls.key"]

    def latch(self, node, name):
        return json.loads(self.nodes.page(node, f"api/latch?namespace=default&name={name}", PATIENCE))

    def queue_lengths(self, node, names):
        if not self.is_etcd:
            return [len(self.latch(node, name).get("participants", ())) for name in names]
        keys = must(*self.etcdctl(self.nodes.addresses[node]), "get", "", "--prefix", "--keys-only", "--consistency=s")
        return [keys.count(f"{name}/") for name in names]
