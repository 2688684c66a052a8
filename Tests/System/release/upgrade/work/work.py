"""Runs a program of a README, with the names that it leaves to its reader. A job works until the file `finish` exists.

    work.py PROGRAM
"""
import asyncio
import contextlib
import os
import runpy
import signal
import sys
import time

import latchd


def step(fence):
    os.write(1, b"%d works\n" % fence)
    return not os.path.exists("finish")


def write_report(fence):
    while step(fence):
        time.sleep(0.1)


async def send_mail(fence):
    while step(fence):
        await asyncio.sleep(0.1)


# These programs end in order at Ctrl-C, and all others at SIGTERM.
signal.signal(signal.SIGINT, signal.default_int_handler)
signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
with contextlib.suppress(KeyboardInterrupt):
    runpy.run_path(sys.argv[1], {"asyncio": asyncio, "latchd": latchd, "write_report": write_report,
                                 "send_mail": send_mail, "schedule_jobs": step}, "__main__")
