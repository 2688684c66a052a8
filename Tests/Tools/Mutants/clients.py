#!/usr/bin/env python3
"""Proves that `make test-all` finds real bugs in the clients, and in the waits that a node runs for etcd's clients: each
mutant of clients.toml has to be killed.

It works in a copy of the tree. Swift is built once, with its mutants as switches. A mutant of another language is
written into its file for its own run. Its `killer` runs first, and then the checks of its client, until a test fails or
hangs. That check must pass without the mutant. Exit status: 0 all killed, 1 not, 2 the catalogue or the build is broken.
"""
import argparse
import os
import pathlib
import re
import signal
import subprocess
import sys
import tomllib
import types

import mutants

ROOT = pathlib.Path(mutants.ROOT)
# The limit for one check. A mutant that makes it hang is killed.
SECONDS = 600
PYTEST = 'Tests/System/pytest -qx --color=no --bin="$bin" Tests/System/clients'
SWIFT = '"$bin/latchdPackageTests.xctest" --testing-library swift-testing --filter'
GO, JAVA = f"{PYTEST}/go -k test_package", f"{PYTEST}/java/test_maven.py"
# By the ending of a mutant's file: the command for the test that its `killer` names.
SINGLE = {".py": f"{PYTEST}/python -k '%s'", ".go": f"LATCH_GO_TESTS='%s' {GO}", ".java": f"LATCH_JAVA_TESTS='*#%s' {JAVA}",
          ".swift": f"{SWIFT} '%s'"}
# A failed test of Go, Maven, Swift or pytest. An error of a fixture is none, nor is one of a compiler.
FAILED = r"(?m)(--- FAIL: \w+|\S+ +Time elapsed.*<<< \w+!$|^✘ Test .*|^(SUB)?FAILED.* \S+::\S+)"
BROKEN = r"\[(build|setup) failed\]|COMPILATION ERROR|No tests were executed"
# Appended to Package.swift, because the other tests take minutes to compile.
ONLY_THE_JUDGES = """
let judges = ["LatchClientTests", "ClusterTests", "EtcdServiceTests", "CommandGuardTests", "LatchctlTests"]
package.targets.removeAll { $0.type == .test && !judges.contains($0.name) }
"""


def library(name, own, workers=""):
    return {"histories": f"{PYTEST}/histories -k '[{name}]'", **own,
            "scenarios": f"LATCH_WORKERS='{workers or name}' {PYTEST}/scenarios"}


# By the beginning of a mutant's file. The quickest come first.
CHECKS = {
    "Clients/python": library("python", {"Python's tests": f"{PYTEST}/python"}, "threads asyncio"),
    "Clients/go": library("go", {"go test": GO}),
    "Clients/java": library("java", {"Maven's tests": JAVA}),
    "Sources/LatchClient": library("swift", {"LatchClientTests": f"{SWIFT} '^LatchClientTests'"}) | {
        "the library's ClusterTests": f"{SWIFT} '^ClusterTests.*Library'"},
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
        self.folder, self.log = folder, folder / ".build-mutants.log"
        # pytest would find the files of an earlier copy.
        for stale in list(folder.glob("Tests/System/**/*.py")):
            stale.unlink()
        changed = switched | {"Package.swift": (ROOT / "Package.swift").read_text() + ONLY_THE_JUDGES}
        listed = subprocess.check_output(["git", "ls-files", "-zco", "--exclude-standard"], cwd=ROOT, text=True)
        for name in filter(None, listed.split("\0")):
            source, target = ROOT / name, folder / name
            if source.is_file():
                data = changed[name].encode() if name in changed else source.read_bytes()
                mutants.write(target, data, set())
                target.chmod(source.stat().st_mode)
        for target in {pathlib.Path(*pathlib.Path(name).parts[:2]) for name in switched}:
            mutants.write(folder / target / "ActiveMutant.swift", mutants.SWITCH.encode(), set())
        if not programs and subprocess.call(["env", "LATCH_ALL=1", ".ci/build", "--build-tests"], cwd=folder):
            mutants.fail("the mutated sources do not build")
        self.bin = os.path.abspath(programs or folder / ".build/debug")

    def run(self, command, number):
        """Returns whether the check passes, and the test that has failed. A check that cannot run has neither."""
        with open(self.log, "a") as log:
            print(f"== mutant {number}: {command}", file=log, flush=True)
            start = log.tell()
            check = subprocess.Popen(["sh", "-c", f"exec env {command}"], cwd=self.folder, stdout=log, stderr=log,
                                     env=mutants.environment(number, bin=self.bin), stdin=subprocess.DEVNULL, start_new_session=True)
        try:
            status = check.wait(SECONDS)
        except subprocess.TimeoutExpired:
            return False, "it hangs"
        finally:
            if check.poll() is None:
                os.killpg(check.pid, signal.SIGKILL)
        if -status in (signal.SIGILL, signal.SIGTRAP):
            return False, "a test traps"
        output = self.log.read_bytes()[start:].decode(errors="replace")
        failed = status == 1 and not re.search(BROKEN, output) and re.search(FAILED, output)
        return status == 0, failed and failed[0][:200]

    def hunt(self, mutant):
        """Returns the verdict, and the command that has killed the mutant."""
        checks = next(checks for start, checks in CHECKS.items() if mutant.file.startswith(start))
        path, is_switch = self.folder / mutant.file, mutant.file.endswith(".swift")
        if killer := getattr(mutant, "killer", None):
            checks = {killer: SINGLE[path.suffix] % killer} | checks
        text = path.read_text()
        try:
            if not is_switch:
                path.write_text(text.replace(mutant.original, mutant.replacement))
            for name, command in checks.items():
                passes, failed = self.run(command, mutant.number)
                if not passes:
                    return (f"killed by {name}\n      {failed}", command) if failed else (f"NOT JUDGED: {name} cannot run", None)
            return "SURVIVES", None
        finally:
            if not is_switch:
                path.write_text(text)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only look whether the originals are there")
    parser.add_argument("--only", default="", help="ids or their letters, with commas between them: MP3,MG")
    parser.add_argument("--folder", type=pathlib.Path, default=ROOT / ".build/client-mutants", help="of the copy")
    parser.add_argument("--bin", help="built programs, to skip the build; Swift's mutants need their switches in them")
    options = parser.parse_args()
    catalogue, switched = read_catalogue()
    if options.check:
        return print(f"{len(catalogue)} mutants fit the clients")
    wanted = set(filter(None, options.only.split(",")))
    names = {one.id: {one.id, one.id[:2]} for one in catalogue}
    if unknown := wanted.difference(*names.values()):
        mutants.fail(f"there is no mutant {min(unknown)}")
    chosen = [one for one in catalogue if not wanted or names[one.id] & wanted]
    copy, victims, killed = Copy(options.folder.absolute(), switched, options.bin), {}, 0
    for mutant in chosen:
        verdict, command = copy.hunt(mutant)
        print(f"{mutant.id:5} {mutant.title}\n      {verdict}", flush=True)
        if command:
            victims.setdefault(command, []).append(mutant.id)
    # These runs come last, so that the true sources are compiled only once.
    for command, ids in victims.items():
        if copy.run(command, 0)[0]:
            killed += len(ids)
        else:
            print(f"NOT JUDGED: {', '.join(ids)}, because this fails without a mutant too: {command}", flush=True)
    print(f"{killed} of {len(chosen)} mutants are killed; the checks' output is in {copy.log}")
    return killed != len(chosen)


if __name__ == "__main__":
    sys.exit(main())
