#!/usr/bin/env python3
"""Proves that the simulator and the tests of the storage find real bugs: each mutant of mutants.toml has to
be killed.

    python3 Tests/Tools/Mutants/mutants.py                    all mutants, five seed bases each
    python3 Tests/Tools/Mutants/mutants.py --only M02,M11     some of them
    python3 Tests/Tools/Mutants/mutants.py --check            is every original text still there? (no build)

A copy of the sources gets all mutants at once, as switches that the environment variable LATCHD_MUTANT
turns on one at a time, and is built once. Then each mutant runs seeds with the ordinary swarm settings, from
several disjoint bases, until an oracle fires or the limit of its class is reached; in one base at least it
must be an oracle that the mutant names. The simulator does not use the storage: a mutant of it runs the
storage's tests, and one of the suites that its oracle names has to fall. A failure is a kill only if the same
seed, or the same test, passes in the same build without a mutant. Exit status: 0 all killed, 1 not, or
something fails without a mutant, 2 the catalogue or the build is broken.

The results of the seeds are kept beside the simulator, so an interrupted run resumes. They count only for the
same simulator and the same version of this script.
"""
import argparse
import concurrent.futures
import contextlib
import functools
import hashlib
import itertools
import json
import os
import re
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import tomllib
import xml.etree.ElementTree

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(os.path.dirname(HERE)))
LIMITS = {"A": 100, "B": 500, "C": 2000}
# The bases are far from each other, and from the seeds of ordinary runs.
BASES = [100_000_000 * number + 1 for number in range(1, 100)]
# A seed waits for nothing, so one that takes this much CPU time never ends.
SECONDS_PER_SEED = 60
# The time limit for all tests of the storage. They usually take a minute.
SECONDS_OF_TESTS = 900


def fail(text):
    print(f"mutants: {text}", file=sys.stderr)
    sys.exit(2)


# --- the catalogue ------------------------------------------------------------------------------------------

class Mutant:
    def __init__(self, number, entry):
        self.number = number
        self.id = entry["id"]
        self.title = entry["title"]
        self.is_of_storage = entry.get("judge") == "storage"
        self.kind = None if self.is_of_storage else entry["class"]
        self.limit = LIMITS.get(self.kind)
        self.oracle = entry["oracle"]
        # The expected suites or oracles, or "trap".
        self.expected = set(self.oracle.split(", "))
        self.compares = entry.get("compare", False)
        self.edits = entry.get("edit") or [entry]


def read_catalogue():
    with open(os.path.join(HERE, "mutants.toml"), "rb") as file:
        entries = tomllib.load(file)["mutant"]
    mutants = [Mutant(number, entry) for number, entry in enumerate(entries, 1)]
    ids = [mutant.id for mutant in mutants]
    for name in {name for name in ids if ids.count(name) > 1}:
        fail(f"{name} occurs twice in the catalogue")
    return mutants


def placed_edits(mutants):
    """Returns the edits by file, each with its place. Reports the mutants that do not fit."""
    texts, places, problems = {}, {}, []
    for mutant in mutants:
        for edit in mutant.edits:
            path, original = edit["file"], edit["original"]
            if path not in texts:
                try:
                    with open(os.path.join(ROOT, path), encoding="utf-8") as file:
                        texts[path] = file.read()
                except OSError as error:
                    problems.append(f"{mutant.id}: {path}: {error.strerror}")
                    continue
            count = texts[path].count(original)
            if count != 1:
                problems.append(f"{mutant.id}: its original text occurs {count} times in {path}")
                continue
            if f'mutant("{mutant.id}")' not in edit["replacement"]:
                problems.append(f'{mutant.id}: a replacement does not ask mutant("{mutant.id}")')
            start = texts[path].index(original)
            places.setdefault(path, []).append((start, start + len(original), mutant, edit["replacement"]))
    for path, edits in places.items():
        edits.sort(key=lambda edit: edit[0])
        for one, other in zip(edits, edits[1:]):
            if other[0] < one[1]:
                problems.append(f"{one[2].id} and {other[2].id} replace the same text in {path}")
    return texts, places, problems


def mutated(text, edits):
    for start, end, mutant, replacement in reversed(edits):
        replacement = replacement.replace(f'mutant("{mutant.id}")', f"isMutant({mutant.number})")
        text = text[:start] + replacement + text[end:]
    return text


# --- the copy -----------------------------------------------------------------------------------------------

