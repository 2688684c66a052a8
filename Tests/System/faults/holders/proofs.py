"""Asks whether a guard ends a lease after a proven crash, and only then. It judges the jobs of crashes.py.

    of the driver               meaning
    take LATCH guarded ROLE …   comes before the command. Only the role `expiry` has a TTL that can run out
    doom                        comes before the driver ends the last process that does this job's work
    proof                       the guard can prove that end
    judged ACT                  an event is over
    excused                     the guard has waited for the cluster, and has exited without a report
"""
import math

from .questions import Questions


class Proofs(Questions):
    def __init__(self, events, ttl):
        super().__init__(events, ttl)
        self.guarded = {take.job: take for take in self.words["take"] if "guarded" in take.rest}
        self.dooms = {doom.job: doom.time for doom in self.words["doom"]}

    def rules(self):
        return (*super().rules(), self.robbed_holders, self.false_crashes, self.missed_crashes)

    def robbed_holders(self):
        """a guarded holder lost its latch while a process of its work lived"""
        successors = {id(term): [successor] for term, successor in self.successions()}
        lasting = {job for job, take in self.guarded.items() if "expiry" not in take.rest}
        for term in (one for one in self.terms if one.begin.job in lasting):
            over = min([self.dooms.get(term.begin.job, math.inf), *(end.time for end in term.only("end"))])
            if early := [one for one in term.only("lost") + successors.get(id(term), []) if one.time < over]:
                yield self.guarded[term.begin.job], term.begin, *early

    def false_crashes(self):
        """the history has a crash of a holder that lived to the end of its term"""
        for told in self.words["told"]:
            take = self.guarded.get(told.job) or self.healthy.get(told.job)
            if take and "crashed" in told.rest and told.job not in self.dooms:
                yield take, told

    def missed_crashes(self):
        """a crash was proven, but the history does not say that it ended the term"""
        proofs = {proof.job: proof for proof in self.words["proof"]}
        for term in (one for one in self.terms if one.begin.job in proofs):
            told = self.about(term, "told")
            # A round that breaks off has not read all histories.
            if (told or not any(self.failures())) and not any("crashed" in one.rest for one in told):
                yield self.guarded[term.begin.job], term.begin, proofs[term.begin.job], *told
