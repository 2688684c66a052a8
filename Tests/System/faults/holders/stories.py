"""The scene `mix`: jobs, services and operators meet at many latches at once. questions.py judges their records.

A story is a generator. It yields what it waits for, and predicts no result.
"""
import contextlib
import itertools
import json
import os
import random
import subprocess
import tempfile
import time

import latchd

from .questions import PROBES

ENDLESS = 10**9
AT_ONCE = 16
# No stall ends a grant with this TTL, and no drain of this time runs out.
TTL, AMPLE = 120_000, 600_000
SLOW, STUBBORN = ["yields", "linger=3000"], ["listens", "drops", "linger=200"]
ACTS = ("evict", "hand_over", "drain", "forced_drain", "called_off_drain", "preemptor", "leaving_preemptor",
        "missing_command", "failing_jobs", "death", "interval")
# The first holder has the temper that makes its act hard, and often such a mode.
HARD_TEMPERS = {"evict": STUBBORN, "forced_drain": STUBBORN, "preemptor": STUBBORN, "hand_over": SLOW,
                "called_off_drain": SLOW, "leaving_preemptor": SLOW}
HARD_MODES = {"hand_over": ["priority=2", "preempt=300"], "preemptor": []}


def until(what, check):
    while not (found := check()):
        yield what
    return found


def names(state):
    return [*state.waiting, *(holder.name for holder in state.holders)]


