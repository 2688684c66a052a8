"""What a released program meets, and what it must do then. All who work write `TOKEN works` into one log."""
import contextlib
import json
import re
import subprocess
import tempfile
import time
from pathlib import Path

from cli.stage import Stage
from harness import PATIENCE, expect, until

STEP = re.compile(r"(?m)^(?:(\d+) (?:old )?works|writing with token (\d+))$")
OTHER = ["--quiet", "--participant", "other", "--", "sh", "-c",
         'for _ in 1 2 3 4 5; do echo "$LATCHD_FENCING_TOKEN works"; sleep 0.1; done']
# A step takes at least 0.1 s. So these outlast a drain of 1 s and a TTL of 10 s.
STEPS_BEYOND_TTL = 130


class Meeting(contextlib.ExitStack):
    def __init__(self, node, program):
        super().__init__()
        self.node, self.program, self.latch = node, program, program.latch
        self.folder = Path(tempfile.mkdtemp(dir=node.folder))
        self.log = self.folder / "log"
        self.log.touch()
        self.began = time.monotonic()
        found = re.search(r"slots=(\d+)", program.text)
        self.slots = int(found[1]) if found else 1

    def start(self, *command):
        environment = self.node.environment() | {"LATCHCTL_TLS": self.node.tls or ""}
        with self.log.open("a") as log:
            process = subprocess.Popen(command, cwd=self.folder, env=environment, stdin=subprocess.DEVNULL,
                                       stdout=log, stderr=log, start_new_session=True)
        self.callback(Stage.kill, process)
        return process

    def expect_end(self, who, process, code=0):
        until(f"the end of {who}", PATIENCE, lambda: process.poll() is not None)
        expect(f"{who} ends with {code}, not {process.returncode}", process.returncode == code)

    def steps(self):
        """Judges all steps so far, and returns their tokens."""
        tokens = [int(one or other) for one, other in STEP.findall(self.log.read_text())]
        expect("nobody works beside a later holder", tokens == sorted(tokens))
        seconds = time.monotonic() - self.began
        expect(f"the program keeps its pace, but made {len(tokens)} steps in {seconds:.1f} s",
               len(tokens) <= 10 * seconds + 10)
        return tokens

    def state(self):
        return json.loads(self.node.latchctl("get", self.latch, "--json"))

    def hold(self, latch, name, *flags):
        """Returns a `latchctl hold` when it holds or waits."""
        def places():
            return len(re.findall(r"(?m)^(HOLDING|waiting)", self.log.read_text()))

        before = places()
        process = self.start("latchctl", "hold", latch, "--participant", name, *flags)
        until(f"a place for {name}", PATIENCE, lambda: places() > before)
        return process

    def await_queue(self, length):
        until(f"{length} participants", PATIENCE, lambda: len(self.state()["participants"]) == length)

    def await_work(self, process, enough=bool):
        def has_worked():
            code, is_enough = process.poll(), enough(self.steps())
            expect(f"the program works, but it has ended with {code}", is_enough or code is None)
            return is_enough

        until("the program's work", PATIENCE, has_worked)

    def begin(self):
        process = self.start(*self.program.command)
        self.await_work(process)
        return process

    def finish(self, process):
        if self.program.kind == "service":
            process.terminate()
        else:
            (self.folder / "finish").touch()
        self.expect_end("the program", process)

    def alone(self):
        self.finish(self.begin())

    def itself(self):
        self.expect_end("the program", self.start(*self.program.command))

    def typing(self):
        """The lines speak of these latches. `hold` and `watch` stay until they are ended."""
        for latch, name in (("scheduler", "worker-1"), ("scheduler", "worker-2"), ("mail-worker", "worker")):
            self.hold(latch, name)
        staying = {}
        for line in self.program.text.splitlines():
            if line.split()[1] not in ("hold", "watch"):
                self.expect_end(line, self.start("sh", "-c", line))
                continue
            output = self.folder / f"output-{len(staying)}"
            output.touch()
            staying[line] = self.start("sh", "-c", f"exec >{output.name}; exec {line}")
            until(f"the output of {line}", PATIENCE, output.read_text)
        for line, process in staying.items():
            process.terminate()
            self.expect_end(line, process)

    def readers(self):
        """The program is a writer: it waits for the readers before it, and a later reader waits for it."""
        readers = [self.hold(self.latch, f"reader-{n}", "--shared") for n in (1, 2)]
        process, text = self.start(*self.program.command), self.program.text
        if self.slots > 1 or "--if-free" in text:
            self.expect_end("the program", process, 1 if self.slots > 1 else 0 if "--conflict-exit-code" in text else 123)
            expect("a semaphore is refused", self.slots == 1 or "Refused" in self.log.read_text())
            expect("the program does not work beside readers", not self.steps())
            return
        self.await_queue(3)
        other = self.start("latchctl", "run", self.latch, "--shared", *OTHER)
        self.await_queue(4)
        for reader in readers:
            expect("nobody works beside the readers", not self.steps())
            reader.terminate()
            self.expect_end("a reader", reader)
        self.await_work(process)
        self.finish(process)
        self.expect_end("the later reader", other)
        expect("the program and the later reader have worked", len(set(self.steps())) == 2)

    def begin_before(self, *flags):
        """Returns the working program, and another participant that wants its slot."""
        process = self.begin()
        for slot in range(1, self.slots):
            self.hold(self.latch, f"slot-{slot}", f"--slots={self.slots}", "--priority=9")
        return process, self.start("latchctl", "run", self.latch, f"--slots={self.slots}", *flags, *OTHER)

    def drain(self):
        process, other = self.begin_before()
        self.await_queue(self.slots + 1)
        slot = ["--slot=0"] if self.slots > 1 else []
        operator = self.start("latchctl", "handover", self.latch, "other", "--drain=1h", "--yes", *slot)
        until("the drain", PATIENCE, lambda: operator.poll() is not None or self.state().get("drains"))
        self.answer(process, other, steps=20)
        self.expect_end("the hand-over", operator)

    def preemptor(self):
        process, other = self.begin_before("--priority=5", "--preempt", "--drain=1s")
        until("the preemptor", PATIENCE, lambda: other.poll() is not None or "other" in self.state()["participants"])
        self.answer(process, other, steps=STEPS_BEYOND_TTL, is_asked="--no-preempt" not in self.program.text)

    def answer(self, process, other, steps, is_asked=True):
        """A service steps down and comes back, and `run` ends its command. All others go on for these steps."""
        if self.program.kind == "service" and (self.program.has_library or self.program.language == "node"):
            self.await_work(process, lambda tokens: len(set(tokens)) == 3)
            self.finish(process)
        elif self.program.language == "shell" and is_asked:
            self.expect_end("the program", process, 119)
        else:
            before = len(self.steps())
            self.await_work(process, lambda tokens: len(tokens) >= before + steps)
            self.finish(process)
        self.expect_end("the other participant", other)
        expect("both have worked", len(set(self.steps())) >= 2)


ALL = (Meeting.readers, Meeting.drain, Meeting.preemptor)
SCENES = {"job": ALL, "service": ALL, "moment": [Meeting.readers], "check": [Meeting.itself], "lines": [Meeting.typing]}
