"""Tests `latchctl guard` on real processes."""
import json
import os
import select
import signal
import socket
import struct
import subprocess
import sys
from pathlib import Path

import pytest
from harness import PATIENCE, free_ports, until

from ..stage import Stage
from ..terminal.terminal import Terminal, facts

PYTHON = os.path.realpath(sys.executable)
PUPPET = f"{PYTHON} -S {Path(__file__).resolve().with_name('puppet.py')}"
NAMESPACE = "unshare --map-root-user --pid --fork"
needs_namespaces = pytest.mark.usefixtures("pid_namespaces")


class Puppet:
    """The next process that connects. It ends with the test."""

    def __init__(self, stage):
        self.stage, self.link = stage, stage.stack.enter_context(stage.listener.accept()[0])
        self.link.settimeout(PATIENCE)
        self.pid = struct.unpack("3i", self.link.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]

    def do(self, code):
        self.link.sendall(code.encode() + b"\n")
        return json.loads(self.link.recv(4096))

    def fork(self, is_daemon=False):
        self.do(f"fork({is_daemon})")
        return Puppet(self.stage)

    def tell(self, line):
        return self.do(f"tell({line!r})")

    def hold(self, sender=None):
        self.latch, self.ticket = self.stage.lease()
        assert (sender or self).tell(f"{self.do('os.getpid()')} {self.ticket}\n") == "ok\n"
        return self

    def kill(self):
        with open(os.pidfd_open(self.pid)) as process:
            os.kill(self.pid, signal.SIGKILL)
            select.select([process], [], [], PATIENCE)
        return self


class GuardStage(Stage):
    def __init__(self, nodes, folder, stack):
        super().__init__(nodes, folder, stack)
        self.listener = stack.enter_context(socket.create_server(f"{folder}/test", family=socket.AF_UNIX))
        self.listener.settimeout(PATIENCE)

    def guarded(self, line="latchctl guard --"):
        self.guard = self.start(f"exec {line} {PUPPET} test 2> errors")
        program = Puppet(self)
        self.path = program.do("os.environ['LATCHD_GUARD']")
        self.stack.callback(Path(self.path).unlink, missing_ok=True)
        return program

    def lease(self):
        lease = self.call("LatchService/GrantLease", ttlMs=3_600_000)
        latch = {"namespace": "default", "name": lease["ticket"]}
        self.call("LatchService/PollAcquire", pollMs=0, acquire={
            "leaseId": lease["leaseId"], "requestId": 1, "latch": latch, "participant": "puppet"})
        return latch, lease["ticket"]

    def has_crashed(self, holder):
        return self.call("LatchService/History", latch=holder.latch)["terms"][-1].get("crashed")

    def await_crash(self, holder):
        until("the report", PATIENCE, lambda: self.has_crashed(holder))

    def await_words(self, words):
        until(repr(words), PATIENCE, lambda: words in (self.folder / "errors").read_text())

    def check_doubt(self, holder, child):
        holder.kill()
        self.await_words(f"({child.pid})")
        assert not self.has_crashed(holder)
        child.kill()
        self.await_crash(holder)

    def connect(self):
        link = self.stack.enter_context(socket.socket(socket.AF_UNIX))
        link.connect(self.path)
        return link


@pytest.fixture
def stage(node, tmp_path, stack):
    return GuardStage(node, tmp_path, stack)


@pytest.fixture
def pid_namespaces():
    if subprocess.call(f"{NAMESPACE} --mount-proc true".split()):
        pytest.skip("no pid namespaces")


def test_the_report_comes_before_the_exit(stage):
    program = stage.guarded().hold().kill()
    assert stage.guard.wait(PATIENCE) == -signal.SIGKILL
    stage.await_crash(program)
    assert not os.path.exists(stage.path)


def test_siblings_and_older_daemons_are_no_doubt(stage):
    master = stage.guarded().hold()
    master.fork(is_daemon=True)
    first, second = master.fork(), master.fork().hold()
    first.hold()
    stage.guard.send_signal(signal.SIGSTOP)
    first.kill()
    master.fork()
    stage.guard.send_signal(signal.SIGCONT)
    stage.await_crash(first)
    assert not stage.has_crashed(second) and not stage.has_crashed(master)


