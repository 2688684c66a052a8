"""Maven's tests of the Java library. LATCH_JAVA_TESTS selects some, and LATCH_JVM names another `java` for them."""
import os
import shutil
import subprocess
from xml.etree import ElementTree

from harness import IS_LONG, ROOT, tools

REPORTS = ROOT / "Clients/java/target/surefire-reports"


def test_library(programs):
    tools.install("java")
    if IS_LONG:
        tools.install("spring")
        shutil.rmtree(REPORTS, ignore_errors=True)
    flags = [f"-D{key}={os.environ[name]}" for key, name in (("test", "LATCH_JAVA_TESTS"), ("jvm", "LATCH_JVM")) if os.environ.get(name)]
    subprocess.run(["./debian-mvn", "-DfailIfNoTests", *flags, "test"], cwd=ROOT / "Clients/java",
                   env=dict(os.environ, LATCHD_PROGRAM=f"{programs}/latchd"), check=True)
    if IS_LONG and "SpringTest" in (os.environ.get("LATCH_JAVA_TESTS") or "SpringTest").split(","):
        # Surefire files a parallel test under any class.
        cases = [case for report in REPORTS.glob("*.xml") for case in ElementTree.parse(report).iter("testcase")]
        assert any(case.get("classname") == "latchd.SpringTest" and case.find("skipped") is None for case in cases), \
            "Maven has skipped SpringTest"
