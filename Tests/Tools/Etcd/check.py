"""Runs the same checks against etcd and latchd, without and with certificates. Tests/Tools/Etcd/run starts it.

Docs/Testing.md describes the parts. The last line is `N passed, N failed`.
"""
import argparse
import importlib
import itertools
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
from servers import Etcd, Latchd
from trial import CHECKS, Trial

# The checks that run alone keep this order.
PARTS = ("clients", "gateway", "shapes", "semantics", "services", "refusals", "rights", "failover", "latches")
SYSTEMS = {"etcd": Etcd, "latchd": Latchd}
# `make verify` sets it. Without it, the short form uses etcd only as the reference of the differential test.
IS_LONG = "LATCH_LONG" in os.environ
SHORT_COUNT = 2 if IS_LONG else 1


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("names", nargs="*", metavar="CHECK", help=f"checks, or parts: differential, {', '.join(PARTS)} (default: all)")
    add("--bin", required=True, help="the folder with latchd and latchctl")
    add("--short", action="store_true", help="only the part of `make test`")
    add("--system", choices=SYSTEMS, help="only this server; the differential test then compares it with itself")
    add("--certificates", choices=("yes", "no"), help="only with, or only without them")
    add("--seed", type=int, default=1, help="the first seed of the differential test (default %(default)s)")
    add("--seeds", type=int, help="the number of its seeds (default 20, and 1 or 2 with --short)")
    options = parser.parse_args()
    known = {"differential", *PARTS, *(one.run.__name__ for one in CHECKS)}
    if unknown := set(options.names) - known:
        parser.error(f"no such check: {', '.join(sorted(unknown))}")
    return options


def attempt(title, work):
    began = time.monotonic()
    try:
        work()
    except Exception:  # noqa: BLE001
        print(f"FAILED {title}\n{traceback.format_exc()}", end="", flush=True)
        return False
    print(f"ok {time.monotonic() - began:4.0f} s  {title}\n", end="", flush=True)
    return True


def run_check(server, check):
    def work():
        try:
            with Trial(server, check.run.__name__ + ".x") as trial:
                check.run(trial)
        finally:
            if check.alone:
                server.heal()

    return attempt(f"{server.title}: {check.run.__name__}: {check.run.__doc__}", work)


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
    seeds = range(options.seed, options.seed + (options.seeds or (SHORT_COUNT if options.short else 20)))
    flaws = itertools.islice(differential.FLAWS, SHORT_COUNT if options.short else None)
    return [
        *(attempt(f"differential: {second.title} answers seed {seed} as {first.title} does",
                  partial(differential.compare, first, second, seed)) for seed in seeds),
        *(attempt(f"differential: a server that ignores {flaw} is noticed",
                  partial(differential.notice, first, second, flaw)) for flaw in flaws)]


def main():
    for part in PARTS:
        importlib.import_module(part)
    options, results = parse_options(), []
    certificates = options.certificates or ("no" if options.short else "both")
    for secure in {"yes": [True], "no": [False], "both": [False, True]}[certificates]:
        with ExitStack() as stack:
            servers = [stack.enter_context(kind(options.bin, secure))
                       for name, kind in SYSTEMS.items() if options.system in (None, name)]
            # It comes first, because it reads all keys.
            if not secure and (not options.names or "differential" in options.names):
                results += run_differential(servers[0], servers[-1], options)
            for server in servers if IS_LONG or not options.short else servers[-1:]:
                results += run_checks(server, options)
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if results and all(results) else 1


if __name__ == "__main__":
    # So that the servers end too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    sys.exit(main())
