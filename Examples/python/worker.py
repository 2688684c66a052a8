#!/usr/bin/env python3
"""A worker for several machines, of which one works at a time.

    worker.py --endpoints 127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403 --name NAME [--latch LATCH]

Writes a line for each step: its fencing token and its name.
"""

import argparse
import signal
import sys

import latchd


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--endpoints", help="default: $LATCHCTL_ENDPOINTS, else the three nodes of Config")
    parser.add_argument("--tls", help="the directory with your certificate, if the cluster wants one")
    parser.add_argument("--name", help="who takes part; default: host name and process id")
    parser.add_argument("--latch", default="python-worker")
    parser.add_argument("--ttl", type=float, default=5, help="seconds; default: 5")
    options = parser.parse_args()
    # SIGTERM ends the block as Ctrl-C does. That frees the latch at once, and is no success.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    with (
        latchd.Client(options.endpoints, tls=options.tls) as client,
        client.elect(options.latch, participant=options.name, ttl=options.ttl) as election,
    ):
        for grant in election:
            while grant.valid:
                print(f"{grant.token} {options.name} works", flush=True)
                grant.lost.wait(0.1)
            print(f"{grant.token} {options.name} stops: not certain any more", flush=True)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        pass
    except latchd.LatchError as error:
        sys.exit(f"worker: {error}")
