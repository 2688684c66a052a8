"""`latchd --dev` and `latchd.testing`."""
import json
import os
import pickle
import socket
import subprocess
import sys

import latchd
import pytest
from harness.asking import ask
from latchd.testing import Server


@pytest.fixture(scope="module")
def early_lock():
    """Its own endpoint never answers."""
    with socket.create_server(("127.0.0.1", 0)) as real:
        yield latchd.Client(f"127.0.0.1:{real.getsockname()[1]}", cluster="real", namespace="shop").lock("a", ttl=60)


@pytest.mark.parametrize("send", [lambda lock: lock, lambda lock: pickle.loads(pickle.dumps(lock))])
def test_a_client_from_before_the_test_uses_its_node(early_lock, latchd_server, send):
    with send(early_lock) as grant:
        assert latchd_server.holder("a", namespace="shop").token == grant.token


def test_the_client_of_another_server_keeps_it(request):
    with Server() as other:
        client = other.client()
        with client.latch("a", ttl=60) as grant:
            request.getfixturevalue("latchd_server")
            assert client.get("a").holder.token == grant.token


def test_a_drain_leaves_the_grant_valid_until_its_time_is_over(latchd_server):
    with latchd_server.client(namespace="shop").latch("a & b", ttl=60) as grant:
        latchd_server.drain("a & b", 3600, namespace="shop")
        assert grant.draining.wait(60) and grant.valid
        latchd_server.drain("a & b", 0.01, namespace="shop")
        assert grant.lost.wait(60)


def test_an_expiry_is_one_in_the_history(latchd_server):
    with latchd_server.client().latch("job", ttl=1.5) as grant:
        latchd_server.expire("job")
        assert not grant.valid
    assert latchd_server._terms("job", "default")[0]["ended"]["cause"] == "expired"


def test_a_stopped_cluster_answers_nothing_and_keeps_its_data(latchd_server):
    with latchd_server.client().latch("job", ttl=60) as grant:
        latchd_server.stop()
        with pytest.raises(latchd.Unavailable):
            latchd_server.client(call_timeout=0.2).get("job")
        latchd_server.resume()
        assert latchd_server.client().get("job").holder.token == grant.token


def test_a_wrong_program_is_named():
    with pytest.raises(FileNotFoundError, match="LATCHD_PROGRAM"):
        Server("no-such-latchd")
    with pytest.raises(RuntimeError, match="did not start"):
        Server(sys.executable)


@pytest.mark.parametrize("blocks", [True, False])
def test_the_node_leaves_no_file_and_ends_with_its_input(program, tmp_path, blocks):
    source, sink = os.pipe()
    os.set_blocking(source, blocks)
    with subprocess.Popen([program, "--dev", "--free-ports", "--json", "--until-eof"], stdin=source,
                          stdout=subprocess.PIPE, env=dict(os.environ, TMPDIR=str(tmp_path))) as node, open(sink, "wb") as pipe:
        os.close(source)
        told = json.loads(node.stdout.readline())
        assert (told["pid"], told["version"]) == (node.pid, latchd.__version__)
        # Its first call may need the newest cluster version.
        with latchd.Client(told["endpoint"], tls="") as client, client.latch("a", shared=True):
            assert list(tmp_path.iterdir()) == []
        pipe.close()
        assert node.wait(60) == 0


def test_the_first_lease_has_a_ticket_that_the_next_node_refuses(program):
    with Server(program) as server:
        old = ask(server.endpoint, "LatchService/GrantLease", ttlMs=600_000)["ticket"]
    with Server(program) as server:
        new = ask(server.endpoint, "LatchService/GrantLease", ttlMs=600_000)["ticket"]
        assert ask(server.endpoint, "LatchService/RevokeLease", 400, crashTicket=old)["code"] == "failed_precondition"
        assert ask(server.endpoint, "LatchService/RevokeLease", crashTicket=new) == {}


def test_a_port_in_use_is_named(program):
    with socket.create_server(("127.0.0.1", 0)) as other:
        done = subprocess.run([program, "--dev", "--free-ports", "--listen", f"127.0.0.1:{other.getsockname()[1]}"],
                              capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 69 and "the address is in use" in done.stderr and not done.stdout
