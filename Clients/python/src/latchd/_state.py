"""What `get` and `observe` tell about a latch."""

from dataclasses import dataclass

from .v1 import latch_pb2 as wire


@dataclass(frozen=True)
class Holder:
    """A participant that holds a latch, with the text that it has published."""

    name: str
    token: int
    slot: int = 0
    value: str = ""


@dataclass(frozen=True)
class LatchState:
    """The holders in the order of their slots, and the names of those that wait. An unknown latch has neither."""

    holders: tuple[Holder, ...] = ()
    waiting: tuple[str, ...] = ()

    @property
    def holder(self) -> Holder | None:
        """The holder of the lowest held slot."""
        return self.holders[0] if self.holders else None


def state_of(state: wire.LatchState) -> LatchState:
    holders = tuple(Holder(one.name, one.fencing_token, one.slot, one.value) for one in state.holders)
    if not holders and state.HasField("holder"):
        holders = (Holder(state.holder, state.fencing_token, 0, state.value),)
    return LatchState(holders, tuple(state.participants[len(holders) :]))
