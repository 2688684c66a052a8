"""Runs the client scenarios of each release from 0.4 on, unchanged, on the libraries and the nodes of this tree.

The scenarios, their harness and their workers come from the history. So a change cannot pass by editing its test.
A scenario may only be left out if it demands a wrong result. EXCEPTIONS lists those.
"""
import functools
import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest
from harness import RELEASES, ROOT, must

from .catalogue import build_swift, texts, unpack

pytestmark = pytest.mark.full
SCRIPT = "Tests/Tools/Clients/scenarios.py"
RUNNERS = ("threads", "asyncio", "go", "java", "swift")
# By release and scenario: the runners that leave it out, each with the wrong result that it demands.
EXCEPTIONS = {
    (release, "races-leave-no-connection"): {"java": "one connection for an Identify and a PollLease that overlap"}
    for release in ("8c1ef503", "fdc18cf7")
}
# Each library plays these alone. They count connections or renewals, and one that waits for a slower one makes more.
ALONE = {("8c1ef503", "slow-members"), ("8c1ef503", "two-silent-of-five"), ("fdc18cf7", "two-silent-of-five")}


def build_worker(runner: str, tree: Path, python: str, products: Path) -> str:
    """Returns the command line of the released worker."""
    tools = tree / "Tests/Tools"
    if runner == "go":
        words = [tree / "go-worker"]
        must(tools / "Clients/go/build", *words, cwd=tree)
    elif runner == "java":
        words = [tools / "Workers/java-worker"]
        must(tools / "Clients/java/build", cwd=tree)
    elif runner == "swift":
        words = [tools / "Workers/latchworker/program"]
        build_swift(words[0].parent, products)
    else:
        words = [python, tools / "Workers/worker.py", runner]
    return shlex.join(map(str, words))


def scenarios(commit):
    lists = re.findall(r"(?ms)^(?:MAIN|OTHERS) = \((.*?)\)", texts(commit, SCRIPT)[SCRIPT])
    assert lists, f"{commit}:{SCRIPT} lists no scenarios"
    return [name.replace("_", "-") for name in re.findall(r"\w+", " ".join(lists))]


def cases(commits, _):
    for commit in (commit for commit in commits if commit in RELEASES[3:]):
        for name in scenarios(commit):
            runners = [one for one in RUNNERS if one not in EXCEPTIONS.get((commit, name), ())]
            if (commit, name) in ALONE:
                yield from (pytest.param((commit, name, [one]), id=f"{commit}-{name}-{one}") for one in runners)
            elif runners:
                yield pytest.param((commit, name, runners), id=f"{commit}-{name}")


@functools.cache
def prepare(commit, python, products):
    """Returns the release's script, and the command line of each of its workers."""
    tree = ROOT / ".build/old-scenarios" / commit
    unpack(commit, tree, "Tests/Tools", "Tests/Support/Fixtures")
    # The release's scripts find today's libraries in the place of their own.
    (tree / "Clients").unlink(missing_ok=True)
    (tree / "Clients").symlink_to(ROOT / "Clients")
    known = subprocess.check_output([python, "-c", "import scenarios; print(*scenarios.SCENARIOS)"],
                                    cwd=(tree / SCRIPT).parent, text=True).split()
    assert known == scenarios(commit)
    assert {name for release, name in EXCEPTIONS if release == commit} <= set(known)
    return tree / SCRIPT, {runner: build_worker(runner, tree, python, products) for runner in RUNNERS}


def test_a_released_scenario_passes(case, python, programs, stack):
    commit, name, runners = case
    script, commands = prepare(commit, python, Path(programs).resolve())
    words = [python, script, "--bin", programs, *(f"--runner={one}={commands[one]}" for one in runners), name]
    process = stack.enter_context(subprocess.Popen(words, env=dict(os.environ, LATCH_LONG="1")))
    # At SIGTERM the script ends its nodes.
    stack.callback(process.terminate)
    assert process.wait() == 0
