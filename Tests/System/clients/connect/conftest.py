"""Single nodes that the tests of one file share."""
import pytest
from harness import calm_nodes


@pytest.fixture(scope="module")
def plain(programs):
    with calm_nodes(programs, is_secure=False, count=1) as nodes:
        yield nodes


@pytest.fixture(scope="module")
def secure(programs):
    with calm_nodes(programs, count=1) as nodes:
        yield nodes
