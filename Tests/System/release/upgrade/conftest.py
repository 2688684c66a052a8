"""The options of `make upgrade`. Only --full reads the history, which a shallow clone lacks."""
import os
import re

import pytest
from harness import RELEASES, tools


def pytest_addoption(parser):
    parser.addoption("--upgrade-from", help="the commits of some releases, with spaces between them; default: all")
    parser.addoption("--upgrade-bin", help="the folder of the released programs; default: .build-COMMIT/release")


def pytest_generate_tests(metafunc):
    """The function `cases` of each module yields its cases for the chosen releases and programs."""
    option = metafunc.config.getoption
    commits = (option("upgrade_from", None) or "").split() or RELEASES
    metafunc.parametrize("case", list(metafunc.module.cases(commits, option("bin"))) if option("full") else [])


@pytest.fixture(scope="module", autouse=True)
def python():
    """An interpreter with the package of this tree."""
    tools.install("upgrade")
    with pytest.MonkeyPatch.context() as patch:
        # They would name another package or another node.
        for name in [name for name in os.environ if re.fullmatch(r"PYTHONPATH|LATCHD_.*", name)]:
            patch.delenv(name)
        patch.setenv("SWIFT_BACKTRACE", "enable=no")
        yield tools.python_with("upgrade", "latchd")
