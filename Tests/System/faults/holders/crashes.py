"""The scene `guard`: guarded holders crash, or only seem to. proofs.py judges their records."""
import contextlib
import os
import random
import re
import select
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

from harness.team import WORKERS

from .stories import ENDLESS, Deck, Story, names, until

# It outlasts the driver's patience, so no takeover that the driver sees is due to it.
TTL = 300_000
# The forms of prefork.py.
SERVERS = ("prefork", "reaper", "init")
ORPHANS = ("fork", "setsid", "spawn", "double_fork", "fork_chain")
DISGUISES = ("exec", "thread_exec", "close_all", "main_exit")
FROM_OUTSIDE = ("crash", "stop", "waiter", "stopped_guard", "killed_guard")
ACTS = {"prefork": (*ORPHANS, *DISGUISES, "release", "child_crash", "expiry", *FROM_OUTSIDE),
        "reaper": (*ORPHANS, "crash"), "init": (*ORPHANS, "crash"), "run": ("killed_run", "killed_run_with_child")}
SHORT = [*((act, "prefork") for act in ("crash", "double_fork", "exec", "close_all", "main_exit", "stop", "waiter")),
         ("fork", "reaper"), ("killed_run_with_child", "run")]
# A guard that exits gives its report up if the cluster is slow. It has tried for at least so many seconds.
SHORTEST_TRY = 2


def cards_of(round):
    """Pairs of an act and a kind of program. Each comes once, and the cheap ones are the most of the rest."""
    if round.form.is_short:
        return SHORT
    cards = [(act, kind) for kind in (*SERVERS, *round.kinds) for act in ACTS.get(kind, FROM_OUTSIDE)]
    weights = [1 if kind not in ACTS or act in ("expiry", "killed_guard") else 4 if kind in ("reaper", "init") else
               30 if act == "crash" else 10 for act, kind in cards]
    count, dice = round.form.events, round.random
    return (dice.sample(cards, len(cards)) + dice.choices(cards, weights, k=count))[:count]


def is_readable(descriptor):
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return bool(poll.poll(0))


class Process:
    """Fork chains use up the pids quickly, so signals go through a pidfd."""

    def __init__(self, pid, stack):
        self.descriptor = os.pidfd_open(pid)
        stack.callback(os.close, self.descriptor)
        stack.callback(self.signal, signal.SIGKILL)

    def signal(self, number):
        with contextlib.suppress(ProcessLookupError):
            signal.pidfd_send_signal(self.descriptor, number)

    def has_ended(self):
        return is_readable(self.descriptor)


class Host:
    """One `latchctl guard` with its program, or one `latchctl run`."""

    def __init__(self, round, kind):
        self.round, self.kind, self.name, self.process = round, kind, f"{kind}-{next(round.numbers)}", None
        self.pid_file, self.socket = Path(round.nodes.folder, f"{self.name}.pid"), None

    def start(self, *words):
        nodes = self.round.nodes
        self.input, other = socket.socketpair(type=socket.SOCK_SEQPACKET if self.kind in SERVERS else socket.SOCK_STREAM)
        own = {"LATCHCTL_ENDPOINTS": nodes.endpoints, "LATCHCTL_TLS": nodes.tls or ""}
        with other, open(f"{self.round.folder}/{self.name}.log", "ab") as log:
            self.process = subprocess.Popen(
                [f"{nodes.programs}/latchctl", *words], stdin=other, stdout=self.round.records, stderr=log,
                env=self.round.environment | own, start_new_session=True)

    def take(self, latch, role, deed="crash", ending="exit", ttl=TTL):
        """Returns a new job, which works without end."""
        job = f"{self.name}.{next(self.round.numbers)}"
        self.round.record(job, f"take {latch} guarded {role} {ending}")
        if self.kind == "run":
            # The command outlasts SIGTERM, so an early release shows as an overlap.
            self.start("run", latch, f"--ttl={ttl}ms", f"--participant={job}", "--kill-grace=300ms", "--",
                       sys.executable, "-IS", f"{WORKERS}/command.py", job, f"steps={ENDLESS}", "listens")
        elif self.kind in SERVERS:
            if not self.process:
                self.start("guard", "--", sys.executable, f"{WORKERS}/prefork.py", self.kind)
            self.input.send(f"{job} {latch} {ttl} {deed} {ending} {self.round.nodes.folder}/{latch}".encode())
        else:
            worker = self.round.commands[self.kind]
            self.start("guard", "--", "sh", "-c", 'echo $$ > "$0" && exec "$@"', self.pid_file, *worker)
            # With `again`, a thread stays in the queue only in a lock.
            verb = "lock" if self.kind == "threads" else "take"
            self.input.send(f"{verb} {job} {latch} {ttl} again steps={ENDLESS}\n".encode())
        return job

    def pid(self, job):
        return self.round.pids[job] if self.kind in ACTS else int(self.pid_file.read_text())

    def has_ended(self):
        return self.process.poll() is not None

    def close(self):
        if self.process:
            self.input.close()
            self.process.kill()
            self.process.wait()
        # A killed guard leaves its socket behind.
        if self.socket:
            Path(self.socket).unlink(missing_ok=True)


