#!/usr/bin/env python3
"""Counts the instructions and allocations of a lock cycle, with callgrind. Fails if they exceed budget.json.

    Tests/Tools/Bench/counts.py FOLDER-OF-LATCHCOUNT [--record]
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
from concurrent.futures import ThreadPoolExecutor

from harness import Failure
from run import HERE, RELEASED, Run, figure, ratio, table

# The clients, the latches and the counted cycles.
SHAPES = {"1 client": (1, 1, 200), "256 clients": (256, 256, 1024), "a hand-off": (10, 1, 300)}
KINDS = ("instructions", "allocations")
BUDGET = pathlib.Path(HERE, "budget.json")
# The budget is this much above the counts that it was recorded from.
MARGIN = 1.02
COUNTED = "$s10latchcount10LatchCountV13countedCyclesyS2iKF"
ENVIRONMENT = {
    "SWIFT_DETERMINISTIC_HASHING": "1",
    # callgrind would count each byte of a long copy as an instruction.
    "GLIBC_TUNABLES": "glibc.cpu.x86_rep_movsb_threshold=1000000:glibc.cpu.x86_rep_stosb_threshold=1000000",
}
Counts = dict[str, dict[str, float]]


def count(folder: str, shape: str) -> dict[str, float]:
    with tempfile.TemporaryDirectory(prefix="latchd-count-") as scratch:
        program, profile = f"{scratch}/latchcount", f"{scratch}/profile"
        # Debian's valgrind cannot read the debug information of Swift's libraries.
        subprocess.run(["strip", "-g", "-o", program, f"{folder}/latchcount"], check=True)
        cycles = int(subprocess.check_output(
            ["valgrind", "-q", "--tool=callgrind", "--compress-strings=no", f"--callgrind-out-file={profile}",
             f"--zero-before={COUNTED}", f"--dump-after={COUNTED}", program, *map(str, SHAPES[shape])],
            env=os.environ | ENVIRONMENT))
        text = "".join(dump.read_text() for dump in pathlib.Path(scratch).glob("profile.1"))
    instructions = re.findall(r"^totals: (\d+)", text, re.MULTILINE)
    allocations = re.findall(r"^cfn=(?:malloc|calloc|realloc|posix_memalign)\ncalls=(\d+)", text, re.MULTILINE)
    if not instructions or not allocations:
        raise Failure(f"callgrind has counted nothing in {COUNTED}")
    return {kind: sum(map(int, found)) / cycles for kind, found in zip(KINDS, (instructions, allocations), strict=True)}


def count_all(folder: str) -> Counts:
    with ThreadPoolExecutor(2) as pool:
        return dict(zip(SHAPES, pool.map(lambda shape: count(folder, shape), SHAPES), strict=True))


def report(counts: Counts, other: Counts, name: str) -> None:
    rows = []
    for shape in SHAPES:
        rows.append([shape])
        for kind in KINDS:
            own, theirs = counts[shape][kind], other.get(shape, {}).get(kind)
            rows[-1] += [figure(own), figure(theirs), figure(ratio(own, theirs), 2)]
    table("The work of three nodes for a cycle", ["Shape", *(x for kind in KINDS for x in (kind, name, "ratio"))], rows)


def excesses(counts: Counts, limits: Counts, factor: float = 1) -> list[str]:
    return [
        f"{shape}: {counts[shape][kind]:,.1f} {kind} against {limits[shape][kind]:,.1f}"
        for shape in SHAPES for kind in KINDS if counts[shape][kind] > limits[shape][kind] * factor]


def measure(run: Run) -> None:
    counts, again = count_all(run.bin), count_all(run.bin)
    for text in excesses(counts, again, 1.01) + excesses(again, counts, 1.01):
        run.fault(f"two counts differ by more than 1 %; {text}")
    has_released = "released" in run.systems and os.path.exists(f"{run.released}/latchcount")
    report(counts, count_all(run.released) if has_released else {}, RELEASED)


def main() -> str | None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder")
    parser.add_argument("--record", action="store_true", help="make these counts the budget of this compiler")
    options = parser.parse_args()
    version = subprocess.check_output(["swift", "--version"], text=True, stderr=subprocess.STDOUT)
    compiler = "Swift {} on {}".format(re.findall(r"Swift version (\d+\.\d+)", version)[0], platform.machine())
    counts, budgets = count_all(options.folder), json.loads(BUDGET.read_text())
    if options.record:
        budgets[compiler] = {shape: {kind: round(counts[shape][kind] * MARGIN) for kind in KINDS} for shape in SHAPES}
        BUDGET.write_text(json.dumps(budgets, indent=2) + "\n")
    if compiler not in budgets:
        print(f"NOT CHECKED: {compiler} has no budget. Make one before your change, with --record.")
        return None
    report(counts, budgets[compiler], "budget")
    return "\n".join(f"over the budget; {text}" for text in excesses(counts, budgets[compiler])) or None


if __name__ == "__main__":
    sys.exit(main())
