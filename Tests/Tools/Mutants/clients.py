#!/usr/bin/env python3
"""Proves that `make test` finds real bugs in the clients, and in the waits that a node runs for etcd's clients: each
mutant of clients.toml has to be killed.

It works in a copy of the tree. Swift is built once, with its mutants as switches. A mutant of another language is
written into its file for its own run. The checks of its client then run, the quickest first, until one fails. That check must
pass without the mutant. Exit status: 0 all killed, 1 not, 2 the catalogue or the build is broken.
"""
import argparse
import functools
import os
import pathlib
import signal
import subprocess
import sys
import tomllib
import types

import mutants

ROOT = pathlib.Path(mutants.ROOT)
# The limit for one check. A mutant that makes it hang is killed.
SECONDS = 600
TOOLS = "Tests/System/clients"
HISTORIES = f'"$python" {TOOLS}/histories/judge.py'
SCENARIOS = f'"$python" {TOOLS}/scenarios.py --main --bin "$bin"'
SWIFT = '"$bin/latchdPackageTests.xctest" --testing-library swift-testing --filter'
BUILDS = {".go": f"{TOOLS}/go/build .build-go/runner", ".java": f"{TOOLS}/java/build"}
# By the beginning of a mutant's file.
CHECKS = {
    "Clients/python": {
        "histories": HISTORIES,
        **{name: f'"$python" {TOOLS}/python/{name}.py -f'
           for name in ("test_parts", "test_certificates", "test_races", "test_rules", "test_modes")},
        **{name: f'"$python" {TOOLS}/python/{name}.py "$bin" -f' for name in ("test_contract", "test_process")},
        "test_hosts": f'"$python" {TOOLS}/python/test_hosts.py "$bin" -f',
        "scenarios": SCENARIOS + "".join(
            f' --runner "{way}=$python Tests/System/workers/worker.py {way}"' for way in ("threads", "asyncio")),
    },
    "Clients/go": {
        "histories": f"{HISTORIES} --player go=.build-go/runner-player",
        "go test": f'{TOOLS}/go/test "$bin"',
        "scenarios": f"{SCENARIOS} --runner go=.build-go/runner",
    },
    "Clients/java": {
        "histories": f'{HISTORIES} --player "java=java -cp .build-java/worker.jar:/usr/share/java/gson.jar latchd.Player"',
        "Maven's tests": f'{TOOLS}/java/test "$bin"',
        "scenarios": f"{SCENARIOS} --runner java=Tests/System/workers/java-worker",
    },
    "Sources/LatchClient": {
        "histories": f'{HISTORIES} --player "swift=$bin/latchbench play"',
        "LatchClientTests": f"{SWIFT} '^LatchClientTests'",
        "scenarios": f'{SCENARIOS} --runner "swift=$bin/latchworker"',
        "the library's ClusterTests": f"{SWIFT} '^ClusterTests.*Library'",
    },
    ("Sources/EtcdService", "Sources/LatchNode", "Sources/LatchMachine"): {
        **{name: f"{SWIFT} '^EtcdServiceTests.{name}'" for name in ("RandomFaultTests", "NodeFaultTests")},
        "EtcdServiceTests": f"{SWIFT} '^EtcdServiceTests'",
    },
    "Sources": {
        "CommandGuardTests": f"{SWIFT} '^(CommandGuard|Latchctl)Tests'",
        "the ClusterTests of run": f"{SWIFT} '^ClusterTests.*(Run|Cron|Hold)[A-Za-z]*Tests'",
    },
}


def read_catalogue():
    entries = tomllib.loads(pathlib.Path(__file__).with_suffix(".toml").read_text())["mutant"]
    found = [types.SimpleNamespace(**entry, number=number, edits=[entry]) for number, entry in enumerate(entries, 1)]
    texts, places, problems = mutants.placed_edits([one for one in found if one.file.endswith(".swift")])
    problems += [f"{one.id}: its original text does not occur once in {one.file}" for one in found
                 if not one.file.endswith(".swift") and (ROOT / one.file).read_text().count(one.original) != 1]
    if problems:
        mutants.fail("\n".join(problems))
    return found, {path: mutants.mutated(texts[path], edits) for path, edits in places.items()}


