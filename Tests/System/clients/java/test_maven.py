"""Maven's tests of the Java library. LATCH_JAVA_TESTS selects some, and LATCH_JVM names another `java` for them."""
import os
import subprocess

from harness import IS_LONG, ROOT, tools


def test_library(programs):
    tools.install("java")
    if IS_LONG:
        tools.install("spring")
    flags = [f"-D{key}={os.environ[name]}" for key, name in (("test", "LATCH_JAVA_TESTS"), ("jvm", "LATCH_JVM")) if os.environ.get(name)]
    subprocess.run(["./debian-mvn", "-DfailIfNoTests", *flags, "test"], cwd=ROOT / "Clients/java",
                   env=dict(os.environ, LATCHD_PROGRAM=f"{programs}/latchd"), check=True)
