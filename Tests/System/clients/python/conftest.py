import sys

import pytest
from harness import steady_nodes, tools

from . import patient
from .real import hosts_python


@pytest.fixture(scope="module")
def patience():
    with pytest.MonkeyPatch.context() as patch:
        patient.apply(patch.setattr, patch.setitem)
        yield


@pytest.fixture(scope="module")
def cluster(programs):
    with steady_nodes(programs) as nodes:
        yield nodes


@pytest.fixture
def interpreter():
    """It runs the programs of a test."""
    return sys.executable


def pytest_runtest_setup(item):
    """Prepares a test that another pytest runs in isolation. That one cannot download anything, and tears down itself."""
    if "runtest" in vars(item):
        item.teardown = lambda: None
        tools.install("lan-short")
        hosts_python()
