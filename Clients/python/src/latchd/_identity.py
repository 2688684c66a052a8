"""Tells from the status of two nodes whether they share one log (Docs/Internals/Decisions/0017-identity.md)."""

from dataclasses import dataclass
from typing import Self

from .v1 import cluster_pb2 as wire


@dataclass
class Log:
    life: int
    #: The random number of each member's disk, by server id.
    disks: dict[int, int]
    #: Whether `disks` has, or once had, the members of a working cluster.
    is_settled: bool

    def differs(self, other: Self) -> bool:
        shared = self.disks.keys() & other.disks.keys()
        return (
            self.life != other.life
            or any(self.disks[server] != other.disks[server] for server in shared)
            or (not shared and self.is_settled and other.is_settled)
        )

    def merge(self, other: Self) -> None:
        # Replaced members must not pile up, because every request names the disks.
        kept = {} if len(self.disks) > 64 and other.is_settled else self.disks
        self.disks = other.disks | kept
        self.is_settled |= other.is_settled


class Answer:
    """The status of a node, asked at `sent` and received at `came`."""

    def __init__(self, status: wire.StatusResponse, sent: float, came: float) -> None:
        told = status.identity
        self.status, self.is_ready = status, status.node.ready
        #: None: the node's version does not tell it.
        self.log: Log | None = None
        if status.HasField("identity"):
            self.log = Log(told.life, dict(told.disks), self.is_ready and len(told.disks) > 1)
        # Server, number, and a time in which the process certainly ran. The margins cover clocks whose rates differ.
        self._processes = [
            (one.server, one.number, came - one.age_ms * 0.0009, sent - one.silence_ms * 0.0011)
            for one in told.processes
        ]

    def differs(self, other: Self) -> bool:
        if self.log and other.log:
            return self.log.differs(other.log) or self.has_twin_in(other) or other.has_twin_in(self)
        # Older versions give themselves away only by leaders that one log cannot have.
        one, two = self.status.node, other.status.node
        if one.id == two.id or not one.role == two.role == wire.ROLE_LEADER:
            return False
        return one.current_term == two.current_term or not self._names(two.id) or not other._names(one.id)

    def has_twin_in(self, other: Self) -> bool:
        """Whether `other` knows a second process that ran as this node at the same time, as after a cloning."""
        return any(
            server == its_server and number != its_number and begun < its_ran and its_begun < ran
            for server, number, begun, ran in self._processes[:1]
            for its_server, its_number, its_begun, its_ran in other._processes
        )

    def _names(self, node: int) -> bool:
        return any(member.id == node for member in self.status.members)
