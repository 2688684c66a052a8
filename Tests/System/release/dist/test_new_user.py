"""Follows a new user from the files of a release to a tested program, in a fresh Debian 12 without Swift."""
import re
import sys
from pathlib import Path
from subprocess import check_call

import pytest
from harness import ROOT, printed

pytestmark = pytest.mark.full


@pytest.fixture
def system(dist, work):
    """A copy of the bare Debian, which stays in .build for the next run."""
    bare, copy = ROOT / ".build/bare-debian", work / "debian"
    if not bare.with_suffix(".complete").exists():
        check_call(["rm", "-rf", "--one-file-system", bare])
        check_call(["debootstrap", "--variant=minbase", "bookworm", bare])
        bare.with_suffix(".complete").touch()
    check_call(["cp", "-a", bare, copy])
    check_call(["cp", "-rH", dist, Path(__file__).with_name("user"), copy])
    (copy / "unpack").write_text("\n".join(re.findall(r"(?m)^tar .*", (ROOT / "README.md").read_text())))
    (copy / "test_report.py").write_text(printed("Clients/python/README.md", "python", "Test your program")[0])
    return copy


def test_the_archive_the_package_and_the_wheel_work(system, dist):
    def inside(steps):
        # The network has only loopback, and all processes end with the first one.
        script = 'ip link set lo up && exec chroot "$0" env -i PATH=/usr/local/bin:/usr/bin:/bin bash /user "$1"'
        check_call(["unshare", "--net", "--pid", "--kill-child", f"--mount-proc={system}/proc", "sh", "-c", script, system, steps])

    inside("shell")
    # These come afterwards, because they bring libraries.
    check_call(["chroot", system, "env", "DEBIAN_FRONTEND=noninteractive", "sh", "-ec", """apt-get update -qq
        apt-get install -y -qq --no-install-recommends python3-venv libnss-myhostname libnss-sss /dist/latchd_*.deb"""])
    inside("package")
    check_call([sys.executable, "-m", "pip", "download", "--quiet", "--disable-pip-version-check", "--only-binary=:all:",
                "--python-version=3.11", f"--dest={system}/wheels", "pytest", *dist.glob("latchd-*.whl")])
    inside("python")
    check_call("stat -c '%10s bytes  %n' usr/local/bin/* dist/*", shell=True, cwd=system)
