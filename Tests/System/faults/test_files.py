"""Other programs meddle with the data files of the nodes."""
import subprocess
import sys

import pytest
from harness import PATIENCE, calm_nodes, until

DATABASE, LOG = "data1/latchd.sqlite", "data1/latchd.sqlite-wal"


@pytest.fixture
def node(programs, stack):
    return stack.enter_context(calm_nodes(programs, is_secure=False, count=1))


def shell(nodes, line):
    return subprocess.run(["sh", "-c", line], cwd=nodes.folder, env=nodes.environment(), capture_output=True, text=True,
                          timeout=PATIENCE, check=False)


def sqlite(nodes, file, statement):
    program = "import sqlite3, sys; base = sqlite3.connect(sys.argv[1]); base.executescript(sys.argv[2]); base.close()"
    return shell(nodes, f"'{sys.executable}' -c '{program}' {file} '{statement}'")


def token(nodes):
    return int(nodes.run("latchctl", "run", "-q", "job", "--", "printenv", "LATCHD_FENCING_TOKEN"))


def await_loss(nodes):
    until("the report of each node", PATIENCE, lambda: shell(nodes, "latchctl status").stdout.count("FILES ARE GONE") == len(nodes.ids))
    assert not any(map(nodes.is_ready, nodes.ids))


def test_nodes_without_files_refuse_a_stop_and_give_a_backup(nodes):
    nodes.hold("kept", "holder")
    nodes.wipe(*nodes.ids)
    await_loss(nodes)
    assert shell(nodes, "latchctl members ok-to-stop 1").returncode == 4
    assert shell(nodes, "latchctl doctor --samples 1").returncode == 2
    nodes.latchctl("backup", "saved.latch")
    assert "1 latch, 1 participant" in nodes.run("latchd", "verify", "saved.latch")
    for node in nodes.ids:
        nodes.stop(node)
        nodes.start(node, "--join", "--set-aside")
        nodes.wait(node)
    assert nodes.participants("kept") == ["holder"]


@pytest.mark.parametrize("mishap", [f"rm {LOG}", "rm data1/latchd.watermark", f": > {LOG}", f"truncate -s 4096 {DATABASE}",
                                    "mv data1 away && cp -a away data1"])
def test_a_node_reports_files_that_are_no_longer_its_own(node, mishap):
    assert shell(node, mishap).returncode == 0
    await_loss(node)


def test_a_node_reports_an_older_log_of_the_same_size(node):
    assert shell(node, f"cp {LOG} older && latchctl run job -- true").returncode == 0
    # This report shows that the node has seen the newer log.
    shell(node, "mv data1/latchd.watermark .")
    await_loss(node)
    shell(node, "mv latchd.watermark data1")
    node.wait()
    shell(node, f"truncate -r {LOG} older && cat older 1<> {LOG}")
    await_loss(node)


def test_a_copy_that_has_missed_a_write_does_not_start(node):
    assert shell(node, "cp -a data1 copy && rm -r data1 && ln -s copy data1").returncode == 0
    token(node)
    node.stop(1)
    assert shell(node, "exec latchd --config node1.yaml").returncode == 65


def test_files_that_are_read_touched_and_moved_back_are_no_loss(node):
    assert "locked" in sqlite(node, DATABASE, "PRAGMA busy_timeout = 0; PRAGMA integrity_check").stderr
    assert shell(node, "tar cf copy.tar data1; touch data1/* && chmod 640 data1/* && mv data1 away").returncode == 0
    await_loss(node)
    shell(node, "mv away data1")
    node.wait()
    assert node.stop(1) == (0, [])


@pytest.mark.parametrize("statement", ["PRAGMA integrity_check", "ANALYZE"])
def test_data_that_sqlite_has_merged_is_recovered_but_does_not_vote(node, statement):
    before = token(node)
    node.kill(1)
    assert sqlite(node, DATABASE, statement).returncode == 0
    assert "does not start" in node.run("latchd", "verify", "data1")
    assert shell(node, "exec latchd --config node1.yaml").returncode == 65
    node.run("latchd", "recover", "--config", node.file(1), "--yes")
    node.resume(1)
    assert "job" in node.run("latchctl", "list")
    assert token(node) > before


def test_a_lost_write_ahead_log_is_refused(node):
    token(node)
    node.kill(1)
    assert shell(node, f"rm {LOG}; latchd verify data1").returncode == 65
    assert shell(node, "latchd recover --config node1.yaml --yes").returncode == 65
