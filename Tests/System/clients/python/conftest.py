import sys

import pytest
from harness import steady_nodes

from . import patient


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
