"""Plays seeded days of an operator's changes to the Helm chart, side by side on one control plane.

A holder must never lose its latch, a dropped key must never work, and each change must succeed or be refused.
Odd seeds use Helm, and even ones rendered files that nobody prunes. Every fifth begins on release 0.4.
A seed fixes the changes, the accidents and the slow starts, but not the timing of the processes.
"""
import collections
import contextlib
import shutil
import tempfile
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import changes
from control_plane import ControlPlane
from day import Day
from engine import run
from harness import ROOT, Failure, expect

RELEASED = "8c1ef503"
CHART = "Config/helm/latchd"
ACCIDENTS = (None, None, "before", "during")


def install(day, is_released):
    day.chart = day.plane.folder / ("released" if is_released else "new") / CHART
    day.type(f"latchctl init latchd {' '.join(day.hosts)}")
    day.granted = {"stolen-client", "team"}
    for client in ("holder", *day.granted):
        day.type(f"latchctl cert client {client}")
    day.store_secrets()
    day.values = {"replicas": 3, "image": {"tag": "released" if is_released else "new"},
                  "config": {"log": {"format": "json"}}, "rules": changes.rules(day.granted)}
    if day.seed % 4 < 2 and not is_released:
        day.values["tls"] = {"ownKeyOnly": True}
    if day.seed % 3 == 0 and not is_released:
        day.values["podSecurityContext"] = None
    expect("the installation was refused", day.deploy())
    changes.drop_key(day)
    day.call_witnesses()
    day.check()


def upgrade_in_place(day):
    day.chart = day.plane.folder / "new" / CHART
    # The chart of 0.4 gives rights back, so no rollback returns to it.
    day.history.clear()
    is_done = changes.new_image(day)
    if is_done:
        day.type("latchctl upgrade --finish")
    return is_done


def live(day, options, tell):
    """Yields what is to be counted."""
    plan = [(upgrade_in_place, None)] if day.seed % 5 == 0 and not options.released else []
    install(day, options.released or bool(plan))
    while len(plan) < options.changes:
        plan += [(change, day.random.choice(ACCIDENTS))
                 for change in day.random.sample(changes.DECK, len(changes.DECK))]
    for day.number, (change, accident) in enumerate(plan[:options.changes], 1):
        name = change.__name__.replace("_", " ")
        day.note(f"CHANGE {day.number}: {name}; accident: {accident}")
        day.random.seed(f"{day.seed} {day.number}")
        with day.accident(accident):
            is_done = change(day)
        expect(f"a safe change was refused: {day.output()}", is_done or changes.may_be_refused(day, change))
        day.await_pods()
        day.check()
        result = changes.HALTED if is_done is changes.HALTED else "made" if is_done else "refused"
        tell(f"day {day.seed}, change {day.number}: {name}: {result}"
             + (f"; {' and '.join(day.victims)} failed {accident} it" if day.victims else ""))
        yield result
        if day.victims:
            yield accident


def play(engine, image, options, tell):
    images, ends = {"new": image, "missing": None}, threading.Event()

    def play_day(seed):
        counts, logs = collections.Counter(), ROOT / f".build-containers/day-{seed}"
        with contextlib.ExitStack() as stack:
            day = Day(seed, plane, images, ends, stack)
            try:
                counts.update(live(day, options, tell))
            except Exception as error:  # noqa: BLE001 - the other days go on
                counts["failed"] = 1
                cause = error if isinstance(error, Failure) else traceback.format_exc()
                tell(f"day {seed}, change {day.number} FAILED (see {logs}): {cause}")
            shutil.rmtree(logs, ignore_errors=True)
            day.keep_logs(logs)
        return counts + collections.Counter(denials=day.denials)

    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="latchd-days-")))
        shutil.copytree(ROOT / CHART, folder / "new" / CHART)
        if options.released or any(seed % 5 == 0 for seed in options.seeds):
            run(".ci/build-released", RELEASED, "release")
            images["released"] = engine.pack(f"{ROOT}/.build-{RELEASED}/release", "latchd-check-released")
            run("git", "archive", "--prefix=released/", f"--output={folder}/released.tar", RELEASED, "Config")
            run("tar", "-C", str(folder), "-xf", f"{folder}/released.tar")
        if options.released:
            images["new"] = images["released"]
        plane = ControlPlane(folder, stack)
        for number, zone in enumerate("aabbc"):
            plane.add_machine(f"machine-{number}", zone)
        threads = ThreadPoolExecutor(options.at_once)
        stack.callback(threads.shutdown, cancel_futures=True)
        stack.callback(ends.set)
        counts = sum(threads.map(play_day, dict.fromkeys(options.seeds)), collections.Counter())
    tell(f"{counts['made']} changes were made, {counts['refused']} refused, and {counts['halted']} halted; "
         f"{counts['before']} began while a pod was down, and {counts['during']} met an accident; "
         f"dropped keys were denied {counts['denials']} times")
    expect(f"{counts['failed']} days failed. To repeat one: --parts days --seeds NUMBER", not counts["failed"])
    if len(options.seeds) * options.changes >= 100:
        expect("the days had no accidents", counts["before"] and counts["during"])
