"""What `get` and `observe` tell about a latch."""

from dataclasses import dataclass, replace

from ._calls import DRAINS
from .v1 import latch_pb2 as wire


@dataclass(frozen=True)
class Mode:
    """What a participant has asked for. `group_size` counts its latches, and is 0 if it has only one."""

    shared: bool = False
    priority: int = 0
    preempts: bool = False
    group_size: int = 0


_ORDINARY = Mode()


@dataclass(frozen=True)
class Holder:
    """A participant that holds a latch, with the text that it has published."""

    name: str
    token: int
    slot: int = 0
    value: str = ""
    mode: Mode = _ORDINARY
    #: The running drain: `hand-over`, `eviction`, `preemption` or empty, and the participant that is to hold next.
    drain: str = ""
    successor: str = ""


@dataclass(frozen=True)
class LatchState:
    """The holders in the order of their slots, and the names of those that wait. An unknown latch has neither."""

    holders: tuple[Holder, ...] = ()
    waiting: tuple[str, ...] = ()
    #: The mode of each of `waiting`. Empty if all are ordinary.
    waiting_modes: tuple[Mode, ...] = ()
    #: Whether the cluster suspends preemption after a crash loop. At version 3 it ignores priorities too.
    priorities_paused: bool = False

    @property
    def holder(self) -> Holder | None:
        """The holder of the lowest held slot."""
        return self.holders[0] if self.holders else None


def state_of(state: wire.LatchState) -> LatchState:
    holders = tuple(Holder(one.name, one.fencing_token, one.slot, one.value) for one in state.holders)
    if not holders and state.HasField("holder"):
        holders = (Holder(state.holder, state.fencing_token, 0, state.value),)
    modes = {one.position: Mode(one.shared, one.priority, one.preempts, one.group_size) for one in state.modes}
    holders = tuple(replace(one, mode=modes.get(position, _ORDINARY)) for position, one in enumerate(holders))
    drains = {one.slot: one for one in state.drains}
    holders = tuple(
        replace(one, drain=DRAINS.get(asked.kind, "unknown"), successor=asked.successor)
        if (asked := drains.get(one.slot))
        else one
        for one in holders
    )
    waiting = tuple(modes.get(position, _ORDINARY) for position in range(len(holders), len(state.participants)))
    return LatchState(
        holders,
        tuple(state.participants[len(holders) :]),
        waiting if any(one != _ORDINARY for one in waiting) else (),
        state.priority_pause_ms > 0,
    )
