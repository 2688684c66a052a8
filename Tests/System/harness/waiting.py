"""The one way to wait, to fail, and to run a command that must succeed."""
import os
import signal
import subprocess
import time
from collections.abc import Callable
from typing import Any, TypeVar

# Debug builds on a busy machine are slow. No step depends on this time.
PATIENCE = 60
# `make verify` sets it.
IS_LONG = "LATCH_LONG" in os.environ

Value = TypeVar("Value")


class Failure(SystemExit, Exception):
    """A step could not be made, or it found a fault. If nobody catches it, the program ends with one line."""

    def __init__(self, what: str) -> None:
        super().__init__(what)
        self.code = f"FAILED: {what}"


class NoAnswer(Failure):
    """A server does not answer. For `until` that means: not yet."""


def interrupt(*_: object) -> None:
    """A signal handler that lets the clean-up run. make and pools repeat a SIGTERM, which would end it."""
    signal.signal(signal.SIGTERM, lambda *_: None)
    raise KeyboardInterrupt


def expect(what: str, is_so: object) -> None:
    __tracebackhide__ = True
    if not is_so:
        raise Failure(what)


def must(*words: object, text: str = "", code: int = 0, stderr: int = subprocess.PIPE, **options: Any) -> str:
    """Runs a command with this input, and returns its output. With another exit `code` than 0, its errors follow."""
    command = list(map(str, words))
    done = subprocess.run(command, input=text, stdout=subprocess.PIPE, stderr=stderr, text=True, check=False, **options)
    both = done.stdout + (done.stderr or "")
    expect(f"{' '.join(command)} exits with {code}, not {done.returncode}:\n{both}", done.returncode == code)
    return both if code else done.stdout


def until(what: str, seconds: float, check: Callable[[], Value | None]) -> Value:
    """Calls `check` until its result is true, and returns it."""
    end, pause = time.monotonic() + seconds, 0.01
    while True:
        cause = ""
        try:
            if found := check():
                return found
        except NoAnswer as silence:
            cause = f": {silence}"
        expect(f"{what} did not come within {seconds} s{cause}", time.monotonic() <= end)
        time.sleep(pause)
        pause = min(1.1 * pause, 0.05)
