"""What latchd does and says when its start, its repair, its clients or its certificates go wrong."""
import contextlib
import json
import os
import pty
import resource
import signal
import socket
import subprocess
from pathlib import Path

import pytest
from harness import PATIENCE, RELEASED_BACKUP, ROOT, Latchd, calm_nodes, must, until
from harness.relay import in_thread

# The preface of HTTP/2, and empty settings.
GREETING = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"


class Unstarted(Latchd):
    def begin(self):
        pass


@pytest.fixture
def node(programs, stack):
    return stack.enter_context(calm_nodes(programs, is_secure=False, count=1))


def refusal(nodes, code, *words, node=1):
    return must(f"{nodes.programs}/latchd", *words, "--config", nodes.file(node), code=code, timeout=PATIENCE)


def await_line(nodes, text):
    until(text, PATIENCE, lambda: text in nodes.output(1))


def port(address):
    return int(address.rpartition(":")[2])


def connect(address):
    return socket.create_connection(("127.0.0.1", port(address)), PATIENCE)


def test_help_is_no_error(programs):
    assert "USAGE: latchd verify" in must(f"{programs}/latchd", "verify", "--help")


def test_a_development_node_names_a_missing_folder(programs, tmp_path):
    said = must("env", f"TMPDIR={tmp_path}/none", f"{programs}/latchd", "--dev", "--free-ports", "--until-eof", code=73)
    assert "No such file or directory. Name another one in TMPDIR." in said


def test_a_port_in_use_is_named(programs):
    with Unstarted(programs) as nodes:
        for name, number, flag in (("peer", nodes.peer[1], "--join"), ("status", port(nodes.site[1]), "--bootstrap")):
            with socket.create_server(("127.0.0.1", number)):
                assert f"{name} port: " in refusal(nodes, 69, flag)


def test_a_join_needs_a_member_and_can_be_stopped(programs):
    with Unstarted(programs, 1) as alone:
        assert "--join needs a member to ask" in refusal(alone, 78, "--join")
    with Unstarted(programs) as nodes:
        nodes.start(1, "--join")
        await_line(nodes, "waits to join")
        assert nodes.stop(1) == (0, [])
        assert "stopped before it has joined" in nodes.output(1) and not os.path.exists(nodes.data(1))


def test_a_restart_tells_of_open_data_and_of_a_needless_bootstrap(node):
    lines = ("a group could write to the data; it no longer can", "--bootstrap did nothing")
    node.stop(1)
    assert not any(line in node.output(1) for line in lines)
    os.chmod(node.data(1), 0o770)
    node.resume(1, flags=["--bootstrap"])
    for line in lines:
        await_line(node, line)
    assert not os.stat(node.data(1)).st_mode & 0o020


def test_a_configuration_from_a_pipe_is_not_read_again(programs):
    with Unstarted(programs, 1) as node:
        file = Path(node.file(1))
        file.write_text(file.read_text().replace("data1", node.data(1)))
        node.spawn(1, ["bash", "-c", 'exec "$0" --bootstrap --config <(cat "$1")', f"{programs}/latchd", str(file)])
        node.wait()
        node.processes[1].send_signal(signal.SIGHUP)
        await_line(node, "it came from a stream, which cannot be read again")
        node.wait()


@pytest.mark.parametrize(("old", "new", "code", "text"), [
    ("cluster: test", "cluster: other", 65, "is a backup of cluster test, and"),
    ("node: 1", "node: 9", 78, "no member has that id"),
    ("node: 1", "node: 1\ntls: missing", 78, "latchctl cert makes certificates"),
    ("data1", "node2.yaml", 73, "node2.yaml"),
])
def test_a_restore_with_a_wrong_configuration_writes_nothing(programs, old, new, code, text):
    with Unstarted(programs) as nodes:
        file, before = Path(nodes.file(1)), set(os.listdir(nodes.folder))
        file.write_text(file.read_text().replace(old, new))
        assert text in refusal(nodes, code, "restore", RELEASED_BACKUP, *(() if "tls" in new else ["--force"]))
        assert set(os.listdir(nodes.folder)) == before


@pytest.mark.long
def test_a_recovery_wants_the_name_of_the_cluster(nodes, stack):
    nodes.kill_all()
    keyboard, terminal = (stack.enter_context(os.fdopen(end, "wb", 0)) for end in pty.openpty())
    for typed, code, text in ((b"yes\n", 1, "Nothing was done."), (b" test \n", 0, "Recovered as a cluster of one.")):
        keyboard.write(typed)
        done = subprocess.run([f"{nodes.programs}/latchd", "recover", "--config", nodes.file(1)], stdin=terminal,
                              capture_output=True, text=True, timeout=PATIENCE, check=False)
        assert done.returncode == code and done.stdout.startswith(text) and "Nodes 2 and 3 do not answer" in done.stderr
        assert any(Path(nodes.data(1)).glob("set-aside-*")) == (code == 0)


def test_an_observer_joins_after_a_failed_try_and_a_restore_recalls_it(programs):
    with Unstarted(programs, 2) as nodes:
        assert "--observer" not in nodes.run("latchd", "restore", "--empty", "--force", "--config", nodes.file(1))
        nodes.resume(1)
        Path(nodes.data(2)).touch()
        assert nodes.data(2) in refusal(nodes, 73, "--join", "--set-aside", "--observer", node=2)
        os.remove(nodes.data(2))
        nodes.resume(2, flags=["--join", "--observer"])
        nodes.latchctl("backup", "saved.latch")
        nodes.kill_all()
        assert "Add --observer" in nodes.run("latchd", "restore", "saved.latch", "--force", "--config", nodes.file(1))