SWITCH = """\
#if canImport(Glibc)
import Glibc
#elseif canImport(Darwin)
import Darwin
#endif

/// The one mutant that this process is, by its place in the catalogue; 0 is none.
private let active: Int = getenv("LATCHD_MUTANT").flatMap { Int(String(cString: $0)) } ?? 0

@inline(__always)
func isMutant(_ number: Int) -> Bool { active == number }
"""

# Appended to Package.swift. Keeps only latchsim, the tests of the storage, and their dependencies.
ONLY_THE_JUDGES = """

// Appended by mutants.py.
var neededTargets = ["latchsim", "RaftStorageTests", "PowerCutTests"]
var neededPackages: Set<String> = []
var position = 0
while position < neededTargets.count {
    let target = package.targets.first { $0.name == neededTargets[position] }
    position += 1
    for dependency in target?.dependencies ?? [] {
        switch dependency {
        case .targetItem(let name, _), .byNameItem(let name, _):
            if !neededTargets.contains(name) { neededTargets.append(name) }
        case .productItem(_, let package, _, _): neededPackages.insert(package ?? "")
        @unknown default: break
        }
    }
}
package.products = []
package.targets.removeAll { !neededTargets.contains($0.name) }
package.dependencies.removeAll {
    guard case .sourceControl(_, let location, _) = $0.kind else { return false }
    return !neededPackages.contains { location.hasSuffix("/\\($0).git") }
}
// Its tests are optimised like everything else, and look into it.
package.targets.first { $0.name == "RaftStorage" }?.swiftSettings?.append(
    .unsafeFlags(["-enable-testing"]))
"""


def write(path, data, written):
    """Writes only changed files, so that a second build is short."""
    written.add(path)
    try:
        with open(path, "rb") as file:
            if file.read() == data:
                return
    except OSError:
        os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "wb") as file:
        file.write(data)


def copy_sources(folder, texts, places):
    written = set()
    sources = ["Sources"] + ["Tests/" + name for name in (
        "Support/RaftSimulation", "Support/HistoryChecker", "Tools/latchsim", "Support/SeededRandom",
        "Support/MachineModel", "Support/FaultyDisk", "RaftStorageTests", "PowerCutTests")]
    for source in sources:
        for parent, _, names in os.walk(os.path.join(ROOT, source)):
            for name in names:
                path = os.path.join(parent, name)
                relative = os.path.relpath(path, ROOT)
                if relative in places:
                    data = mutated(texts[relative], places[relative]).encode()
                else:
                    with open(path, "rb") as file:
                        data = file.read()
                write(os.path.join(folder, relative), data, written)
    for target in {"/".join(path.split("/")[:3 if path.startswith("Tests/") else 2]) for path in places}:
        write(os.path.join(folder, target, "ActiveMutant.swift"), SWITCH.encode(), written)
    with open(os.path.join(ROOT, "Package.swift"), encoding="utf-8") as file:
        write(os.path.join(folder, "Package.swift"), (file.read() + ONLY_THE_JUDGES).encode(), written)
    for source in sources:
        for parent, _, names in os.walk(os.path.join(folder, source)):
            for path in (os.path.join(parent, name) for name in names):
                if path not in written:
                    os.remove(path)
    resolved = os.path.join(ROOT, "Package.resolved")
    if os.path.exists(resolved) and not os.path.exists(os.path.join(folder, "Package.resolved")):
        shutil.copy(resolved, folder)


def build(folder, options, with_tests):
    """Builds the simulator. The tests of the storage take twice as long, and only its mutants need them."""
    command = ["swift", "build", "-c", "release", "--package-path", folder]
    command += ["--build-tests"] if with_tests else ["--product", "latchsim"]
    if subprocess.run(command + options).returncode != 0:
        fail("the mutated sources do not build")


# --- running ------------------------------------------------------------------------------------------------

class Run:
    """The result of one range of seeds: the seed and the oracle of the first failure, if any."""

    def __init__(self, seed=None, oracle=None, detail="", traces=None):
        self.seed, self.oracle, self.detail, self.traces = seed, oracle, detail, traces


def environment(number, **more):
    """The environment of a process in which this mutant runs. 0 stands for none."""
    variables = dict(os.environ, LATCHD_MUTANT=str(number), SWIFT_BACKTRACE="enable=no", **more)
    variables.pop("SWIFT_DETERMINISTIC_HASHING", None)
    return variables


