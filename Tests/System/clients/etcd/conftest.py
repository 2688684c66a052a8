"""The tests of one kind of server share a cluster."""
import os
from unittest.mock import patch

import pytest
from harness import tools

# gRPC reads these at its import and at its first use. The tests start programs, but none of those goes on in Python.
GRPC = {"GRPC_ENABLE_FORK_SUPPORT": "0", "GRPC_VERBOSITY": "NONE"}
with patch.dict(os.environ, GRPC):
    from .servers import HERE, Server
    from .trial import ENVIRONMENTS, Trial, build_go_client, python_of

# The comparison needs a cluster without keys. The restarts, the digest and the restore get what the others have left.
PLACES = {"test_differential": -1, "test_failover": 1, "test_latches": 2}
running = {}


def pytest_collection_modifyitems(items):
    def rank(item):
        return item.callspec.params["server"] if "server" in item.fixturenames else (), PLACES.get(item.path.stem, 0)

    own = {place: item for place, item in enumerate(items) if item.path.parent == HERE}
    for place, item in zip(own, sorted(own.values(), key=rank)):
        items[place] = item


@pytest.fixture(scope="module")
def etcd_programs():
    tools.install("etcd-short")
    tools.etcd_tools()
    with patch.dict(os.environ, GRPC):
        yield


def end_server():
    if running:
        running.popitem()[1].__exit__(None)


@pytest.fixture
def server(request, programs, etcd_programs):
    """It runs until a test needs another kind, or the tests of this folder are over."""
    system, secure = kind = request.param
    if kind not in running:
        end_server()
        running[kind] = Server(system, programs, secure).__enter__()
        request.node.getparent(pytest.Dir).addfinalizer(end_server)
    yield running[kind]
    try:
        running[kind].heal()
    except Exception:
        end_server()
        raise


@pytest.fixture
def t(request, server):
    if request.node.get_closest_marker("full"):
        build_go_client()
        for environment in ENVIRONMENTS:
            python_of(environment)
    with Trial(server, request.node.originalname.removeprefix("test_") + ".x") as trial:
        yield trial
