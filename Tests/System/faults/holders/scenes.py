"""Gives the workers their jobs, and causes the faults."""
import contextlib
import itertools
import os
import random
import signal
import sys
import time
from collections import Counter, defaultdict
from pathlib import Path
from typing import NamedTuple

import latchd
from harness import PATIENCE
from workers.remnant import now

from .checker import BAIT, HARMLESS, RANKED, WITNESS, Event, longest_release
from .crashes import Crashes
from .stories import ENDLESS, Mix
from .workers import Runs, Worker

PYTHON = ("threads", "asyncio")
LIBRARIES = (*PYTHON, "go", "swift", "java")
KINDS = (*LIBRARIES, "run")
OWN_FAULTS = ("pause", "stop", "kill", "cancel", "close", "pipe", "handler", "fork", "burst", "preempt")
OUTER_FAULTS = ("node_kill", "node_restart", "node_stop", "quorum", "cut", "silence", "black_hole")
ONLY = {"handler": PYTHON, "close": LIBRARIES, "burst": LIBRARIES}
# These faults cost no latch with a long TTL.
MIXED_FAULTS = ("pause", "cut", "node_kill", "node_restart")


class Form(NamedTuple):
    is_short: bool = False
    ttl: float = 3
    # The calls of one worker's burst, the most stories of the scene mix, and the events of the long scene guard.
    burst: int = 2000
    stories: int = sys.maxsize
    events: int = 1000


