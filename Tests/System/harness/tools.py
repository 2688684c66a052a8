"""Installs and builds what a test needs, once. Call these from a fixture, never at import."""
import fcntl
import functools
import getpass
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from .servers import ROOT

SYSTEM = ROOT / "Tests" / "System"


@functools.cache
def install(subject: str) -> None:
    """Installs the system's packages that .ci/setup lists under this word."""
    subprocess.run([ROOT / ".ci" / "setup", subject], check=True)


@functools.cache
def python_with(name: str, *requirements: str) -> str:
    """The interpreter of a virtual environment with these packages. `latchd` stands for the package of this tree."""
    return subprocess.check_output([SYSTEM / "environment", name, *requirements], text=True).strip()


@functools.cache
def go_worker(*flags: str) -> str:
    """The flags are those of `go build`."""
    install("clients")
    program = f"{ROOT}/.build-go/runner{''.join(flags)}"
    subprocess.run([SYSTEM / "clients" / "go" / "build", program, *flags], check=True)
    return program


@functools.cache
def java_worker() -> str:
    """The jar that workers/java-worker runs."""
    install("java")
    subprocess.run([SYSTEM / "clients" / "java" / "build"], check=True)
    return f"{ROOT}/.build-java/worker.jar"


@functools.cache
def etcd_tools() -> None:
    """Puts etcd and etcdctl at the end of PATH. They are only unpacked, because an installed etcd starts a service."""
    folder = ROOT / ".build" / "etcd"
    folder.mkdir(parents=True, exist_ok=True)
    os.environ["PATH"] += f":{folder}/usr/bin"
    with open(folder / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if shutil.which("etcd") and shutil.which("etcdctl"):
            return
        with tempfile.TemporaryDirectory(dir=folder) as work:
            download = ["download", "-qq", "etcd-server", "etcd-client"]
            if subprocess.call(["apt-get", *download], cwd=work, stderr=subprocess.DEVNULL):
                # The machine's lists of packages are missing or old, and only root may renew them.
                os.makedirs(f"{work}/lists/partial")
                apt = ["apt-get", "-o", f"Dir::State::lists={work}/lists", "-o", f"Dir::Cache={work}",
                       "-o", f"APT::Sandbox::User={getpass.getuser()}"]
                subprocess.run([*apt, "update", "-qq"], check=True)
                subprocess.run([*apt, *download], cwd=work, check=True)
            for package in list(Path(work).glob("*.deb")):
                subprocess.run(["dpkg", "-x", package, work], check=True)
            # An interrupted run leaves no half of a program.
            shutil.rmtree(folder / "usr", ignore_errors=True)
            os.rename(f"{work}/usr", folder / "usr")