class Crash(Story):
    """One event. A guarded job holds a new latch, and an heir waits for it."""

    def __init__(self, host, dice, stack):
        super().__init__(host.round, dice, f"guarded{next(host.round.numbers)}")
        self.host, self.stack, self.ending = host, stack, dice.choice(["kill", "segv", "exit"])
        self.is_judged = True

    def meet_act(self, act):
        """Returns whether the event could be judged."""
        if act == "waiter":
            yield from self.waiter()
            return self.is_judged
        deed = act if act in (*ORPHANS, *DISGUISES, "release", "child_crash") else "crash"
        yield from self.hold(act, deed)
        is_sibling = self.host.kind in SERVERS and self.dice.random() < 0.3
        self.heir = self.host.take(self.latch, "heir", "release") if is_sibling else self.outsider(steps=1)
        yield from self.listed(self.heir)
        yield from self.remnant(act) if act in ORPHANS + DISGUISES else getattr(self, act)()
        yield from self.recorded(self.heir, "begin")
        yield from self.dismiss(self.heir) if is_sibling else self.ended([self.heir])
        yield from self.history()
        return self.is_judged

    def outsider(self, **options):
        """A job without a guard, which outlasts an outage."""
        workers = [one for one in self.round.workers if one.kind != "run"]
        return self.join(None, False, "again", worker=self.dice.choice(workers), **options)

    def recorded(self, job, word):
        return until(f"{word} of {job} at {self.latch}", lambda: self.has(job, word))

    def hold(self, role, deed):
        self.job = self.host.take(self.latch, role, deed, self.ending, self.round.ttl_ms if role == "expiry" else TTL)
        yield from until(f"the work of {self.job}", lambda: self.has(self.job, "step", "lost") or self.host.has_ended())
        if self.host.has_ended():
            raise TimeoutError([f"the work of {self.job}: latchctl has exited with {self.host.process.returncode}"])
        self.holder_process = yield from self.registered(self.job)

    def registered(self, job):
        """Returns the process of a job with a lease, once its guard knows it. An earlier crash would take the TTL.

        The guard serves its callers in order, so it has read the job's line when it refuses that of the driver.
        """
        if self.host.kind in ACTS:
            yield from self.recorded(job, "pid")
        process = Process(pid := self.host.pid(job), self.stack)
        if self.host.kind != "run":
            self.host.socket = re.search(rb"LATCHD_GUARD=([^\0]+)", Path(f"/proc/{pid}/environ").read_bytes())[1].decode()
            with socket.socket(socket.AF_UNIX) as guard:
                guard.connect(self.host.socket)
                guard.send(f"{os.getpid()} outsider\n".encode())
                yield from until(f"an answer of the guard of {job}", lambda: is_readable(guard))
                if not guard.recv(4096).startswith(b"refused"):
                    self.round.record(job, "crash its guard has not refused a foreign process")
        return process

    def dismiss(self, job):
        """Lets a worker of the server release its latch."""
        process = Process(self.host.pid(job), self.stack)
        process.signal(signal.SIGUSR1)
        yield from until(f"the exit of {job}", process.has_ended)

    def tempt(self):
        """Gives a wrong guard its chance: the cluster serves a whole job meanwhile."""
        return self.ended([self.outsider(steps=6, latch=f"{self.latch}-probe")])

    def end_holder(self, number=None):
        self.round.record(self.job, "doom")
        self.doomed = time.monotonic()
        self.holder_process.signal(number or (signal.SIGUSR1 if self.host.kind in SERVERS else signal.SIGKILL))
        yield from until(f"the death of {self.job}", self.holder_process.has_ended)

    def evict_holder(self):
        """Saves the wait for the TTL. A guard may have been quicker."""
        with self.latchctl("evict", self.latch, self.job, "--force", "--yes") as command:
            yield from self.answer(command)

    def is_gone(self, latch=None):
        state = self.state(latch)
        return state and self.job not in names(state)

    def demand_takeover(self):
        if self.host.kind not in ACTS:
            yield from until(f"the exit of the guard of {self.job}", self.host.has_ended)
            if time.monotonic() > self.doomed + SHORTEST_TRY:
                state = yield from until(f"the state of {self.latch}", self.state)
                if self.job in names(state):
                    self.is_judged = False
                    self.round.record(self.job, "excused")
                    return (yield from self.evict_holder())
        self.round.record(self.job, "proof")

    # The acts

    def crash(self):
        yield from self.end_holder()
        yield from self.demand_takeover()

    def release(self):
        """The holder crashes after its release."""
        return self.dismiss(self.job)

    def child_crash(self):
        self.holder_process.signal(signal.SIGUSR1)
        (yield from self.registered(f"{self.job}.child")).signal(signal.SIGUSR1)
        yield from until(f"the end of the lease of the child of {self.job}", lambda: self.is_gone(self.side))
        yield from self.tempt()
        yield from self.crash()

    def remnant(self, act):
        file = Path(self.round.nodes.folder, self.latch)
        file.touch()
        self.holder_process.signal(signal.SIGUSR1)
        yield from self.recorded(self.job, "remnant")
        if act in ORPHANS:
            yield from until(f"the death of {self.job}", self.holder_process.has_ended)
        yield from self.tempt()
        self.round.record(self.job, "doom")
        file.unlink()
        yield from self.demand_takeover()

    def stop(self):
        self.holder_process.signal(signal.SIGSTOP)
        yield from self.tempt()
        if self.dice.random() < 0.5:
            self.holder_process.signal(signal.SIGCONT)
            yield from self.tempt()
        yield from self.end_holder(signal.SIGKILL)
        yield from self.demand_takeover()

    def expiry(self):
        """The holder is stopped for longer than its TTL. That is no crash."""
        self.holder_process.signal(signal.SIGSTOP)
        yield from self.recorded(self.heir, "begin")
        self.holder_process.signal(signal.SIGCONT)
        yield from self.recorded(self.job, "lost")

    def waiter(self):
        holder = self.outsider()
        yield from self.recorded(holder, "begin")
        self.job = self.host.take(self.latch, "waiter")
        yield from self.listed(self.job)
        self.holder_process = yield from self.registered(self.job)
        yield from self.end_holder(signal.SIGKILL)
        yield from self.demand_takeover()
        yield from until(f"a queue without {self.job}", self.is_gone)
        self.round.cancel(holder)
        yield from self.ended([holder])
        yield from self.history()

    def work_without_guard(self):
        yield from self.tempt()
        if self.host.kind in SERVERS:
            job = self.host.take(self.side, "newcomer", "release")
            yield from self.recorded(job, "begin")
            yield from self.dismiss(job)

    def stopped_guard(self):
        self.host.process.send_signal(signal.SIGSTOP)
        yield from self.work_without_guard()
        yield from self.end_holder()
        self.doomed = time.monotonic()
        self.host.process.send_signal(signal.SIGCONT)
        yield from self.demand_takeover()

    def killed_guard(self):
        self.host.process.kill()
        self.host.process.wait()
        yield from self.work_without_guard()
        if self.holder_process.has_ended():
            self.round.record(self.job, "crash it has ended with its guard")
        yield from self.end_holder()
        yield from self.evict_holder()

    def killed_run(self):
        self.round.record(self.job, "doom")
        self.host.process.kill()
        self.host.process.wait()
        yield from until(f"the death of {self.job}", self.holder_process.has_ended)
        yield from self.demand_takeover()

    def killed_run_with_child(self):
        self.holder_process.signal(signal.SIGUSR1)
        yield from self.recorded(self.job, "child")
        yield from self.killed_run()


