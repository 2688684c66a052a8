"""The habits to compare. `$LOCK` is the tool with its options. A step is a text to type, or a function."""
import os
import signal
import sys
from dataclasses import dataclass
from pathlib import Path
from signal import SIGINT, SIGKILL, SIGSTOP, SIGTERM

from harness import expect

from .terminal import Terminal, facts

PYTHON = f"#!{os.path.realpath(sys.executable)} -S\n"
FILES = {
    "note": '#!/bin/sh\necho "$*" >> notes',
    "work": PYTHON + """import os, signal, sys, time
if signal.getsignal(2) != signal.SIG_IGN: signal.signal(2, signal.SIG_DFL)
print("ready", file=open("notes", "a"))
while not os.path.exists("go"): time.sleep(0.02)
print("done", file=open("notes", "a"))
sys.exit(3)""",
    "count": PYTHON + """from pathlib import Path
from signal import *
heard = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH}
pthread_sigmask(SIG_BLOCK, heard)
print("ready", file=open("notes", "a"))
while (number := sigwait(heard)) != SIGUSR2: print(number.name, file=open("notes", "a"))""",
    "call": PYTHON + """import signal, subprocess, sys
for number in 2, 3: signal.signal(number, lambda *_: None)
print("returncode", subprocess.run(sys.argv[1:]).returncode, file=open("notes", "a"))""",
    "ask": '#!/bin/sh\necho ready >> notes; read -r word < /dev/tty; note "got $word"',
    # Both ignore SIGTERM, and one leaves the session.
    "tough": "#!/bin/sh\ntrap '' TERM HUP; sleep 600 & setsid work & wait",
    "wrap": "#!/bin/sh\ncount & setsid work & trap '' TERM; note ready; read -r word",
    "script": '$LOCK "$@"\nnote next $?',
    "Makefile": "all:\n\t$(LOCK) $(COMMAND)\n\tnote next",
}
CTRL_C, CTRL_D, CTRL_Q, CTRL_S, CTRL_Z, CTRL_BACKSLASH = "\x03\x04\x11\x13\x1a\x1c"
prompt, resize, hang_up = Terminal.await_prompt, Terminal.resize, Terminal.hang_up


def noted(word, times=1):
    return lambda t: t.until(f"the note {word}", lambda: t.lines("notes").count(word) >= times)


def shown(text):
    return lambda t: t.until(f"{text} on the screen", lambda: text.encode() in t.screen)


def stopped(*names):
    return lambda t: t.until(f"the stop of {names}", lambda: {facts(pid)[1] for pid in t.named(*names)} == {"T"})


def gone(*names):
    return lambda t: t.until(f"the end of {names}", lambda: not t.named(*names))


def send(number, *names):
    def step(t):
        pids = t.named(*names)
        expect(f"{names} run", len(pids) >= len(names))
        # None of them can react to the death of another.
        for each in [SIGSTOP] * (number == SIGKILL) + [number]:
            for pid in pids:
                os.kill(pid, each)
    return step


def pkill(number, word):
    """As `pkill` and `pkill -f` together, but only within the scene."""
    def step(t):
        names = {facts(pid)[0] for pid in t.processes() if word in facts(pid)[0] + Path(f"/proc/{pid}/cmdline").read_text()}
        send(number, *names)(t)
    return step


def to_job(number):
    return lambda t: os.killpg(os.tcgetpgrp(t.master), number)


def go(t):
    (t.folder / "go").touch()


def end_count(t):
    """latchctl passes signals on in order, so a duplicate would come before this one."""
    os.kill((t.named("latchctl") or t.named("count"))[0], signal.SIGUSR2)


def waits(t):
    t.until("a waiter", t.tool.has_waiter)


def expired(t):
    t.until("the end of the waiter's lease", lambda: t.named("flock") or not t.tool.has_waiter())


