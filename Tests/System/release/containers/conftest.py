"""The engine and the image of `make containers`, which needs root. LATCHD_IMAGE names an image that is there already."""
import os
from unittest import mock

import pytest

from .engine import Engine


def pytest_addoption(parser):
    parser.addoption("--pack", action="store_true", help="the image gets the programs of --bin, in place of a build")
    parser.addoption("--days", help="the seeds of the chart's days, with spaces between them; default: 1 to 10")
    parser.addoption("--days-stay-released", action="store_true", help="the days stay on release 0.4, with which they fail")


@pytest.fixture(scope="session")
def engine():
    with mock.patch.dict(os.environ), Engine() as running:
        yield running


@pytest.fixture(scope="session")
def image(engine, programs, pytestconfig):
    if pytestconfig.getoption("pack", False):
        return engine.pack(programs, "latchd-check")
    return os.environ.get("LATCHD_IMAGE") or engine.build()