def test_a_node_warns_of_poor_certificates_and_outlives_broken_ones(programs):
    with Unstarted(programs, 1, is_secure=True) as node:
        new = ["openssl", "req", "-config", "/dev/null", "-x509", "-newkey", "ed25519", "-noenc"]
        own = Path(node.folder, "node-1")
        must(*new, "-subj", "/CN=ca", "-keyout", "../own.key", "-out", "ca.crt", "-addext=basicConstraints=critical,CA:TRUE", cwd=own)
        must(*new, "-subj", "/CN=node", "-keyout", "tls.key", "-out", "tls.crt", "-CA", "ca.crt", "-CAkey", "../own.key",
             "-addext=subjectAltName=URI:spiffe://test/node/1", "-addext=extendedKeyUsage=serverAuth", cwd=own)
        node.resume(1, flags=["--bootstrap"])
        await_line(node, "This certificate lets no other node join.")
        (own / "tls.crt").write_text("broken")
        node.processes[1].send_signal(signal.SIGHUP)
        await_line(node, "the certificates have changed, but cannot be used; the old ones stay")
        node.wait()


def test_refused_clients_are_a_problem_and_do_not_fill_the_log(programs, stack):
    node = stack.enter_context(Latchd(programs, 1, settings="limits: {client_connections: 2}\n"))

    def crowd():
        for client in [connect(node.addresses[1]) for _ in range(20)]:
            client.close()
        return "client events left out of the log" in node.output(1)

    until("a count of the omitted lines", PATIENCE, crowd)
    await_line(node, "client connection refused")
    until("the problem", PATIENCE, lambda: "turns new clients away: the limit on connections is" in node.page(1, "api/node"))


def test_a_node_without_descriptors_says_so_and_serves_later(node):
    pid = node.processes[1].pid
    usual = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (3, usual[1]))
    with connect(node.addresses[1]):
        await_line(node, "cannot accept a client connection")
    resource.prlimit(pid, resource.RLIMIT_NOFILE, usual)
    until("the problem", PATIENCE, lambda: "turns new clients away" in node.page(1, "api/node"))
    assert node.queues() == {}


def test_a_stop_cuts_a_request_that_never_ends(node):
    path = b"/latchd.v1.Cluster/Status"
    # POST, http, and then the authority, the path and the content type.
    head = b"\x83\x86\1\1x\4%c%s\x0f\x10\x10application/grpc" % (len(path), path)
    with connect(node.addresses[1]) as client:
        client.sendall(GREETING + b"\0\0%c\1\4\0\0\0\1%s" % (len(head), head) + b"\0\0\x08\6\0\0\0\0\0the ping")
        until("the answer to the ping", PATIENCE, lambda: b"the ping" in client.recv(4096, socket.MSG_PEEK))
        assert node.stop(1)[0] == 0
    assert "open calls were cut calls=1" in node.output(1)


@pytest.mark.long
def test_a_client_that_answers_no_ping_is_closed(node):
    with connect(node.addresses[1]) as client:
        client.sendall(GREETING)
        while client.recv(4096):
            pass
    await_line(node, "client answered no ping")


@pytest.mark.long
def test_a_disk_that_hangs_does_not_keep_a_node_from_stopping(programs, tmp_path):
    disk, orders = tmp_path / "disk", tmp_path / "orders"
    must("cc", "-pthread", "-o", disk, ROOT / "Tests/System/harness/disk.c")
    with Unstarted(programs, 1) as node:
        node.spawn(1, [disk, orders, f"{programs}/latchd", "--bootstrap", "--config", node.file(1)])
        node.wait()
        orders.write_text("3600000\n")
        assert node.stop(1)[0] == 75
        assert "stopping took too long" in node.output(1)


def test_a_page_shows_the_members_whose_sites_answer(nodes):
    def shown():
        return [member["node"]["id"] for member in json.loads(nodes.page(1, "api/overview"))["members"] if "node" in member]

    until("all members", PATIENCE, lambda: shown() == [1, 2, 3])
    own, other = (nodes.page(node, "api/node", PATIENCE).encode() for node in (2, 3))
    nodes.kill(2)
    with socket.create_server(("127.0.0.1", port(nodes.site[2]))) as proxy:
        answer = [503, own]
        in_thread(serve_page, proxy, answer)
        until("an error", PATIENCE, lambda: shown() == [1, 3])
        answer[0] = 200
        until("the right page", PATIENCE, lambda: shown() == [1, 2, 3])
        answer[1] = other
        nodes.kill(3)
        until("the page of another node", PATIENCE, lambda: shown() == [1])
        proxy.shutdown(socket.SHUT_RDWR)


def serve_page(server, answer):
    with contextlib.suppress(OSError):
        while client := server.accept()[0]:
            with client, contextlib.suppress(OSError):
                client.recv(4096)
                status, body = answer
                client.sendall(b"HTTP/1.1 %d X\r\ncontent-length: %d\r\n\r\n%s" % (status, len(body), body))


def test_too_many_browsers_lose_the_page_but_not_the_metrics(node, stack):
    def crowd():
        for _ in range(16):
            stack.enter_context(connect(node.site[1]))
        return node.visit(1, "api/overview", PATIENCE) == (503, "too many browsers show this page\n")

    until("the refusal", PATIENCE, crowd)
    assert node.visit(1, "metrics", PATIENCE)[0] == 200
