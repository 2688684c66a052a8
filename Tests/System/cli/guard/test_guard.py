"""Tests `latchctl guard` on real processes."""
import json
import os
import select
import shutil
import signal
import socket
import struct
import subprocess
import sys
from pathlib import Path

import pytest
from harness import PATIENCE, calm_nodes, free_ports, until

from ..stage import Stage
from ..terminal.terminal import Terminal, facts

PYTHON = os.path.realpath(sys.executable)
PUPPET = f"{PYTHON} -S {Path(__file__).resolve().with_name('puppet.py')}"
NAMESPACE = "unshare --map-root-user --pid --fork"
MIXED = "latchctl guard --kill-mode mixed --"
in_both_modes = pytest.mark.parametrize("guard", ["latchctl guard --", MIXED], ids=["none", "mixed"])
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

    def fork(self, is_daemon=False, keeps_session=False):
        self.do(f"fork({is_daemon}, {keeps_session})")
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
        self.path = program.do("os.environ.get('LATCHD_GUARD')")
        if self.path:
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


@in_both_modes
def test_the_report_comes_before_the_exit(stage, guard):
    program = stage.guarded(guard).hold().kill()
    assert stage.guard.wait(PATIENCE) == -signal.SIGKILL
    stage.await_crash(program)
    assert not os.path.exists(stage.path)


@in_both_modes
def test_siblings_and_older_daemons_are_no_doubt(stage, guard):
    master = stage.guarded(guard).hold()
    master.fork(is_daemon=True)
    first, second = master.fork(), master.fork().hold()
    first.hold()
    stage.guard.send_signal(signal.SIGSTOP)
    first.kill()
    master.fork()
    stage.guard.send_signal(signal.SIGCONT)
    stage.await_crash(first)
    assert not stage.has_crashed(second) and not stage.has_crashed(master)


@in_both_modes
def test_each_descendant_is_a_doubt_until_it_ends(stage, guard, subtests):
    master = stage.guarded(guard)
    for adopter in "guard", "master":
        if adopter == "master":
            assert master.do("adopt()") == 0
        for kind in "early", "early daemon", "early daemon in the session", "late", "late daemon", "late holder", "late unmarked":
            with subtests.test(adopter=adopter, kind=kind):
                holder = master.fork()
                child = (holder.hold() if "late" in kind else holder).fork("daemon" in kind, "session" in kind)
                if "early" in kind:
                    holder.hold()
                if "holder" in kind:
                    child.hold()
                if "unmarked" in kind:
                    child.do("lose_mark()")
                stage.check_doubt(holder, child)


def test_without_a_mark_a_younger_sibling_is_a_doubt(stage):
    master = stage.guarded()
    holder, sibling = master.fork().hold(), master.fork()
    sibling.do("lose_mark()")
    stage.check_doubt(holder, sibling)


@pytest.mark.parametrize("guard", ["latchctl guard --", f"{MIXED} sh -c '\"$@\"; exit' sh"], ids=["alone", "below a script"])
def test_a_worker_that_has_run_a_helper_keeps_its_takeover(stage, guard):
    master = stage.guarded(guard)
    holder = master.fork()
    holder.do("os.system('true')")
    born = int(Path(f"/proc/{holder.pid}/stat").read_text().split()[21])
    until("a later mark", PATIENCE, lambda: max(master.do("resource.getrlimit(10)")[0], 0) % 2**36 > born)
    master.fork()
    stage.await_crash(holder.hold().kill())


@in_both_modes
def test_an_orphan_of_the_guard_is_a_doubt_although_its_parent_has_left_no_trace(stage, guard):
    holder = stage.guarded(guard).fork()
    holder.do("signal.signal(signal.SIGCHLD, signal.SIG_IGN)")
    parent = holder.fork()
    orphan = parent.fork()
    parent.kill()
    holder.do("signal.signal(signal.SIGCHLD, signal.SIG_DFL)")
    stage.check_doubt(holder.hold(), orphan)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_root_with_the_rights_of_a_container_marks_workers_of_another_user(stage):
    master = stage.guarded("setpriv --bounding-set -sys_resource,-sys_ptrace latchctl guard --")
    os.chmod(stage.folder, 0o755)
    os.chmod(stage.folder / "test", 0o666)
    master.do("os.setgid(65534), os.setuid(65534)")
    worker, _ = master.fork().hold(), master.fork()
    stage.await_crash(worker.kill())


def test_a_deleted_socket_comes_back(stage):
    program = stage.guarded()
    os.unlink(stage.path)
    probe = stage.stack.enter_context(socket.socket(socket.AF_UNIX))
    until("the socket", PATIENCE, lambda: probe.connect_ex(stage.path) == 0)
    stage.await_crash(program.hold().kill())


