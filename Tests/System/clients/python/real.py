"""What the tests with real nodes share. `main` takes the folder of the programs from the command line."""
import logging
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest

import latchd
from harness import (
    IS_LONG,
    OPENER,
    PATIENCE,
    ROOT,
    free_ports,
    get,
    steady_nodes,
    until,
)
from patient import RENEWED

__all__ = ["IS_LONG", "OPENER", "PATIENCE", "RENEWED", "ROOT", "Case", "free_ports", "get", "main", "until"]


class Case(unittest.TestCase):
    nodes = None

    def setUp(self):
        self.client, self.name, self.lines = self.enterContext(latchd.Client()), self.id(), []
        handler = logging.Handler()
        handler.emit = lambda record: self.lines.append(record.getMessage())
        logging.getLogger("latchd").addHandler(handler)
        self.addCleanup(logging.getLogger("latchd").removeHandler, handler)

    def logged(self, text):
        """Waits for a line with the text and the name of the latch."""
        return until(f"the line `{text}`", PATIENCE,
                     lambda: next((line for line in self.lines if text in line and self.name in line), None))

    def queue(self):
        state = self.client.get(self.name)
        return (*(one.name for one in state.holders), *state.waiting)

    def queue_is(self, *names):
        until(f"the queue {names}", PATIENCE, lambda: self.queue() == names)

    def evict(self, participant):
        self.nodes.latchctl("evict", self.name, participant, "--force", "--yes")

    def python(self, program, *arguments, log=""):
        """Runs a program in an empty folder. It must end by itself, and its standard error must match `log`."""
        with tempfile.TemporaryDirectory() as folder:
            pathlib.Path(folder, "program.py").write_text(program)
            command = [sys.executable, "-W", "ignore::DeprecationWarning", "program.py", self.name, *arguments]
            done = subprocess.run(
                command, cwd=folder, capture_output=True, text=True, timeout=3 * PATIENCE, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.assertRegex(done.stderr, rf"\A{log}\Z")
        return done.stdout


def main():
    with steady_nodes(sys.argv.pop(1)) as Case.nodes:
        os.environ.update(LATCHCTL_ENDPOINTS=Case.nodes.endpoints, LATCHCTL_TLS=Case.nodes.tls)
        # The programs of the tests may import patient.py too.
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [os.environ.get("PYTHONPATH"), sys.path[0]]))
        unittest.main()