def has_trapped(status: int) -> bool:
    """A signal from outside says nothing about the mutant."""
    return status < 0 and -status not in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM, signal.SIGKILL)


def simulate(program, number, first, count, seconds=SECONDS_PER_SEED):
    command = ["sh", "-c", f'ulimit -c 0; ulimit -S -t {seconds + count}; exec "$@"', "sh"]
    command += [program, "--quiet", "--threads", "1", "--first", str(first), "--seeds", str(count)]
    done = subprocess.run(command, env=environment(number), capture_output=True, text=True, errors="replace")
    lines = done.stdout.strip().splitlines() or [""]
    if done.returncode == 0:
        traces = re.search(r"traces ([0-9a-f]+)", done.stdout)
        return Run(traces=traces and traces[1])
    last = re.match(r"violation: (.*) seed (\d+)$", lines[-1])
    if last:
        told = next((line for line in reversed(lines[:-1]) if line.startswith(last[1] + ":")), "")
        return Run(int(last[2]), last[1], told)
    if has_trapped(done.returncode):
        seed = re.search(r"latchsim --seed (\d+)", done.stderr)
        if count > 1 and (not seed or done.returncode == -signal.SIGXCPU):
            # Find the seed. The one that ran when the time was over may not have used it up.
            at = int(seed[1]) if seed else first + count // 2
            rest = first + count - at - 1
            pieces = [(at, 1), (at + 1, rest)] if seed else [(first, at - first), (at, rest + 1)]
            runs = (simulate(program, number, *piece) for piece in pieces if piece[1])
            return next((run for run in runs if run.oracle), Run())
        if done.returncode == -signal.SIGXCPU:
            return Run(first, "a seed never ends")
        text = re.search(r"(?:Fatal error|Precondition failed): (.*)", done.stderr)
        reason = text[1].split(" (")[0].split(":")[0] if text else ""
        return Run(
            int(seed[1]) if seed else first, f"trap {reason or signal.Signals(-done.returncode).name}",
            done.stderr.strip())
    fail(f"latchsim ended with {done.returncode} (mutant {number}, seeds from {first}): {done.stderr.strip() or lines[-1]}")


@functools.cache
def results_of(program: str) -> str:
    with open(program, "rb") as file, open(__file__, "rb") as script:
        return f"{program}-results/{hashlib.sha256(file.read() + script.read()).hexdigest()}"


def attempt(program, number, first, count, compares, seconds=SECONDS_PER_SEED):
    """Runs the seeds in one process. To compare traces, also runs them in a process with other hash seeds."""
    kept = f"{results_of(program)}/{number}-{first}-{count}-{compares}-{seconds}"
    with contextlib.suppress(FileNotFoundError, json.JSONDecodeError), open(kept) as file:
        return Run(**json.load(file))
    run = simulate(program, number, first, count, seconds)
    if compares and not run.oracle and simulate(program, number, first, count).traces != run.traces:
        run = Run(first, "I21 determinism, two processes")
    write(kept, json.dumps(vars(run)).encode(), set())
    return run