@in_both_modes
def test_a_lock_of_the_caller_stays(stage, guard):
    lock = f"{PYTHON} -c 'import os, sys; os.lockf(7, os.F_TLOCK, 0); os.execvp(sys.argv[1], sys.argv[1:])'"
    stage.guarded(f"7> lock {lock} {guard}").hold()
    stage.type(f"7> lock {lock} true", 1, "BlockingIOError")


def killed_run(stage, guard, name, flags=""):
    """Kills a `latchctl run`, and waits for the end of all its processes."""
    command = stage.guarded(f"{guard} latchctl run --ttl 1h --kill-grace 10ms {flags} {name} --")
    command.latch, inner = {"namespace": "default", "name": name}, facts(command.pid)[2]
    with open(os.pidfd_open(inner)) as process:
        os.kill(facts(inner)[2], signal.SIGKILL)
        select.select([process], [], [], PATIENCE)
    stage.guard.wait(PATIENCE)
    return command


@needs_namespaces
@in_both_modes
def test_process_1_reports_a_killed_run(stage, guard):
    stage.await_crash(killed_run(stage, f"{NAMESPACE} --mount-proc {guard}", stage.folder.name))


@in_both_modes
def test_neither_guard_reports_a_run_that_holds_if_killed(stage, guard):
    assert not stage.has_crashed(killed_run(stage, guard, stage.folder.name, "--hold-if-killed"))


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


@pytest.mark.parametrize("victim", ["program", "parent", "guard", "group"])
def test_an_owned_program_ends_as_a_whole_before_its_report(stage, victim):
    line = f"env LATCHCTL_ENDPOINTS=127.0.0.1:{free_ports(1)[0]} latchctl guard --endpoints {stage.nodes.endpoints}"
    program = stage.guarded(f"{line} --kill-mode mixed --").hold()
    daemon = program.fork(is_daemon=True).hold()
    pids = {"program": program.pid, "parent": facts(program.pid)[2], "guard": stage.guard.pid, "group": -stage.guard.pid}
    os.kill(pids[victim], signal.SIGKILL)
    stage.await_crash(program)
    assert len(select.select([program.link, daemon.link], [], [], 0)[0]) == 2, "a process has outlived the report"
    stage.await_crash(daemon)
    assert stage.guard.wait(PATIENCE) == -signal.SIGKILL
    assert not os.path.exists(stage.path)


def test_a_run_that_holds_if_killed_does_not_release_when_its_owner_is_killed(stage):
    command = stage.guarded(f"{MIXED} latchctl run --ttl 1h --hold-if-killed kept --")
    command.do("len(signal.pthread_sigmask(signal.SIG_SETMASK, []))")
    with open(os.pidfd_open(facts(facts(command.pid)[2])[2])) as run:
        stage.guard.kill()
        assert select.select([run], [], [], PATIENCE)[0]
    stage.type("latchctl run --if-free kept -- true", 123)


def test_the_command_of_a_killed_run_gets_one_sigterm_from_its_two_guards(stage):
    command = stage.guarded(f"{MIXED} latchctl run --ttl 1h once --")
    parent = facts(command.pid)[2]
    os.kill(facts(parent)[2], signal.SIGKILL)
    assert command.do("next_signal()") == [signal.SIGTERM, parent]
    command.link.sendall(b"signal.sigwait([signal.SIGTERM])\n")
    assert command.link.recv(10) == b""


@in_both_modes
def test_the_reader_notices_when_the_program_closes_a_pipe(stage, guard):
    program = stage.guarded(f"7>&1 {guard}")
    program.do("os.close(1), os.close(7)")
    assert select.select([stage.guard.stdout], [], [], PATIENCE)[0] and stage.guard.stdout.read() == ""


def test_a_stop_for_the_group_reaches_only_an_owned_program_and_once(stage):
    program = stage.guarded(MIXED)
    child = program.fork()
    for _ in range(20):
        for number in signal.SIGTERM, signal.SIGWINCH:
            os.killpg(stage.guard.pid, number)
            assert program.do("next_signal()") == [number, facts(program.pid)[2]]
    assert child.do("list(signal.sigpending())") == []


def test_verbose_shows_each_lease_and_a_certificate_with_another_name(stage):
    nodes = stage.use(calm_nodes(stage.programs, count=1))
    for tls, rest in (nodes.tls, "\n"), (f"{nodes.folder}/admin", ", but it is over, or has another cluster or certificate"):
        command = stage.guarded(f"latchctl guard --verbose --tls {tls} -- latchctl run --tls {nodes.tls} --shared seen --")
        stage.await_words(f"watching a lease of process {facts(facts(command.pid)[2])[2]}{rest}")


def test_an_outage_is_told_and_keeps_the_status(stage):
    program = stage.guarded(f"latchctl guard --timeout 100ms --endpoints 127.0.0.1:{free_ports(1)[0]} --").hold()
    stage.await_words("cannot be reached")
    program.link.sendall(b"os._exit(7)\n")
    assert stage.guard.wait(PATIENCE) == 7
    stage.await_words("left to its TTL")


