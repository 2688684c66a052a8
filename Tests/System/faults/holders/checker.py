"""Judges the records of one round.

../../workers/README.md has the records of a worker. JOB is `KIND-TEAM.NUMBER`.

    of the driver               meaning
    take WORD…, cancel          comes before the command, and has its words
    stop, continue              comes before SIGSTOP, and after SIGCONT
    scene FAULT…, calm          the faults begin; they are undone, and all jobs are done
    met FAULT                   the fault has hit this worker while it had latches, and has had its effect
    listed LATCH                after TIME, the cluster still had this job in the latch
    timeout TEXT                the driver has waited in vain
"""
import math
from collections import defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

HARMLESS = {"fork", "burst", "pipe", "handler", "black_hole"}
# An operator deletes this latch, so no promise holds for it.
BAIT = "bait"
# The holder of this latch has no fault of its own, and half the TTL. Its loss shows an outage.
WITNESS = "witness"
# The traffic preempts the holders of this latch in every scene.
RANKED = "ranked"
OF_A_TERM = {"work", "step", "late", "lost", "cause", "draining", "end", "released"}


def longest_release(ttl):
    """A lease without renewals ends after its TTL and a new leader's grace. Only a living one lasts this long."""
    return 2 * ttl + 10e9


class Event(NamedTuple):
    time: int
    job: str
    word: str
    rest: list[str]

    @classmethod
    def parse(cls, line):
        time, job, word, *rest = line.split()
        return cls(int(time), job, word, rest)

    @property
    def worker(self):
        return self.job.partition(".")[0]

    @property
    def kind(self):
        return self.job.partition("-")[0]

    def __str__(self):
        return " ".join([str(self.time), self.job, self.word, *self.rest])


@dataclass
class Term:
    begin: Event
    # The latch was asked for after this event.
    asked: Event | None
    events: list[Event] = field(default_factory=list)
    is_shared: bool = False

    @property
    def token(self):
        return int(self.begin.rest[2])

    @property
    def slot(self):
        return self.begin.rest[1]

    def excludes(self, other):
        """Two terms of a latch exclude each other in one slot, and as a reader and a writer."""
        return self.slot == other.slot or self.is_shared != other.is_shared

    def only(self, *words):
        return [event for event in self.events if event.word in words]


