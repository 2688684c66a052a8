"""An interactive bash on a pseudo-terminal, in a folder of its own."""
import contextlib
import os
import signal
import subprocess
import tempfile
import termios
from pathlib import Path

from harness import PATIENCE, until


def facts(pid):
    """The name, the state and the parent of a process."""
    name, rest = Path(f"/proc/{pid}/stat").read_text().split("(", 1)[1].rsplit(")", 1)
    return name, rest.split()[0], int(rest.split()[1])


class Terminal:
    """Programs add lines to the file `notes`. The shell adds the status of each command line to `prompts`."""

    def __init__(self, parent, environment, files):
        self.folder = Path(tempfile.mkdtemp(dir=parent)).resolve()
        for name, text in {"notes": "", "prompts": "", **files}.items():
            (self.folder / name).write_text(text + "\n" if text else "")
            (self.folder / name).chmod(0o755)
        self.screen, self.prompts = b"", 0
        self.master, slave = os.openpty()
        os.set_blocking(self.master, False)
        own = {"TERM": "vt100", "HISTFILE": "", "LESSHISTFILE": "-", "LESS": "", "MAKEFLAGS": "", "PS1": "$ "}
        (self.folder / "rc").write_text("ulimit -c 0; PATH=$PWD:$PATH; PROMPT_COMMAND='echo $? >> prompts'\n")
        self.shell = subprocess.Popen(
            ["env", "--default-signal", "setsid", "--ctty", "bash", "--rcfile", "rc", "--noediting", "-i"],
            stdin=slave, stdout=slave, stderr=slave, cwd=self.folder, env=environment | own)
        os.close(slave)

    def close(self):
        for pid in self.processes():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.shell.wait()
        self.hang_up()

    def lines(self, file):
        return (self.folder / file).read_text().splitlines()

    def processes(self):
        """All that work in the folder, in any session."""
        found = []
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError):
                if os.readlink(f"/proc/{pid}/cwd") == str(self.folder):
                    found.append(int(pid))
        return found

    def named(self, *names):
        found = []
        for pid in self.processes():
            with contextlib.suppress(OSError):
                found += [pid] if facts(pid)[0] in names else []
        return found

    def until(self, what, check):
        def look():
            with contextlib.suppress(OSError):
                self.screen += os.read(self.master, 1 << 16)
            return check()
        return until(what, PATIENCE, look)

    def press(self, keys):
        os.write(self.master, keys.encode())

    def await_prompt(self):
        self.prompts += 1
        self.until("the prompt", lambda: len(self.lines("prompts")) >= self.prompts)

    def await_calm(self):
        """Only the shell may stay. After `exec` its process id belongs to another program."""
        def is_calm():
            return all(pid == self.shell.pid and pid in self.named("bash") for pid in self.processes())
        self.until("the end of all processes", is_calm)

    def resize(self):
        termios.tcsetwinsize(self.master, (31, 101))

    def hang_up(self):
        if self.master >= 0:
            os.close(self.master)
        self.master = -1
