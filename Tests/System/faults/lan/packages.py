"""Installs and builds what the scenes need. These functions run before the isolation, which has no way out."""
import contextlib
import functools
import os
import shutil
import subprocess

from harness import RELEASES, ROOT, must, tools

FLOOD = f"{ROOT}/.build/lockload"
# Each of these folders gets one Debian package. The first also gets the logs of the runbooks.
CURRENT, RELEASED = ROOT / ".build/lan-runbooks", ROOT / f".build/lan-package-{RELEASES[-1]}"


@functools.cache
def install_short(_):
    tools.go_worker()
    tools.java_worker()
    # Without these packages the short scene plays on loopback, and says so.
    with contextlib.suppress(subprocess.CalledProcessError):
        tools.install("lan-short")


def install_all(config):
    tools.install("lan")
    tools.etcd_tools()
    install_short(config)


def install_flood(config):
    install_all(config)
    must("env", "-C", f"{ROOT}/Tests/Tools/Bench/lockload", f"{ROOT}/Clients/go/debian-go", "build", "-o", FLOOD)


def install_debian(config):
    tools.install("lan")
    subprocess.run([*["sudo"] * bool(os.geteuid()), tools.SYSTEM / "release/service/debian"], check=True)
    shutil.rmtree(CURRENT, ignore_errors=True)
    must(f"{ROOT}/Packaging/build-deb", config.option.bin, str(CURRENT))
    if not package(RELEASED):
        build_released_package(RELEASES[-1], RELEASED)


def package(folder):
    return next(folder.glob("*.deb"), None)


def build_released_package(commit, tree):
    """The release's own scripts build it."""
    subprocess.run([ROOT / ".ci/build-released", commit, "release"], check=True)
    shutil.rmtree(tree, ignore_errors=True)
    (tree / ".build").mkdir(parents=True)
    must("git", "-C", str(ROOT), "archive", "-o", f"{tree}/tree.tar", commit)
    must("tar", "-xf", f"{tree}/tree.tar", "-C", str(tree))
    for name in ("Package.resolved", ".build/checkouts"):
        (tree / name).symlink_to(ROOT / name)
    must(f"{tree}/Packaging/build-deb", f"{ROOT}/.build-{commit}/release", f"{tree}/.build")
    shutil.move(package(tree / ".build"), tree)