@in_both_modes
def test_all_signals_pass(stage, guard):
    program = stage.guarded(f"nohup {guard}").hold()
    # NIO ignores SIGPIPE once it has a socket.
    for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP, signal.SIGCHLD, signal.SIGPIPE}:
        stage.guard.send_signal(number)
        assert program.do("next_signal()") == [number, facts(program.pid)[2]]


@in_both_modes
def test_the_program_starts_as_without_a_guard(stage, guard):
    for line in (
        # Column 16 has signal 33, which glibc keeps for its threads. make leaves it ignored.
        ("env --ignore-signal=HUP,PIPE,CHLD --block-signal=TERM,USR1 {} grep -E 'Sig(Ign|Blk)' /proc/self/status"
         " | cut --complement -c 16"),
        "{} ls /proc/self/fd 7< /dev/null <&-", r"{} printf '%s,' $'\xff' '' -- --help | od -c",
        "LISTEN_PID=$$ WATCHDOG_PID=1 exec {} sh -c 'echo $((LISTEN_PID - $$)) $WATCHDOG_PID; exit 200'",
    ):
        assert stage.result(line.format(guard)) == stage.result(line.format(""))


@in_both_modes
def test_mistakes_are_named(stage, guard):
    stage.type(f"{guard} ./missing", 127, "cannot run ./missing")
    stage.type(f"{guard} /", 126, "Permission denied")
    stage.type("latchctl guard", 64, "Name the program")
    stage.type("latchctl guard --tls missing -- true", 125, "--tls missing")
    stage.type("LATCHCTL_ENDPOINTS=a:b latchctl guard -- true", 125, "LATCHCTL_ENDPOINTS")


@in_both_modes
def test_the_keys_of_a_terminal_arrive_once(stage, guard):
    terminal = Terminal(stage.folder, stage.nodes.environment(), {})
    stage.stack.callback(terminal.close)
    terminal.await_prompt()
    terminal.press(f"{guard} {PUPPET} ../test\n")
    program = Puppet(stage)
    for _ in range(20):
        terminal.press("\x03")
        assert program.do("next_signal()") == [signal.SIGINT, 0]
        os.kill(os.getpgid(program.pid), signal.SIGUSR1)
        assert program.do("next_signal()") == [signal.SIGUSR1, facts(program.pid)[2]]
    program.do("len(signal.pthread_sigmask(signal.SIG_SETMASK, []))")
    terminal.press("\x1a")
    terminal.await_prompt()
    terminal.press("fg\nhello\n")
    assert program.do("input()") == "hello"
    program.kill()
    terminal.await_prompt()
    assert terminal.lines("prompts") == ["0", "148", "137"]


@needs_namespaces
@in_both_modes
def test_process_1_collects_orphans_and_ends_the_rest(stage, guard):
    master = stage.guarded(f"{NAMESPACE} --mount-proc {guard}").hold()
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


def test_a_stopped_parent_of_an_owned_program_is_continued(stage):
    program = stage.guarded(MIXED)
    os.kill(facts(program.pid)[2], signal.SIGSTOP)
    program.link.sendall(b"os._exit(7)\n")
    assert stage.guard.wait(PATIENCE) == 7


def test_a_drain_in_mixed_mode_reaches_only_the_command(stage):
    command = stage.guarded("latchctl run --ttl 1h --kill-mode mixed --participant server drained --")
    child = command.fork()
    stage.start("latchctl evict drained server --drain 1h")
    assert [command.do("next_signal()")[0] for _ in range(2)] == [signal.SIGTERM, signal.SIGCONT]
    assert child.do("list(signal.sigpending())") == []


def test_a_killed_run_finds_another_session_deep_in_its_tree(stage):
    last = stage.guarded("latchctl run --ttl 1h deep --")
    for _ in range(33):
        last = last.fork()
    last.do("os.setsid()")
    stage.guard.kill()
    assert last.do("next_signal()")[0] == signal.SIGTERM


def test_too_many_holders_and_a_false_ticket_are_told(stage):
    master = stage.guarded("prlimit --nofile=64 latchctl guard --timeout 1s --")
    workers = [master.fork() for _ in range(17)]
    answers = [one.tell(f"{one.pid} {one.pid}\n") for one in workers]
    assert answers == ["ok\n"] * 16 + ["refused: the guard watches at most 16 processes\n"]
    workers[0].kill()
    stage.await_words("crash_ticket is damaged")


def test_a_command_goes_on_without_its_deadline_file(stage):
    command = stage.guarded("latchctl run --ttl 8s unfiled --")
    folder = Path(command.do("os.environ['LATCHD_DEADLINE_FILE']")).parent
    until("the removal", PATIENCE, lambda: shutil.rmtree(folder, ignore_errors=True) or not folder.exists())
    stage.await_words(f"WARNING: cannot write {folder}/deadline.json: No such file")
    command.link.sendall(b"os._exit(7)\n")
    assert stage.guard.wait(PATIENCE) == 7