class Round:
    """One cluster, and two workers of each kind. In each scene one of the two is a victim, and the other a rival."""

    kinds, patience = KINDS, 2 * PATIENCE

    def __init__(self, form, seed, nodes, commands, folder, stack):
        self.form, self.nodes, self.commands, self.ttl, self.ttl_ms = form, nodes, commands, form.ttl, int(form.ttl * 1000)
        # The longest pause between two jobs of the traffic.
        self.pause = 6 if form.is_short else 2
        # The timing decides how many numbers the traffic draws, so the faults have their own generator.
        self.random, self.dice = random.Random(seed), random.Random(-seed)
        path = Path(folder, "records.txt")
        self.records, self.reader = stack.enter_context(path.open("ab", buffering=0)), stack.enter_context(path.open())
        self.unread, self.events, self.seen, self.has_crash = "", [], defaultdict(set), False
        self.numbers, self.jobs, self.traffic, self.pids = itertools.count(1), {}, {}, {}
        # The records of each job, by the time of their term's beginning.
        self.terms = defaultdict(dict)
        # The pairs of a fault or an act and a kind of worker that the round must show.
        self.wanted = []
        # Whether all scenes so far have passed.
        self.is_sound = True
        self.folder, self.stack, self.staff, self.mix = folder, stack, [], None
        self.environment = dict(os.environ, SWIFT_BACKTRACE="enable=no")
        self.workers = [self.employ(f"{kind}-{team}") for kind, team in itertools.product(KINDS, "ab")]
        self.witness = self.employ("go-witness")
        self.client = stack.enter_context(latchd.Client(nodes.endpoints, tls=nodes.tls or ""))

    def employ(self, name):
        kind = name.partition("-")[0]
        make, command = Runs if kind == "run" else Worker, self.commands[kind]
        self.staff.append(make(name, command, self.nodes, self.environment, self.folder, self.records))
        self.stack.callback(self.staff[-1].close)
        return self.staff[-1]

    def kill(self, worker):
        worker.kill()
        for job, owner in self.jobs.items():
            if owner is worker and "done" not in self.seen[job]:
                self.record(job, "done")

    # Jobs and records

    def record(self, job, text, at=None):
        self.records.write(f"{at or now()} {job} {text}\n".encode())

    def hire(self, worker, verb, *words):
        """Names and records a new job."""
        job = f"{worker.name}.{next(self.numbers)}"
        self.jobs[job] = worker
        self.record(job, " ".join(map(str, (verb, *words))))
        return job

    def start(self, worker, verb, *words):
        worker.send(verb, job := self.hire(worker, verb, *words), *words)
        return job

    def take(self, worker, latch, steps, slots=1, how=None, dice=None, options=()):
        dice, is_group = dice or self.random, any(option.startswith("also=") for option in options)
        how = how or dice.choice(["elect"] * (not is_group) + (["latch"] if options else self.plain(worker)))
        manner = dice.choice(["checks", "listens"])
        return self.start(worker, "take", latch, slots, self.ttl_ms, how, steps, manner, *options)

    def errands(self, worker):
        """The latches of the traffic, each with its slots and options."""
        plain = [("one", 1, []), ("three", 3, [])]
        reading_group = [("book", 1, ["shared", "also=one"])] * (worker.kind != "run")
        return plain * 3 + reading_group + [
            ("book", 1, []), ("book", 1, ["shared"]), ("book", 1, ["shared"]), ("book", 1, ["also=one"]),
            ("one", 1, ["also=book"]), (RANKED, 1, ["priority=-1"]), (RANKED, 1, ["priority=1", "preempt=100"])]

    def plain(self, worker):
        return ["latch", "lock"] if worker.kind in (*PYTHON, "swift", "java") else ["latch"]

    def cancel(self, *jobs):
        for job in jobs:
            if not self.seen[job] & {"cancel", "done"}:
                self.seen[job].add("cancel")
                self.record(job, "cancel")
                self.jobs[job].send("cancel", job)

    def read(self):
        for worker in self.staff:
            for job, text in worker.poll():
                self.record(job, text)
        *lines, self.unread = (self.unread + self.reader.read()).split("\n")
        for event in map(Event.parse, lines):
            self.events.append(event)
            self.seen[event.job].add(event.word)
            terms = self.terms[event.job]
            if event.word == "begin" or terms:
                terms.setdefault(event.time if event.word == "begin" else max(terms), []).append(event)
            self.has_crash |= event.word == "crash"
            if event.word == "pid":
                self.pids[event.job] = int(event.rest[0])
            if event.word == "done" and event.rest not in ([], ["0"]):
                self.seen[event.job].add("success")

    def drive_traffic(self):
        """Workers take turns at a few latches, and some of their jobs are cancelled."""
        at, dice = time.monotonic(), self.dice
        for (worker, lane), (job, due) in self.traffic.items():
            if job and "done" in self.seen[job]:
                self.traffic[worker, lane] = None, at + dice.uniform(0, self.pause * (2 if worker.kind == "run" else 1))
            elif job and due < at:
                self.cancel(job)
            elif due < at:
                latch, slots, options = dice.choice(self.errands(worker))
                job = self.take(worker, latch, dice.randint(1, 3), slots, dice=dice, options=options)
                self.traffic[worker, lane] = job, at + dice.choice([0, dice.random(), self.patience])

    def wait(self, missing):
        """Goes on until `missing` names nothing."""
        end = time.monotonic() + self.patience
        while self.read() or (what := missing()):
            if time.monotonic() > end or self.has_crash:
                raise TimeoutError(what)
            self.mix.advance() if self.mix else self.drive_traffic()
            time.sleep(0.05 if self.form.is_short or self.mix else 0.02)

    def expect(self, words, jobs):
        """Waits until each job has recorded one of the words."""
        jobs, words = list(jobs), set(words.split(" or "))
        self.wait(lambda: [f"{'/'.join(sorted(words))} of {job}" for job in jobs if not self.seen[job] & words])

    def last(self, ttls):
        """Lets the present faults last. It is their duration, and no wait for an effect."""
        end = self.newest_fault + ttls * self.ttl
        self.wait(lambda: time.monotonic() < end)

    def participants(self):
        # The callers poll, and the list is long.
        time.sleep(0.2)
        return [(latch, name) for latch, names in self.nodes.queues().items() for name in names]

    def probe(self, workers):
        self.expect("done", [self.take(worker, f"probe-{worker.name}", 2) for worker in workers])

    # A scene

    def play(self, faults):
        self.record("-", f"scene {' '.join(faults)}")
        self.choose_victims()
        if faults == ["mix"]:
            return self.play_stories(Mix(self), MIXED_FAULTS, self.ttl)
        if faults == ["guard"]:
            # The history knows crashes from cluster version 5 on.
            self.wait(lambda: (self.nodes.metric(1, "latchd_level") or 0) < 5 and ["cluster version 5"])
            return self.play_stories(Crashes(self), () if self.form.is_short else ("node_kill",), 5 * self.ttl)
        self.wanted += [(fault, kind) for fault in faults for kind in ONLY.get(fault, KINDS)]
        others = [worker for worker in self.workers if worker not in self.victims]
        self.watch = self.start(self.witness, "take", WITNESS, 1, self.ttl_ms // 2, "elect", ENDLESS, "checks")
        self.expect("begin", [self.watch])
        latches = {}
        for victim in self.victims:
            hows = ["elect", self.random.choice(self.plain(victim))]
            for how in [self.random.choice(hows)] if victim.kind == "run" else hows:
                latch = f"{victim.name}-{how}"
                latches[self.take(victim, latch, ENDLESS, how=how)] = latch
        self.held = latches
        self.expect("begin", latches)
        self.rivals = {job: self.take(self.random.choice(others), latch, 2) for job, latch in latches.items()}
        absent = dict(self.rivals)

        def unlisted():
            counts = Counter(latch for latch, _ in self.participants())
            for job, rival in list(absent.items()):
                if counts[latches[job]] == 2 or "begin" in self.seen[rival]:
                    del absent[job]
            return [f"the place of {rival}" for rival in absent.values()]

        self.wait(unlisted)
        # With two lanes, two jobs of a Python worker may share a lock.
        self.traffic = {(one, lane): (None, 0) for one in self.workers for lane in range(1 + (one.kind in PYTHON))}
        with contextlib.ExitStack() as undoing:
            for fault in faults:
                hit = [victim for victim in self.victims if victim.kind in ONLY.get(fault, KINDS)]
                undoing.enter_context(self.cause(fault, hit))
        self.calm_down()

    def choose_victims(self):
        self.victims = [self.random.choice(self.workers[at:at + 2]) for at in range(0, len(self.workers), 2)]

    def play_stories(self, deck, faults, pause):
        """One fault follows another until all stories are told."""
        with contextlib.closing(deck) as self.mix:
            # The number of these faults depends on the timing, and must not change the later scenes.
            state = self.random.getstate()
            while self.mix.deck:
                if faults:
                    self.choose_victims()
                    self.record("-", f"fault {(fault := self.random.choice(faults))}")
                    with self.cause(fault, self.victims):
                        pass
                end = time.monotonic() + min(pause, self.patience / 2)
                self.wait(lambda end=end: self.mix.deck and time.monotonic() < end and ["the next fault"])
        self.random.setstate(state)
        self.mix, self.rivals = None, {}
        self.calm_down()

    @contextlib.contextmanager
    def cause(self, fault, victims):
        """A fault is a generator that begins the fault, yields, awaits the effect, and undoes the fault."""
        steps = getattr(self, fault + "_fault")(victims)
        next(steps)
        self.newest_fault = time.monotonic()
        yield
        if fault in HARMLESS:
            self.last(1.2)
        next(steps, None)
        for victim in victims:
            self.record(victim.name, f"met {fault}")

    def calm_down(self):
        """Ends all jobs, and asks the cluster until it lists none of them."""
        self.traffic, jobs = {}, list(self.jobs)
        # A lease without work would end, and take a forgotten participant with it.
        programs = [one for one in self.workers if one.kind in LIBRARIES]
        anchors = [self.take(one, f"anchor-{one.name}", ENDLESS, how="latch") for one in programs]
        self.cancel(*(job for job in jobs if job not in self.rivals.values()))
        self.expect("done", jobs)
        self.record("-", "calm")
        end = now() + longest_release(self.ttl * 1e9)
        while True:
            at = now()
            left = [(latch, job) for latch, job in self.participants() if job not in anchors]
            for latch, job in left[:10]:
                self.record(job, f"listed {latch}", at)
            if not left:
                break
            if at > end:
                raise TimeoutError(["empty latches"])
        self.cancel(*anchors)
        self.expect("done", anchors)
        self.jobs.clear()
        for victim in self.victims:
            victim.relay.remember()

    def held_by(self, victims):
        return [job for job in self.held if self.jobs[job] in victims]

    # Faults of a worker's process

    def pause_fault(self, victims):
        with self.stopped(victims):
            self.newest_fault = time.monotonic()
            self.last(self.random.uniform(0.1, 0.4 if self.form.is_short else 1))
        yield

    def stop_fault(self, victims):
        with self.stopped(victims):
            yield
            self.expect("begin or done", self.rivals.values())
        self.probe(victim for victim in victims if victim.kind != "run")
        self.expect("lost or done", self.held)

    @contextlib.contextmanager
    def stopped(self, victims):
        for victim in victims:
            self.record(victim.name, "stop")
            victim.signal(signal.SIGSTOP)
        yield
        for victim in victims:
            victim.signal(signal.SIGCONT)
            self.record(victim.name, "continue")

    def kill_fault(self, victims):
        for victim in victims:
            self.kill(victim)
        yield
        self.expect("begin or done", self.rivals.values())

    def cancel_fault(self, victims):
        """Cancels jobs in a queue, near their grant, and at their work."""
        for job, latch in self.held.items():
            for name in (latch, f"free-{job}", f"free-{job}"):
                new = self.take(self.jobs[job], name, 2)
                time.sleep(self.random.expovariate(10 if self.jobs[job].kind == "run" else 100))
                self.cancel(new)
        self.cancel(*self.held)
        yield

    def close_fault(self, victims):
        self.expect("done", [self.start(victim, "close") for victim in victims])
        self.expect("end", self.held_by(victims))
        yield

    def preempt_fault(self, victims):
        """Rivals of higher priority ask for the held latches. Each victim also reads, and takes a group."""
        options = ["priority=1", f"preempt={self.ttl_ms // 2}"]
        # A thread's `latch` gives up before the drain is over, so it might never get the latch.
        rivals = {latch: self.jobs[self.rivals[job]] for job, latch in self.held.items()}
        preemptors = [self.take(rival, latch, 2, how="elect" if rival.kind == "threads" else None, options=options)
                      for latch, rival in rivals.items()]
        others = [self.take(victim, "book", 2, options=[option]) for victim in victims for option in ("shared", "also=one")]
        self.expect("draining or lost or done", self.held)
        self.expect("begin or done", others)
        yield
        self.expect("begin or done", preemptors)

    def provoke_log(self, victims, fault):
        if not victims:
            return
        for victim in (one for one in victims if one.kind in PYTHON):
            # An observer logs each outage.
            victim.send("observe", f"{victim.name}.{next(self.numbers)}", BAIT)
        baits = [self.take(victim, f"{BAIT}-{fault}", ENDLESS, len(KINDS), how="latch") for victim in victims]
        self.expect("begin", baits)
        self.nodes.latchctl("delete", f"{BAIT}-{fault}", "--force", "--yes")
        self.expect("lost or done", baits)

    def pipe_fault(self, victims):
        for victim in victims:
            victim.fill_pipe()
        self.provoke_log(victims, "pipe")
        yield
        for victim in victims:
            victim.is_read = True

    def handler_fault(self, victims):
        self.expect("done", [self.start(victim, "handler", "blocks") for victim in victims])
        self.provoke_log(victims, "handler")
        yield
        self.expect("done", [self.start(victim, "handler", "works") for victim in victims])

    def fork_fault(self, victims):
        forks = [self.start(victim, "fork", self.ttl_ms) for victim in victims if victim.kind != "run"]
        runs = self.held_by([victim for victim in victims if victim.kind == "run"])
        for job in runs:
            self.jobs[job].send("fork", job)
        yield
        self.expect("success", forks)
        self.expect("child or lost or done", runs)

    def burst_fault(self, victims):
        calls = self.form.burst
        latches = self.random.choice([calls, calls // 10 + 1])
        bursts = {}

        def unfinished():
            # An outage may fail all calls of a burst, which then begins again.
            for victim in victims:
                if victim not in bursts or self.seen[bursts[victim]] == {"burst", "done"}:
                    bursts[victim] = self.start(victim, "burst", calls, latches, self.ttl_ms)
            return [f"success of {job}" for job in bursts.values() if "success" not in self.seen[job]]

        unfinished()
        yield
        self.wait(unfinished)

    # Faults of connections and nodes

    def cut_fault(self, victims):
        """Answers are lost, and new connections end at once."""
        for victim in victims:
            victim.relay.answers.clear()
        yield
        self.last(0.1)
        for victim in victims:
            victim.relay.cut()
        self.last(0.5)
        for victim in victims:
            victim.relay.heal()

    def silence_fault(self, victims):
        for victim in victims:
            victim.relay.requests.clear()
            victim.relay.answers.clear()
        yield
        self.expect("begin or done", self.rivals.values())
        for victim in victims:
            victim.relay.heal()

    def black_hole_fault(self, victims):
        """The present connections stay silent until the scene is over, but new ones work."""
        for victim in victims:
            victim.relay.forget()
        yield

    def without_nodes(self, count, end, resume):
        """Takes nodes away until the others serve again, or until no grant can be left."""
        order = self.random.sample(self.nodes.ids, 3)
        if self.random.random() < 0.7:
            leader = self.nodes.leader()
            order.sort(key=lambda node: node != leader)
        for node in order[:count]:
            end(node)
        yield
        if count == 1:
            self.probe([self.witness])
        else:
            self.expect("lost", [self.watch])
            self.last(1.1)
        for node in order[:count]:
            resume(node)
        self.wait(lambda: [f"node {node}" for node in order if not self.nodes.is_ready(node)])

    def node_kill_fault(self, _):
        return self.without_nodes(1, self.nodes.kill, self.nodes.start)

    def node_restart_fault(self, _):
        return self.without_nodes(1, lambda node: self.nodes.stop(node, self.patience), self.nodes.start)

    def node_stop_fault(self, _):
        return self.without_nodes(1, self.nodes.freeze, self.nodes.thaw)

    def quorum_fault(self, _):
        ways = [(self.nodes.kill, self.nodes.start), (self.nodes.freeze, self.nodes.thaw)]
        return self.without_nodes(self.random.choice([2, 3]), *self.random.choice(ways))
