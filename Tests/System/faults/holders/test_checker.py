"""Feeds the checker a bad sample for each rule, and the nearest good one."""
import pytest

from .checker import Event
from .proofs import Proofs
from .questions import PROBES

HELD = "1 go-a.1 take; 2 go-a.1 begin x 0 5; 3 go-a.1 step 20"
NEXT = "30 run-b.2 begin x 0 6"
WITNESS = "1 go-b.2 begin witness 0 1; 2 go-b.2 step 0"
PAUSE = "10 go-a stop; 40 go-a continue"
CYCLE = "41 go-a.3 take; 42 go-a.3 begin y 0 7; 43 go-a.3 step 60; 44 go-a.3 end; 45 go-a.3 released"
READER = "1 go-a.1 take x shared; 2 go-a.1 begin x 3 5; 3 go-a.1 step 20"
GROUP = "1 go-a.1 take y also=x; 2 go-a.1 begin y 0 9 x 0 5; 3 go-a.1 step 20"
PREEMPTOR = "4 run-b.2 take x priority=1 preempt=9"
SAMPLES = [
    (f"{READER}; {NEXT}; 31 go-a.1 step 0", ["late_steps"]),
    (f"{READER}; 4 run-b.2 take x shared; {NEXT}; 31 go-a.1 step 0", []),
    (f"{READER}; 4 run-b.2 take x shared; 30 run-b.2 begin x 0 5; 31 go-a.1 step 0", []),
    (f"{READER}; 4 run-b.2 take x shared; 30 run-b.2 begin x 3 6; 31 go-a.1 step 0", ["late_steps"]),
    (f"{READER}; 4 go-a.1 end; 30 run-b.2 begin x 0 5", ["tokens"]),
    (f"{HELD}; 4 run-b.2 take x shared; 30 run-b.2 begin x 7 6; 31 go-a.1 work", ["overlaps"]),
    (f"{GROUP}; {NEXT}; 31 go-a.1 step 0", ["late_steps"]),
    (f"{GROUP}; 4 go-a.1 lost; 5 run-b.2 begin x 0 6; 6 go-a.1 end", ["early_releases"]),
    (f"{GROUP}; 4 go-a.1 end; {NEXT}", []),
    (f"{GROUP}; {PREEMPTOR}; 5 go-a.1 draining; 6 go-a.1 end; {NEXT}", []),
    (f"{HELD}; {PREEMPTOR}; 5 go-a.1 draining; 6 run-b.2 begin x 0 6; 7 go-a.1 end", ["early_releases"]),
    (f"{HELD}; 4 run-b.2 take x priority=1; 5 go-a.1 draining", ["needless_drains"]),
    (f"{HELD}; 4 run-b.2 take y priority=1 preempt=9; 5 go-a.1 draining", ["needless_drains"]),
    (f"{HELD}; {NEXT}; 31 go-a.1 step 0", ["late_steps"]),
    (f"{HELD}; {PAUSE}; {NEXT}; 41 go-a.1 step 0", ["late_steps"]),
    (f"{HELD}; 30 run-b.2 begin x 1 6; 31 go-a.1 step 40", []),
    (f"{HELD}; {NEXT}; 31 go-a.1 work; 32 go-a.1 lost", ["overlaps"]),
    (f"{HELD}; 29 go-a.1 lost; {NEXT}; 31 go-a.1 end", []),
    (f"{HELD}; {PAUSE}; {NEXT}; {CYCLE}; 44 go-a.1 work; 46 go-a.1 lost", []),
    (f"{HELD}; {PAUSE}; {NEXT}; {CYCLE}; 46 go-a.1 work", ["overlaps"]),
    (f"{HELD}; 10 go-b stop; {NEXT}; 31 go-a.1 work", ["overlaps"]),
    (f"{HELD}; {NEXT}; 31 go-a.1 work; 32 go-a stop", ["overlaps"]),
    (f"{HELD}; 4 go-a.1 lost; 5 run-b.2 begin x 0 6; 6 go-a.1 end", ["early_releases"]),
    (f"{HELD}; 4 go-a.1 end; 5 run-b.2 begin x 0 6; 6 go-a.1 released", []),
    (f"{HELD}; 4 go-a.1 end; 30 run-b.2 begin x 0 5", ["tokens"]),
    (f"{HELD}; 4 go-a.1 end; 5 run-b.2 take; 30 run-b.2 begin x 0 4", ["tokens"]),
    # A process may be stopped between its grant and its first record.
    (f"0 run-b.2 take; {HELD}; 30 run-b.2 begin x 0 4; 31 run-b.2 lost", []),
    ("1 go-a.1 done; 2 - calm; 13000000000 go-a.1 listed x", ["stuck_latches"]),
    ("1 go-a.1 done; 2 - calm; 3 go-a.1 listed x", []),
    (f"0 - scene fork burst black_hole; {HELD}; {WITNESS}; 9 go-a.1 lost; 10 go-b.2 step 0", ["needless_losses"]),
    (f"0 - scene burst cut; {HELD}; {WITNESS}; 9 go-a.1 lost; 10 go-b.2 step 0", []),
    (f"0 - scene burst; {HELD}; {WITNESS}; 8 go-a.1 cancel; 9 go-a.1 lost; 10 go-b.2 step 0", []),
    (f"0 - scene pipe; {HELD}; {WITNESS}; 9 go-a.1 lost; 10 go-b.2 lost", []),
    (f"0 - scene pipe; {HELD}; {WITNESS}; 9 go-a.1 lost; 10 go-b.2 step 0; 11 go-b.2 lost", []),
    (f"0 - scene pipe; {HELD}; {WITNESS}; 9 go-a.1 lost; 10 go-b.2 step 0; 2000000000 go-b.2 lost",
     ["needless_losses"]),
    ("1 go-a crash exit 2", ["failures"]),
    ("1 - timeout begin of go-a.1", ["failures"]),
]


