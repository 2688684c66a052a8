#!/usr/bin/env python3
"""Runs the client scenarios of a release, unchanged, on the libraries and the nodes of this tree.

    old_scenarios.py --bin .build/debug [--runner go] 8c1ef503 [SCENARIO …]

The scenarios, their harness and their workers come from the history. So a change cannot pass by editing its test.
A scenario may only be left out if it demands a wrong result. EXCEPTIONS lists those.
"""
import argparse
import os
import shlex
import subprocess
import sys
from pathlib import Path

from catalogue import build_swift, run, unpack
from harness import ROOT, expect

RUNNERS = ("threads", "asyncio", "go", "java", "swift")
# By release: (the scenario, the runners that leave it out, the wrong result that it demands of them).
EXCEPTIONS: dict[str, list[tuple[str, tuple[str, ...], str]]] = {"8c1ef503": []}
# Each library plays these alone. They count connections, and a library that waits for a slower one makes another.
ALONE: tuple[str, ...] = ("slow-members",)


def build_worker(runner: str, tree: Path, python: str, products: Path) -> str:
    """Returns the command line of the released worker."""
    tools = tree / "Tests/Tools"
    if runner == "go":
        words = [tree / "go-worker"]
        run(tools / "Clients/go/build", *words, folder=tree)
    elif runner == "java":
        words = [tools / "Workers/java-worker"]
        run(tools / "Clients/java/build", folder=tree)
    elif runner == "swift":
        words = [tools / "Workers/latchworker/program"]
        build_swift(words[0].parent, products)
    else:
        words = [python, tools / "Workers/worker.py", runner]
    return shlex.join(map(str, words))


def plan(commit: str, scenarios: list[str], runners: list[str]) -> dict[tuple[str, ...], list[str]]:
    """Groups the scenarios by the runners that play them, and prints the exceptions."""
    groups: dict[tuple[str, ...], list[str]] = {}
    for scenario in scenarios:
        players = tuple(runners)
        for name, excused, wrong_result in EXCEPTIONS[commit]:
            if name == scenario:
                print(f"➜ {name} is left out for {', '.join(excused)}: {wrong_result}", flush=True)
                players = tuple(one for one in players if one not in excused)
        if scenario in ALONE:
            for one in players:
                groups.setdefault((one,), []).append(scenario)
        elif players:
            groups.setdefault(players, []).append(scenario)
    return groups


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", required=True, type=Path, help="the folder in which latchd and latchctl were built")
    parser.add_argument("--runner", action="append", choices=RUNNERS, help="may be repeated (default: all)")
    parser.add_argument("commit", choices=EXCEPTIONS)
    parser.add_argument("scenarios", nargs="*", default=[], metavar="SCENARIO", help="default: all")
    options = parser.parse_intermixed_args()
    # It could name another package.
    os.environ.pop("PYTHONPATH", None)
    os.environ.update(LATCH_LONG="1", SWIFT_BACKTRACE="enable=no")
    subprocess.run([ROOT / ".ci/setup", "upgrade"], check=True)
    python = subprocess.check_output([ROOT / "Tests/Tools/Python/environment", "upgrade", "latchd"], text=True).strip()

    tree, products = ROOT / ".build/old-scenarios" / options.commit, options.bin.resolve()
    unpack(options.commit, tree, "Tests/Tools", "Tests/Support/Fixtures")
    # The release's scripts find today's libraries in the place of their own.
    (tree / "Clients").unlink(missing_ok=True)
    (tree / "Clients").symlink_to(ROOT / "Clients")
    script = tree / "Tests/Tools/Clients/scenarios.py"
    known = subprocess.check_output([python, "-c", "import scenarios; print(*scenarios.SCENARIOS)"],
                                    cwd=script.parent, text=True).split()
    for name in options.scenarios + [name for name, *_ in EXCEPTIONS[options.commit]]:
        expect(f"{name} is one of the release's scenarios: {', '.join(known)}", name in known)

    commands = {runner: build_worker(runner, tree, python, products) for runner in options.runner or RUNNERS}
    has_failed = False
    for players, names in plan(options.commit, options.scenarios or known, list(commands)).items():
        runners = [f"--runner={one}={commands[one]}" for one in players]
        has_failed |= subprocess.call([python, script, "--bin", products, *runners, *names]) != 0
    sys.exit(has_failed)


if __name__ == "__main__":
    main()
