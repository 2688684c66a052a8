"""Stories for the judge: bad ones for each rule, and the nearest good ones."""
import pytest

from .judge import Record, Story

QUEUE = "1 q:a joins A; 1 q:a renewed 20; 2 q:a holds 5; 3 q:b joins B; 3 q:b renewed 20; 4 q found A=5 B=6"
PASSED = f"{QUEUE}; 5 q:a leaves; 6 q:b holds 7; 7 q found B=6"
ANEW = f"{QUEUE}; 5 - wiped; 6 q:b lost; 7 q:c joins C; 7 q:c renewed 20; 8 q:c holds"
# Programs do not tell their renewals.
PROGRAMS = "1 q:a joins A; 2 q:a holds; 3 q:b joins B; 4 q found A=5 B=6"
CALM = ";".join(f"{time} other:w renewed 20" for time in range(0, 60, 2))
SAMPLES = [
    (PASSED, []),
    (f"{QUEUE}; 6 q:b holds 7", ["two_holders"]),
    (f"{QUEUE}; 6 other:c joins C; 6 other:c renewed 20; 7 other:c holds", []),
    (f"{QUEUE}; 5 q:a stalls; 22 q:b holds 7; 23 q found B=6; 24 q:a lost", []),
    (f"{QUEUE}; 5 q:a stalls; 9 q:a renewed 20; 22 q:b holds 7; 23 q found B=6", ["two_holders"]),
    (f"{PROGRAMS}; 6 q:b holds; 7 q found A=5 B=6", ["two_holders"]),
    (f"{PROGRAMS}; 30 q:b holds; 31 q found B=6; 32 q:a lost", []),
    (f"{PROGRAMS}; 30 q:b holds; 31 q found B=6; 90 q overdue", ["two_holders"]),
    (f"{ANEW}; 9 q found C=9; 10 q:a lost", []),
    (f"{ANEW}; 9 q found C=9; 10 q:a renewed 20", ["two_holders"]),
    (f"{QUEUE}; 5 q:a leaves; 7 q found B=6; 60 q overdue", ["stuck_queue"]),
    (f"{QUEUE}; 5 q:a leaves; 7 q found B=6; 60 q overdue; 61 q:b holds", ["stuck_queue"]),
    ("1 q:a joins A; 2 q found; 60 q overdue", ["stuck_queue"]),
    (f"{QUEUE}; 4 - away; 5 q:b quits; 6 q:a leaves; 7 q found B=6; 60 q overdue", ["key_of_failed_call"]),
    (f"{QUEUE}; 4 - away; 5 q:b quits; 6 q:a leaves; 7 q found", []),
    (f"{QUEUE}; 5 q:a leaves; 60 q overdue", ["dead_key"]),
    ("1 q found X=5; 60 q overdue", ["dead_key"]),
    (f"0 q:o observes; 3 q:o sees A; {PASSED}; 8 q:o sees B; 60 q overdue", []),
    (f"0 q:o observes; 3 q:o sees A; {PASSED}; 60 q overdue", ["blind_observer"]),
    (f"0 q:o observes; 3 q:o sees A; {PASSED}; 8 q:o sees B; 9 q:o sees A; 10 q:o sees B", ["blind_observer"]),
    (f"0 q:o observes; 3 q:o sees A; {PASSED}; 8 q:o sees A; 9 q:o sees A; 10 q:o sees B", []),
    (f"0 q:o observes; 3 q:o sees X; {PASSED}; 8 q:o sees B", ["blind_observer"]),
    (f"0 q:o observes watch; 3 q:o sees A; {PASSED}; 60 q overdue", ["blind_watch"]),
    (f"0 q:o observes; {PASSED}; 60 q overdue; 61 q:o sees B", ["blind_observer"]),
    (f"0 q:o observes; {PASSED}; 8 q:o sees B; 9 q:o ends compacted", ["blind_observer"]),
    (f"0 other:o observes; {PASSED}; 60 q overdue", []),
    (f"{ANEW}; 9 q found C=2; 10 q:a lost", ["fallen_fence"]),
    (f"{ANEW}; 9 q found C=5; 10 q:a lost", ["fallen_fence"]),
    (f"{QUEUE}; 5 q:a leaves; 6 q:b holds 4; 7 q found B=6", ["fallen_fence"]),
    ("1 q:a joins A; 2 q:b joins B; 3 q found A=5 B=6; 30 q:b holds; 31 q:a holds; 32 q found B=6", []),
    (f"{QUEUE}; 9 q:b lost", ["needless_loss"]),
    (f"{QUEUE}; 5 - freeze; 9 q:b lost", ["needless_loss"]),
    (f"{PROGRAMS}; 9 q:b fails compacted", ["needless_loss"]),
    (f"{PROGRAMS}; {CALM}; 30 q:a lost", ["needless_loss"]),
    (f"{PROGRAMS}; {CALM}; 65 q:a lost", []),
    (f"{PROGRAMS}; {CALM}; 5 - freeze; 30 q:a lost", []),
    (f"{PROGRAMS}; {CALM}; 5 q:a stalls; 30 q:a lost", []),
    (f"{PROGRAMS}; {CALM}; 5 - freeze; 6 - mended; 28 q found A=5; 30 q:a lost", []),
    (f"{PROGRAMS}; {CALM}; 5 - freeze; 6 - mended; 48 q found A=5; 50 q:a lost", ["needless_loss"]),
    (f"{QUEUE}; 5 q:b quits; 6 - away", ["needless_loss"]),
    ("5 - wiped; 7 q:c joins C; 8 q:c fails INTERNAL", ["needless_loss"]),
    (f"{QUEUE}; 7 q found A=5 B=9", ["lost_place"]),
    (f"{QUEUE}; 5 - stop; 7 q found A=5 B=9", []),
]


@pytest.mark.parametrize(("text", "broken"), SAMPLES, ids=["-".join(broken) or "good" for _, broken in SAMPLES])
def test_the_judge_tells_bad_stories_from_good_ones(text, broken):
    records = [Record(float(time), who, word, tuple(rest)) for time, who, word, *rest in map(str.split, text.split(";"))]
    assert [rule.__name__ for rule, _ in Story(records).violations()] == broken, text
