#!/usr/bin/env python3
"""Counts the work of a lock cycle and of a lone write. Fails if it exceeds budget.json.

    PYTHONPATH=Tests/System Tests/Tools/Bench/counts.py FOLDER [--record]

FOLDER has release builds of latchcount and latchd. README.md describes the counts.
"""
import argparse
import json
import os
import pathlib
import platform
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import writes
from harness import Failure
from run import HERE, RELEASED, Run, figure, ratio, table

# The clients, the latches and the counted cycles.
SHAPES = {"1 client": (1, 1, 200), "256 clients": (256, 256, 1024), "a hand-off": (10, 1, 300)}
KINDS = ("instructions", "allocations")
WRITE, CALLS, STORAGE = "a lone write", "system calls", "instructions of a storage thread"
BUDGET = pathlib.Path(HERE, "budget.json")
COUNTED = "$s10latchcount10LatchCountV13countedCyclesyS2iKF"
CALLGRIND = (
    "env", "SWIFT_DETERMINISTIC_HASHING=1",
    # callgrind would count each byte of a long copy as an instruction.
    "GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold=1000000:glibc.cpu.x86_rep_stosb_threshold=1000000",
    "valgrind", "-q", "--vgdb=no", "--tool=callgrind",
)
Counts = dict[str, dict[str, float]]


def margin(kind: str) -> float:
    """The budget is this share above the count that it was recorded from."""
    return 0.04 if kind == CALLS else 0.02


@contextmanager
def stripped(folder: str, program: str) -> Iterator[str]:
    """A folder with a copy of the program. Debian's valgrind cannot read the debug information of Swift's libraries."""
    with tempfile.TemporaryDirectory(prefix="latchd-count-") as scratch:
        subprocess.run(["strip", "-g", "-o", f"{scratch}/{program}", f"{folder}/{program}"], check=True)
        yield scratch


def count_cycle(folder: str, shape: str) -> dict[str, float]:
    with stripped(folder, "latchcount") as scratch:
        cycles = int(subprocess.check_output(
            [*CALLGRIND, "--compress-strings=no", f"--callgrind-out-file={scratch}/profile", f"--zero-before={COUNTED}",
             f"--dump-after={COUNTED}", f"{scratch}/latchcount", *map(str, SHAPES[shape])]))
        text = "".join(dump.read_text() for dump in pathlib.Path(scratch).glob("profile.1"))
    instructions = re.findall(r"^totals: (\d+)", text, re.MULTILINE)
    allocations = re.findall(r"^cfn=(?:malloc|calloc|realloc|posix_memalign)\ncalls=(\d+)", text, re.MULTILINE)
    if not instructions or not allocations:
        raise Failure(f"callgrind has counted nothing in {COUNTED}")
    return {kind: sum(map(int, found)) / cycles for kind, found in zip(KINDS, (instructions, allocations), strict=True)}


def count_write(folder: str) -> Counts:
    calls = writes.system_calls(folder)
    total = sum(number for kind, number in calls.items() if kind not in writes.CLOCK_CALLS)
    with stripped(folder, "latchd") as scratch:
        return {WRITE: {CALLS: total, STORAGE: writes.storage_instructions(scratch, *CALLGRIND)}, CALLS: calls}


def count_all(folder: str) -> Counts:
    with ThreadPoolExecutor(2) as pool:
        cycles = dict(zip(SHAPES, pool.map(lambda shape: count_cycle(folder, shape), SHAPES), strict=True))
    return cycles | count_write(folder)


def report(counts: Counts, other: Counts, name: str) -> None:
    def cells(shape: str, kind: str, digits: int = 0) -> list[str]:
        own, theirs = counts[shape].get(kind, 0), other.get(shape, {}).get(kind)
        return [figure(own, digits), figure(theirs, digits), figure(ratio(own, theirs), 2)]

    rows = [[shape, *(cell for kind in KINDS for cell in cells(shape, kind))] for shape in SHAPES]
    table("The work of three nodes for a cycle", ["Shape", *(x for kind in KINDS for x in (kind, name, "ratio"))], rows)
    rows = [[STORAGE, *cells(WRITE, STORAGE)], [f"{CALLS} of three nodes", *cells(WRITE, CALLS, 1)]]
    for kind in sorted(counts[CALLS] | other.get(CALLS, {}), key=lambda kind: kind in writes.CLOCK_CALLS):
        rows.append([f"`{kind}`" + (", not in the sum" if kind in writes.CLOCK_CALLS else ""), *cells(CALLS, kind, 1)])
    table(f"The work for {WRITE}", ["Count", "latchd", name, "ratio"], rows)


def budget_of(counts: Counts) -> Counts:
    return {
        shape: {kind: round(count * (1 + margin(kind))) for kind, count in counts[shape].items()}
        for shape in (*SHAPES, WRITE)}


def excesses(counts: Counts, limits: Counts) -> list[str]:
    return [
        f"{shape}: {count:,.1f} {kind} against {limits[shape][kind]:,.1f}"
        for shape in (*SHAPES, WRITE) for kind, count in counts[shape].items() if count > limits[shape][kind]]


def measure(run: Run) -> None:
    counts, again = count_all(run.bin), count_all(run.bin)
    for shape in (*SHAPES, WRITE):
        for kind in counts[shape]:
            low, high = sorted((counts[shape][kind], again[shape][kind]))
            if high > low * (1 + margin(kind) / 2):
                run.fault(f"two counts differ by more than half the margin; {shape}: {low:,.1f} and {high:,.1f} {kind}")
    count_released = count_all if os.path.exists(f"{run.released}/latchcount") else count_write
    report(counts, count_released(run.released) if "released" in run.systems else {}, RELEASED)


def main() -> str | None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder")
    parser.add_argument("--record", action="store_true", help="make these counts the budget of this compiler")
    options = parser.parse_args()
    version = subprocess.check_output(["swift", "--version"], text=True, stderr=subprocess.STDOUT)
    compiler = "Swift {} on {}".format(re.findall(r"Swift version (\d+\.\d+)", version)[0], platform.machine())
    counts, budgets = count_all(options.folder), json.loads(BUDGET.read_text())
    if options.record:
        budgets[compiler] = budget_of(counts)
        BUDGET.write_text(json.dumps(budgets, indent=2) + "\n")
    if compiler not in budgets:
        print(f"NOT CHECKED: {compiler} has no budget. Make one before your change, with --record.")
        return None
    report(counts, budgets[compiler], "budget")
    return "\n".join(f"over the budget; {text}" for text in excesses(counts, budgets[compiler])) or None


if __name__ == "__main__":
    sys.exit(main())
