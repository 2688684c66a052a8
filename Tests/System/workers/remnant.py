"""Work that no library looks after any longer: `remnant.py JOB FILE DEADLINE`. It goes on while the file exists."""
import os
import sys
import time

STEP = 0.05


def now():
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


def record(job, text, at=None):
    os.write(1, f"{at or now()} {job} {text}\n".encode())


def work(job, file, deadline, pause=lambda: time.sleep(STEP)):
    """Never returns. It stays within the deadline of the grant, so it is safe without a guard."""
    record(job, "remnant")
    while (at := now()) < int(deadline) and os.path.exists(file):
        record(job, f"step {deadline}", at)
        pause()
    os._exit(0)


if __name__ == "__main__":
    work(*sys.argv[1:])
