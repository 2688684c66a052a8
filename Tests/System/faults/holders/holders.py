"""Runs workers of all kinds against each other under faults, and judges their records. README.md describes it."""
import argparse
import contextlib
import itertools
import os
import random
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter

from harness import PATIENCE, ROOT, calm_nodes
from harness.team import WORKERS
from proofs import Proofs
from scenes import KINDS, ONLY, OUTER_FAULTS, OWN_FAULTS, Round
from stories import ACTS

# A scene begins its faults from the left, and undoes them from the right.
SHORT = "pipe+handler+fork+burst,pause+close+node_kill,kill+node_stop,cancel+cut,stop+node_restart,pipe+silence,preempt+quorum,mix,guard"
# These scenes choose their own faults.
STORIES = ("mix", "guard")


def scenes_of(options, dice):
    if options.scenes or options.short:
        return [scene.split("+") for scene in (options.scenes or SHORT).split(",")]
    scenes = [[fault] for fault in (*OWN_FAULTS, *OUTER_FAULTS, "mix")]
    scenes += [[fault, dice.choice(OUTER_FAULTS)] for fault in OWN_FAULTS]
    return dice.sample(scenes, len(scenes))


def run_round(options, seed):
    """Returns whether the round has passed."""
    scenes, folder = scenes_of(options, random.Random(seed)), f"{options.failures}/holders-{seed}"
    # Handshakes and elections would overload debug nodes on a busy machine.
    nodes = calm_nodes(options.bin, is_secure=seed % 2 == 1 and not options.short)
    nodes.settings = nodes.settings if options.short else ""
    print(f"holders: seed {seed}, {len(scenes)} scenes, {'TLS' if nodes.is_secure else 'plaintext'}", flush=True)
    shutil.rmtree(folder, ignore_errors=True)
    os.makedirs(folder)
    with nodes, contextlib.ExitStack() as stack:
        round = Round(options, seed, nodes, folder, stack)
        try:
            for faults in scenes:
                round.play(faults)
        except (OSError, SystemExit) as error:
            round.record("-", f"timeout {' '.join(str(error).split())}")
        round.read()
        for node in nodes.ids:
            shutil.copy(nodes.log(node), folder)
    history = Proofs(round.events, options.ttl)
    violations, shown = history.violations(), Counter()
    for rule, events in violations:
        shown[key := (rule, events[0].kind)] += 1
        if shown[key] == 1:
            scene = [scene for scene in history.words["scene"] if scene.time <= events[-1].time][-1]
            print(f"VIOLATION in the scene {'+'.join(scene.rest)}: {rule.__doc__}", *events, sep="\n    ")
    wanted = [(fault, kind) for faults in scenes if faults[0] not in STORIES for fault in faults for kind in ONLY.get(fault, KINDS)]
    wanted += round.wanted
    gaps = [] if violations else history.gaps(pair for pair in wanted if pair[1] in options.kinds)
    print(*gaps, f"terms: {dict(Counter(term.begin.kind for term in history.terms))}", sep="\n")
    if judged := history.words["judged"]:
        print(f"guard: {len(judged)} events, {len(history.words['proof'])} proven crashes:",
              dict(Counter(event.rest[0] for event in judged)))
    for (rule, kind), count in shown.items():
        print(f"{count} times, {kind}: {rule.__doc__}")
    if violations or gaps:
        print(f"FAILED: seed {seed}, {len(violations)} violations; the records and logs are in {folder}")
        return False
    if excused := len(list(history.harmless_losses())):
        print(f"NOT JUDGED: {excused} losses beside a burst, a fork or another harmless fault, because the cluster stalled")
    if excused := len(history.words["excused"]):
        print(f"NOT JUDGED: {excused} further events, whose guard waited for the cluster and exited without a report")
    shutil.rmtree(folder)
    return True


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", required=True, help="the folder of latchd, latchctl and latchworker")
    parser.add_argument("--minutes", type=float, default=0, help="begin new rounds for so long; default: one round")
    parser.add_argument("--short", action="store_true", help="few scenes, with all faults but black_hole")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9))
    parser.add_argument("--scenes", help=f"only these, as in {SHORT}")
    parser.add_argument("--kinds", type=lambda text: text.split(","), default=KINDS, help=",".join(KINDS))
    parser.add_argument("--acts", type=lambda text: text.split(","), default=ACTS,
                        help=f"the first acts of the scene mix: {','.join(ACTS)}")
    parser.add_argument("--stories", type=int, help="the most stories in that scene; default: all, and 4 in the short round")
    parser.add_argument("--events", type=int, help="the events of the scene guard; default: 1,000, and 9 in the short round")
    parser.add_argument("--ttl", type=float, help="in seconds; default: 3, and 5 in the short round")
    parser.add_argument("--burst", type=int, default=2000, help="the calls of one worker's burst")
    parser.add_argument("--patience", type=float, default=2 * PATIENCE, help="the seconds to wait for an event")
    parser.add_argument("--clients", default=f"{ROOT}/Clients", help="the folder of the packages of 0.3 for Python and Go")
    parser.add_argument("--failures", default=f"{ROOT}/.build", help="the folder for the records of a failed round")
    options = parser.parse_args()
    # On starved nodes a call takes a second, and no grant of 3 s would begin.
    options.ttl = options.ttl or (5 if options.short else 3)
    options.stories = options.stories or (4 if options.short else sys.maxsize)
    faults = [fault for scene in (options.scenes or SHORT).split(",") if scene not in STORIES for fault in scene.split("+")]
    for given, known in ((options.acts, ACTS), (options.kinds, KINDS), (faults, OWN_FAULTS + OUTER_FAULTS)):
        if unknown := set(given) - set(known):
            parser.error(f"{', '.join(sorted(unknown))}: not one of {', '.join(known)}")
    options.is_released = options.clients != parser.get_default("clients")
    if not options.is_released:
        options.go = f"{ROOT}/.build-go/runner"
        subprocess.run([f"{ROOT}/Tests/System/clients/go/build", options.go], check=True)
    else:
        options.go = f"{ROOT}/.build-go/holder"
        subprocess.run([f"{options.clients}/go/debian-go", "build", "-o", options.go, f"{WORKERS}/worker.go"], check=True)
    # Java needs nodes of 0.4.
    options.kinds = [kind for kind in options.kinds if kind != "java" or not options.is_released]
    if "java" in options.kinds:
        subprocess.run([f"{ROOT}/Tests/System/clients/java/build"], check=True)
    # Both end the workers and nodes. A handler also keeps latchctl from inheriting an ignored SIGINT.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    end = time.monotonic() + 60 * options.minutes
    for seed in itertools.count(options.seed):
        if not run_round(options, seed):
            return 1
        if time.monotonic() > end:
            return 0


if __name__ == "__main__":
    sys.exit(main())
