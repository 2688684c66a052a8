"""The table of greens. A row tries to make a user's conclusion false while latchd still says that all is well."""
import contextlib
import enum
import json
import os
import signal
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from harness import OPENER, PATIENCE, expect, until


class Way(enum.Enum):
    NAME = "the name is wrong"
    PART = "the caller sees only a part"
    SILENT = "a node or a client is silent"
    CUT = "the history is cut"
    LAST = "the last step failed"
    LOOP = "the failure repeats quickly"
    OTHER = "somebody else acts"


class Row(NamedTuple):
    places: tuple[str, ...]
    conclusion: str
    way: Way
    play: Callable
    is_for_site: bool


ROWS: list[Row] = []


def row(places, conclusion, way, is_for_site=False):
    """Adds a function of a `Stage`. It must show the green where it is true, and its absence where it is not.

    `places` has commas between subcommands ("latchctl cert rotate"), routes, alerts and others. A row for `make site`
    may use Prometheus and a browser.
    """
    def add(play):
        ROWS.append(Row(tuple(places.split(", ")), conclusion, way, play, is_for_site))
        return play
    return add


class Stage(contextlib.ExitStack):
    """A folder for one row. `nodes` is a plaintext node that all rows share, until `use` replaces it."""

    def __init__(self, nodes):
        super().__init__()
        self.nodes, self.programs = nodes, nodes.programs
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="latchd-greens-")))

    def use(self, nodes):
        self.nodes = self.enter_context(nodes)
        return nodes

    def start(self, line):
        """Starts a line of the shell. Its process group ends with the row."""
        process = self.enter_context(subprocess.Popen(
            ["bash", "-c", line], cwd=self.folder, env=self.nodes.environment(), stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, start_new_session=True))
        self.callback(self.kill, process)
        return process

    @staticmethod
    def kill(process):
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def result(self, line):
        process = self.start(line)
        output = process.communicate(timeout=2 * PATIENCE)[0]
        return process.returncode, output

    def type(self, line, status=0, says=""):
        """Runs a line of the shell, and returns both of its outputs."""
        found, output = self.result(line)
        expect(f"`{line}` gives {found}, and not {status} with {says!r}:\n{output}", found == status and says in output)
        return output

    def await_status(self, line, status):
        # Each try starts a program, which would keep a core busy.
        until(f"status {status} of `{line}`", PATIENCE, lambda: self.result(line)[0] == status or time.sleep(0.5))

    def await_file(self, name):
        until(f"the file {name}", PATIENCE, (self.folder / name).exists)

    def call(self, method, status=200, **fields):
        """Makes a call such as "Cluster/Pause" in JSON, at the first node."""
        request = urllib.request.Request(
            f"http://{self.nodes.addresses[1]}/latchd.v1.{method}", json.dumps(fields).encode(),
            {"Content-Type": "application/json"})
        try:
            response = OPENER.open(request, timeout=PATIENCE)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            answer = json.load(response)
        expect(f"{method} {fields} gives {response.status}, and not {status}: {answer}", response.status == status)
        return answer

    def join(self, name, participant="worker", namespace="default", **more):
        """Takes a latch or a place under a new lease of an hour. Returns the fields of its Release."""
        key = {"leaseId": self.call("LatchService/GrantLease", ttlMs=3_600_000)["leaseId"], "requestId": 1}
        self.call("LatchService/PollAcquire", pollMs=0, acquire={
            **key, "latch": {"namespace": namespace, "name": name}, "participant": participant, **more})
        return key

    def term(self, name, exit_status=0, **more):
        self.call("LatchService/Release", **self.join(name, **more), exitStatus=exit_status)
