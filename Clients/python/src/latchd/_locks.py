"""What the locks for threads and for asyncio have in common: which caller has which grant."""

import contextlib
import copy
import dataclasses
import inspect
from collections.abc import Callable
from types import FrameType
from typing import Any, Generic, Self, TypeVar

from ._base import BaseClient, BaseGrant
from ._errors import Invalid, LatchError
from ._hosts import caller, has_ended, thread
from ._settings import Modes, Seconds, Wish

G = TypeVar("G", bound=BaseGrant)
#: The arguments of `Wish` after the timeout.
Options = tuple[Seconds, int, Seconds, str | None, str, Modes]


@dataclasses.dataclass(eq=False)
class Entry(Generic[G]):
    """One `acquire`, or one block, that has not been left. A reentrant lock has several with one grant."""

    owner: Any
    grant: G
    #: The function with the block, which may leave it in another thread or task. None after `acquire`.
    frame: FrameType | None
    guard: Any = None

    @property
    def is_loose(self) -> bool:
        """Whether another than its owner may leave it. `asyncio.wait_for` acquires in a task that ends at once."""
        return self.frame is not None or has_ended(self.owner)

    def loss(self) -> LatchError | None:
        error = self.grant._one.fault()
        return copy.copy(error) if error and error.reason != "released" else None


class BaseLock(Generic[G]):
    """Each holder has a place of its own in the latch, so the cluster excludes threads as it excludes processes."""

    #: The file and line of a decorated function.
    _site = ""

    def __init__(self, client: BaseClient, name: str, reentrant: bool, timeout: Seconds | None, rest: Options) -> None:
        self._client, self._name, self._is_reentrant = client, name, reentrant
        self._timeout, self._options = timeout, rest
        # Each change is one operation of a list, so threads and signal handlers need no mutex.
        self._entries: list[Entry[G]] = []
        #: One item for each exit that could belong to several entries.
        self._unmatched: list[None] = []
        self._wish(True, None)

    def __getstate__(self) -> dict[str, Any]:
        return vars(self) | {"_entries": [], "_unmatched": []}

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of {self._name!r}, locked {self.locked()}>"

    @property
    def grant(self) -> G | None:
        """The newest grant of the caller, or None."""
        entries = self._own() or [entry for entry in self._entries.copy() if not entry.frame and entry.is_loose]
        return entries[-1].grant if len({entry.owner for entry in entries}) == 1 else None

    @property
    def own_grant(self) -> G:
        """`grant` for code that runs under the lock. It raises `RuntimeError` in place of None."""
        if grant := self.grant:
            return grant
        raise RuntimeError(f"this thread or task has not acquired the lock {self._name!r}")

    def locked(self) -> bool:
        """Whether any thread or task holds the latch through this object. `get` tells of other holders."""
        return any(entry.grant.valid for entry in self._entries.copy())

    def _wish(self, blocking: bool, timeout: Seconds | None) -> Wish:
        if not blocking and timeout not in (None, -1):
            raise Invalid("a call that does not block cannot have a timeout")
        timeout = 0 if not blocking else self._timeout if timeout is None else None if timeout == -1 else timeout
        wish = Wish(self._client._latch(self._name), timeout, *self._options)
        wish.site = self._site or wish.site
        return wish

    def _around(self, function: Callable[..., object]) -> Self:
        """The same lock with the same entries, whose log names a function. Its caller is often a framework."""
        lock, code = copy.copy(self), getattr(inspect.unwrap(function), "__code__", None)
        vars(lock).update(vars(self), _site=f"{code.co_filename}:{code.co_firstlineno}" if code else "")
        return lock

    def _own(self) -> list[Entry[G]]:
        """A task without entries works for the code that runs its loop."""
        entries, me = self._entries.copy(), caller()
        return [one for one in entries if one.owner is me] or [one for one in entries if one.owner is thread()]

    def _held_again(self) -> G | None:
        """The caller's own grant, if the lock is reentrant."""
        for entry in self._own():
            # A forked child is inside its parent's blocks, but holds nothing.
            error = entry.grant._one.fault()
            if error and error.reason in ("released", "forked"):
                if not entry.frame:
                    self._drop(entry)
            elif self._is_reentrant:
                entry.grant.check()
                return entry.grant
        return None

    def _find(self, frame: FrameType | None) -> Entry[G] | None:
        """The entry that the end of a block in `frame`, or else a `release`, belongs to. None if several may."""
        entries = [entry for entry in self._entries.copy() if bool(entry.frame) == bool(frame)]
        found = [entry for entry in entries if frame and entry.frame is frame]
        if found := found or [entry for entry in self._own() if entry in entries]:
            return found[-1]
        if not (loose := [entry for entry in entries if entry.is_loose]):
            raise RuntimeError(f"this thread or task has not acquired the lock {self._name!r}")
        return loose[0] if len(loose) == 1 else None

    def _drop(self, entry: Entry[G]) -> None:
        with contextlib.suppress(ValueError):
            self._entries.remove(entry)
        if entry.guard:
            entry.guard.end(None)

    def _leave(self, entry: Entry[G] | None) -> list[G]:
        """Returns the grants to release. Exits without an entry count when all that they may mean have left."""
        left = [entry] if entry else []
        if not entry:
            self._unmatched.append(None)
        if self._unmatched:
            loose = [one for one in self._entries.copy() if one is not entry and one.is_loose]
            if len(loose) <= len(self._unmatched):
                left += loose
                del self._unmatched[: len(loose)]
        for one in left:
            self._drop(one)
        return [one.grant for one in left if all(other.grant is not one.grant for other in self._entries.copy())]