class Crashes(Deck):
    """Plays the events in lanes. A guard meets one at a time, because some of them stop or kill it."""

    def __init__(self, round):
        cards, lanes = cards_of(round), {}
        for number, (act, kind) in enumerate(cards):
            lane = kind, number % (2 if round.form.is_short else 8) if kind == "prefork" else 0
            lanes.setdefault(lane, []).append((act, random.Random(round.random.random())))
        longest_first = sorted(lanes.items(), key=lambda lane: -len(lane[1]))
        super().__init__(round, [self.lane(round, kind, events) for (kind, _), events in longest_first])

    @staticmethod
    def lane(round, kind, events):
        """A server stays as long as its guard. One of its workers holds a latch through all events."""
        repetitions = 0
        while events:
            with contextlib.closing(Host(round, kind)) as host, contextlib.ExitStack() as stack:
                if resident := kind in SERVERS and Crash(host, random.Random(0), stack):
                    yield from resident.hold("resident", "release")
                while events:
                    act, dice = events[0]
                    with contextlib.ExitStack() as processes:
                        is_judged = yield from Crash(host, dice, processes).meet_act(act)
                    if is_judged:
                        round.record(kind, f"judged {events.pop(0)[0]}")
                    elif (repetitions := repetitions + 1) > 5:
                        raise TimeoutError([f"a report of the guard of {kind} before its exit"])
                    if not resident or act == "killed_guard":
                        break
                if resident:
                    yield from resident.dismiss(resident.job)
                    yield from resident.history()
                host.input.close()
                yield from until(f"the exit of {host.name}", host.has_ended)
