"""Judges the story of one scenario, whichever server it ran on.

A record is `SECONDS WHO WORD ARGUMENT…`. WHO is a queue, or `QUEUE:CLIENT`. A key is named by its lease.

    of a client          meaning
    joins KEY            it has asked for the lock
    holds [REVISION]     it has heard that it won; Lock answers with this revision
    renewed TTL          a server has promised the TTL, and not before SECONDS
    leaves               comes before its release
    stalls               it renews no more, but goes on until its TTL is over
    quits                its call has failed; it keeps its lease, and does not ask again
    lost, fails TEXT     it has heard that its lease is over; it has ended with another error
    observes [watch]     it is an observer; it resumes a watch at its last revision
    sees KEY, ends TEXT  it shows this leader; it has ended

    of the driver        meaning
    found KEY=REVISION…  a read that began at SECONDS shows this queue, with the create revisions
    overdue              it has waited in vain for the queue's next step, for more than two TTLs
    away                 from now on the victim may give up its calls, because it is dead or left behind
    stop, freeze         a node is stopped, which deletes the keys of its calls; it stands still until `mended`
    wiped                all nodes have lost their data

Other words only tell the story. A record may be late by any time, so no rule takes a delay for a fault.

The judge looks for two holders, a stuck queue, a dead key, an observer that ended or missed the last leader, a fencing
number that fell, and a lock, a wait or a place that was lost without a cause. test_judge.py feeds it samples.
"""
import math
from collections import defaultdict
from itertools import combinations, pairwise, product
from typing import NamedTuple

TTL = 20
ENDS = ("leaves", "quits", "lost", "fails")


class Record(NamedTuple):
    time: float
    who: str
    word: str
    rest: tuple[str, ...]

    @property
    def queue(self):
        return self.who.partition(":")[0]

    def __str__(self):
        return f"{self.time:7.2f} {self.who} {self.word} {' '.join(self.rest)}".rstrip()


