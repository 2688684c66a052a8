"""What the tests with real nodes share."""
import asyncio
import logging
import os
import pathlib
import subprocess
import tempfile
import unittest

import latchd
import pytest
from harness import PATIENCE, tools, until


def hosts_python():
    """An interpreter with the package, and with the programs in which test_hosts.py runs it."""
    return tools.python_with("hosts", "latchd", "celery==5.7.0", "eventlet==0.41.4", "gevent==26.9.0", "gunicorn==27.0.1",
                             "packaging", "pyuwsgi==2.0.31", "uvloop==0.24.0", "anyio==4.9.0", "aiosqlite==0.21.0")


class Case(unittest.TestCase):
    @pytest.fixture(autouse=True)
    def surroundings(self, patience, interpreter, cluster, monkeypatch):
        self.nodes, self.interpreter = cluster, interpreter
        monkeypatch.setenv("LATCHCTL_ENDPOINTS", cluster.endpoints)
        monkeypatch.setenv("LATCHCTL_TLS", cluster.tls)
        # The programs of the tests may import patient.py too.
        monkeypatch.setenv("PYTHONPATH", os.path.dirname(__file__), prepend=os.pathsep)

    def setUp(self):
        self.client, self.name, self.lines = self.enterContext(latchd.Client()), self.id().removeprefix(f"{__package__}."), []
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

    def play(self, work, seconds=4 * PATIENCE):
        async def run():
            async with asyncio.timeout(seconds), latchd.AsyncClient() as client:
                await work(client)

        asyncio.run(run())

    def python(self, program, *arguments, log=""):
        """Runs a program in an empty folder. It must end by itself, and its standard error must match `log`."""
        with tempfile.TemporaryDirectory() as folder:
            pathlib.Path(folder, "program.py").write_text(program)
            command = [self.interpreter, "-W", "ignore::DeprecationWarning", "program.py", self.name, *arguments]
            done = subprocess.run(
                command, cwd=folder, capture_output=True, text=True, timeout=3 * PATIENCE, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.assertRegex(done.stderr, rf"\A{log}\Z")
        return done.stdout