def probes(job, count=PROBES):
    """They lie between the times 100 and 900."""
    return ";".join(f"{at} go-a.{at} take; {at + 1} go-a.{at} begin probe-{job} 0 {at}; {at + 2} go-a.{at} end"
                    for at in range(100, 100 + 3 * count, 3))


def story(words="take", job="go-a.1"):
    return f"1 {job} take x story {words}; 2 {job} begin x 0 5; 3 {job} step 20"


RIVAL = "0 run-b.2 take x story take priority=2 preempt=9"
ASKED, NAMED = "5 go-a.1 draining", "990 go-a.1 told x 5 closed preemption"
FORCED = f"{RIVAL}; 5 go-a.1 lost; 6 go-a.1 cause preempted -9; {NAMED}"
EVICTED = f"{story()}; 4 go-a.1 force x 5; 6 go-a.1 ousted x 5; 990 go-a.1 told x 5 evicted"
DUE = "1 go-a.1 take x story elect; 1 go-b.2 take x story elect; 9 go-a.1 due x"
SKIPPED = "7 run-b.2 take x story take interval=9; 8 run-b.2 error skipped"
SAMPLES += [
    (f"{HELD}; 4 go-a.1 force x 5; {NEXT}; 31 go-a.1 step 0", []),
    (f"{HELD}; 4 go-a.1 force x 4; {NEXT}; 31 go-a.1 step 0", ["late_steps"]),
    (f"{HELD}; 4 go-a.1 ask x 5; {NEXT}; 31 go-a.1 step 0", ["late_steps"]),
    (f"{HELD}; {NEXT}; 31 go-a.1 step 0; 32 go-a.1 force x 5", ["late_steps"]),
    # Was work ended without a cause that `why` names?
    (f"{story()}; {RIVAL}; {ASKED}; {NAMED}; 991 go-a.1 why x 5 a waiter asked it to drain", []),
    (f"{story()}; {RIVAL}; {ASKED}; {NAMED}; 991 go-a.1 why x 5 it released it", ["unexplained_ends"]),
    (f"{story()}; {RIVAL}; {ASKED}; 990 go-a.1 told x 5 closed", ["unexplained_ends"]),
    (f"{story()}; {RIVAL}; {ASKED}; 990 go-a.1 told x 4 closed preemption", ["unexplained_ends"]),
    (f"{story()}; 5 go-a.1 lost; 990 go-a.1 told x 5 expired", ["unexplained_ends", "wrongful_ends"]),
    (f"{story('take doomed')}; 5 go-a.1 lost", []),
    (f"{story()}; 4 go-a.1 cancel; 5 go-a.1 lost", []),
    (f"{story('take no-preempt')}; 4 go-a.1 ask x 5; {ASKED}; 990 go-a.1 told x 5 closed eviction", []),
    (f"{story('take no-preempt')}; {RIVAL}; {ASKED}; {NAMED}", ["wrongful_ends"]),
    (f"{story('take priority=2')}; {RIVAL}; {ASKED}; {NAMED}", ["wrongful_ends"]),
    (f"{story()}; {RIVAL} missing; {ASKED}; {NAMED}", ["wrongful_ends"]),
    (f"{story()}; {RIVAL}; 1 run-b.2 begin x 0 4; {ASKED}; {NAMED}", ["wrongful_ends"]),
    (f"{story()}; {RIVAL} elect; 1 run-b.2 begin x 0 4; {ASKED}; {NAMED}", []),
    (f"{story()}; {FORCED}", ["wrongful_ends"]),
    (f"{story('take priority=1')}; {FORCED}", []),
    # Did a service with a healthy candidate stay without a worker?
    (f"{story('elect')}; 4 go-a.1 end; 5 go-a.1 released", ["deserted_services"]),
    (f"{story('elect')}; 4 go-a.1 cancel; 5 go-a.1 released", []),
    (f"{story()}; 4 go-a.1 end; 5 go-a.1 released", []),
    (f"{DUE}; {probes('go-a.1')}", ["vacant_services"]),
    (f"{DUE}; {probes('go-a.1')}; 900 go-a.1 begin x 0 5", ["vacant_services"]),
    (f"{DUE}; {probes('go-a.1')}; 2 go-b.2 begin x 0 5; 10 go-b.2 work", ["vacant_services"]),
    (f"{DUE}; {probes('go-a.1')}; 2 go-b.2 begin x 0 5; 900 go-b.2 work", []),
    (f"{DUE}; {probes('go-a.1')}; 101 go-b.2 begin x 0 5", []),
    (f"{DUE}; {probes('go-a.1', PROBES - 1)}; 999000000000 go-a.1 begin x 0 5", []),
    # Was a job skipped although nobody had worked?
    (f"1 go-a.1 take x story take also=y; 2 go-a.1 error busy; {SKIPPED}", ["needless_skips"]),
    (f"{SKIPPED}; 9 go-a.1 take x story take; 10 go-a.1 begin x 0 5", ["needless_skips"]),
    (f"{SKIPPED}; 1 go-a.1 take x story take; 10 go-a.1 begin x 0 5", []),
    (f"1 go-a.1 take x story take interval=9; 9 go-a.1 error unavailable; {SKIPPED}", []),
    (f"{story()}; 7 run-b.2 take x story take interval=9; {NEXT}", ["repeated_jobs"]),
    # Did work go on after its loss was signalled?
    (f"{EVICTED}; 7 go-a.1 lost; {probes('go-a.1')}; 900 go-a.1 late", ["outlived_losses"]),
    (f"{EVICTED}; {probes('go-a.1')}; 900 go-a.1 step 0", ["outlived_losses"]),
    (f"{EVICTED}; 7 go-a.1 lost; {probes('go-a.1')}; 110 go-a.1 late", []),
    (f"{EVICTED}; 7 go-a.1 lost; {probes('go-a.1', PROBES - 1)}; 999000000000 go-a.1 late", []),
    (f"{EVICTED}; 7 go-a.1 lost; 8 go-a.1 released; 9 go-a.1 late", ["outlived_losses"]),
]

