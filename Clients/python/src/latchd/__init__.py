"""Fenced locks, semaphores and leader election on a latchd cluster.

    with latchd.Client("a:7401,b:7401,c:7401") as client, client.latch("report", timeout=30) as grant:
        write_report(fence=grant.token)

`Client` is for threads, and `AsyncClient` for asyncio. All times are seconds.
"""

from ._aio import AsyncClient, AsyncGrant
from ._errors import Busy, Closed, Denied, GrantLost, Invalid, LatchError, MixedClusters, Refused, Skipped, Unavailable
from ._state import Holder, LatchState
from ._threads import Client, Election, Grant

__all__ = [
    "AsyncClient",
    "AsyncGrant",
    "Busy",
    "Client",
    "Closed",
    "Denied",
    "Election",
    "Grant",
    "GrantLost",
    "Holder",
    "Invalid",
    "LatchError",
    "LatchState",
    "MixedClusters",
    "Refused",
    "Skipped",
    "Unavailable",
]
