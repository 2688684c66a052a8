"""The workers as the driver sees them. Each has its own way to the nodes, and its own pipe for standard error.

A worker reads commands on standard input, and appends records to standard output, which all workers share.

    take JOB LATCH SLOTS TTL_MS latch|elect|lock STEPS checks|listens [OPTION…]
        Takes the latch until one term has had all its steps. Work that only listens asks its grant just once.
        Work ends when it is asked to drain. The options are those of a runner in ../Clients/README.md.
    cancel JOB                          cancels a `take`
    close JOB                           closes the client under its work, and makes a new one
    burst JOB CALLS LATCHES TTL_MS      takes other latches, all at once
    fork JOB TTL_MS                     starts child processes
    handler JOB blocks|works            Python: changes the handler of its log
"""
import contextlib
import os
import signal
import subprocess
import sys

from harness import Relay

HERE = os.path.dirname(os.path.abspath(__file__))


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

    def send(self, *words):
        if not self.processes:
            self.spawn(self.name, [])
        with contextlib.suppress(BrokenPipeError):
            self.processes[self.name].stdin.write(f"{' '.join(map(str, words))}\n".encode())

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

    def send(self, verb, job, *words):
        if verb == "cancel":
            self.cancelled.add(job)
        if verb == "take":
            latch, slots, ttl, how, steps, manner, *options = map(str, words)
            flags = [word for option in options for word in self.flags(*option.split("="))]
            others = [option.removeprefix("also=") for option in options if option.startswith("also=")]
            self.spawn(job, [latch, "--slots", slots, "--ttl", f"{ttl}ms", "--participant", job, "--wait", "10m",
                             *["--retry"] * (how == "elect"), *flags, "--",
                             sys.executable, "-IS", f"{HERE}/command.py", job, steps, manner, *others])
        elif job in self.processes:
            self.processes[job].send_signal({"cancel": signal.SIGINT, "fork": signal.SIGUSR1}[verb])

    @staticmethod
    def flags(key, value=None):
        return ["--preempt", f"--drain={value}ms"] if key == "preempt" else [f"--{key}={value}" if value else f"--{key}"]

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
        # Python exits with 1 if SIGINT comes while it starts.
        is_expected = code in (0, 1, 119, 121, 128 + signal.SIGINT, -signal.SIGINT)
        return ["released", "done"] if is_expected else super().ending(job, process)
