"""Plays each scene on a pseudo-terminal, with flock and with `latchctl run`, and compares the results."""
import contextlib
import warnings
from pathlib import Path

import pytest
from harness import PATIENCE, Failure, until

from .scenes import FILES, SCENES
from .terminal import Terminal


class TooSlow(Failure):
    """A short lease has run out while latchctl was not stopped."""


class Flock:
    def __init__(self, nodes, name):
        self.file = Path(nodes.folder, name)
        self.file.touch()
        self.variables = {"LOCK": f"flock {self.file}", "BRIEF": f"flock {self.file}", "OTHER": "flock other"}

    def has_waiter(self):
        return any("->" in line and f":{self.file.stat().st_ino} " in line for line in Path("/proc/locks").read_text().splitlines())


class Latchctl:
    def __init__(self, nodes, name, brief):
        self.nodes, self.name = nodes, name
        run = "latchctl run --timeout 30s --kill-grace 200ms"
        self.variables = {
            "LOCK": f"{run} --ttl 10m {name} --", "BRIEF": f"{run} --ttl {brief}s {name} --",
            "MIXED": f"{run} --ttl 10m --kill-mode mixed {name} --",
            "LIMITED": f"{run} --ttl 10m --max-time {brief}s {name} --",
            "OTHER": f"{run} --ttl 10m {name}b --", "PATIENT": f"latchctl run --timeout 30s --kill-grace 2m --ttl 10m {name} --"}

    def has_waiter(self):
        return len(self.nodes.queues(self.name).get(self.name, ())) > 1

    def is_free(self):
        return not any(self.nodes.queues(self.name).values())


def play(scene, nodes, tool):
    """Returns the statuses of the command lines, and the sorted notes."""
    with contextlib.closing(Terminal(nodes.folder, nodes.environment() | tool.variables, FILES)) as terminal:
        terminal.tool = tool
        try:
            for step in [Terminal.await_prompt, scene.line + "\n", *scene.steps, Terminal.await_calm]:
                terminal.press(step) if isinstance(step, str) else step(terminal)
        except Failure as failure:
            raise Failure(f"{type(tool).__name__}: {failure}; {terminal.lines('notes')}; {terminal.screen[-600:]}") from None
        finally:
            if {"118", "121", "122"} & set(terminal.lines("prompts")[1:1 + scene.timely]):
                raise TooSlow(f"the lease or the limit ran out too early; {terminal.screen[-600:]}")
        return " ".join(terminal.lines("prompts")[1:terminal.prompts]), ",".join(sorted(terminal.lines("notes")))


def compare(scene, nodes, name, brief=5):
    statuses, notes = (None, scene.notes) if scene.notes else play(scene, nodes, Flock(nodes, name))
    assert statuses != scene.statuses, "flock does not differ"
    tool = Latchctl(nodes, f"{name}-{brief}", brief)
    try:
        expected, found = (scene.statuses or statuses, notes), play(scene, nodes, tool)
    except TooSlow:
        if 3 * brief >= PATIENCE:
            raise
        warnings.warn(f"{scene.name} is repeated, because a TTL of {brief} s was too short", stacklevel=2)
        compare(scene, nodes, name, 3 * brief)
        return
    assert found == expected, scene.line
    until("the release of the latch", PATIENCE, tool.is_free)


@pytest.mark.parametrize("scene", [pytest.param(one, id=one.name, marks=[pytest.mark.long] * one.is_long) for one in SCENES])
def test_run(node, scene):
    compare(scene, node, f"scene-{SCENES.index(scene):03}")