def test_each_descendant_is_a_doubt_until_it_ends(stage, subtests):
    master = stage.guarded()
    for adopter in "guard", "master":
        if adopter == "master":
            assert master.do("adopt()") == 0
        for kind in "early", "early daemon", "late", "late daemon", "late holder", "late unmarked":
            with subtests.test(adopter=adopter, kind=kind):
                holder = master.fork()
                child = (holder.hold() if "late" in kind else holder).fork("daemon" in kind)
                if "early" in kind:
                    holder.hold()
                if "holder" in kind:
                    child.hold()
                if "unmarked" in kind:
                    child.do("lose_mark()")
                stage.check_doubt(holder, child)


def test_without_a_mark_a_younger_sibling_is_a_doubt(stage):
    master = stage.guarded()
    holder = master.fork()
    holder.do("lose_mark()")
    stage.check_doubt(holder.hold(), master.fork())


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_root_with_the_rights_of_a_container_marks_workers_of_another_user(stage):
    master = stage.guarded("setpriv --bounding-set -sys_resource,-sys_ptrace latchctl guard --")
    worker, _ = master.fork(), master.fork()
    worker.do("os.setgid(65534), os.setuid(65534)")
    stage.await_crash(worker.hold().kill())


def test_a_deleted_socket_comes_back(stage):
    program = stage.guarded()
    os.unlink(stage.path)
    probe = stage.stack.enter_context(socket.socket(socket.AF_UNIX))
    until("the socket", PATIENCE, lambda: probe.connect_ex(stage.path) == 0)
    stage.await_crash(program.hold().kill())


def test_a_lock_of_the_caller_stays(stage):
    lock = f"{PYTHON} -c 'import os, sys; os.lockf(7, os.F_TLOCK, 0); os.execvp(sys.argv[1], sys.argv[1:])'"
    stage.guarded(f"7> lock {lock} latchctl guard --").hold()
    stage.type(f"7> lock {lock} true", 1, "BlockingIOError")


def killed_run(stage, before, name, flags=""):
    """Kills a `latchctl run`, and waits for the end of all its processes."""
    command = stage.guarded(f"{before} latchctl guard -- latchctl run --ttl 1h --kill-grace 10ms {flags} {name} --")
    command.latch, inner = {"namespace": "default", "name": name}, facts(command.pid)[2]
    with open(os.pidfd_open(inner)) as process:
        os.kill(facts(inner)[2], signal.SIGKILL)
        select.select([process], [], [], PATIENCE)
    stage.guard.wait(PATIENCE)
    return command


@needs_namespaces
def test_process_1_reports_a_killed_run(stage):
    stage.await_crash(killed_run(stage, f"{NAMESPACE} --mount-proc", "contained"))


def test_neither_guard_reports_a_run_that_holds_if_killed(stage):
    assert not stage.has_crashed(killed_run(stage, "", "remote", "--hold-if-killed"))


def test_only_the_end_of_a_registered_owner_counts(stage):
    master = stage.guarded()
    owner, finished = master.fork(), master.fork().hold()
    helper = owner.fork()
    owner.hold(sender=helper)
    helper.kill()
    assert finished.tell(f"{finished.pid} {finished.ticket} ended\n") == "ok\n"
    finished.kill()
    master.kill()
    stage.guard.wait(PATIENCE)
    stage.await_words("outlives the program")
    assert not stage.has_crashed(owner) and not stage.has_crashed(finished)


def test_strangers_and_bad_lines_are_refused_and_block_nobody(stage):
    master = stage.guarded()
    worker = master.fork()
    for _ in range(300):
        stage.connect()
    stranger = stage.connect()
    stranger.sendall(f"{worker.pid} a\n".encode())
    assert b"no process of the guarded program" in stranger.recv(200)
    for pid in worker.pid, stage.guard.pid, 0, -1:
        assert "neither the sender nor" in master.tell(f"{pid} a\n")
    for rest in "\n", "cut", "A\n", "a b\n", "a" * 101 + "\n", "a" * 1000:
        assert "refused: send PID" in master.tell(f"{master.pid} {rest}")
    stage.await_crash(worker.hold().kill())


