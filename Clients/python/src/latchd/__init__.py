"""Fenced locks, semaphores and leader election on a latchd cluster.

    with latchd.Client("a:7401,b:7401,c:7401") as client, client.lock("report", timeout=30) as grant:
        write_report(fence=grant.token)

`Client` is for threads, and `AsyncClient` for asyncio. All times are seconds or `timedelta`s.
"""

from ._aio import AsyncClient, AsyncGrant, AsyncLock
from ._errors import Busy, Closed, Denied, GrantLost, Invalid, LatchError, MixedClusters, Refused, Skipped, Unavailable
from ._state import Holder, LatchState, Mode
from ._threads import Client, Election, Grant, Lock

__version__ = "0.6.0"

__all__ = [
    "AsyncClient",
    "AsyncGrant",
    "AsyncLock",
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
    "Lock",
    "MixedClusters",
    "Mode",
    "Refused",
    "Skipped",
    "Unavailable",
]
