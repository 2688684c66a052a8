#!/usr/bin/env python3
"""Checks renewals.pml with spin. The design must pass, and must fail without any one of its rules.

    check.py                  all searches
    check.py --without RULE   prints the counterexample for one rule
    check.py --bounds nodes=4 terms=3 changes=1
"""

import argparse
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

MODEL: Path = Path(__file__).resolve().with_name("renewals.pml")
MEGABYTES: int = 2000
SECONDS: int = 600


class Bounds(NamedTuple):
    """The size of a search. README.md explains the fields."""

    nodes: int = 3
    first_voters: int = 3
    terms: int = 2
    renewal_terms: int = 1
    commands: int = 0
    changes: int = 0
    others: int = 0


COMMANDS: Bounds = Bounds(commands=3, others=1)
ELECTIONS: Bounds = Bounds(terms=3, renewal_terms=2, commands=2)
SEARCHES: list[Bounds] = [
    COMMANDS,
    ELECTIONS,
    Bounds(terms=3, renewal_terms=2, others=1),
    Bounds(terms=4),
    Bounds(terms=3, changes=2),
    Bounds(first_voters=1, terms=3, changes=2),
    Bounds(nodes=4, changes=2),
    Bounds(nodes=5, first_voters=5, commands=1),
]
NEED_THREE_TERMS: set[str] = {"LEADER_CARRIES_ON", "LAST_COMMAND"}


def run(folder: Path, *command: str, environment: dict[str, str] | None = None) -> str:
    done = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, timeout=SECONDS, check=False
    )
    if done.returncode != 0:
        sys.exit(f"✘ {command[0]} ended with status {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def build(folder: Path) -> None:
    (folder / MODEL.name).write_bytes(MODEL.read_bytes())
    run(folder, "spin", "-a", MODEL.name)
    # No option may trade states for memory, as BITSTATE and HC do.
    options = ["-DSAFETY", "-DNOREDUCE", "-DNOFAIR", "-DNOCOMP", f"-DMEMLIM={MEGABYTES}"]
    run(folder, "gcc", "-w", "-O2", *options, "-o", "pan", "pan.c")


def pan(folder: Path, bounds: Bounds, without: int, *options: str) -> str:
    environment = {name.upper(): str(value) for name, value in bounds._asdict().items()}
    return run(folder, "./pan", "-n", "-w22", *options, environment={**environment, "WITHOUT": str(without)})


def steps(folder: Path, bounds: Bounds, without: int) -> str:
    """The counterexample of the last search."""
    return pan(folder, bounds, without, "-S").partition("spin: trail ends")[0]


def verdict(output: str) -> str:
    """The name of the failed assertion, "safe" or "incomplete". pan's status is 0 for all three."""
    if failed := re.search(r"assertion violated\W+(twoHolders|needlessGrace)", output):
        return failed[1]
    is_cut = re.search(r"Search not completed|depth too small|out of memory|MEMLIM", output)
    return "safe" if "errors: 0\n" in output and "Full statespace search" in output and not is_cut else "incomplete"


def check(folder: Path, title: str, expected: str, bounds: Bounds, without: int = 0, depth: int = 10000) -> bool:
    output = pan(folder, bounds, without, f"-m{depth}")
    found = verdict(output)
    states = re.search(r"(\S+) states, stored", output)
    print(f"{'✔' if found == expected else '✘'} {title}: {found}, {states[1] if states else 0} states", flush=True)
    if found != expected:
        print(output if found in ("safe", "incomplete") else steps(folder, bounds, without))
    return found == expected


def check_design(folder: Path, bounds: Bounds) -> bool:
    return check(folder, " ".join(f"{name}={value}" for name, value in bounds._asdict().items()), "safe", bounds)


def check_rule(folder: Path, rule: str, number: int, shows_steps: bool = False) -> bool:
    bounds = ELECTIONS if rule in NEED_THREE_TERMS else COMMANDS
    expected = "needlessGrace" if rule == "SHORT_GRACE" else "twoHolders"
    passed = check(folder, f"without {rule}", expected, bounds, number)
    if passed and shows_steps:
        print(steps(folder, bounds, number))
    return passed


def bound(word: str) -> tuple[str, int]:
    name, value = word.split("=")
    if name not in Bounds._fields or not 0 <= int(value) <= 5:
        raise ValueError(word)
    return name, int(value)


def main() -> int:
    rules = {name: int(number) for name, number in re.findall(r"(\w+) +\(WITHOUT != (\d+)\)", MODEL.read_text())}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    selection = parser.add_mutually_exclusive_group()
    selection.add_argument("--without", choices=rules, metavar="RULE", help=", ".join(rules))
    selection.add_argument("--bounds", nargs="+", type=bound, metavar="NAME=N", help=", ".join(Bounds._fields))
    arguments = parser.parse_args()
    chosen = Bounds(**dict(arguments.bounds or []))
    if chosen.terms < 2 or not 1 <= chosen.first_voters <= chosen.nodes:
        parser.error("a search needs at least two terms, and 1 <= first_voters <= nodes")
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        build(folder)
        if arguments.without:
            results = [check_rule(folder, arguments.without, rules[arguments.without], shows_steps=True)]
        elif arguments.bounds:
            results = [check_design(folder, chosen)]
        else:
            results = [check_design(folder, bounds) for bounds in SEARCHES]
            results += [check_rule(folder, rule, number) for rule, number in rules.items()]
            results.append(check(folder, "a search that is cut short", "incomplete", COMMANDS, depth=30))
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if rules and all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
