"""A real systemd with the Debian package. It needs root."""
import os
import signal
import subprocess
from pathlib import Path

import pytest
from harness import ROOT, NoAnswer, until

NODE = """cluster: service
node: 1
data: /var/lib/latchd/data
members:
  - {id: 1, peer: "127.0.0.1:7301", client: "127.0.0.1:7401"}"""


class System:
    """A small Debian whose changes stay in memory."""

    def __init__(self, package):
        self.process = subprocess.Popen(
            ["systemd-nspawn", "--quiet", "-D", ROOT / ".build/debian", "--volatile=overlay", f"--bind-ro={package}:/latchd.deb",
             "--private-network", "--register=no", "--keep-unit", "--boot", "--console=pipe"], stdin=subprocess.DEVNULL)

    def children(self):
        return subprocess.getoutput(f"pgrep -P {self.process.pid}").split()

    def run(self, command):
        done = subprocess.run(["nsenter", "--all", "--target", (self.children() or [""])[0], "sh", "-c", command],
                              capture_output=True, text=True, check=False)
        if done.returncode:
            raise NoAnswer(f"`{command}` ended with {done.returncode}:\n{done.stdout}{done.stderr}")
        return done

    def soon(self, command):
        until("a success", 15, lambda: self.run(command))

    def shows(self, unit, line):
        self.soon(f"systemctl show {unit} | grep -x '{line}'")

    def end(self):
        for pid in self.children():
            os.kill(int(pid), signal.SIGKILL)
        self.process.wait()


@pytest.fixture
def system(stack):
    """The package installs, and starts nothing by itself. Then latchd-bootstrap starts a new node."""
    packages = list(ROOT.glob(".build/package/*.deb"))
    assert packages and os.geteuid() == 0, "Run: make service"
    subprocess.run([Path(__file__).with_name("debian")], check=True)
    system = System(max(packages, key=os.path.getmtime))
    stack.callback(system.end)
    system.soon('[ -e /latchd.deb ] && systemctl is-system-running | grep -E "running|degraded"')
    stack.callback(lambda: print(system.run("journalctl --boot --lines 100").stdout))
    system.run("ip link set lo up")
    system.soon('dpkg -i /latchd.deb && [ "$(systemctl is-active latchd)" = inactive ]')
    system.run(f"echo '{NODE}' > /etc/latchd/latchd.yaml")
    system.soon("latchd-bootstrap && latchctl status")
    return system
