"""Installs the Debian package under a real systemd, and does to its services what administrators do. It needs root."""
import os
import signal
import subprocess
from pathlib import Path

import pytest
from harness import ROOT, NoAnswer, until

pytestmark = pytest.mark.full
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


def test_the_service_does_not_run_as_root(system):
    system.soon('[ "$(ps -o user= -C latchd)" = latchd ]')


def test_a_reload_takes_a_setting_and_refuses_a_mistake(system):
    system.run('echo "log: {level: debug}" >> /etc/latchd/latchd.yaml')
    system.soon('systemctl reload latchd && journalctl -u latchd | grep "configuration: log.level debug"')
    system.run("sed -i s/debug/loud/ /etc/latchd/latchd.yaml")
    system.soon("""! systemctl reload latchd && journalctl -u latchd | grep '"loud" is not known' && latchctl status""")


def test_latch_run_outlives_a_killed_node_and_ends_its_command(system):
    system.run("echo 'LATCHCTL_ENDPOINTS=127.0.0.1:7401\nLATCH=worker\nCOMMAND=/bin/sleep 1000' > /etc/latchd/run/worker.env")
    system.soon("systemctl start latch-run@worker && pgrep -x sleep && latchctl get worker")
    system.run('kill -KILL "$(systemctl show -p MainPID --value latchd)"')
    system.soon('[ "$(systemctl show -p NRestarts --value latchd)" = 1 ] && latchctl get worker')
    system.soon("systemctl stop latch-run@worker && ! pgrep -x sleep")


def test_the_daily_backup_is_sound(system):
    system.run("echo 'LATCHCTL_ENDPOINTS=127.0.0.1:7401\nLATCHCTL_TLS=' > /etc/latchd/backup.env")
    system.soon('systemctl start latchd-backup && journalctl -u latchd-backup | grep "sound: a backup of service"')


def test_a_node_stops_in_time_stays_down_without_data_and_is_purged(system):
    system.run("systemd-run --quiet --unit=stop --property=RuntimeMaxSec=5 systemctl stop latchd")
    system.soon('[ "$(systemctl is-active latchd)" = inactive ] && ! systemctl is-failed stop')
    system.run("rm -rf /var/lib/latchd/data")
    system.soon("! systemctl start latchd && systemctl is-failed latchd && journalctl -u latchd | grep -e --join")
    system.run("latchd-bootstrap")
    system.soon("dpkg --purge latchd && ! pgrep -x latchd")
    system.soon('[ -z "$(find /etc/systemd/system -name "latch*")" ]')
