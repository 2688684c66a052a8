"""The workers as the driver sees them. Each has its own way to the nodes, and its own pipe for standard error.

All workers append their records to one file. ../../workers/README.md has the commands and the records.
"""
import contextlib
import os
import signal
import subprocess
import sys

from harness import Relay
from harness.team import WORKERS


def errand(job, latch, slots, ttl, how, steps, manner, *options):
    """The command for work that is repeated until it is whole. `how` is latch, lock or elect, `manner` checks or listens."""
    return ["take" if how == "latch" else how, job, latch, ttl, f"slots={slots}", f"steps={steps}", "again", "yields",
            "linger=200", *["listens"] * (manner == "listens"), *options]


class Worker:
    """One program with a client library."""

    def __init__(self, name, command, nodes, environment, folder, records):
        self.name, self.kind, self.command, self.records = name, name.partition("-")[0], command, records
        self.relay = Relay(list(nodes.client.values()))
        self.environment = dict(environment, LATCHCTL_ENDPOINTS=self.relay.endpoints, LATCHCTL_TLS=nodes.tls or "")
        self.log, fifo = f"{folder}/{name}.log", f"{nodes.folder}/{name}.pipe"
        os.mkfifo(fifo)
        self.reader, self.is_read = os.open(fifo, os.O_RDWR | os.O_NONBLOCK), True
        self.stderr = os.open(fifo, os.O_WRONLY)
        self.processes = {}

    def spawn(self, job, words):
        self.processes[job] = subprocess.Popen(
            self.command + words, stdin=subprocess.PIPE, stdout=self.records, stderr=self.stderr, bufsize=0,
            env=self.environment)

    def send(self, verb, *words):
        """`take` has the arguments of `errand`."""
        self.tell(*map(str, errand(*words) if verb == "take" else (verb, *words)))

    def tell(self, *words):
        if not self.processes:
            self.spawn(self.name, [])
        with contextlib.suppress(BrokenPipeError):
            self.processes[self.name].stdin.write(f"{' '.join(words)}\n".encode())

    def signal(self, number):
        for process in self.processes.values():
            process.send_signal(number)

    def kill(self):
        self.signal(signal.SIGKILL)
        while self.processes:
            self.processes.popitem()[1].communicate()

    def fill_pipe(self):
        self.is_read = False
        for size in (4096, 1):
            with contextlib.suppress(BlockingIOError):
                while True:
                    os.write(self.reader, bytes(size))

    def copy_log(self):
        with contextlib.suppress(BlockingIOError):
            if text := self.is_read and os.read(self.reader, 1 << 20).replace(b"\0", b""):
                with open(self.log, "ab") as log:
                    log.write(text)

    def poll(self):
        """Copies the log. Yields the records of processes that have ended."""
        self.copy_log()
        for job, process in list(self.processes.items()):
            if process.poll() is not None:
                self.processes.pop(job).communicate()
                yield from ((job, text) for text in self.ending(job, process))

    def ending(self, job, process):
        return [f"crash exit {process.returncode}"]

    def close(self):
        self.kill()
        self.relay.close()
        os.close(self.reader)
        os.close(self.stderr)


class Runs(Worker):
    """One `latchctl run` for each job. Signals go to latchctl alone, so its guard must end the command."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.cancelled, self.repetitions = set(), 0

    def tell(self, verb, job, *words):
        if verb == "cancel":
            self.cancelled.add(job)
        if verb in ("take", "lock", "elect"):
            latch, ttl, *options = words
            flags = [word for option in options for word in self.flags(*option.split("="))]
            program = f"{WORKERS}/missing" if "missing" in options else sys.executable
            self.spawn(job, [latch, "--ttl", f"{ttl}ms", "--participant", job, "--wait=10m", *["--retry"] * (verb == "elect"),
                             *flags, "--", program, "-IS", f"{WORKERS}/command.py", job, *options])
        elif job in self.processes:
            self.processes[job].send_signal({"cancel": signal.SIGINT, "fork": signal.SIGUSR1}[verb])

    @staticmethod
    def flags(key, value=None):
        same = dict.fromkeys(("slots", "priority", "also", "shared", "no-preempt"), f"--{key}={value}" if value else f"--{key}")
        return (same | {"preempt": f"--preempt --drain={value}ms", "interval": f"--min-interval={value}ms",
                        "grace": f"--kill-grace={value}ms",
                        "wait": "--if-free" if value == "0" else f"--wait={value}ms"}).get(key, "").split()

    def has_given_up(self):
        """Whether the log has one more latchctl whose grants all came too late for its command."""
        self.copy_log()
        with open(self.log, "ab+") as log:
            log.seek(0)
            return log.read().count(b"could not safely get the latch again") > self.repetitions

    def ending(self, job, process):
        code = process.returncode
        # That is the right result on a starved machine. The job goes on, as that of a library does after an error.
        if code == 122 and self.has_given_up():
            self.repetitions += 1
            if job in self.cancelled:
                return ["released", "done"]
            self.spawn(job, process.args[len(self.command):])
            return ["error all grants came too late"]
        # Each of these codes needs its option.
        errors = {120: ("interval=", "skipped"), 122: (("interval=", "wait="), "unavailable"), 124: ("wait=", "busy"),
                  127: ("missing", "invalid")}
        if code in errors and any(word.startswith(errors[code][0]) for word in process.args):
            return [f"error {errors[code][1]}", "released", "done"]
        # Python exits with 1 if SIGINT comes while it starts, and SIGTERM ends it then.
        is_expected = code in (0, 1, 119, 121, 128 + signal.SIGINT, -signal.SIGINT, 128 + signal.SIGTERM)
        return [f"released {code}", "done"] if is_expected else super().ending(job, process)
