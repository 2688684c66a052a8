"""Lock cycles of one process with one client: the Go package beside etcd's `concurrency`."""

from contextlib import ExitStack
from dataclasses import replace

from cycles import SHAPES, WAITS, Sample, median, rate_cell, sample
from run import Run, figure, progress, ratio, table, verdict

# The least ratio to etcd's rate, by shape.
GOALS = {"single": None, "own": 2, "10": None}
TITLES = {"go": "Go package", "etcd": "etcd"}


def row(name: str, ours: list[Sample], theirs: list[Sample]) -> list[str]:
    lead, goal = ratio(median("rate", ours), median("rate", theirs)), GOALS[name]
    return [
        SHAPES[name].title, *(f"{rate_cell(one)}; {figure(median('load', one))}" for one in (ours, theirs)), figure(lead, 2),
        f"≥ {goal}" if goal else "–", verdict(lead >= goal if lead and goal else None)]


def measure(run: Run) -> None:
    names = [name for name in run.shapes if name in GOALS]
    if not names or len(run.chosen("acquire", "etcd")) < 2:
        return
    rows = []
    with ExitStack() as stack:
        clusters = {system: stack.enter_context(run.cluster(system)) for system in TITLES}
        for name in names:
            shape = replace(SHAPES[name], connections=1)
            samples: dict[str, list[Sample]] = {system: [] for system in clusters}
            for turn in range(run.rounds):
                for system, cluster in clusters.items():
                    samples[system].append(sample(run, system, cluster, shape, turn, run.seconds))
                    progress(f"{shape.title}, {TITLES[system]}: {samples[system][-1].rate:,.0f} cycles/s")
            rows.append(row(name, samples["go"], samples["etcd"]))
    table(f"Cycles a second of one Go client {WAITS}; its CPU time a cycle in µs",
          ["Shape", *TITLES.values(), "to etcd", "goal", "met"], rows)