class Story:
    """Each rule yields its violations, each as the records that show it."""

    def __init__(self, records):
        self.records, self.index = sorted(records), defaultdict(list)
        for record in self.records:
            self.index[record.word, None].append(record)
            self.index[record.word, record.who].append(record)

    def all(self, word, who=None, before=math.inf):
        return [record for record in self.index[word, who] if record.time <= before]

    def end(self, who):
        """The time from which a client neither waits nor holds."""
        return min((record.time for word in ENDS for record in self.all(word, who)), default=math.inf)

    def wipe(self, after):
        return min((record.time for record in self.all("wiped") if record.time > after.time), default=math.inf)

    def promises(self, who):
        """Each renewal, and the time until which it keeps the lease."""
        return [(one, min(one.time + int(one.rest[0]), self.wipe(one))) for one in self.all("renewed", who)]

    def sightings(self, since):
        """The reads after a client's record that show its key, each with its create revision."""
        [joins] = self.all("joins", since.who)
        reads = ((one, dict(pair.split("=") for pair in one.rest)) for one in self.all("found", since.queue))
        return [(one, int(keys[joins.rest[0]])) for one, keys in reads
                if since.time <= one.time < self.wipe(joins) and joins.rest[0] in keys]

    def spans(self, holds):
        """The times in which a holder had every reason to work: start, end, and the record that shows it."""
        shown = [found for found, _ in self.sightings(holds)]
        shown += [one for one in self.all("overdue", holds.queue) if holds.time + TTL < one.time < self.end(holds.who)]
        spans = [(holds.time, one.time, one) for one in shown]
        spans += [(max(holds.time, one.time), until, one) for one, until in self.promises(holds.who)]
        return [(start, min(until, self.end(holds.who)), one) for start, until, one in spans]

    def successions(self):
        return [(old, new) for old, new in combinations(self.all("holds"), 2) if old.queue == new.queue]

    def heads(self):
        """Each wait in vain, with the last read before it, and the `joins` of the first key's client."""
        for overdue in self.all("overdue"):
            found = self.all("found", overdue.who, before=overdue.time)[-1]
            key = found.rest[0].partition("=")[0] if found.rest else None
            owners = [one for one in self.all("joins", before=overdue.time) if one.queue == overdue.who]
            yield overdue, found, next((one for one in reversed(owners) if one.rest[0] == key), None)

    def two_holders(self):
        """two clients held one lock"""
        for old, new in self.successions():
            pairs = product(self.spans(old), self.spans(new))
            if shown := [(one[2], two[2]) for one, two in pairs if max(one[0], two[0]) < min(one[1], two[1])]:
                yield old, new, *shown[0]

    def stuck_queue(self):
        """a waiter slept through its turn"""
        for overdue, found, joins in self.heads():
            if not found.rest:
                yield found, overdue
            elif joins and self.end(joins.who) > overdue.time and not self.all("holds", joins.who, overdue.time):
                yield joins, found, overdue

    def dead_key(self):
        """the key of a client that has gone blocked its queue"""
        for overdue, found, joins in self.heads():
            if found.rest and not joins:
                yield found, overdue
            elif joins and self.end(joins.who) < overdue.time and not self.all("quits", joins.who):
                yield joins, *(one for word in ENDS for one in self.all(word, joins.who)), found, overdue

    def key_of_failed_call(self):
        """the key of a failed Lock blocked its queue"""
        for overdue, found, joins in self.heads():
            if joins and (quits := self.all("quits", joins.who)):
                yield joins, *quits, found, overdue

    def blind_observer(self):
        """a caller of Observe ended, missed the last leader, or showed a wrong one"""
        for observes in self.all("observes"):
            yield from () if observes.rest else self.blindness(observes)

    def blind_watch(self):
        """an observer with a watch ended, missed the last leader, or showed a wrong one"""
        for observes in self.all("observes"):
            yield from self.blindness(observes) if observes.rest else ()

    def blindness(self, observes):
        seen, ends = self.all("sees", observes.who), self.all("ends", observes.who)
        owners = {one.rest: one.who for one in self.all("joins") if one.queue == observes.queue}
        yield from ((one,) for one in ends + [sees for sees in seen if sees.rest not in owners])
        for first, second, third in zip(seen, seen[1:], seen[2:]):
            # A key may come back, but not that of a client that had left before the next one won.
            wins = self.all("holds", owners.get(second.rest, "-"))
            if first.rest == third.rest and wins and self.end(owners.get(first.rest, "-")) < wins[0].time:
                yield first, second, third
        for overdue, found, joins in self.heads():
            if joins and observes.queue == overdue.who and self.all("holds", joins.who, overdue.time):
                last = [one for one in seen if one.time <= overdue.time][-1:]
                if [one.rest for one in last] != [joins.rest] and not ends:
                    yield observes, *last, found, overdue

    def fallen_fence(self):
        """a fencing number did not grow"""
        for old, new in self.successions():
            # A holder whose key was never seen again may have heard of its win after the next one.
            for (first, before), (second, after) in zip(self.sightings(old)[:1], self.sightings(new)):
                if before >= after or (old.rest and new.rest and int(old.rest[0]) >= int(new.rest[0])):
                    yield old, first, new, second

    def needless_loss(self):
        """a client lost its lock or its wait, although the cluster went on"""
        for record in self.all("fails") + self.all("lost"):
            if self.wipe(self.all("joins", record.who)[0]) < record.time:
                continue
            promises = [one for one, until in self.promises(record.who) if until > record.time]
            if record.word == "fails" or promises or not self.has_cause(record):
                yield *promises[-1:], record
        yield from ((quits,) for quits in self.all("quits") if not self.all("away", before=quits.time))

    def lost_place(self):
        """a waiter had to queue again"""
        for joins in self.all("joins"):
            for (first, before), (second, after) in pairwise(self.sightings(joins)):
                if before != after and not self.all("stop", before=second.time):
                    yield joins, first, second

    def has_cause(self, lost):
        """Whether a client did not renew, or could not. Go keeps its renewals on a frozen node."""
        # A waiter of etcdctl tells of its loss only at its turn. Its key outlasts the cause by a TTL and a grace.
        [joins] = self.all("joins", lost.who)
        seen = [found.time for found, _ in self.sightings(joins) if found.time < lost.time]
        since = max([joins.time, *(time - 2 * TTL for time in seen)])
        times = [one.time for one in self.all("renewed", before=lost.time) if one.time > since]
        is_outage = any(later - earlier > TTL / 4 for earlier, later in pairwise([since, *times, lost.time]))
        is_frozen = self.all("freeze", before=lost.time) and not self.all("mended", before=since)
        return is_outage or is_frozen or self.all("stalls", lost.who)

    def violations(self):
        """Returns pairs of a rule and the records that break it."""
        rules = (self.two_holders, self.stuck_queue, self.dead_key, self.key_of_failed_call, self.blind_observer,
                 self.blind_watch, self.fallen_fence, self.needless_loss, self.lost_place)
        return [(rule, sorted(set(records))) for rule in rules for records in rule()]

    def __str__(self):
        return "\n".join(str(record) for record in self.records if record.word != "renewed")
