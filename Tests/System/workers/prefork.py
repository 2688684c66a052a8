"""A server like gunicorn: `prefork.py prefork|reaper|init`. Its master replaces each ended worker at once.

`reaper` makes the master a subreaper, and `init` puts one above it, as `tini -s` does.

Standard input is a socket of packets. An idle worker reads `JOB LATCH TTL DEED ENDING FILE`, and works under the latch. At
SIGUSR1 it does its deed, which may leave a remnant of the work. An ending is `kill`, `segv` or `exit`.
"""
import ctypes
import os
import resource
import signal
import sys
import threading
import time
import traceback

import latchd
import remnant
from remnant import STEP, now, record

WORKERS = 4
END_OF_INPUT = 99
PR_SET_CHILD_SUBREAPER = 36
libc = ctypes.CDLL(None)
# It keeps the interpreter's lock, and runs none of Python's hooks.
bare_fork = ctypes.PyDLL(None).fork


class Holder:
    def __init__(self, job, latch, ttl, deed, ending, file):
        self.job, self.latch, self.ttl, self.deed, self.ending, self.file = job, latch, int(ttl) / 1000, deed, ending, file

    def run(self):
        record(self.job, f"pid {os.getpid()}")
        with client.latch(self.latch, ttl=self.ttl, participant=self.job) as grant:
            record(self.job, f"begin {self.latch} {grant.slot} {grant.token}")
            while (at := now()) and (left := grant.remaining):
                self.deadline = at + int(left * 1e9)
                record(self.job, f"step {self.deadline}", at)
                time.sleep(STEP)
                if signal.SIGUSR1 in signal.sigpending():
                    signal.sigwait({signal.SIGUSR1})
                    if self.deed == "release":
                        break
                    getattr(self, self.deed)()
            else:
                record(self.job, "lost")
                # The term may not have expired yet, and a crash would end it.
                signal.pause()
            record(self.job, "end")
        record(self.job, "released")
        self.crash()

    def crash(self):
        if self.ending == "kill":
            os.kill(os.getpid(), signal.SIGKILL)
        elif self.ending == "segv":
            ctypes.string_at(0)
        os._exit(0)

    def work(self, *pause):
        remnant.work(self.job, self.file, self.deadline, *pause)

    def child_crash(self):
        """A child takes a lease of its own. Each of the two crashes at its next signal."""
        if os.fork() == 0:
            with client.latch(f"{self.latch}-side", ttl=self.ttl, participant=self.job):
                record(f"{self.job}.child", f"pid {os.getpid()}")
                signal.sigwait({signal.SIGUSR1})
                self.crash()
        self.deed = "crash"

    # The holder crashes, and a descendant works.

    def become_orphan(self):
        if bare_fork():
            self.crash()

    def fork(self):
        if os.fork():
            self.crash()
        self.work()

    def setsid(self):
        self.become_orphan()
        os.setsid()
        self.work()

    def spawn(self):
        self.become_orphan()
        self.exec()

    def double_fork(self):
        """The daemon has another parent before the holder crashes."""
        if pid := bare_fork():
            os.waitpid(pid, 0)
            self.crash()
        os.setsid()
        self.become_orphan()
        self.work()

    def fork_chain(self):
        """Each process ends as soon as it has a child, so a look into /proc may find none that lives."""
        def flee():
            end = now() + STEP * 1e9
            while now() < end:
                if bare_fork() > 0:
                    os._exit(0)

        self.become_orphan()
        self.work(flee)

    # The holder only seems to have ended.

    def exec(self):
        os.execve(sys.executable, [sys.executable, "-IS", remnant.__file__, self.job, self.file, str(self.deadline)], {})

    def thread_exec(self):
        """The kernel ends the main thread, and gives its id to the caller."""
        threading.Thread(target=self.exec).start()
        threading.Event().wait()

    def close_all(self):
        """Only the records and the log stay open."""
        os.close(0)
        os.closerange(3, os.sysconf("SC_OPEN_MAX"))
        self.work()

    def main_exit(self):
        """/proc shows such a process as a zombie."""
        threading.Thread(target=self.work).start()
        libc.pthread_exit(None)


def start_worker():
    if pid := os.fork():
        return pid
    try:
        if words := os.read(0, 4096).decode().split():
            Holder(*words).run()
    finally:
        if sys.exception():
            record("-", f"crash {' '.join(traceback.format_exc().split())}")
        os._exit(END_OF_INPUT)


def serve():
    workers, status = set(), 0
    while os.waitstatus_to_exitcode(status) != END_OF_INPUT:
        while len(workers) < WORKERS:
            workers.add(start_worker())
        pid, status = os.wait()
        workers.discard(pid)
    for pid in workers:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)


resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1})
client = latchd.Client(call_timeout=120)
if sys.argv[1] != "prefork" and libc.prctl(PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1)):
    sys.exit("cannot become a subreaper")
if sys.argv[1] == "init" and (master := os.fork()):
    while os.wait()[0] != master:
        pass
else:
    serve()
