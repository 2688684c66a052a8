"""Ports on 127.0.0.1 that no other test process takes, even while their server is down.

They lie below those of Tests/Support/LocalMachine/FreePorts.swift, and below those that a system gives to outgoing
connections. A UDP socket with the same number reserves a port against other scripts.
"""
import atexit
import collections
import random
import socket

RANGE = range(10_000, 12_000)
given = random.randrange(len(RANGE))
# The oldest reservation ends, so that a long run does not use up its descriptors.
reserved = collections.deque(maxlen=200)
atexit.register(lambda: [one.close() for one in reserved])


def free_ports(count):
    return [free_port() for _ in range(count)]


def free_port():
    global given
    for _ in RANGE:
        given += 1
        address = "127.0.0.1", RANGE[given % len(RANGE)]
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        try:
            reservation.bind(address)
            with socket.socket() as probe:
                probe.bind(address)
        except OSError:
            reservation.close()
        else:
            reserved.append(reservation)
            return address[1]
    raise SystemExit(f"all ports from {RANGE.start} to {RANGE.stop - 1} are in use")
