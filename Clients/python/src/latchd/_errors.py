"""The errors of the package."""


class LatchError(Exception):
    """The base of all errors. The text is the server's message, if a server gave one."""

    def __init__(self, message: str, reason: str = "") -> None:
        super().__init__(message)
        #: A word for programs, such as the server's `latchd-reason`. It may be empty.
        self.reason = reason


class Busy(LatchError, TimeoutError):
    """The latch was held or paused for all of the `timeout`."""


class Skipped(LatchError):
    """A term of the latch began less than `min_interval` ago."""

    #: The seconds since that term began.
    since_last_term: float = 0.0


class GrantLost(LatchError):
    """The grant is over.

    `reason` is `deadline`, `evicted`, `handed-over`, `preempted`, `deleted`, `denied` (the right was withdrawn),
    `ended` (the cluster has ended the lease), `mixed` (two clusters answer), `released`, `closed` or `forked`.
    """


class Unavailable(LatchError):
    """No node could decide in time, or a limit of the cluster is reached. A later call may succeed."""


class Refused(LatchError):
    """The cluster refuses the call, and would refuse a repetition too."""


class Denied(Refused):
    """The caller lacks a right, or a certificate that fits."""


class Invalid(Refused, ValueError):
    """An argument can never work."""


class MixedClusters(Refused):
    """The endpoints belong to different clusters, each of which could grant the latch. Nothing was done.

    `reason` is `passing` if at most one of them has a leader, so that the mixture may end by itself.
    """


class Closed(LatchError):
    """The client is closed."""


def printable(text: str) -> str:
    """Escapes control characters, so that a name cannot steer a terminal or forge a line of a log."""
    return "".join(one if one.isprintable() else ascii(one)[1:-1] for one in text)


# The reasons of failures that no node has sent.
BROKEN, SILENT, INTERRUPTED, UNIMPLEMENTED = "broken", "silent", "interrupted", "unimplemented"
NO_MODES = "shared, priority, preempt and also need cluster version 3 (latchctl upgrade --finish)"
# INVALID_ARGUMENT, NOT_FOUND, ALREADY_EXISTS, PERMISSION_DENIED, FAILED_PRECONDITION, OUT_OF_RANGE, UNAUTHENTICATED
_FINAL = {3: Invalid, 5: Refused, 6: Refused, 7: Denied, 9: Refused, 11: Invalid, 16: Denied}


class Failure(Exception):
    """One attempt has failed. `final` is the caller's error if no repetition can succeed."""

    def __init__(self, reason: str, message: str, final: type[LatchError] | None = None) -> None:
        super().__init__(message)
        self.reason, self.final = reason, final


def failure_of(status: int, reason: str, message: str) -> Failure:
    """Judges a gRPC status with its `latchd-reason`."""
    # Only a denial has a second line, with the command that gives the right.
    message = "\n".join(map(printable, message.split("\n", 1 if reason == "denied" else 0)))
    if status == 12:
        return Failure(UNIMPLEMENTED, "the node does not serve this call")
    if reason == "limit":
        return Failure(reason, message, Unavailable)
    if status in _FINAL and reason != "other-cluster":
        return Failure(reason, message, _FINAL[status])
    return Failure(reason or BROKEN, message)
