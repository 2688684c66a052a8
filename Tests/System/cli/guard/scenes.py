#!/usr/bin/env python3
"""Tests `latchctl guard` on real processes. Usage: scenes.py PROGRAMS [arguments of unittest]"""
import json
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import unittest
from pathlib import Path

from harness import PATIENCE, calm_nodes, free_ports, until
from table import Stage
from terminal import Terminal, facts

PUPPET = f"{sys.executable} -S {Path(__file__).resolve().with_name('puppet.py')}"
NAMESPACE = "unshare --map-root-user --pid --fork"
needs_namespaces = unittest.skipIf(
    subprocess.call(f"{NAMESPACE} --mount-proc true".split(), stderr=subprocess.DEVNULL), "no pid namespaces")


class Puppet:
    """The next process that connects. It ends with the test."""

    def __init__(self, test):
        self.test, self.link = test, test.enterContext(test.listener.accept()[0])
        self.link.settimeout(PATIENCE)
        self.pid = struct.unpack("3i", self.link.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]

    def do(self, code):
        self.link.sendall(code.encode() + b"\n")
        return json.loads(self.link.recv(4096))

    def fork(self, is_daemon=False):
        self.do(f"fork({is_daemon})")
        return Puppet(self.test)

    def tell(self, line):
        return self.do(f"tell({line!r})")

    def hold(self, sender=None):
        self.latch, self.ticket = self.test.lease()
        self.test.assertEqual((sender or self).tell(f"{self.do('os.getpid()')} {self.ticket}\n"), "ok\n")
        return self

    def kill(self):
        with open(os.pidfd_open(self.pid)) as process:
            os.kill(self.pid, signal.SIGKILL)
            select.select([process], [], [], PATIENCE)
        return self