@dataclass
class Scene:
    name: str
    line: str
    steps: list
    # The statuses under latchctl, where Docs/Reference/Latchctl.md lists a difference.
    statuses: str | None = None
    # The notes in a scene of the guarantee, which flock does not give.
    notes: str | None = None
    # So many command lines must keep a `$BRIEF` lease. If a stall ends it, the scene gets a longer one.
    timely: int = 0
    is_long: bool = False


ready, halted = noted("ready"), stopped("flock", "latchctl")
CALLERS = {
    "prompt": "$LOCK {}", "bash": "bash script {}", "dash": "dash script {}", "loop": "for i in 1 2; do $LOCK {}; note round; done",
    "make": "make COMMAND={}", "xargs": "echo 1 2 | xargs -n 1 $LOCK {}", "python": "call $LOCK {}",
    "timeout": "timeout --foreground 600 $LOCK {}", "nohup": "nohup $LOCK {}", "nested": "$LOCK $OTHER {}",
    "files": "$LOCK {} < script > out 2>&1", "pipe": "yes | $LOCK {} | cat",
}
BUSY = "setsid -f $LOCK work; until [ -s notes ]; do sleep 0.02; done; "
STATE = "grep -E 'Sig(Ign|Blk)' /proc/self/status >> notes"


def callers(name, command, steps, short, long):
    """The short form has each caller and each key, but not each pair of them."""
    return [Scene(f"{name}-{one}", CALLERS[one].format(command), steps, is_long=one in long.split())
            for one in f"{short} {long}".split()]


