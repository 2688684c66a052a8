"""Builds the packages and the private network, for the runbooks or for a reader who types by hand."""
import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import runbooks
from harness import ROOT, expect
from harness.network import Network, isolation, must
from hosts import ADDRESSES, Host, boot, control_groups

RELEASED = "8c1ef503"


def build_package(tree, programs, folder):
    return must(f"{tree}/Packaging/build-deb", programs, str(folder)).splitlines()[-1]


def released_package(programs):
    """The release's own scripts build it, once."""
    tree = ROOT / ".build" / f"lan-package-{RELEASED}"
    for package in tree.glob("*.deb"):
        return str(package)
    if not programs:
        built = subprocess.run([ROOT / ".ci/build-released", RELEASED, "release"], check=False)
        expect("the upgrade needs the programs of 0.4; --old-bin names their folder", built.returncode == 0)
    shutil.rmtree(tree, ignore_errors=True)
    (tree / ".build").mkdir(parents=True)
    must("git", "-C", str(ROOT), "archive", "-o", f"{tree}/tree.tar", RELEASED)
    must("tar", "-xf", f"{tree}/tree.tar", "-C", str(tree))
    for name in ("Package.resolved", ".build/checkouts"):
        (tree / name).symlink_to(ROOT / name)
    return shutil.move(build_package(tree, programs or f"{ROOT}/.build-{RELEASED}/release", tree / ".build"), tree)


def play(options, logs):
    """Returns whether all went well."""
    sudo = ["sudo"] if os.geteuid() else []
    expect("systemd-nspawn needs root or sudo; --parts table,crowd does not", not sudo or shutil.which("sudo"))
    print("runbooks: preparing the packages", flush=True)
    os.makedirs(logs, exist_ok=True)
    own = {"logs": logs, "by_hand": options.by_hand, "old_package": released_package(options.old_bin),
           "package": options.package or build_package(ROOT, options.bin, ROOT / ".build/package")}
    words = [*sudo, "setpriv", "--pdeathsig=TERM", sys.executable, "-B", __file__, json.dumps(own)]
    return subprocess.run(words, check=False).returncode == 0


def as_root(options):
    subprocess.run([ROOT / "Tests/System/release/service/debian"], check=True)
    with control_groups() as options.groups:
        if options.by_hand:
            link = Path(ROOT, ".build/lan-by-hand")
            expect("the machines of another --by-hand still run", not (link / "desk").exists())
            link.unlink(missing_ok=True)
            link.symlink_to(options.groups[-1])
        return subprocess.run([*isolation(), sys.executable, "-B", __file__, json.dumps(vars(options))],
                              start_new_session=True, check=False).returncode


def inside(options):
    network = Network()
    # systemd-nspawn keeps files there by the machine's name.
    os.makedirs("/run/systemd/nspawn", exist_ok=True)
    must("mount", "-t", "tmpfs", "lan", "/run/systemd/nspawn")
    hosts = {name: Host(network, name, options) for name in ADDRESSES}
    try:
        return keep_up(hosts) if options.by_hand else runbooks.play(hosts, options.logs)
    finally:
        for host in hosts.values():
            host.destroy()


def keep_up(hosts):
    boot(*hosts.values())
    print(*(f"{name:6}{address}" for name, address in ADDRESSES.items()),
          "The machines are up, until Ctrl-C. After `poweroff -f` a machine comes back empty. In another terminal:",
          "  Tests/System/faults/lan/on root@desk [COMMAND]", sep="\n", flush=True)
    while True:
        os.wait()
        while ended := [host for host in hosts.values() if host.process.poll() is not None]:
            boot(*ended)


def leave(number, _):
    for one in ENDINGS:
        signal.signal(one, signal.SIG_IGN)
    sys.exit(128 + number)


if __name__ == "__main__":
    ENDINGS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    for ending in ENDINGS:
        signal.signal(ending, leave)
    sys.exit((inside if os.getpid() == 1 else as_root)(argparse.Namespace(**json.loads(sys.argv[1]))))
