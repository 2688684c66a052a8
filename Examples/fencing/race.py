#!/usr/bin/env python3
"""Shows a write that a latch alone cannot stop, and the fence that stops it.

    race.py --store sqlite:/tmp/shop.db [--unfenced]

Two programs, `old` and `new`, take part in one latch. `old` holds it, checks its deadline, and is
stopped before its write for longer than its TTL, like a paused virtual machine. `new` gets the latch
and writes. Then `old` goes on and writes too. Exit code 0: the store has the write of `new`; 1: `old`
has overwritten it.
"""

import argparse
import logging
import os
import signal
import subprocess
import sys
import time

from stores import store

TTL = 1.0


def work(options):
    """One of the two programs."""
    import latchd

    # The package warns of a lost latch, but too late for a write that is under way.
    logging.basicConfig(stream=sys.stdout, format=f"  {options.role}: %(message)s")
    with latchd.Client(options.endpoints) as client, client.latch(options.latch, ttl=TTL) as grant:
        grant.check()
        print(f"  {options.role}: holds the latch with token {grant.token}", flush=True)
        if options.role == "old":
            os.kill(os.getpid(), signal.SIGSTOP)  # `new` gets the latch meanwhile.
        done = store(options.store).write(options.role, grant.token, not options.unfenced)
        print(f"  {options.role}: its write {'took effect' if done else 'was refused'}", flush=True)


def race(options):
    options.latch = f"fencing-{os.getpid()}"
    target = store(options.store)
    target.prepare()

    def start(role):
        command = [sys.executable, __file__, "--role", role, "--latch", options.latch,
                   "--store", options.store, "--endpoints", options.endpoints]
        return subprocess.Popen(command + (["--unfenced"] if options.unfenced else []))

    old = start("old")
    try:
        _, status = os.waitpid(old.pid, os.WUNTRACED)
        if not os.WIFSTOPPED(status):
            sys.exit("race: the first program ended before it held the latch")
        print("  old: is stopped between its question and its write", flush=True)
        new = start("new")
        try:
            if new.wait(timeout=30) != 0:
                sys.exit("race: the second program failed")
        finally:
            new.kill()
        print("  old: goes on", flush=True)
        os.kill(old.pid, signal.SIGCONT)
        deadline = time.monotonic() + 30
        while os.waitpid(old.pid, os.WNOHANG) == (0, 0):
            if time.monotonic() > deadline:
                sys.exit("race: the first program did not end")
            time.sleep(0.02)
        old.returncode = 0
    finally:
        old.kill()
    owner = target.owner()
    print(f"  the store belongs to: {owner}")
    return 0 if owner == "new" else 1


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--store", required=True)
    parser.add_argument("--unfenced", action="store_true", help="write without the token")
    parser.add_argument("--endpoints", default="127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403")
    parser.add_argument("--role", choices=["old", "new"], help=argparse.SUPPRESS)
    parser.add_argument("--latch", help=argparse.SUPPRESS)
    options = parser.parse_args()
    sys.exit(work(options) if options.role else race(options))


if __name__ == "__main__":
    main()
