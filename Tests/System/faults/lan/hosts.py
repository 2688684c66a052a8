"""The machines of the manual: each boots Debian with systemd, and keeps its changes in memory."""
import contextlib
import os
import signal
import subprocess
import uuid
from pathlib import Path

from harness import PATIENCE, ROOT, expect, until
from harness.network import Machine, must

from .packages import CURRENT, RELEASED, package

ADDRESSES = {f"host{n}": f"10.0.0.1{n}" for n in range(1, 8)} | {"desk": "10.0.0.20", "app": "10.0.0.21"}


@contextlib.contextmanager
def control_groups():
    """Makes a group below this process's own, in each hierarchy of systemd. Two systemds cannot share a group."""
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    places = [Path(f"/sys/fs/cgroup/{mount}{own[name]}")
              for mount, name in (("", ""), ("unified", ""), ("systemd", "name=systemd")) if name in own]
    # systemd-nspawn needs the same name in all hierarchies.
    name = f"lan-{uuid.uuid4().hex}"
    groups = [place / name for place in places if (place / "cgroup.procs").exists()]
    expect("this system has no control groups for systemd", groups)
    try:
        for group in groups:
            group.mkdir()
        yield list(map(str, groups))
    finally:
        for group in groups:
            remove_group(group)


def remove_group(group):
    def is_gone():
        for folder, _, _ in os.walk(group, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(folder)
        return not os.path.exists(group)

    until(f"the end of all processes in {group}", PATIENCE, is_gone)


class Host(Machine):
    def __init__(self, network, name, groups):
        super().__init__(network, ADDRESSES[name])
        self.name, self.parent_group, self.process = name, groups[-1], None
        self.groups = [f"{group}/{name}" for group in groups]
        network.names[name] = [self.address]
        self.drop()

    def boot(self):
        """Starts with an empty disk. Root's home has the package."""
        self.destroy()
        self.reconnect()
        for group in self.groups:
            os.mkdir(group)
        join = "".join(f"echo $$ > '{group}/cgroup.procs'; " for group in self.groups)
        with open(f"{CURRENT}/{self.name}.log", "a") as log:
            self.process = subprocess.Popen(
                ["sh", "-ec", join + 'exec "$@"', "sh", "env", "SYSTEMD_NSPAWN_LOCK=0", "systemd-nspawn", "--quiet",
                 f"--directory={ROOT}/.build/debian", "--volatile=overlay", f"--machine={self.name}",
                 f"--network-namespace-path={self.folder}/net", "--resolv-conf=replace-host", "--link-journal=no",
                 f"--bind-ro={package(CURRENT)}:{Path('~root').expanduser() / package(CURRENT).name}",
                 f"--bind-ro={package(RELEASED)}:/srv/released.deb",
                 "--register=no", "--keep-unit", "--boot", "--console=pipe"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def await_boot(self):
        def is_up():
            expect(f"{self.name} does not boot; see {self.name}.log", self.process.poll() is None)
            return self.shell("systemctl is-system-running --wait").stdout.strip() in ("running", "degraded")

        until(f"the start of {self.name}", 2 * PATIENCE, is_up)

    def reconnect(self):
        self.set_rules("lost", "")

    def destroy(self):
        """The machine falls silent, and its disk is gone."""
        if not self.process:
            return
        self.drop()
        if self.process.poll() is None:
            with open(f"{CURRENT}/{self.name}.log", "a") as log:
                log.write(self.shell("journalctl --unit 'latch*' --unit prometheus").stdout)
            for child in must("ps", "-o", "pid=", "--ppid", str(self.process.pid)).split():
                os.kill(int(child), signal.SIGKILL)
        self.process.wait()
        self.process = None
        for group in self.groups:
            remove_group(group)

    def shell(self, command, user="root"):
        return subprocess.run(
            ["timeout", str(3 * PATIENCE), Path(__file__).with_name("on"), f"{user}@{self.name}", command],
            env=os.environ | {"LAN_GROUPS": self.parent_group}, stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, encoding="utf-8", start_new_session=True, check=False)

    def must(self, command, user="root"):
        done = self.shell(command, user)
        expect(f"{user}@{self.name}: {command}\nended with {done.returncode}:\n{done.stdout}", done.returncode == 0)
        return done.stdout


def boot(*hosts):
    for host in hosts:
        host.boot()
    for host in hosts:
        host.await_boot()


def keep_up(hosts):
    """For a reader who types by hand. It never returns."""
    link = ROOT / ".build/lan-by-hand"
    expect("the machines of another --by-hand still run", not (link / "desk").exists())
    link.unlink(missing_ok=True)
    link.symlink_to(hosts[0].parent_group)
    boot(*hosts)
    print(*(f"{name:6}{address}" for name, address in ADDRESSES.items()),
          "The machines are up, until Ctrl-C. After `poweroff -f` a machine comes back empty. In another terminal:",
          "  Tests/System/faults/lan/on root@desk [COMMAND]", sep="\n", flush=True)
    while True:
        os.wait()
        while ended := [host for host in hosts if host.process.poll() is not None]:
            boot(*ended)
