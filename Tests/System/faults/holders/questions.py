"""Asks whether work ends when it must, and only then. It judges the jobs of stories.py.

    of the driver                   meaning
    take LATCH story VERB OPTION…   comes before the command. A `doomed` job will be killed
    ask LATCH TOKEN …               comes before an operator's drain that cannot run out
    force LATCH TOKEN …             comes before any other eviction or hand-over
    ousted LATCH TOKEN              the operator has heard that the term is over
    due LATCH                       this service waits for nothing but other services, and jobs that are about to end
    told LATCH TOKEN CAUSE…         the history has this end and these drains for the term
    why LATCH TOKEN TEXT            `latchctl why` says this, and the term is the last one

No verdict reads a duration. Something is overdue when the same worker has meanwhile done PROBES whole jobs of 20 steps,
one after the other, under the latch `probe-JOB`. A busy machine or a slow cluster delays those too.
"""
import math
import re

from .checker import History

PROBES = 20
BY_OPERATORS = {"evicted", "handed-over", "drain", "eviction", "hand-over"}


def number(take, key):
    return next((int(word.partition("=")[2]) for word in take.rest if word.startswith(f"{key}=")), 0)


class Questions(History):
    def __init__(self, events, ttl):
        super().__init__(events, ttl)
        self.cast = {take.job: take for take in self.words["take"] if "story" in take.rest}
        self.healthy = {job: take for job, take in self.cast.items() if "doomed" not in take.rest}

    def rules(self):
        return (*super().rules(), self.unexplained_ends, self.wrongful_ends, self.deserted_services, self.vacant_services,
                self.needless_skips, self.repeated_jobs, self.outlived_losses)

    def is_wanted(self, event):
        return event.time < self.cancelled.get(event.job, math.inf)

    def disturbances(self):
        """Each term that got a signal before its cancellation, with its command and the first signal."""
        for term in self.terms:
            take, signals = self.healthy.get(term.begin.job), term.only("draining", "lost")
            if take and take.rest[0] == term.begin.rest[0] and signals and self.is_wanted(signals[0]):
                yield take, term, signals[0]

    def overdue(self, since):
        """The end of the last probe that a job may need after an event. None if there were fewer."""
        probes = [term for term in self.latches.get(f"probe-{since.job}", []) if term.asked.time > since.time]
        ends = [end for term in probes for end in term.only("end")]
        return ends[PROBES - 1] if len(ends) >= PROBES else None

    def may_preempt(self, rival, take, term):
        """A job that has had its only term is leaving. But Swift's `hold` waits for another one after a hand-over."""
        def stays(one):
            return rival.kind == "swift" and "lock" in rival.rest and any("handed-over" in end.rest for end in self.about(one, "told"))

        has_worked = any(one.begin.job == rival.job and one.token < term.token and not stays(one) for one in self.latches[take.rest[0]])
        can_start = "missing" not in rival.rest and ("elect" in rival.rest or not has_worked)
        return can_start and "no-preempt" not in take.rest and number(rival, "priority") > number(take, "priority")

    def unexplained_ends(self):
        """work was ended, and `why` names no cause"""
        for take, term, signal in self.disturbances():
            told, texts = self.about(term, "told"), self.about(term, "why")
            is_named = any({"preemption", *BY_OPERATORS}.intersection(one.rest) for one in told)
            is_said = all(re.search(r"drain|preempt|evict|operator|handed", " ".join(one.rest[2:])) for one in texts)
            # A round that breaks off has not read all histories.
            if (told or not any(self.failures())) and not (is_named and is_said):
                yield take, term.begin, signal, *told, *texts

    def wrongful_ends(self):
        """work was ended, and neither an operator nor a preemptor with the right to it had asked"""
        for take, term, signal in self.disturbances():
            rivals = [one for one in self.cast.values()
                      if one.rest[0] == take.rest[0] and number(one, "preempt") and one.time < signal.time]
            is_asked = any(one.time < signal.time for one in self.about(term, "ask", "force"))
            # A preemptor can only ask the plain grant of a library.
            is_plain = take.kind != "run" and not ("elect" in take.rest or number(take, "priority") or number(take, "preempt"))
            forced = [cause for cause in term.only("cause") if is_plain and cause.rest[0] == "preempted"]
            if forced or not (is_asked or any(self.may_preempt(rival, take, term) for rival in rivals)):
                yield take, term.begin, signal, *rivals, *forced, *self.about(term, "told")

    def deserted_services(self):
        """a healthy candidate has left its service"""
        for released in filter(self.is_wanted, self.words["released"]):
            if (take := self.healthy.get(released.job)) and "elect" in take.rest:
                yield take, *(one for one in self.words["force"] + self.words["error"] if one.job == take.job), released

    def vacant_services(self):
        """a service with a healthy candidate stayed without a worker"""
        for due in self.words["due"]:
            if (limit := self.overdue(due)) and limit.time < self.cancelled.get(due.job, math.inf):
                terms = [term for term in self.latches.get(due.rest[0], []) if "elect" in self.cast[term.begin.job].rest]
                # Work that was only coming to its end does not count.
                if not any(term.begin.time < limit.time and (term.begin.time > due.time or any(
                        step.time > limit.time for step in term.only("step", "work"))) for term in terms):
                    yield self.cast[due.job], due, limit

    def needless_skips(self):
        """a job was skipped, although nobody had worked"""
        errors = [(self.cast[error.job].rest[0], error) for error in self.words["error"] if error.job in self.cast]
        # A job that may have missed its own grant says so.
        doubted = {latch for latch, error in errors if error.rest[0] == "unavailable" and number(self.cast[error.job], "interval")}
        for latch, error in errors:
            # The record of that work may come after the skip, but its command cannot.
            has_run = any(term.asked.time < error.time for term in self.latches.get(latch, []))
            if error.rest[0] == "skipped" and not has_run and latch not in doubted:
                yield *(take for take in self.cast.values() if take.rest[0] == latch and take.time < error.time), error

    def repeated_jobs(self):
        """a job ran within its interval, which outlasts the round"""
        for term in self.terms:
            if (take := self.cast.get(term.begin.job)) and number(take, "interval"):
                yield from ((take, old.begin, term.begin) for old in self.latches[take.rest[0]] if old.token < term.token)

    def outlived_losses(self):
        """work went on after its loss was signalled"""
        for term in (one for one in self.terms if one.begin.job in self.healthy):
            losses = self.about(term, "ousted") + term.only("cause")
            limits = [*filter(None, map(self.overdue, losses)), *term.only("released")]
            if limits and (late := [one for one in term.only("step", "work", "late") if one.time > min(limits).time]):
                yield term.begin, *losses, min(limits), late[-1]
