"""Workers of all kinds meet each other under faults. Their records are judged after each scene."""
import contextlib
import itertools
import random
import shutil
import tempfile
import time
from collections import Counter

import pytest
from harness import ROOT, Failure, calm_nodes, team, tools

from .proofs import Proofs
from .scenes import OUTER_FAULTS, OWN_FAULTS, Form, Round

# On starved nodes a call takes a second, and no grant of 3 s would begin.
SHORT, LONG = Form(is_short=True, ttl=5, burst=30, stories=4), Form()
SHORT_SCENES = ["pipe+handler+fork+burst", "pause+close+node_kill", "kill+node_stop", "cancel+cut", "stop+node_restart",
                "pipe+silence", "preempt+quorum", "mix", "guard"]


@contextlib.contextmanager
def new_round(programs, form, seed, is_secure=False):
    """At its end, a round without violations must have shown each of its faults. A failed one keeps its folder."""
    tools.java_worker()
    commands = team.commands(programs, tools.go_worker())
    # Handshakes and elections would overload debug nodes on a busy machine.
    nodes = calm_nodes(programs, is_secure=is_secure or (seed % 2 == 1 and not form.is_short))
    nodes.settings = nodes.settings if form.is_short else ""
    folder = tempfile.mkdtemp(prefix=f"holders-{seed}-", dir=ROOT / ".build")
    print(f"\na round with LATCH_SEED={seed}, {'TLS' if nodes.is_secure else 'plaintext'}")
    with nodes, contextlib.ExitStack() as stack:
        for node in nodes.ids:
            stack.callback(shutil.copy, nodes.log(node), folder)
        yield (round := Round(form, seed, nodes, commands, folder, stack))
    if round.is_sound:
        history = Proofs(round.events, round.ttl)
        print_counts(history)
        assert not history.gaps(round.wanted), f"the records and logs are in {folder}"
        shutil.rmtree(folder)


def print_counts(history):
    print(f"terms: {dict(Counter(term.begin.kind for term in history.terms))}")
    if judged := history.words["judged"]:
        print(f"guard: {len(judged)} events, {len(history.words['proof'])} proven crashes:",
              dict(Counter(event.rest[0] for event in judged)))
    if excused := len(list(history.harmless_losses())):
        print(f"NOT JUDGED: {excused} losses beside a burst, a fork or another harmless fault, because the cluster stalled")
    if excused := len(history.words["excused"]):
        print(f"NOT JUDGED: {excused} further events, whose guard waited for the cluster and exited without a report")


def check(round, scene):
    """Plays the scene. It begins its faults from the left, and undoes them from the right."""
    round.is_sound = False
    try:
        round.play(scene.split("+"))
    except (OSError, Failure) as error:
        round.record("-", f"timeout {' '.join(str(error).split())}")
    round.read()
    if violations := Proofs(round.events, round.ttl).violations():
        firsts = {(rule, events[0].kind): events for rule, events in reversed(violations)}
        shown = ["\n    ".join([rule.__doc__, *map(str, events)]) for (rule, _), events in reversed(firsts.items())]
        head = f"{len(violations)} violations after the scene {scene}; the records and logs are in {round.folder}"
        pytest.fail("\n".join([head, *shown]), pytrace=False)
    round.is_sound = True


@pytest.fixture(scope="class")
def short_rounds(programs, seed):
    """Yields the same round until a scene has failed, whose faults may linger."""
    def rounds():
        while True:
            round = stack.enter_context(new_round(programs, SHORT, seed))
            while round.is_sound:
                yield round
            stack.close()

    with contextlib.ExitStack() as stack:
        yield rounds()


class TestShortRound:
    @pytest.mark.parametrize("scene", SHORT_SCENES)
    def test_holders_keep_the_contract(self, short_rounds, scene):
        check(next(short_rounds), scene)


def random_scenes(dice):
    scenes = [*OWN_FAULTS, *OUTER_FAULTS, "mix", *(f"{fault}+{dice.choice(OUTER_FAULTS)}" for fault in OWN_FAULTS)]
    return dice.sample(scenes, len(scenes))


@pytest.mark.full
def test_holders_keep_the_contract_in_random_rounds(programs, seed, pytestconfig):
    end, chosen = time.monotonic() + 60 * pytestconfig.getoption("round_minutes", 0), pytestconfig.getoption("round_scenes", "")
    for own_seed in itertools.count(seed):
        with new_round(programs, LONG, own_seed) as round:
            for scene in chosen.split(",") if chosen else random_scenes(random.Random(own_seed)):
                check(round, scene)
        if time.monotonic() > end:
            break


@pytest.mark.full
def test_a_guard_ends_a_lease_after_a_proven_crash_and_only_then(programs, seed):
    with new_round(programs, LONG, seed) as round:
        check(round, "guard")


@pytest.mark.full
def test_slow_programs_keep_the_contract_with_tls(programs, seed):
    """For `make sanitizers`. A leak shows only at an exit, so the nodes and the Swift workers end in order."""
    with new_round(programs, SHORT._replace(ttl=10), seed, is_secure=True) as round:
        for scene in SHORT_SCENES:
            check(round, scene)
        for process in (one for worker in round.workers if worker.kind == "swift" for one in worker.processes.values()):
            process.communicate(timeout=round.patience)
        assert [round.nodes.stop(node)[0] for node in round.nodes.ids] == [0, 0, 0]