GUARDED = "1 go-a.1 take x guarded fork; 2 go-a.1 begin x 0 5; 3 go-a.1 step 99"
PROVEN = f"{GUARDED}; 4 go-a.1 doom; 5 go-a.1 proof; {NEXT}"
EXPIRED = f"1 go-a.1 take x guarded expiry; 2 go-a.1 begin x 0 5; 3 go-a.1 step 20; {NEXT}; 31 go-a.1 lost"
CRASHED = "40 go-a.1 told x 5 expired crashed"
SAMPLES += [
    (f"{PROVEN}; {CRASHED}", []),
    (f"{PROVEN}; {CRASHED}; 31 go-a.1 step 99", ["late_steps", "early_releases"]),
    (f"{PROVEN}; 40 go-a.1 told x 5 expired", ["missed_crashes"]),
    (PROVEN, ["missed_crashes"]),
    (f"{GUARDED}; 4 go-a.1 doom; {NEXT}; 40 go-a.1 told x 5 evicted", []),
    (f"{GUARDED}; {NEXT}; 31 go-a.1 doom; {CRASHED}", ["robbed_holders"]),
    (f"{GUARDED}; 4 go-a.1 lost; 5 go-a.1 end", ["robbed_holders"]),
    (f"{GUARDED}; 4 go-a.1 doom; 5 go-a.1 lost", []),
    (f"{GUARDED}; 4 go-a.1 end; {NEXT}", []),
    (f"{GUARDED}; 4 go-a.1 end; {NEXT}; {CRASHED}", ["false_crashes"]),
    (EXPIRED, []),
    (f"{EXPIRED}; {CRASHED}", ["false_crashes"]),
]


def history(text):
    return Proofs([Event.parse(line) for line in text.split(";")], ttl=1)


@pytest.mark.parametrize(("text", "rules"), SAMPLES, ids=["+".join(rules) or "good" for _, rules in SAMPLES])
def test_a_sample_breaks_exactly_its_rules(text, rules):
    assert [rule.__name__ for rule, _ in history(text).violations()] == rules, text


def test_a_round_fails_without_any_part_of_its_proof():
    parts = [CYCLE, "44 go-a.3 cancel", "46 go-a.4 cancel", "47 go-a met cancel"]
    assert history(";".join(parts)).gaps([("cancel", "go")]) == []
    assert len(history(";".join(parts)).gaps([("kill", "swift")])) == 2
    for part in parts:
        assert history(";".join(set(parts) - {part})).gaps([("cancel", "go")]), part