SCENES = [
    *callers("ctrl-c", "work", [ready, CTRL_C, prompt], "prompt bash dash loop xargs python nested", "timeout nohup files pipe"),
    # An interrupted make fails with 130 or with 2, also under flock.
    Scene("ctrl-c-make", "sh -c 'trap : INT; ! make COMMAND=work'", [ready, CTRL_C, prompt]),
    *callers("read", "ask", [ready, "a\n", prompt], "prompt timeout nohup files pipe", "bash dash make python nested"),
    *callers("read", "ask", [ready, "a\nb\n", prompt], "", "loop xargs"),
    *callers("ctrl-backslash", "work", [ready, CTRL_BACKSLASH, prompt], "bash python", "prompt dash"),
    *callers("ctrl-z", "work", [ready, CTRL_Z, prompt, stopped("work"), halted, go, "fg\n", prompt],
             "prompt make nested", "bash python pipe"),
    *(Scene(f"hang-up-{name}", line, [ready, hang_up])
      for name, line in [("prompt", "$LOCK work"), ("bash", "bash script work"), ("exec", "exec $LOCK work")]),
    Scene("hang-up-nohup", "nohup $LOCK work", [ready, hang_up, gone("bash"), go]),
    Scene("bg", "bash script work", [ready, CTRL_Z, prompt, "bg\n", prompt, go]),
    Scene("kill-of-a-stopped-job", "$LOCK work", [ready, CTRL_Z, prompt, stopped("work"), "kill %1\n", prompt]),
    Scene("shell-dies-over-a-stopped-job", "$LOCK work", [ready, CTRL_Z, prompt, stopped("work"), lambda t: t.shell.kill()]),
    # No shell could continue this job, as under `ssh -t`.
    Scene("ctrl-z-without-a-shell", "exec env --default-signal $LOCK ask",
          [ready, CTRL_Z, "a\n", noted("got a"), gone("flock", "latchctl")]),
    Scene("background-read", "$LOCK ask & wait $!", [prompt, stopped("ask"), "fg\na\n", prompt]),
    Scene("fg-then-ctrl-c", "$LOCK work &",
          [prompt, ready, "fg\n", lambda t: t.until("fg", lambda: os.tcgetpgrp(t.master) != t.shell.pid), CTRL_C, prompt]),
    Scene("tostop-with-output", "stty tostop; $LOCK sh -c 'echo x; note wrote' & wait $!", [prompt, stopped("sh"), "fg\n", prompt]),
    Scene("tostop-without-output", "stty tostop; $LOCK note silent & wait $!", [prompt]),
    Scene("ctrl-c-background", "sh -c '$LOCK work & wait'", [ready, CTRL_C, prompt, go]),
    Scene("ctrl-c-setsid", "setsid -w $LOCK work", [ready, CTRL_C, prompt, go]),
    Scene("timeout-expires", "timeout 600 $LOCK work", [ready, send(signal.SIGALRM, "timeout"), prompt]),
    Scene("sigint-to-job", "bash script work", [ready, to_job(SIGINT), prompt]),
    Scene("sigkill-to-job", "$LOCK work", [ready, to_job(SIGKILL), prompt]),

    # Streams, and what else a command inherits
    Scene("ctrl-d", "$LOCK sh -c 'note ready; cat >> notes'", [ready, "a\n", CTRL_D, prompt]),
    Scene("ctrl-s", "$LOCK sh -c 'ask; seq 9999'", [ready, CTRL_S, "a\n", noted("got a"), CTRL_Q, shown("9998"), prompt]),
    Scene("pager", "$LOCK sh -c 'seq 7000 7100; work' | less",
          [ready, shown("7010"), " ", shown("7040"), go, noted("done"), "q", prompt]),
    Scene("broken-pipe", "$LOCK yes | head -n 1; note ${PIPESTATUS[@]}", [prompt]),
    Scene("closed-input", "$LOCK cat <&-", [prompt]),
    Scene("more-descriptors", "note $($LOCK sh -c 'cat <&7; echo eight >&8' 7<<< seven 8>> notes)", [prompt]),
    Scene("default-signals", f"$LOCK {STATE}", [prompt]),
    Scene("ignored-and-blocked-signals", f"env --ignore-signal=INT,TSTP,CHLD --block-signal=USR1,HUP $LOCK {STATE}", [prompt]),
    Scene("ignored-sigpipe", "env --ignore-signal=PIPE $LOCK sh -c 'note ready; kill -PIPE $$'", [prompt], statuses="141"),
    Scene("inner-shell", "$LOCK env PS1=in\\ner bash --norc --noediting -i",
          [shown("inner"), "work\n", ready, CTRL_Z, shown("Stopped"), go, "fg; exit\n", prompt]),

    # The end
    *(Scene(f"end-by-{name}", f"call $LOCK sh -c '{end}'", [prompt])
      for name, end in [("exit", "exit 130"), ("sigint", "kill -INT $$"), ("sigkill", "kill -KILL $$")]),
    Scene("kill-0", "bash script sh -c 'kill 0'", [prompt]),

    # Each signal comes once. latchctl waits for a command that survives it.
    Scene("resize", "$LOCK count", [ready, resize, noted("SIGWINCH"), end_count, prompt]),
    *(Scene(f"one-sigint-{name}", CALLERS[name].format("count"), [ready, CTRL_C, noted("SIGINT"), end_count, prompt], "0", notes)
      for name, notes in [("bash", "SIGINT,next 0,ready"), ("python", "SIGINT,ready,returncode 0"), ("nested", "SIGINT,ready")]),
    Scene("trapped-ctrl-c", "bash script sh -c 'trap \"exit 130\" INT; work'", [ready, CTRL_C, prompt]),
    # The end of `work` shows that the leftovers got their SIGTERM. `count` would note a second one before SIGWINCH.
    *(Scene(f"leftovers-after-sigterm-to-{name}", "$PATIENT wrap",
            [noted("ready", 3), step, noted("SIGTERM"), "\n", gone("work"), resize, noted("SIGWINCH"),
             send(signal.SIGUSR2, "count"), prompt], "0", "SIGTERM,SIGWINCH,ready,ready,ready")
      for name, step in [("job", to_job(SIGTERM)), ("latchctl", send(SIGTERM, "latchctl"))]),
    *(Scene(f"survived-{name}", "$LOCK count", [ready, step, noted(name), end_count, prompt], statuses="0")
      for step, name in [(CTRL_C, "SIGINT"), (to_job(SIGTERM), "SIGTERM")]),

    # While it waits
    *(Scene(f"waiter-{name}", BUSY + line, [waits, key, prompt, go]) for name, line, key in [
        ("ctrl-c", "bash script note ran", CTRL_C), ("ctrl-backslash", "call $LOCK note ran", CTRL_BACKSLASH)]),
    Scene("waiter-ctrl-z", BUSY + "$LOCK note ran", [waits, CTRL_Z, prompt, "fg\n", go, prompt]),
    Scene("waiter-expires", BUSY + "$BRIEF note ran", [waits, CTRL_Z, prompt, expired, "fg\n", waits, go, prompt], timely=2),
    Scene("waiter-hang-up", BUSY + "$LOCK note ran",
          [waits, hang_up, lambda t: t.until("no waiter", lambda: not t.tool.has_waiter()), go]),

    # Only latchctl: signals are passed on, and no process outlives the latch.
    Scene("sigterm-passes", "bash script count",
          [ready, send(SIGTERM, "latchctl"), noted("SIGTERM"), end_count, prompt], "0", "SIGTERM,next 0,ready"),
    Scene("sigterm-status", "call $LOCK work", [ready, send(SIGTERM, "latchctl"), prompt], "0", "ready,returncode 143"),
    Scene("sigterm-to-all-three", "$LOCK work",
          [ready, send(SIGTERM, "latchctl", "lease-keeper", "lease-guard"), prompt], "143", "ready"),
    Scene("ctrl-c-inner-timeout", "$LOCK timeout 600 work", [ready, CTRL_C, prompt], "130", "ready"),
    Scene("sigkill-to-tough-job", "$LOCK tough", [ready, to_job(SIGKILL), prompt], "137", "ready"),
    *(Scene(f"pkill-9-{word}", "C=tough sh -c '$LOCK $C; exit $?'", [ready, pkill(SIGKILL, word), prompt], "137", "ready")
      for word in ("latch", "tough")),
    Scene("pkill-latch", "$LOCK work", [ready, pkill(SIGTERM, "latch"), prompt], "143", "ready"),
    Scene("sigint-status", "setsid -w call $LOCK work", [ready, send(SIGINT, "latchctl"), prompt], "0", "ready,returncode 130"),
    *(Scene(f"sigkill-to-{'-and-'.join(names)}", "bash script tough",
            [ready, send(SIGKILL, *names), prompt], "0", f"next {code},ready")
      for code, *names in [
        (137, "latchctl"), (125, "lease-keeper"), (125, "lease-guard"), (137, "latchctl", "lease-keeper"),
        (137, "latchctl", "lease-guard")]),
    *(Scene(f"expiry-after-{name}", "$BRIEF flock proof tough",
            [ready, step, prompt, "$LOCK flock -n proof note alone; fg\n", prompt],
            f"{code} 121", "alone,ready", timely=1) for name, step, code in [("ctrl-z", CTRL_Z, 148), ("sigstop", to_job(SIGSTOP), 147)]),
    Scene("max-time-after-ctrl-z", "$LIMITED flock proof tough", [ready, CTRL_Z, prompt, "flock proof note alone; fg\n", prompt],
          "148 118", "alone,ready", timely=1),
    Scene("killed-inner-shell", "sh -c '$LOCK bash --norc -i; ask'", ["kill -9 $$\n", ready, "a\n", prompt], "0", "got a,ready"),
    Scene("mixed-ctrl-c", "$MIXED count", [ready, CTRL_C, noted("SIGINT"), end_count, prompt], "0", "SIGINT,ready"),
    Scene("mixed-sigterm", "$MIXED sh -c 'work & exec count'",
          [noted("ready", 2), send(SIGTERM, "latchctl"), noted("SIGTERM"), go, noted("done"), end_count, prompt],
          "0", "SIGTERM,done,ready,ready"),
]
