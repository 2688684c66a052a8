"""An application outside the checkout, with LatchClient, LatchTesting and the trait Metrics (`make examples`)."""
import os
import re
import shutil
import subprocess

import pytest
from harness import ROOT

# These are ordinary names that our targets have had, or that the targets of our tests have. Only Sockets needs an alias.
OWN_TARGETS = "Files CSQLite CZlib COpenSSL CNGHTTP2 CProcess Console Certificates Meters PlainText Stage Chaos CMalloc Sockets"
# The example has compiled the same dependencies.
BUILD = os.environ.get("EXAMPLES_SWIFT_BUILD", ROOT / "Examples/swift-service/.build")


@pytest.mark.full
def test_an_application_builds_and_passes_its_tests(request, programs, tmp_path):
    # SwiftPM applies an alias only if the folder or URL has the name of the package.
    (tmp_path / "latchd").symlink_to(ROOT)
    shop = shutil.copytree(request.path.parent, tmp_path / "shop")
    for name in OWN_TARGETS.split():
        (shop / "Sources" / name).mkdir()
        (shop / "Sources" / name / "Name.swift").write_text(f'public let name = "{name}"\n')
    environment = dict(os.environ, LATCHD_PROGRAM=f"{programs}/latchd", OWN_TARGETS=OWN_TARGETS, SWIFT_BACKTRACE="enable=no")
    done = subprocess.run(["swift", "test", "--package-path", shop, "--scratch-path", BUILD], env=environment,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=1800, check=False)
    print(done.stdout)
    assert done.returncode == 0 and re.search("Test run with [1-9].* passed", done.stdout)
