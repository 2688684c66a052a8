"""One worker of each library. All get the same commands, so they share each fault."""
import collections
import os
import queue
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from .servers import ROOT
from .waiting import PATIENCE, Failure, expect, until

# The TTL of a grant that must not run out.
LONG = 30
WORKERS = f"{ROOT}/Tests/System/workers"
# These libraries speak Connect in HTTP/1.1. They poll where the others have streams, and they have no sessions.
POLLERS = ("java",)


def commands(programs, go):
    """The command line of each kind of worker. `programs` is the folder of latchctl, and `go` the built worker."""
    python = {way: [sys.executable, f"{WORKERS}/worker.py", way] for way in ("threads", "asyncio")}
    return python | {"go": [go], "swift": [f"{programs}/latchworker"], "run": [f"{programs}/latchctl", "run"],
                     "java": [sys.executable, "-IS", f"{WORKERS}/java-worker"]}


class Runner:
    def __init__(self, name, command, environment, stderr=None):
        self.name = name
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=stderr, encoding="utf-8", env=environment)
        self.lock = threading.Lock()
        self.queues = collections.defaultdict(queue.SimpleQueue)
        # The moment of the newest event of each id.
        self.heard_at = {}
        threading.Thread(target=self.read, daemon=True).start()

    def event(self, line):
        """Returns the id and the words for a record, such as `held TOKEN SLOT…`. Nothing if it is no event."""
        _, tag, word, *rest = line.split()
        if word == "begin":
            return [tag, "held", *(number for pair in zip(rest[2::3], rest[1::3]) for number in pair)]
        if word in ("lost", "end", "released", "done"):
            return []
        return [tag, {"cause": "lost", "cancelled": "released"}.get(word, word), *rest]

    def read(self):
        for tag, *words in filter(None, map(self.event, self.process.stdout)):
            self.heard_at[tag] = time.monotonic()
            # A loss may come between a question and its answer.
            is_answer = words[0] in ("valid", "invalid", "released", "published")
            self.events(tag, is_answer).put(words)

    def events(self, tag, is_answer=False):
        with self.lock:
            return self.queues[tag, is_answer]

    def send(self, line):
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()

    def next(self, tag, is_answer=False):
        try:
            return self.events(tag, is_answer).get(timeout=PATIENCE)
        except queue.Empty:
            other = [] if self.events(tag).empty() else self.events(tag).get()
            raise Failure(f"{self.name}: no event of {tag} within {PATIENCE} s {other or ''}") from None

    def says(self, tag, *start, is_answer=False):
        """Requires that the next event begins with these words, and returns the others. `a|b` allows both."""
        words = self.next(tag, is_answer)
        expect(f"{self.name}: {tag} says `{' '.join(start)}`, not `{' '.join(words)}`",
               len(words) >= len(start) and all(word in wanted.split("|") for word, wanted in zip(words, start)))
        return words[len(start):]


