"""Plays seeded days of an operator's changes to the Helm chart, side by side on one control plane.

"Random days" in Docs/Internals/Testing.md tells what a seed draws, and what must hold.
"""
import contextlib
import shutil
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import RELEASES, ROOT, expect
from release.upgrade.catalogue import unpack

from . import changes
from .control_plane import ControlPlane
from .day import Day

pytestmark = pytest.mark.full
FIRST_CHART = RELEASES[3]
CHANGES, AT_ONCE = 10, 5
CHART = "Config/helm/latchd"
ACCIDENTS = (None, None, "before", "during")


def install(day, release):
    day.chart = day.plane.folder / (release or "new") / CHART
    day.type(f"latchctl init latchd {' '.join(day.hosts)}")
    day.granted = {"stolen-client", "team"}
    for client in ("holder", *day.granted):
        day.type(f"latchctl cert client {client}")
    day.store_secrets()
    day.values = {"replicas": 3, "image": {"tag": "released" if release else "new"},
                  "config": {"log": {"format": "json"}}, "rules": changes.rules(day.granted)}
    if day.seed % 4 < 2 and not release:
        day.values["tls"] = {"ownKeyOnly": True}
    if day.seed % 3 == 0 and not release:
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


def live(day, plan, length):
    """Fills the plan with random changes, and yields the accidents that have struck."""
    while len(plan) < length:
        plan += [(change, day.random.choice(ACCIDENTS))
                 for change in day.random.sample(changes.DECK, len(changes.DECK))]
    for day.number, (change, accident) in enumerate(plan[:length], 1):
        name = change.__name__.replace("_", " ")
        day.note(f"CHANGE {day.number}: {name}; accident: {accident}")
        day.random.seed(f"{day.seed} {day.number}")
        with day.accident(accident):
            is_done = change(day)
        expect(f"a safe change was refused: {day.output()}", is_done or changes.may_be_refused(day, change))
        day.await_pods()
        day.check()
        day.note(f"made: {is_done}; failed machines: {day.victims}")
        if day.victims:
            yield accident


class Site:
    """The control plane, the charts and the images that all days share."""

    def __init__(self, engine, image, stack):
        self.engine, self.images, self.ends = engine, {None: image}, threading.Event()
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="latchd-days-")))
        shutil.copytree(ROOT / CHART, self.folder / "new" / CHART)
        self.plane = ControlPlane(self.folder, stack)
        for number, zone in enumerate("aabbc"):
            self.plane.add_machine(f"machine-{number}", zone)
        self.threads = ThreadPoolExecutor(AT_ONCE)
        stack.callback(self.threads.shutdown, cancel_futures=True)
        stack.callback(self.ends.set)

    def add(self, release):
        if release not in self.images:
            programs = ROOT / f".build-{release}/release"
            assert programs.exists(), f"Run: .ci/build-released {release} release"
            self.images[release] = self.engine.pack(programs, f"latchd-check-{release}")
            unpack(release, self.folder / release, "Config")

    def play(self, seed, release, length, stays=False):
        """Without a release, the day begins on this tree. Returns its accidents."""
        images = {"new": self.images[release if stays else None], "released": self.images[release], "missing": None}
        logs = ROOT / f".build-containers/day-{seed}"
        shutil.rmtree(logs, ignore_errors=True)
        with contextlib.ExitStack() as stack:
            day = Day(seed, self.plane, images, self.ends, stack)
            try:
                install(day, release)
                return set(live(day, [(upgrade_in_place, None)] if release and not stays else [], length))
            finally:
                day.keep_logs(logs)


def pytest_generate_tests(metafunc):
    if "number" in metafunc.fixturenames:
        seeds = (metafunc.config.getoption("days", None) or "").split() or range(1, 11)
        metafunc.parametrize("number", sorted(set(map(int, seeds))))


@pytest.fixture(scope="module")
def site(engine, image):
    with contextlib.ExitStack() as stack:
        yield Site(engine, image, stack)


@pytest.fixture(scope="class")
def days(site, request):
    """Starts the selected days."""
    stays = request.config.getoption("days_stay_released", False)
    seeds = [item.callspec.params["number"] for item in request.session.items if item.parent is request.node]
    starts = {seed: FIRST_CHART if stays or seed % 5 == 0 else None for seed in seeds}
    for release in starts.values():
        site.add(release)
    return {seed: site.threads.submit(site.play, seed, release, CHANGES, stays) for seed, release in starts.items()}


class TestRandomDays:
    def test_each_change_is_made_or_refused(self, days, number):
        print(f"The logs are in .build-containers/day-{number}. To repeat the day: make containers SEED={number}")
        days[number].result()
        if len(days) * CHANGES >= 100 and number == max(days):
            accidents = {kind for day in days.values() if not day.exception() for kind in day.result()}
            assert accidents == {"before", "during"}, "the days had too few accidents"


@pytest.mark.parametrize("day_seed", [101, 102], ids=["helm", "rendered"])
def test_the_last_release_is_upgraded_in_place(site, day_seed):
    site.add(RELEASES[-1])
    site.play(day_seed, RELEASES[-1], length=1)
