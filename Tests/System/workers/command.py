"""The command under `latchctl run`: `command.py JOB OPTION…`. It may never run without its latches.

SIGINT is a cancellation, and SIGTERM a loss or a drain. A command that only listens outlasts a loss, so it needs SIGKILL.
SIGUSR1 starts a child that leaves the process group and goes on with the work.
With `folder=` and `ending=` it is the block of the command `program`.
"""
import os
import signal
import sys
import time

job, pairs = sys.argv[1], [word.partition("=")[::2] for word in sys.argv[2:]]
options, others = dict(pairs), [value for key, value in pairs if key == "also"]
steps = int(options.get("steps", 0))
SIGNALS = {signal.SIGINT, signal.SIGTERM, signal.SIGUSR1}
signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)


def record(text):
    os.write(1, f"{time.clock_gettime_ns(time.CLOCK_BOOTTIME)} {job} {text}\n".encode())


# The groups of `run` only write, so all their slots are 0.
tokens = os.environ["LATCHD_FENCING_TOKENS" if others else "LATCHD_FENCING_TOKEN"].split()
grants = zip([os.environ["LATCHD_LATCH"], *others], tokens, strict=True)
record("begin " + " ".join(f"{latch} {os.environ['LATCHD_SLOT']} {token}" for latch, token in grants))
record(f"pid {os.getpid()}")
while "folder" in options and not os.path.exists(f"{options['folder']}/end"):
    record("work")
    if signal.sigtimedwait(SIGNALS, 0.1):
        record("lost")
while steps > 0:
    record("step 0")
    steps -= 1
    got = signal.sigtimedwait(SIGNALS, 0.05)
    if got and got.si_signo == signal.SIGUSR1:
        if os.fork() == 0:
            os.setsid()
            record("child")
    elif got:
        record("lost")
        if got.si_signo == signal.SIGINT or "listens" not in options:
            steps = min(steps, int(options.get("linger", 0)) // 50)
record("end")
if options.get("ending") == "panic":
    os.abort()
sys.exit("fails" in options or options.get("ending") == "error")