def without_mutant(program: str, seed: int, compares: bool) -> Run:
    """Runs one seed in half of the time. So a seed that is slow anyway kills no mutant by the limit."""
    return attempt(program, 0, seed, 1, compares, SECONDS_PER_SEED // 2)


def hunt(program, mutant, base, until, failures):
    """Runs seeds from `base` on until one fails only with the mutant. Adds the others to `failures`."""
    # The chunks grow, so that `until` is looked at now and then.
    first, chunk = base, 1 if mutant.compares else 10
    while first < base + mutant.limit and time.monotonic() < until:
        chunk = min(chunk, base + mutant.limit - first)
        run = attempt(program, mutant.number, first, chunk, mutant.compares)
        if run.oracle:
            plain = without_mutant(program, run.seed, mutant.compares)
            if not plain.oracle:
                return run.seed - base + 1, run
            failures.add(f"without a mutant, seed {run.seed} fails: {plain.oracle} {plain.detail}")
        first = run.seed + 1 if run.oracle else first + chunk
        chunk = chunk if mutant.compares else chunk * 3
    return None, Run(detail="" if first >= base + mutant.limit else "out of time")


class Table:
    """Prints one row for each mutant, as soon as all its bases have ended."""

    def __init__(self, mutants, bases):
        self.lock = threading.Lock()
        self.bases = bases
        self.results = {mutant.id: {} for mutant in mutants}
        self.survivors = []
        self.surprises = []
        print(f"{'':4} {'':5} {'seeds to kill':{6 * len(bases)}}  median   max  oracle", flush=True)

    def note(self, mutant, base, seeds, run):
        with self.lock:
            results = self.results[mutant.id]
            results[base] = (seeds, run)
            if len(results) == len(self.bases):
                self.print(mutant, [results[base] for base in self.bases])

    def print(self, mutant, results):
        counts = [seeds for seeds, _ in results]
        cells = " ".join(f"{count if count else '-':>5}" for count in counts)
        if None in counts:
            self.survivors.append(mutant)
            summary = f"{'-':>6} {'-':>5}  SURVIVES {mutant.limit} seeds"
            if any(run.detail == "out of time" for seeds, run in results if not seeds):
                summary += " (or the time that it had)"
        else:
            summary = f"{statistics.median(counts):>6g} {max(counts):>5} "
        fired = {}
        for _, run in results:
            if run.oracle:
                fired[run.oracle] = fired.get(run.oracle, 0) + 1
        names = ", ".join(sorted(fired, key=fired.get, reverse=True))
        if fired and not any(name.startswith(known) for name in fired for known in mutant.expected):
            self.surprises.append(mutant)
            names += f"; NOT AS EXPECTED: {mutant.oracle}"
        print(f"{mutant.id:4} {mutant.kind:5} {cells}   {summary} {names}", flush=True)
        print(f"{'':11}{mutant.title}", flush=True)


def run_seeds(program, mutants, bases, jobs, minutes):
    """Returns whether the simulator kills all mutants. Prints a row for each, and the survivors."""
    table = Table(mutants, bases)
    until = time.monotonic() + 60 * minutes
    failures = set()

    def one(mutant, base):
        seeds, run = hunt(program, mutant, base, until, failures)
        table.note(mutant, base, seeds, run)

    # After an error or Ctrl-C, map() begins no more work.
    with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
        list(pool.map(lambda pair: one(*pair), itertools.product(mutants, bases)))
    failures.update(run_kept(program, mutants))
    for failure in sorted(failures):
        print(failure)
    if table.surprises:
        print("found by none of the oracles that they name: "
              + ", ".join(mutant.id for mutant in table.surprises))
    return report(mutants, table.survivors) and not failures and not table.surprises


def run_kept(program, mutants):
    """Returns the seeds of Kept.txt that should fail with a mutant, and only with it, but do not."""
    problems = []
    with open(os.path.join(ROOT, "Tests", "SimulationTests", "Kept.txt")) as file:
        lines = [[part.strip() for part in line.split("|", 3)] for line in file if not line.startswith("#")]
    numbers = {mutant.id: mutant.number for mutant in mutants}
    for seed, without, name, _ in lines:
        if name not in numbers:
            continue
        fails = [
            subprocess.run(
                [program, "--seed", seed, "--without", without], env=environment(number),
                stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).returncode != 0
            for number in (0, numbers[name])]
        if fails[0]:
            problems.append(f"without a mutant, kept seed {seed} fails")
        elif not fails[1]:
            problems.append(f"kept seed {seed} passes with {name}: its story is another one now")
    return problems


def report(mutants, survivors):
    """Returns whether no mutant survives. Prints the number of killed ones."""
    print(f"{len(mutants) - len(survivors)} of {len(mutants)} mutants killed", end="")
    names = ", ".join(mutant.id for mutant in survivors)
    print(f"; survivors: {names}" if names else "", flush=True)
    return not survivors


# --- the tests of the storage -------------------------------------------------------------------------------

def fallen_tests(program, number, suites=()):
    """Returns the failed tests by suite and function, or how their process died."""
    with tempfile.TemporaryDirectory() as folder:
        results = os.path.join(folder, "results.xml")
        command = [program, "--testing-library", "swift-testing", "--xunit-output", results]
        command += [word for suite in suites for word in ("--filter", rf"\.{suite}\b")]
        try:
            done = subprocess.run(
                command, env=environment(number, LATCH_KILLS="12", LATCH_LONG="1"), stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT, text=True, errors="replace", timeout=SECONDS_OF_TESTS)
        except subprocess.TimeoutExpired:
            return ["the tests never end"]
        if done.returncode == 0:
            return []
        if has_trapped(done.returncode):
            text = re.search(r"(?:Fatal error|Precondition failed): (.*)", done.stdout)
            return [f"trap {text[1] if text else signal.Signals(-done.returncode).name}"]
        try:
            cases = list(xml.etree.ElementTree.parse(results).iter("testcase"))
        except (OSError, xml.etree.ElementTree.ParseError) as error:
            fail(f"the tests of the storage ended with {done.returncode}, and no results: {error}")
    fallen = [case for case in cases if case.find("failure") is not None]
    names = [f"{case.get('classname').split('.')[-1]}.{case.get('name').split('(')[0]}" for case in fallen]
    return names or [f"the tests end with {done.returncode}"]


def run_tests(program, mutants, jobs):
    """Returns whether the tests of the storage kill all mutants. Prints a row for each, and the survivors."""
    survivors = []
    print(f"{'':4}  tests of the storage that fall", flush=True)

    failures = fallen_tests(program, 0)
    # A process that died leaves no result, so no test is known to pass.
    is_known = not any(" " in test for test in failures)

    def kills(mutant: Mutant, test: str) -> bool:
        return not failures if test.startswith("trap ") else is_known and test.split(".")[0] in mutant.expected

    def one(mutant):
        """Runs the suites that the mutant names, and all tests only if it survives them."""
        for suites in (mutant.expected, ()):
            fallen = [test for test in fallen_tests(program, mutant.number, suites) if test not in failures]
            if any(kills(mutant, test) for test in fallen):
                break
        return fallen

    with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
        for mutant, fallen in zip(mutants, pool.map(one, mutants)):
            # Print the expected tests first. Others may fail for a reason of their own.
            fallen.sort(key=lambda test: (test.split(".")[0] not in mutant.expected, test))
            more = f" and {len(fallen) - 4} more" if len(fallen) > 4 else ""
            is_killed = any(kills(mutant, test) for test in fallen)
            if not is_killed:
                survivors.append(mutant)
            verdict = "" if is_killed else f"SURVIVES {mutant.oracle}; what falls: "
            print(f"{mutant.id:4}  {verdict}{', '.join(fallen[:4]) or 'nothing'}{more}", flush=True)
            print(f"{'':6}{mutant.title}", flush=True)
    if failures:
        print(f"without a mutant, tests of the storage fall: {', '.join(failures)}")
    return report(mutants, survivors) and not failures


def main():
    parser = argparse.ArgumentParser(description="Runs the mutants of mutants.toml.")
    parser.add_argument("--check", action="store_true", help="only look whether the originals are there")
    parser.add_argument("--only", default="", help="ids, with commas between them")
    parser.add_argument("--bases", type=int, default=5, help="disjoint seed bases (default: 5)")
    parser.add_argument("--jobs", type=int, default=2, help="processes at a time (default: 2)")
    parser.add_argument("--minutes", type=float, default=600, help="begin no more seeds after this long")
    parser.add_argument("--folder", default=os.path.join(ROOT, ".build", "mutants"), help="of the copy")
    parser.add_argument("--swift", default="", help="more arguments for swift build")
    parser.add_argument("--skip-build", action="store_true", help="run what was built before")
    options = parser.parse_args()

    mutants = read_catalogue()
    texts, places, problems = placed_edits(mutants)
    for problem in problems:
        print(problem)
    if problems:
        fail("the catalogue does not fit the sources")
    if options.check:
        print(f"{len(mutants)} mutants fit the sources")
        return
    wanted = [name for name in options.only.split(",") if name]
    for name in wanted:
        if name not in {mutant.id for mutant in mutants}:
            fail(f"there is no mutant {name}")
    if not 1 <= options.bases <= len(BASES):
        fail(f"--bases is 1 to {len(BASES)}")
    chosen = [mutant for mutant in mutants if not wanted or mutant.id in wanted]
    of_storage = [mutant for mutant in chosen if mutant.is_of_storage]
    if not options.skip_build:
        copy_sources(options.folder, texts, places)
        build(options.folder, options.swift.split(), with_tests=bool(of_storage))
    built = os.path.join(options.folder, ".build", "release")
    of_simulator = [mutant for mutant in chosen if not mutant.is_of_storage]
    bases = BASES[:options.bases]
    all_killed = True
    if of_simulator:
        all_killed &= run_seeds(
            os.path.join(built, "latchsim"), of_simulator, bases, options.jobs, options.minutes)
    if of_storage:
        all_killed &= run_tests(os.path.join(built, "latchdPackageTests.xctest"), of_storage, options.jobs)
    sys.exit(0 if all_killed else 1)


if __name__ == "__main__":
    main()
