"""What the system tests and the benchmark share. The first line of each module says what it is for."""
from .asking import OPENER, get
from .etcd import Etcd
from .free_ports import free_ports
from .latchd import CALM_RAFT, RELEASED_BACKUP, Latchd, calm_nodes, steady_nodes
from .manual import printed
from .relay import Relay
from .servers import NODES, RELEASES, ROOT, Servers
from .waiting import IS_LONG, PATIENCE, Failure, NoAnswer, expect, must, until
from .zookeeper import ZooKeeper

__all__ = [
    "CALM_RAFT", "IS_LONG", "NODES", "OPENER", "PATIENCE", "RELEASED_BACKUP", "RELEASES", "ROOT", "Etcd", "Failure",
    "Latchd", "NoAnswer", "Relay", "Servers", "ZooKeeper", "calm_nodes", "expect", "free_ports", "get", "must",
    "printed", "steady_nodes", "until",
]