def test_a_killed_guard_ends_nothing(stage):
    program = stage.guarded().hold()
    stage.guard.kill()
    stage.guard.wait()
    assert program.do("list(signal.sigpending())") == []
    assert not stage.has_crashed(program)


def test_an_outage_is_told_and_keeps_the_status(stage):
    program = stage.guarded(f"latchctl guard --timeout 100ms --endpoints 127.0.0.1:{free_ports(1)[0]} --").hold()
    stage.await_words("cannot be reached")
    program.link.sendall(b"os._exit(7)\n")
    assert stage.guard.wait(PATIENCE) == 7
    stage.await_words("left to its TTL")


def test_all_signals_pass(stage):
    program = stage.guarded("nohup latchctl guard --").hold()
    # NIO ignores SIGPIPE once it has a socket.
    for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP, signal.SIGCHLD, signal.SIGPIPE}:
        stage.guard.send_signal(number)
        assert program.do("next_signal()") == [number, stage.guard.pid]


def test_the_program_starts_as_without_a_guard(stage):
    for line in (
        # Column 16 has signal 33, which glibc keeps for its threads. make leaves it ignored.
        ("env --ignore-signal=HUP,PIPE,CHLD --block-signal=TERM,USR1 {} grep -E 'Sig(Ign|Blk)' /proc/self/status"
         " | cut --complement -c 16"),
        "{} ls /proc/self/fd 7< /dev/null <&-", r"{} printf '%s,' $'\xff' '' -- --help | od -c",
        "LISTEN_PID=$$ WATCHDOG_PID=1 exec {} sh -c 'echo $((LISTEN_PID - $$)) $WATCHDOG_PID; exit 200'",
    ):
        assert stage.result(line.format("latchctl guard --")) == stage.result(line.format(""))


def test_mistakes_are_named(stage):
    stage.type("latchctl guard -- ./missing", 127, "cannot run ./missing")
    stage.type("latchctl guard -- /", 126, "Permission denied")
    stage.type("latchctl guard", 64, "Name the program")
    stage.type("latchctl guard --tls missing -- true", 125, "--tls missing")
    stage.type("LATCHCTL_ENDPOINTS=a:b latchctl guard -- true", 125, "LATCHCTL_ENDPOINTS")


def test_the_keys_of_a_terminal_arrive_once(stage):
    terminal = Terminal(stage.folder, stage.nodes.environment(), {})
    stage.stack.callback(terminal.close)
    terminal.await_prompt()
    terminal.press(f"latchctl guard -- {PUPPET} ../test\n")
    program = Puppet(stage)
    guard = facts(program.pid)[2]
    for _ in range(20):
        terminal.press("\x03")
        assert program.do("next_signal()") == [signal.SIGINT, 0]
        os.kill(guard, signal.SIGUSR1)
        assert program.do("next_signal()") == [signal.SIGUSR1, guard]
    program.do("len(signal.pthread_sigmask(signal.SIG_SETMASK, []))")
    terminal.press("\x1a")
    terminal.await_prompt()
    terminal.press("fg\nhello\n")
    assert program.do("input()") == "hello"
    program.kill()
    terminal.await_prompt()
    assert terminal.lines("prompts") == ["0", "148", "137"]


@needs_namespaces
def test_process_1_collects_orphans_and_ends_the_rest(stage):
    master = stage.guarded(f"{NAMESPACE} --mount-proc latchctl guard --").hold()
    worker, orphan = master.fork().hold(), master.fork(is_daemon=True).kill()
    until("the end of the zombie", PATIENCE, lambda: not os.path.exists(f"/proc/{orphan.pid}"))
    master.kill()
    assert stage.guard.wait(PATIENCE) == 137
    stage.await_crash(master)
    stage.await_crash(worker)


@needs_namespaces
def test_pids_of_other_namespaces_do_not_count(stage):
    assert "another pid namespace" in stage.guarded(f"latchctl guard -- {NAMESPACE}").tell("1 a\n")
    stage.type(f"{NAMESPACE} latchctl guard -- sh -c 'exit 7'", 7, "another pid namespace")
