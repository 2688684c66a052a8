import pytest
from harness import Latchd

from .stage import Stage


@pytest.fixture(scope="module")
def node(programs):
    with Latchd(programs, 1) as one:
        yield one


@pytest.fixture
def stage(node, tmp_path, stack):
    return Stage(node, tmp_path, stack)