class Story:
    """One latch. Its first holder has the given kind, and meets the given act. The dice choose the rest."""

    def __init__(self, round, dice, latch):
        self.round, self.dice, self.latch, self.side = round, dice, latch, f"{latch}-side"
        # The verb and the options of each job.
        self.cast, self.slots, self.looked = {}, 1, 0

    def play(self, act, kind, is_service):
        """Returns whether the first act has had its effect."""
        dice = self.dice
        if act in ("death", "interval"):
            is_met = yield from getattr(self, act)(kind, is_service)
        else:
            self.slots = dice.choice([1, 1, 1, 1, 2])
            # Readers and groups take no part in a hand-over.
            mode = self.mode(is_service, is_alone=act in ("hand_over", "called_off_drain"))
            mode = dice.choice([mode, HARD_MODES.get(act, mode)])
            first = self.join(kind, is_service, *mode, *HARD_TEMPERS.get(act) or self.temper())
            begin = yield from self.holder()
            for _ in range(self.slots - 1):
                yield from self.listed(self.join(None, True, *self.temper()))
            is_met = (yield from getattr(self, act)(begin)) and begin.job == first
        for _ in range(dice.randint(0, 2)):
            is_service = dice.random() < 0.5
            self.join(None, is_service, *self.mode(is_service), *self.temper())
            yield from getattr(self, dice.choice(ACTS[:-2]))((yield from self.holder()))
        yield from self.wind_up()
        return is_met

    # The cast

    def mode(self, is_service, is_alone=False):
        modes = [[], [], ["priority=-1"], ["priority=1"], ["priority=2", "preempt=300"], ["priority=2", f"preempt={AMPLE}"]]
        if self.slots == 1 and not is_alone:
            modes += [["shared"]] + [[f"also={self.side}"]] * (not is_service)
        return self.dice.choice(modes) + ["no-preempt"] * (self.dice.random() < 0.2)

    def temper(self):
        return self.dice.choice([["yields"], ["yields", "linger=1000"], STUBBORN])

    def join(self, kind, is_service, *options, steps=ENDLESS, latch=None, worker=None, ttl=TTL):
        worker = worker or self.dice.choice([one for one in self.round.workers if kind in (None, one.kind)])
        verb = "elect" if is_service else self.dice.choice(["take", "lock"])
        is_threaded = self.dice.random() < 0.3 and "yields" in options
        own = {"run": ["grace=500"], "asyncio": ["threaded"] * is_threaded}.get(worker.kind, [])
        options = [f"slots={self.slots}", f"steps={steps}", *own, *options]
        job = self.round.hire(worker, "take", latch or self.latch, "story", verb, *options)
        worker.tell(verb, job, latch or self.latch, str(ttl), *options)
        if not latch:
            self.cast[job] = {verb, *options}
        return job

    def visitor(self, *options):
        """A waiter that can be cancelled. A thread needs an election for that."""
        kind = self.dice.choice(self.round.kinds)
        return self.join(kind, kind == "threads" or self.dice.random() < 0.5, "yields", *options)

    def present(self, word):
        return [job for job, words in self.cast.items() if word in words and not self.has(job, "cancel", "done")]

    # What the driver sees

    def has(self, job, *words):
        return not self.round.seen[job].isdisjoint(words)

    def since(self, begin, *words):
        return [event for event in self.round.terms[begin.job][begin.time] if event.word in words]

    def newest(self, job):
        terms = self.round.terms[job]
        return terms[max(terms)][0] if terms else None

    def is_over(self, begin):
        """A killed command records no end."""
        is_killed = any(not os.path.exists(f"/proc/{event.rest[0]}") for event in self.since(begin, "pid"))
        return is_killed or self.since(begin, "end", "done") or begin != self.newest(begin.job)

    def is_told(self, begin):
        return bool(self.since(begin, "draining", "lost"))

    def state(self, latch=None):
        """None if the last question was a moment ago, or if the cluster does not answer."""
        if time.monotonic() > self.looked + 0.3:
            self.looked = time.monotonic()
            with contextlib.suppress(latchd.Unavailable):
                return self.round.client.get(latch or self.latch)

    def listed(self, job):
        def is_there():
            state = self.state()
            return state and job in names(state)

        yield from until(f"the place of {job}", lambda: self.has(job, "begin", "done") or is_there())

    def working(self, jobs):
        return [begin for job in jobs if (begin := self.newest(job)) and not self.is_over(begin)]

    def holder(self):
        """Returns the `begin` of endless work that goes on."""
        while not (begins := self.working(self.present(f"steps={ENDLESS}"))):
            if not self.present(f"steps={ENDLESS}"):
                self.join(None, True, *self.temper())
            yield f"a holder of {self.latch}"
        return self.dice.choice(begins)

    def work_on(self, begin, is_enough=bool):
        """Lets a holder make 20 more steps."""
        def steps():
            return len(self.since(begin, "step", "work", "late"))

        goal = steps() + 20
        yield from until(f"steps of {begin.job}", lambda: is_enough() or self.is_over(begin) or steps() >= goal)

    def probing(self, job, check):
        """Waits for something that is due. If it is late, the job's worker shows with other latches that it can act."""
        late = time.monotonic() + 4
        yield from until(f"what is due for {job}", lambda: check() or time.monotonic() > late)
        count = 0
        while not check() and count <= PROBES:
            probe = self.join(None, False, steps=20, latch=f"probe-{job}", worker=self.round.jobs[job])
            yield from until(f"the end of {probe}", lambda probe=probe: self.has(probe, "done"))
            count += self.has(probe, "end")

    def outlast(self, begin):
        """Waits for the end of lost work. The story goes on without a job that has shown a fault."""
        yield from self.probing(begin.job, lambda: self.is_over(begin))
        if not self.is_over(begin):
            self.round.cancel(begin.job)

    @contextlib.contextmanager
    def latchctl(self, *words):
        nodes = self.round.nodes
        with tempfile.TemporaryFile("w+") as output, subprocess.Popen(
                [f"{nodes.programs}/latchctl", *words, "--timeout=60s"], env=nodes.environment(),
                stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process:
            process.output = output
            try:
                yield process
            finally:
                process.kill()

    def answer(self, process):
        """Returns the output of a command that has succeeded. A refusal is an answer too."""
        yield from until(" ".join(process.args), lambda: process.poll() is not None)
        process.output.seek(0)
        text = " ".join(process.output.read().split())
        if process.returncode:
            self.round.record("-", f"{'refused' if process.returncode in (1, 4) else 'crash'} {self.latch} {text}")
        return "" if process.returncode else text

    def read(self, *words):
        """Asks again after an outage, which is recorded and says nothing about the latch."""
        while True:
            with self.latchctl(*words) as command:
                text = yield from self.answer(command)
            if command.returncode != 1:
                return text

    # Acts of an operator

    def operate(self, begin, successor=None, drain=0, leaver=None):
        """Evicts a holder, or hands its latch over. `leaver` is cancelled when the holder has its signal."""
        _, slot, token = begin.rest[:3]
        words = ["evict", self.latch, begin.job]
        if successor:
            yield from self.listed(successor)
            words = ["handover", self.latch, successor, *[f"--slot={slot}"] * (self.slots > 1)]
        self.round.record(begin.job, f"{'ask' if drain == AMPLE else 'force'} {self.latch} {token} {words[0]} {drain}")
        with self.latchctl(*words, f"--token={token}", "--yes", *[f"--drain={drain}ms"] * bool(drain)) as command:
            if leaver:
                yield from until(f"the signal of {begin.job}", lambda: self.is_told(begin) or command.poll() is not None)
                self.round.cancel(leaver)
            is_done = yield from self.answer(command)
        if is_done:
            self.round.record(begin.job, f"ousted {self.latch} {token}")
            yield from self.outlast(begin)
        return self.is_told(begin)

    def successor(self):
        return self.visitor() if self.dice.random() < 0.5 else None

    def evict(self, begin):
        return self.operate(begin)

    def hand_over(self, begin):
        return self.operate(begin, self.visitor())

    def drain(self, begin):
        return self.operate(begin, self.successor(), AMPLE, None if "yields" in self.cast[begin.job] else begin.job)

    def forced_drain(self, begin):
        return self.operate(begin, self.successor(), 300)

    def called_off_drain(self, begin):
        successor = self.visitor()
        is_told = yield from self.operate(begin, successor, 2000, successor)
        yield from self.finish(begin)
        return is_told

    def finish(self, begin):
        if self.is_told(begin) and "yields" in self.cast[begin.job]:
            yield from until(f"the end of {begin.job}", lambda: self.is_over(begin))

    # Acts of other programs

    def meet(self, begin, *jobs):
        for job in jobs:
            yield from self.listed(job)
        yield from self.work_on(begin)
        return True

    def preemptor(self, begin):
        return self.meet(begin, self.join(None, False, "priority=5", "preempt=300", steps=3))

    def leaving_preemptor(self, begin):
        job = self.visitor("priority=5", f"preempt={self.dice.choice([2000, AMPLE])}")
        yield from self.listed(job)
        yield from self.work_on(begin, lambda: self.is_told(begin))
        self.round.cancel(job)
        yield from self.finish(begin)
        return True

    def missing(self, *options):
        return [self.join("run", False, "missing", *options, steps=1)]

    def missing_command(self, begin):
        return self.meet(begin, *self.missing("priority=5", "preempt=300"))

    def failing_jobs(self, begin):
        return self.meet(begin, *(self.join(None, False, "fails", *self.mode(False), steps=1) for _ in range(3)))

    # Acts that need a new latch

    def death(self, kind, is_service):
        """The holder has a process of its own, and a TTL that a stall may exceed."""
        worker = self.round.employ(f"{kind}-{self.latch}")
        job = self.join(kind, is_service, "doomed", *self.mode(is_service), worker=worker, ttl=self.round.ttl_ms)
        yield from until(f"the work of {job}", lambda: self.has(job, "begin", "done"))
        yield from self.listed(self.join(None, True, *self.mode(True), *self.temper()))
        self.round.kill(worker)
        yield from until(f"the end of {job}", lambda: self.has(job, "done"))
        return self.has(job, "begin")

    def interval(self, kind, is_early):
        """A group and a missing command cannot work. Two hourly jobs come after them, or while the group waits."""
        blocker = self.join(None, False, latch=self.side)
        yield from until(f"the work of {blocker}", lambda: self.has(blocker, "begin", "done"))
        idle = self.missing("interval=3600000")
        idle.append(self.join(None, False, f"also={self.side}", "wait=1000", *self.dice.choice([[], ["shared"]]), steps=1))
        yield from self.listed(idle[-1]) if is_early else self.ended(idle)
        jobs = [self.join(kind, False, "interval=3600000", *self.dice.choice([[], ["fails"], ["priority=1"]]), steps=2)
                for _ in range(2)]
        yield from self.ended(idle + jobs)
        self.round.cancel(blocker)
        yield from self.ended([blocker])
        return any(self.has(job, "error") for job in jobs)

    # The end

    def ended(self, jobs):
        for job in jobs:
            yield from until(f"the end of {job}", lambda job=job: self.has(job, "done"))

    def history(self):
        """Records and returns the terms of the latch."""
        terms = json.loads((yield from self.read("history", self.latch, "--json")) or "{}").get("terms", [])
        for term in terms:
            causes = [term.get("ended", {}).get("cause", "open"), *(drain["kind"] for drain in term.get("drains", []))]
            causes += ["preemption" if term.get("preempted") else "drain"] * ("drain_end" in term)
            causes += ["crashed"] * term.get("crashed", False)
            self.round.record(term["holder"], f"told {self.latch} {term['fencing_token']} {' '.join(causes)}")
        return terms

    def wind_up(self):
        """Ends the endless jobs, lets each service work in turn, and records what the cluster tells."""
        def serving():
            return [begin.job for begin in self.working(self.present("elect"))
                    if not self.is_told(begin) or "yields" not in self.cast[begin.job]]

        for begin in self.working(self.cast):
            if self.since(begin, "cause"):
                yield from self.outlast(begin)
        self.round.cancel(*(job for job in self.present(f"steps={ENDLESS}") if "elect" not in self.cast[job]))
        while services := self.present("elect"):
            self.round.record(services[0], f"due {self.latch}")
            yield from self.probing(services[0], lambda: serving() or self.present("elect") != services)
            if self.present("elect") == services:
                self.round.cancel(*serving() or services)
        yield from self.ended(self.cast)
        yield from until(f"the release of {self.latch}", lambda: (state := self.state()) and not state.holders)
        terms = yield from self.history()
        if terms and not any(term.get("slot") for term in terms):
            text = yield from self.read("why", self.latch)
            self.round.record(terms[-1]["holder"], f"why {self.latch} {terms[-1]['fencing_token']} {text}")


class Deck:
    """Tells several stories at a time."""

    def __init__(self, round, deck):
        self.round, self.deck, self.waits, self.next_start = round, deck, {}, 0

    def has_room(self):
        """A further story begins only after a quick answer, so that the scene does not starve its own nodes."""
        began = time.monotonic()
        if len(self.waits) >= min(AT_ONCE, len(self.deck)) or began < self.next_start:
            return False
        with contextlib.suppress(latchd.Unavailable):
            self.round.client.get("story")
        took = time.monotonic() - began
        self.next_start = began + min(20 * took, 10) + 0.2
        return took < 0.05 or not self.waits

    def advance(self):
        for story in self.deck[:len(self.waits) + self.has_room()]:
            what, since = self.waits.setdefault(story, (None, 0))
            if not (new := next(story, None)):
                self.deck.remove(story)
                del self.waits[story]
            elif new != what:
                self.waits[story] = new, time.monotonic()
            elif time.monotonic() > since + self.round.patience:
                raise TimeoutError([what])

    def close(self):
        for story in self.deck:
            story.close()


class Mix(Deck):
    """Plays each act for a job and for a service of each kind of worker."""

    def __init__(self, round):
        cards = list(itertools.product(ACTS, round.kinds, (False, True)))
        cards = round.random.sample(cards, min(len(cards), round.form.stories))
        # The timing decides how many numbers a story draws, so each has its own generator.
        super().__init__(round, [self.tell(round, random.Random(round.random.random()), *card) for card in cards])
        round.wanted += [card[:2] for card in cards]

    @staticmethod
    def tell(round, dice, act, kind, is_service):
        """A fault or a refusal may keep the act from the holder. After five such stories the round proves too little."""
        for _ in range(5):
            if (yield from Story(round, dice, f"story{next(round.numbers)}").play(act, kind, is_service)):
                return round.record(kind, f"met {act}")