class History:
    """Each rule yields its violations, each as the events that show it."""

    def __init__(self, events, ttl):
        self.ttl = ttl * 1e9
        self.words, self.terms, self.latches = defaultdict(list), [], defaultdict(list)
        asked, newest = {}, {}
        readers = {event.job for event in events if event.word == "take" and "shared" in event.rest}
        for event in sorted(events):
            self.words[event.word].append(event)
            if event.word == "begin":
                # The terms of a group share their events.
                newest[event.job] = []
                for at in range(0, 0 if event.rest[0].startswith(BAIT) else len(event.rest), 3):
                    begin = event._replace(rest=event.rest[at:at + 3])
                    self.terms.append(Term(begin, asked.get(event.job), newest[event.job], event.job in readers))
                    self.latches[begin.rest[0]].append(self.terms[-1])
            elif event.job in newest and event.word in OF_A_TERM:
                newest[event.job].append(event)
            if event.word in ("take", "end"):
                asked[event.job] = event
        self.cancelled = {event.job: event.time for event in reversed(self.words["cancel"])}
        self.pauses = [(stop, self.awake(stop)) for stop in self.words["stop"]]

    def next(self, word, after, job=None):
        """The time of the first such event after another one."""
        times = (event.time for event in self.words[word] if event.time > after.time and job in (None, event.job))
        return next(times, math.inf)

    def about(self, term, *words):
        """The driver's records that name the latch and the token of a term."""
        return [event for word in words for event in self.words[word]
                if event.job == term.begin.job and event.rest[:2] == term.begin.rest[::2]]

    def awake(self, stop):
        """The moment by which a stopped process has certainly run: it has asked for a latch, worked and released it."""
        continued = self.next("continue", stop, stop.job)
        later = [t for t in self.terms if t.begin.worker == stop.worker and t.asked and t.asked.time > continued]
        return min((event.time for term in later for event in term.only("released")), default=math.inf)

    def successions(self):
        """Each term, with the earliest beginning of a term that excludes it and has a larger token.

        No promise holds for a term that an operator may have ended by force before that.
        """
        for terms in self.latches.values():
            earliest = {}
            for term in sorted(terms, key=lambda term: -term.token):
                successor = min((other.begin for other in earliest.values() if term.excludes(other)), default=None)
                if successor and not any(force.time < successor.time for force in self.about(term, "force")):
                    yield term, successor
                kind = term.slot, term.is_shared
                earliest[kind] = min(term, earliest.get(kind, term), key=lambda one: one.begin.time)

    def late_steps(self):
        """a grant was valid after another term had begun"""
        for term, successor in self.successions():
            if late := [step for step in term.only("step") if step.time > successor.time]:
                yield term.begin, successor, late[0], late[-1]

    def overlaps(self):
        """work had no signal of its loss after another term had begun"""
        for term, successor in self.successions():
            pauses = [(stop.time, awake) for stop, awake in self.pauses if stop.worker == term.begin.worker]
            late = [work for work in term.only("work") if work.time > successor.time]
            if late := [work for work in late if not any(stop < work.time < awake for stop, awake in pauses)]:
                yield term.begin, successor, late[0], late[-1], *term.only("lost")

    def early_releases(self):
        """a latch was passed on under running work, before the deadline that its grant had promised"""
        for term, successor in self.successions():
            promises = [step for step in term.only("step") if int(step.rest[0]) > successor.time]
            if promises and (last := term.only("work", "step", "lost", "draining", "end")[-1]).time > successor.time:
                yield term.begin, promises[-1], *term.only("lost"), successor, last

    def tokens(self):
        """a token did not grow"""
        for terms in self.latches.values():
            for index, term in enumerate(terms):
                asked = term.asked.time if term.asked else 0
                for old in filter(term.excludes, terms[:index]):
                    if old.token == term.token or (old.token > term.token and old.begin.time < asked):
                        yield old.begin, term.begin

    def stuck_latches(self):
        """a participant stayed in its latch after its release"""
        for calm in self.words["calm"]:
            since, until = calm.time + longest_release(self.ttl), self.next("scene", calm)
            for listed in self.words["listed"]:
                if since < listed.time < until:
                    yield *[done for done in self.words["done"] if done.job == listed.job], calm, listed

    def needless_losses(self):
        """a burst, a fork, a blocked log or forgotten connections alone cost a latch"""
        outages = [lost.time for _, begin, lost in self.harmless_losses() if begin.rest[0] == WITNESS]
        witnesses = [term for term in self.terms if term.begin.rest[0] == WITNESS and term.only("step")]
        for scene, begin, lost in self.harmless_losses():
            is_witnessed = any(one.begin.time < lost.time < one.only("step")[-1].time for one in witnesses)
            if is_witnessed and not any(abs(time - lost.time) < self.ttl for time in outages):
                yield scene, begin, lost

    def needless_drains(self):
        """a holder was asked to drain, although no preemptor and no operator had come"""
        takes = [take for take in self.words["take"] if any(word.startswith("preempt=") for word in take.rest)]
        for term in self.terms:
            latches = {one.begin.rest[0] for one in self.terms if one.events is term.events} if term.only("draining") else ()
            for drain in term.only("draining"):
                askers = takes + [one for one in self.words["ask"] + self.words["force"] if one.job == drain.job]
                if not any(one.rest[0] in latches and one.time < drain.time for one in askers):
                    yield term.begin, drain

    def harmless_losses(self):
        """The losses in scenes whose faults must cost no latch."""
        for scene in (one for one in self.words["scene"] if HARMLESS.issuperset(one.rest)):
            calm = self.next("calm", scene)
            for term in (one for one in self.terms if one.begin.rest[0] != RANKED):
                end = min(calm, self.cancelled.get(term.begin.job, math.inf))
                yield from ((scene, term.begin, lost) for lost in term.only("lost") if scene.time < lost.time < end)

    def failures(self):
        """a worker failed, or the driver waited in vain"""
        yield from ((event,) for event in self.words["crash"] + self.words["timeout"])

    def gaps(self, wanted):
        """Names what the round has not shown. `wanted` has pairs of a fault and a kind of worker."""
        shown = {(met.rest[0], met.kind) for met in self.words["met"]}
        first = {term.begin.job: term.begin.time for term in reversed(self.terms)}
        for term in self.terms:
            if term.only("step") and term.only("end") and term.only("released"):
                shown.add(("a whole term", term.begin.kind))
        for cancel in self.words["cancel"]:
            is_waiting = cancel.time < first.get(cancel.job, math.inf)
            shown.add(("a cancelled wait" if is_waiting else "a cancelled holder", cancel.kind))
        wanted = set(wanted)
        for fault, kind in list(wanted):
            wanted.add(("a whole term", kind))
            if fault == "cancel":
                wanted |= {("a cancelled wait", kind), ("a cancelled holder", kind)}
        return [f"the round proves too little: {kind} never met {what}" for what, kind in sorted(wanted - shown)]

    def rules(self):
        return (self.late_steps, self.overlaps, self.early_releases, self.tokens, self.stuck_latches,
                self.needless_losses, self.needless_drains, self.failures)

    def violations(self):
        """Returns pairs of a rule and the events that break it."""
        return [(rule, sorted({event[:3]: event for event in events}.values())) for rule in self.rules() for events in rule()]
