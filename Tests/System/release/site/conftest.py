import pytest
from cli.conftest import node, stage  # noqa: F401 (fixtures)
from harness.tools import install


@pytest.fixture(scope="session", autouse=True)
def site_packages():
    install("site")
