"""A shell and calls in JSON, for the tests of latchctl."""
import os
import signal
import subprocess
import time

from harness import PATIENCE, expect, until
from harness.asking import ask


class Stage:
    """`nodes` is a plaintext node that the tests of a file share, until `use` replaces it."""

    def __init__(self, nodes, folder, stack):
        self.nodes, self.programs, self.folder, self.stack = nodes, nodes.programs, folder, stack

    def use(self, nodes):
        self.nodes = self.stack.enter_context(nodes)
        return nodes

    def start(self, line):
        """Starts a line of the shell. Its process group ends with the test."""
        process = self.stack.enter_context(subprocess.Popen(
            ["bash", "-c", line], cwd=self.folder, env=self.nodes.environment(), stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, start_new_session=True))
        self.stack.callback(self.kill, process)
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
        return ask(self.nodes.addresses[1], method, status, **fields)

    def join(self, name, participant="worker", namespace="default", **more):
        """Takes a latch or a place under a new lease of an hour. Returns the fields of its Release."""
        key = {"leaseId": self.call("LatchService/GrantLease", ttlMs=3_600_000)["leaseId"], "requestId": 1}
        self.call("LatchService/PollAcquire", pollMs=0, acquire={
            **key, "latch": {"namespace": namespace, "name": name}, "participant": participant, **more})
        return key

    def term(self, name, exit_status=0, **more):
        self.call("LatchService/Release", **self.join(name, **more), exitStatus=exit_status)