class Scenes(unittest.TestCase):
    nodes = None

    def setUp(self):
        self.stage = self.enterContext(Stage(self.nodes))
        self.listener = self.enterContext(socket.create_server(f"{self.stage.folder}/test", family=socket.AF_UNIX))
        self.listener.settimeout(PATIENCE)

    def start(self, line="latchctl guard --"):
        self.guard = self.stage.start(f"exec {line} {PUPPET} test 2> errors")
        program = Puppet(self)
        self.path = program.do("os.environ['LATCHD_GUARD']")
        self.addCleanup(Path(self.path).unlink, missing_ok=True)
        return program

    def lease(self):
        lease = self.stage.call("LatchService/GrantLease", ttlMs=3_600_000)
        latch = {"namespace": "default", "name": lease["ticket"]}
        self.stage.call("LatchService/PollAcquire", pollMs=0, acquire={
            "leaseId": lease["leaseId"], "requestId": 1, "latch": latch, "participant": "puppet"})
        return latch, lease["ticket"]

    def has_crashed(self, holder):
        return self.stage.call("LatchService/History", latch=holder.latch)["terms"][-1].get("crashed")

    def await_crash(self, holder):
        until("the report", PATIENCE, lambda: self.has_crashed(holder))

    def await_words(self, words):
        until(repr(words), PATIENCE, lambda: words in (self.stage.folder / "errors").read_text())

    def check_doubt(self, holder, child):
        holder.kill()
        self.await_words(f"({child.pid})")
        self.assertFalse(self.has_crashed(holder))
        child.kill()
        self.await_crash(holder)

    def connect(self):
        link = self.enterContext(socket.socket(socket.AF_UNIX))
        link.connect(self.path)
        return link

    def test_the_report_comes_before_the_exit(self):
        program = self.start().hold().kill()
        self.assertEqual(self.guard.wait(PATIENCE), -signal.SIGKILL)
        self.await_crash(program)
        self.assertFalse(os.path.exists(self.path))

    def test_siblings_and_older_daemons_are_no_doubt(self):
        master = self.start().hold()
        master.fork(is_daemon=True)
        first, second = master.fork(), master.fork().hold()
        first.hold()
        self.guard.send_signal(signal.SIGSTOP)
        first.kill()
        master.fork()
        self.guard.send_signal(signal.SIGCONT)
        self.await_crash(first)
        self.assertFalse(self.has_crashed(second) or self.has_crashed(master))

    def test_each_descendant_is_a_doubt_until_it_ends(self):
        master = self.start()
        for adopter in "guard", "master":
            if adopter == "master":
                self.assertEqual(master.do("adopt()"), 0)
            for kind in "early", "early daemon", "late", "late daemon", "late holder", "late unmarked":
                with self.subTest(adopter=adopter, kind=kind):
                    holder = master.fork()
                    child = (holder.hold() if "late" in kind else holder).fork("daemon" in kind)
                    if "early" in kind:
                        holder.hold()
                    if "holder" in kind:
                        child.hold()
                    if "unmarked" in kind:
                        child.do("lose_mark()")
                    self.check_doubt(holder, child)

    def test_without_a_mark_a_younger_sibling_is_a_doubt(self):
        master = self.start()
        holder = master.fork()
        holder.do("lose_mark()")
        self.check_doubt(holder.hold(), master.fork())

    @unittest.skipIf(os.geteuid(), "needs root")
    def test_root_with_the_rights_of_a_container_marks_workers_of_another_user(self):
        master = self.start("setpriv --bounding-set -sys_resource,-sys_ptrace latchctl guard --")
        worker, _ = master.fork(), master.fork()
        worker.do("os.setgid(65534), os.setuid(65534)")
        self.await_crash(worker.hold().kill())

    def test_a_deleted_socket_comes_back(self):
        program = self.start()
        os.unlink(self.path)
        probe = self.enterContext(socket.socket(socket.AF_UNIX))
        until("the socket", PATIENCE, lambda: probe.connect_ex(self.path) == 0)
        self.await_crash(program.hold().kill())

    def test_a_lock_of_the_caller_stays(self):
        lock = f"{sys.executable} -c 'import os, sys; os.lockf(7, os.F_TLOCK, 0); os.execvp(sys.argv[1], sys.argv[1:])'"
        self.start(f"7> lock {lock} latchctl guard --").hold()
        self.stage.type(f"7> lock {lock} true", 1, "BlockingIOError")

    def killed_run(self, before, name, flags=""):
        """Kills a `latchctl run`, and waits for the end of all its processes."""
        command = self.start(f"{before} latchctl guard -- latchctl run --ttl 1h --kill-grace 10ms {flags} {name} --")
        command.latch, inner = {"namespace": "default", "name": name}, facts(command.pid)[2]
        with open(os.pidfd_open(inner)) as process:
            os.kill(facts(inner)[2], signal.SIGKILL)
            select.select([process], [], [], PATIENCE)
        self.guard.wait(PATIENCE)
        return command

    @needs_namespaces
    def test_process_1_reports_a_killed_run(self):
        self.await_crash(self.killed_run(f"{NAMESPACE} --mount-proc", "contained"))

    def test_neither_guard_reports_a_run_that_holds_if_killed(self):
        self.assertFalse(self.has_crashed(self.killed_run("", "remote", "--hold-if-killed")))

    def test_only_the_end_of_a_registered_owner_counts(self):
        master = self.start()
        owner, finished = master.fork(), master.fork().hold()
        helper = owner.fork()
        owner.hold(sender=helper)
        helper.kill()
        self.assertEqual(finished.tell(f"{finished.pid} {finished.ticket} ended\n"), "ok\n")
        finished.kill()
        master.kill()
        self.guard.wait(PATIENCE)
        self.await_words("outlives the program")
        self.assertFalse(self.has_crashed(owner) or self.has_crashed(finished))

    def test_strangers_and_bad_lines_are_refused_and_block_nobody(self):
        master = self.start()
        worker = master.fork()
        for _ in range(300):
            self.connect()
        stranger = self.connect()
        stranger.sendall(f"{worker.pid} a\n".encode())
        self.assertIn(b"no process of the guarded program", stranger.recv(200))
        for pid in worker.pid, self.guard.pid, 0, -1:
            self.assertIn("neither the sender nor", master.tell(f"{pid} a\n"))
        for rest in "\n", "cut", "A\n", "a b\n", "a" * 101 + "\n", "a" * 1000:
            self.assertIn("refused: send PID", master.tell(f"{master.pid} {rest}"))
        self.await_crash(worker.hold().kill())

    def test_a_killed_guard_ends_nothing(self):
        program = self.start().hold()
        self.guard.kill()
        self.guard.wait()
        self.assertEqual(program.do("list(signal.sigpending())"), [])
        self.assertFalse(self.has_crashed(program))

    def test_an_outage_is_told_and_keeps_the_status(self):
        program = self.start(f"latchctl guard --timeout 100ms --endpoints 127.0.0.1:{free_ports(1)[0]} --").hold()
        self.await_words("cannot be reached")
        program.link.sendall(b"os._exit(7)\n")
        self.assertEqual(self.guard.wait(PATIENCE), 7)
        self.await_words("left to its TTL")

    def test_all_signals_pass(self):
        program = self.start("nohup latchctl guard --").hold()
        # NIO ignores SIGPIPE once it has a socket.
        for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP, signal.SIGCHLD, signal.SIGPIPE}:
            self.guard.send_signal(number)
            self.assertEqual(program.do("next_signal()"), [number, self.guard.pid])

    def test_the_program_starts_as_without_a_guard(self):
        for line in (
            # Column 16 has signal 33, which glibc keeps for its threads. make leaves it ignored.
            ("env --ignore-signal=HUP,PIPE,CHLD --block-signal=TERM,USR1 {} grep -E 'Sig(Ign|Blk)' /proc/self/status"
             " | cut --complement -c 16"),
            "{} ls /proc/self/fd 7< /dev/null <&-", r"{} printf '%s,' $'\xff' '' -- --help | od -c",
            "LISTEN_PID=$$ WATCHDOG_PID=1 exec {} sh -c 'echo $((LISTEN_PID - $$)) $WATCHDOG_PID; exit 200'",
        ):
            self.assertEqual(self.stage.result(line.format("latchctl guard --")), self.stage.result(line.format("")))

    def test_mistakes_are_named(self):
        self.stage.type("latchctl guard -- ./missing", 127, "cannot run ./missing")
        self.stage.type("latchctl guard -- /", 126, "Permission denied")
        self.stage.type("latchctl guard", 64, "Name the program")
        self.stage.type("latchctl guard --tls missing -- true", 125, "--tls missing")
        self.stage.type("LATCHCTL_ENDPOINTS=a:b latchctl guard -- true", 125, "LATCHCTL_ENDPOINTS")

    def test_the_keys_of_a_terminal_arrive_once(self):
        terminal = Terminal(self.stage.folder, self.nodes.environment(), {})
        self.addCleanup(terminal.close)
        terminal.await_prompt()
        terminal.press(f"latchctl guard -- {PUPPET} ../test\n")
        program = Puppet(self)
        guard = facts(program.pid)[2]
        for _ in range(20):
            terminal.press("\x03")
            self.assertEqual(program.do("next_signal()"), [signal.SIGINT, 0])
            os.kill(guard, signal.SIGUSR1)
            self.assertEqual(program.do("next_signal()"), [signal.SIGUSR1, guard])
        program.do("len(signal.pthread_sigmask(signal.SIG_SETMASK, []))")
        terminal.press("\x1a")
        terminal.await_prompt()
        terminal.press("fg\nhello\n")
        self.assertEqual(program.do("input()"), "hello")
        program.kill()
        terminal.await_prompt()
        self.assertEqual(terminal.lines("prompts"), ["0", "148", "137"])

    @needs_namespaces
    def test_process_1_collects_orphans_and_ends_the_rest(self):
        master = self.start(f"{NAMESPACE} --mount-proc latchctl guard --").hold()
        worker, orphan = master.fork().hold(), master.fork(is_daemon=True).kill()
        until("the end of the zombie", PATIENCE, lambda: not os.path.exists(f"/proc/{orphan.pid}"))
        master.kill()
        self.assertEqual(self.guard.wait(PATIENCE), 137)
        self.await_crash(master)
        self.await_crash(worker)

    @needs_namespaces
    def test_pids_of_other_namespaces_do_not_count(self):
        self.assertIn("another pid namespace", self.start(f"latchctl guard -- {NAMESPACE}").tell("1 a\n"))
        self.stage.type(f"{NAMESPACE} latchctl guard -- sh -c 'exit 7'", 7, "another pid namespace")


if __name__ == "__main__":
    with calm_nodes(sys.argv.pop(1), is_secure=False, count=1) as Scenes.nodes:
        unittest.main()