class Copy:
    def __init__(self, folder, switched, programs):
        self.folder = folder
        listed = subprocess.check_output(["git", "ls-files", "-zco", "--exclude-standard"], cwd=ROOT, text=True)
        for name in filter(None, listed.split("\0")):
            source, target = ROOT / name, folder / name
            if source.is_symlink() and source.is_dir() and not target.is_symlink():
                target.parent.mkdir(parents=True, exist_ok=True)
                target.symlink_to(source.readlink())
            elif source.is_file():
                data = switched[name].encode() if name in switched else source.read_bytes()
                mutants.write(target, data, set())
                target.chmod(source.stat().st_mode)
        for target in {pathlib.Path(*pathlib.Path(name).parts[:2]) for name in switched}:
            mutants.write(folder / target / "ActiveMutant.swift", mutants.SWITCH.encode(), set())
        if not programs and subprocess.run([".ci/build", "--build-tests"], cwd=folder, check=False).returncode:
            mutants.fail("the mutated sources do not build")
        self.bin = os.path.abspath(programs or folder / ".build/debug")
        self.python = subprocess.check_output([folder / TOOLS / "python/hosts"], text=True).strip()
        self.passes_alone = functools.cache(lambda file, command: self.prepare(file) or self.passes(command, 0))

    def prepare(self, file):
        if any(file.endswith(ending) and not self.passes(command, 0) for ending, command in BUILDS.items()):
            mutants.fail(f"{file} does not build")

    def passes(self, command, number):
        environment = mutants.environment(number, bin=self.bin, python=self.python, PYTHONDONTWRITEBYTECODE="1",
                                          PYTHONPATH=str(self.folder / "Clients/python/src"))
        with open(self.folder / ".build-mutants.log", "a") as log:
            print(f"== mutant {number}: {command}", file=log, flush=True)
            check = subprocess.Popen(["sh", "-c", command], cwd=self.folder, env=environment, stdout=log, stderr=log,
                                     stdin=subprocess.DEVNULL, start_new_session=True)
        try:
            return check.wait(SECONDS) == 0
        except subprocess.TimeoutExpired:
            return False
        finally:
            if check.poll() is None:
                os.killpg(check.pid, signal.SIGKILL)

    def verdict(self, mutant):
        checks = next(checks for start, checks in CHECKS.items() if mutant.file.startswith(start))
        path, is_switch = self.folder / mutant.file, mutant.file.endswith(".swift")
        text = path.read_text()
        try:
            if not is_switch:
                path.write_text(text.replace(mutant.original, mutant.replacement))
                self.prepare(mutant.file)
            killer = next((name for name in checks if not self.passes(checks[name], mutant.number)), None)
        finally:
            if not is_switch:
                path.write_text(text)
        if killer and not self.passes_alone(path.suffix, checks[killer]):
            return f"NOT JUDGED: {killer} fails without it too"
        return f"killed by {killer}" if killer else "SURVIVES"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only look whether the originals are there")
    parser.add_argument("--only", default="", help="ids, with commas between them")
    parser.add_argument("--folder", type=pathlib.Path, default=ROOT / ".build/client-mutants", help="of the copy")
    parser.add_argument("--bin", help="built programs, to skip the build; Swift's mutants need their switches in them")
    options = parser.parse_args()
    catalogue, switched = read_catalogue()
    if options.check:
        return print(f"{len(catalogue)} mutants fit the clients")
    wanted = set(filter(None, options.only.split(",")))
    if unknown := wanted - {one.id for one in catalogue}:
        mutants.fail(f"there is no mutant {min(unknown)}")
    chosen = [one for one in catalogue if not wanted or one.id in wanted]
    copy, killed = Copy(options.folder.absolute(), switched, options.bin), 0
    for mutant in chosen:
        verdict = copy.verdict(mutant)
        killed += verdict.startswith("killed")
        print(f"{mutant.id:5} {verdict}\n      {mutant.title}", flush=True)
    print(f"{killed} of {len(chosen)} mutants are killed; the checks' output is in {copy.folder}/.build-mutants.log")
    return killed != len(chosen)


if __name__ == "__main__":
    sys.exit(main())
