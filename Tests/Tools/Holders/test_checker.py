"""Feeds the checker a bad sample for each rule, and the nearest good one."""
import unittest

from checker import Event, History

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


def history(text):
    return History([Event.parse(line) for line in text.split(";")], ttl=1)


class CheckerTests(unittest.TestCase):
    def test_each_sample_breaks_exactly_its_rules(self):
        for text, rules in SAMPLES:
            with self.subTest(text):
                self.assertEqual([rule.__name__ for rule, _ in history(text).violations()], rules)

    def test_a_round_fails_without_any_part_of_its_proof(self):
        parts = [CYCLE, "44 go-a.3 cancel", "46 go-a.4 cancel", "47 go-a met cancel"]
        self.assertEqual(history(";".join(parts)).gaps([("cancel", "go")]), [])
        self.assertEqual(len(history(";".join(parts)).gaps([("kill", "swift")])), 2)
        for part in parts:
            with self.subTest(part):
                self.assertTrue(history(";".join(set(parts) - {part})).gaps([("cancel", "go")]))


if __name__ == "__main__":
    unittest.main()
