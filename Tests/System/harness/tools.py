"""Installs and builds what a test needs, once. Call these from a fixture, never at import."""
import functools
import subprocess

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