class Team:
    """In a command, `@` stands for the latch of each library. Results are dictionaries by that latch."""

    def __init__(self, commands, prefix, endpoints, tls):
        """`endpoints` is a text, or a function that gives one for the name of a library."""
        environment = os.environ | ({"LATCHCTL_TLS": tls} if tls else {})
        self.runners = {}
        for name, command in commands.items():
            own = {"LATCHCTL_ENDPOINTS": endpoints(name) if callable(endpoints) else endpoints}
            self.runners[f"{prefix}-{name}"] = Runner(name, command, environment | own)

    def by_protocol(self):
        """Returns two teams of the same workers: those with streams, and those that poll."""
        names = {runner.name for runner in self.runners.values()}
        return self.only(*names.difference(POLLERS)), self.only(*POLLERS)

    def only(self, *names):
        """Returns a team of these libraries' workers."""
        team = Team({}, "", "", None)
        team.runners = {latch: runner for latch, runner in self.runners.items() if runner.name in names}
        return team

    def each_alone(self, play):
        """Calls `play(name, team)` for all libraries at once, each with a team of its own. None waits for another."""
        names = [runner.name for runner in self.runners.values()]
        with ThreadPoolExecutor(len(names)) as pool:
            list(pool.map(play, names, map(self.only, names)))

    def __iter__(self):
        return iter(self.runners)

    def send(self, line):
        for latch, runner in self.runners.items():
            runner.send(line.replace("@", latch))

    def take(self, tag, latch="@", ttl=LONG, wait=None, slots=1, interval=0, options=""):
        limit = "" if wait is None else f"wait={round(wait * 1000)}"
        self.send(f"take {tag} {latch} {ttl * 1000} slots={slots} interval={interval * 1000} {limit} {options}")

    def expect(self, tag, *start, is_answer=False):
        return {latch: runner.says(tag, *start, is_answer=is_answer) for latch, runner in self.runners.items()}

    def held(self, tag, above=None):
        """Returns the tokens."""
        tokens = {latch: int(words[0]) for latch, words in self.expect(tag, "held").items()}
        for latch, earlier in (above or {}).items():
            expect(f"{latch}: token {tokens[latch]} is above {earlier}", tokens[latch] > earlier)
        return tokens

    def lost(self, tag, reason):
        """Returns the seconds from the deadline to the signal."""
        late = {latch: int(words[0]) / 1000 for latch, words in self.expect(tag, "lost", reason).items()}
        self.check(tag, "invalid")
        return late

    def last_loss(self, tag):
        """As `lost`, for an election without a quorum. A stall of the machine may have ended earlier grants too."""
        def is_over():
            self.send(f"check {tag}")
            return [runner.next(tag, True) for runner in self.runners.values()].count(["invalid"]) == len(self.runners)

        until(f"the end of {tag}", PATIENCE, is_over)
        for runner in self.runners.values():
            while (words := runner.next(tag))[0] == "held" or not runner.events(tag).empty():
                pass
            runner.events(tag).put(words)
        return self.lost(tag, "deadline")

    def fails(self, tag, kind, text=""):
        for latch, words in self.expect(tag, "error", kind).items():
            expect(f"{latch}: `{' '.join(words)}` contains `{text}`", text in " ".join(words))

    def quiet(self, tag):
        for runner in self.runners.values():
            if not runner.events(tag).empty():
                raise Failure(f"{runner.name}: {tag} says `{' '.join(runner.next(tag))}`")

    def check(self, tag, answer):
        self.send(f"check {tag}")
        return self.expect(tag, answer, is_answer=True)

    def deadlines(self, tag):
        asked = time.monotonic()
        return {latch: asked + int(words[0]) / 1000 for latch, words in self.check(tag, "valid").items()}

    def release(self, tag):
        self.send(f"cancel {tag}")
        self.expect(tag, "released", is_answer=True)

    def publish(self, tag, value):
        self.send(f"publish {tag} {value}")
        self.expect(tag, "published", is_answer=True)

    def renewed(self, tag, ttl):
        """Waits until a renewal that is sent from now on has moved the deadline of each grant."""
        goal = time.monotonic() + ttl

        def is_moved():
            asked = time.monotonic()
            left = [int(words[0]) / 1000 for words in self.check(tag, "valid").values()]
            expect(f"no deadline is more than the TTL away: {left}", all(one <= ttl for one in left))
            return all(asked + one > goal for one in left)

        until(f"a renewal of {tag}", PATIENCE, is_moved)
        self.quiet(tag)

    def sees(self, tag, holder, tokens, value="-"):
        """Reads the states of an observer up to this one."""
        for latch, runner in self.runners.items():
            while (words := runner.next(tag)) != ["state", holder, str(tokens[latch]), value]:
                expect(f"{runner.name}: {tag} goes on, but says `{' '.join(words)}`", words[0] == "state")

    def signal(self, number):
        for runner in self.runners.values():
            runner.process.send_signal(number)

    def finish(self):
        for runner in self.runners.values():
            runner.process.stdin.close()
        for runner in self.runners.values():
            until(f"the end of {runner.name}", PATIENCE, lambda runner=runner: runner.process.poll() is not None)
            expect(f"{runner.name} exits with 0, not {runner.process.returncode}", runner.process.returncode == 0)

    def kill(self):
        self.signal(signal.SIGKILL)
        for runner in self.runners.values():
            runner.process.wait()
