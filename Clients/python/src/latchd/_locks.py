"""What the locks for threads and for asyncio have in common: which caller has which grant."""

import copy
import dataclasses
from typing import Any, Generic, TypeVar

from ._base import BaseClient, BaseGrant
from ._errors import GrantLost, Invalid, LatchError
from ._hosts import caller, has_ended
from ._settings import Seconds, Wish

G = TypeVar("G", bound=BaseGrant)
#: The arguments of `Wish` after the timeout.
Options = tuple[Seconds, int, Seconds, str | None, str]


@dataclasses.dataclass(eq=False)
class Entry(Generic[G]):
    """One `acquire`, or one block, that has not been left. A reentrant lock has several with one grant."""

    #: None for a decorated generator.
    owner: Any
    grant: G
    #: None after `acquire`.
    block: Any

    @property
    def is_orphan(self) -> bool:
        return not self.block and self.owner is not None and has_ended(self.owner)


class BaseLock(Generic[G]):
    """Each holder has a place of its own in the latch, so the cluster excludes threads as it excludes processes."""

    def __init__(self, client: BaseClient, name: str, reentrant: bool, timeout: Seconds | None, rest: Options) -> None:
        self._client, self._name, self._is_reentrant = client, name, reentrant
        self._timeout, self._options = timeout, rest
        # Each change is one operation of the list, so threads and signal handlers need no mutex.
        self._entries: list[Entry[G]] = []
        self._wish(True, None)

    def __getstate__(self) -> dict[str, Any]:
        return vars(self) | {"_entries": []}

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of {self._name!r}, locked {self.locked()}>"

    @property
    def grant(self) -> G | None:
        """The grant that `release` would give back, or None."""
        entry = self._find(is_block=False)
        return entry.grant if entry else None

    def locked(self) -> bool:
        """Whether any thread or task holds the latch through this object. `get` tells of other holders."""
        return any(entry.grant.valid for entry in self._entries.copy())

    def _wish(self, blocking: bool, timeout: Seconds | None) -> Wish:
        if not blocking and timeout not in (None, -1):
            raise Invalid("a call that does not block cannot have a timeout")
        timeout = 0 if not blocking else self._timeout if timeout is None else None if timeout == -1 else timeout
        return Wish(self._client._latch(self._name), timeout, *self._options)

    def _held_again(self) -> G | None:
        """The caller's own grant, if the lock is reentrant."""
        me = caller()
        for entry in self._entries.copy():
            # A forked child is inside its parent's blocks, but holds nothing.
            is_gone = entry.grant._is_released or entry.grant._core.runtime.is_inherited
            if is_gone and not entry.block and entry.owner is me:
                self._entries.remove(entry)
            elif self._is_reentrant and entry.owner is me and not is_gone:
                entry.grant.check()
                return entry.grant
        return None

    def _find(self, is_block: bool) -> Entry[G] | None:
        """The caller's newest entry. Without one, another's counts only if that cannot end running work.

        `asyncio.wait_for` acquires in a task that ends at once, and some frameworks leave a block in another thread.
        """
        me, entries = caller(), self._entries.copy()
        if is_block:
            entries = [entry for entry in entries if entry.block]
        if own := [entry for entry in entries if entry.owner is me]:
            return own[-1]
        others = [entry for entry in entries if is_block or entry.is_orphan]
        lost = [entry for entry in others if not entry.grant.valid]
        return lost[0] if lost else others[0] if len(others) == 1 else None

    def _leave(self, is_block: bool, entry: Entry[G] | None = None) -> tuple[Entry[G], bool, LatchError | None]:
        """Returns the entry, whether it was the last of its grant, and the loss of that grant."""
        entry = entry or self._find(is_block)
        if not entry:
            raise RuntimeError(f"this thread or task does not hold the lock {self._name!r}")
        self._entries.remove(entry)
        error = entry.grant._one.fault()
        is_last = all(other.grant is not entry.grant for other in self._entries.copy())
        return entry, is_last, copy.copy(error) if isinstance(error, GrantLost) and error.reason != "released" else None
