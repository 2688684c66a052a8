"""Runs the same checks against etcd and latchd, without and with certificates. Tests/System/clients/etcd/run starts it.

README.md describes the parts. The last line is `N passed, N failed`.
"""
import argparse
import importlib
import itertools
import multiprocessing
import os
import signal
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

# gRPC reads these at its import. The checks start programs, but none of those goes on in Python.
os.environ.update(GRPC_ENABLE_FORK_SUPPORT="0", GRPC_VERBOSITY="NONE")

import differential
import faults
from harness import IS_LONG
from samples import judge_samples
from servers import Server
from trial import CHECKS, Trial

# The checks that run alone keep this order.
PARTS = ("clients", "gateway", "shapes", "semantics", "services", "refusals", "rights", "failover", "latches")
FAULTS = {"faults", *faults.SCENARIOS}
SYSTEMS = ("etcd", "latchd")
SHORT_COUNT = 2 if IS_LONG else 1
# The end of the output repeats them, because `make test` shows only the last lines.
FAILURES = []


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("names", nargs="*", metavar="CHECK",
        help=f"checks, or parts: differential, faults, {', '.join(PARTS)} (default: all)")
    add("--bin", required=True, help="the folder with latchd and latchctl")
    add("--short", action="store_true", help="only the part of `make test`")
    add("--system", choices=SYSTEMS, help="only this server; the differential test then compares it with itself")
    add("--certificates", choices=("yes", "no"), help="only with, or only without them")
    add("--seed", type=int, default=1, help="the first seed of differential and faults (default %(default)s)")
    add("--seeds", type=int, help="the number of seeds (differential: 20, and 1 or 2 with --short; faults: 1)")
    options = parser.parse_args()
    known = {"differential", *PARTS, *(one.run.__name__ for one in CHECKS), *FAULTS}
    if unknown := set(options.names) - known:
        parser.error(f"no such check: {', '.join(sorted(unknown))}")
    return options


def attempt(title, work):
    began = time.monotonic()
    try:
        remark = work()
    except Exception:  # noqa: BLE001
        FAILURES.append(f"FAILED {title}\n{traceback.format_exc()}")
        print(FAILURES[-1], end="", flush=True)
        return False
    print(f"ok {time.monotonic() - began:4.0f} s  {title}{remark or ''}\n", end="", flush=True)
    return True


def without_elections(servers, work, planned=0):
    """Repeats work that has failed beside an election that it did not cause, as a stalled machine holds them."""
    for number in range(2):
        before = sum(server.term() for server in servers)
        try:
            return work(number)
        except Exception:
            if sum(server.term() for server in servers) <= before + planned:
                raise
            print(f"a check is repeated, because of an unplanned election:\n{traceback.format_exc()}", end="", flush=True)
    return work(2)


def run_check(server, check):
    def work(number=0):
        try:
            with Trial(server, check.run.__name__ + "-again" * number + ".x") as trial:
                check.run(trial)
        finally:
            if check.alone:
                server.heal()

    planned = check.elections if check.alone else 0
    return attempt(f"{server.title}: {check.run.__name__}: {check.run.__doc__}",
                   work if planned is None else partial(without_elections, [server], work, planned))


def run_checks(server, options):
    chosen = [
        one for one in CHECKS
        if (one.short or not options.short) and (server.is_latchd or not one.latchd)
        and one.secure in (None, server.secure)
        and (not options.names or {one.run.__name__, one.run.__module__} & set(options.names))]
    # Most checks wait for a lease or a program, so they share the time.
    with ThreadPoolExecutor(6) as pool:
        results = list(pool.map(partial(run_check, server), [one for one in chosen if not one.alone]))
    return results + [run_check(server, one) for one in chosen if one.alone]


def run_differential(first, second, options):
    def compare(seed, _):
        return differential.compare(first, second, seed)

    seeds = range(options.seed, options.seed + (options.seeds or (SHORT_COUNT if options.short else 20)))
    flaws = itertools.islice(differential.FLAWS, SHORT_COUNT if options.short else None)
    return [
        *(attempt(f"differential: {second.title} answers seed {seed} as {first.title} does",
                  partial(without_elections, [first, second], partial(compare, seed))) for seed in seeds),
        *(attempt(f"differential: a server that ignores {flaw} is noticed",
                  partial(differential.notice, first, second, flaw)) for flaw in flaws)]


def run_scenario(options, seed, name, system):
    def work():
        broken = faults.run_scenario(system, options, one, seed)
        return f"; it breaks {', '.join(sorted(broken)) or 'no rule'}"

    one = faults.SCENARIOS[name]
    return attempt(f"{system}: {name}, seed {seed}: {one.run.__doc__}", work)


def run_faults(options):
    names = set(options.names or ["faults"])
    chosen = [name for name in faults.SCENARIOS if {"faults", name} & names and not options.short]
    seeds = range(options.seed, options.seed + (options.seeds or 1))
    runs = list(itertools.product([options], seeds, chosen, [options.system] if options.system else SYSTEMS))
    results = [attempt("faults: the judge tells bad stories from good ones", judge_samples)] if FAULTS & names else []
    if runs:
        # Each has a cluster of its own, and mostly waits. In one interpreter their threads would hold each other up.
        width = min(len(runs), 3 * len(os.sched_getaffinity(0)))
        with multiprocessing.get_context("spawn").Pool(width, end_at_sigterm) as pool:
            results += pool.starmap(run_scenario, runs, chunksize=1)
    return results


def end_at_sigterm():
    """So that the servers end too."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))


def main():
    for part in PARTS:
        importlib.import_module(part)
    options, results = parse_options(), []
    certificates = options.certificates or ("no" if options.short else "both")
    needs_servers = not options.names or not FAULTS.issuperset(options.names)
    for secure in {"yes": [True], "no": [False], "both": [False, True]}[certificates] if needs_servers else []:
        with ExitStack() as stack:
            servers = [stack.enter_context(Server(name, options.bin, secure))
                       for name in SYSTEMS if options.system in (None, name)]
            # It comes first, because it reads all keys.
            if not secure and (not options.names or "differential" in options.names):
                results += run_differential(servers[0], servers[-1], options)
            # `make test` uses etcd only as the reference of the differential test.
            for server in servers if IS_LONG or not options.short else servers[-1:]:
                results += run_checks(server, options)
    results += run_faults(options)
    print(*FAILURES, sep="", end="")
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if results and all(results) else 1


if __name__ == "__main__":
    end_at_sigterm()
    sys.exit(main())
