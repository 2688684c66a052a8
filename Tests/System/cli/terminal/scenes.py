"""The habits to compare. `$LOCK` is the tool with its options. A step is a text to type, or a function."""
import os
import signal
import sys
from dataclasses import dataclass
from pathlib import Path
from signal import SIGINT, SIGKILL, SIGSTOP, SIGTERM

from harness import IS_LONG, expect
from terminal import Terminal, facts

PYTHON = f"#!{sys.executable} -S\n"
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
    line: str
    steps: list
    # The statuses under latchctl, where Docs/Reference/Latchctl.md lists a difference.
    statuses: str | None = None
    # The notes in a scene of the guarantee, which flock does not give.
    notes: str | None = None
    # So many command lines must keep a `$BRIEF` lease. If a stall ends it, the scene gets a longer one.
    timely: int = 0


ready, halted = noted("ready"), stopped("flock", "latchctl")
CALLERS = [
    "$LOCK {}", "bash script {}", "dash script {}", "for i in 1 2; do $LOCK {}; note round; done", "make COMMAND={}",
    "echo 1 2 | xargs -n 1 $LOCK {}", "call $LOCK {}", "timeout --foreground 600 $LOCK {}", "nohup $LOCK {}",
    "$LOCK $OTHER {}", "$LOCK {} < script > out 2>&1", "yes | $LOCK {} | cat",
]
BUSY = "setsid -f $LOCK work; until [ -s notes ]; do sleep 0.02; done; "
STATE = "grep -E 'Sig(Ign|Blk)' /proc/self/status >> notes"


def callers(short, more):
    """The short form has each caller and each key, but not each pair of them."""
    return [CALLERS[n] for n in short + more * IS_LONG]


SCENES = [
    *(Scene(caller.format("work"), [ready, CTRL_C, prompt]) for caller in callers([0, 1, 2, 3, 5, 6, 9], [7, 8, 10, 11])),
    # An interrupted make fails with 130 or with 2, also under flock.
    Scene("sh -c 'trap : INT; ! make COMMAND=work'", [ready, CTRL_C, prompt]),
    *(Scene(caller.format("ask"), [ready, "a\nb\n" if "1 2" in caller else "a\n", prompt])
      for caller in callers([0, 7, 8, 10, 11], [1, 2, 3, 4, 5, 6, 9])),
    *(Scene(caller.format("work"), [ready, CTRL_BACKSLASH, prompt]) for caller in callers([1, 6], [0, 2])),
    *(Scene(caller.format("work"), [ready, CTRL_Z, prompt, stopped("work"), halted, go, "fg\n", prompt])
      for caller in callers([0, 4, 9], [1, 6, 11])),
    *(Scene(line, [ready, hang_up]) for line in ("$LOCK work", "bash script work", "exec $LOCK work")),
    Scene("nohup $LOCK work", [ready, hang_up, gone("bash"), go]),
    Scene("bash script work", [ready, CTRL_Z, prompt, "bg\n", prompt, go]),
    Scene("$LOCK work", [ready, CTRL_Z, prompt, stopped("work"), "kill %1\n", prompt]),
    Scene("$LOCK work", [ready, CTRL_Z, prompt, stopped("work"), lambda t: t.shell.kill()]),
    # No shell could continue this job, as under `ssh -t`.
    Scene("exec env --default-signal $LOCK ask", [ready, CTRL_Z, "a\n", noted("got a"), gone("flock", "latchctl")]),
    Scene("$LOCK ask & wait $!", [prompt, stopped("ask"), "fg\na\n", prompt]),
    Scene("$LOCK work &", [prompt, ready, "fg\n", lambda t: t.until("fg", lambda: os.tcgetpgrp(t.master) != t.shell.pid),
                           CTRL_C, prompt]),
    Scene("stty tostop; $LOCK sh -c 'echo x; note wrote' & wait $!", [prompt, stopped("sh"), "fg\n", prompt]),
    Scene("stty tostop; $LOCK note silent & wait $!", [prompt]),
    Scene("sh -c '$LOCK work & wait'", [ready, CTRL_C, prompt, go]),
    Scene("setsid -w $LOCK work", [ready, CTRL_C, prompt, go]),
    Scene("timeout 600 $LOCK work", [ready, send(signal.SIGALRM, "timeout"), prompt]),
    Scene("bash script work", [ready, to_job(SIGINT), prompt]),
    Scene("$LOCK work", [ready, to_job(SIGKILL), prompt]),

    # Streams, and what else a command inherits
    Scene("$LOCK sh -c 'note ready; cat >> notes'", [ready, "a\n", CTRL_D, prompt]),
    Scene("$LOCK sh -c 'ask; seq 9999'", [ready, CTRL_S, "a\n", noted("got a"), CTRL_Q, shown("9998"), prompt]),
    Scene("$LOCK sh -c 'seq 7000 7100; work' | less", [ready, shown("7010"), " ", shown("7040"), go, noted("done"), "q", prompt]),
    Scene("$LOCK yes | head -n 1; note ${PIPESTATUS[@]}", [prompt]),
    Scene("$LOCK cat <&-", [prompt]),
    Scene("note $($LOCK sh -c 'cat <&7; echo eight >&8' 7<<< seven 8>> notes)", [prompt]),
    Scene(f"$LOCK {STATE}", [prompt]),
    Scene(f"env --ignore-signal=INT,TSTP,CHLD --block-signal=USR1,HUP $LOCK {STATE}", [prompt]),
    Scene("env --ignore-signal=PIPE $LOCK sh -c 'note ready; kill -PIPE $$'", [prompt], statuses="141"),
    Scene("$LOCK env PS1=in\\ner bash --norc --noediting -i",
          [shown("inner"), "work\n", ready, CTRL_Z, shown("Stopped"), go, "fg; exit\n", prompt]),

    # The end
    *(Scene(f"call $LOCK sh -c '{end}'", [prompt]) for end in ("exit 130", "kill -INT $$", "kill -KILL $$")),
    Scene("bash script sh -c 'kill 0'", [prompt]),

    # Each signal comes once. latchctl waits for a command that survives it.
    Scene("$LOCK count", [ready, resize, noted("SIGWINCH"), end_count, prompt]),
    *(Scene(CALLERS[n].format("count"), [ready, CTRL_C, noted("SIGINT"), end_count, prompt], "0", notes)
      for n, notes in [(1, "SIGINT,next 0,ready"), (6, "SIGINT,ready,returncode 0"), (9, "SIGINT,ready")]),
    Scene("bash script sh -c 'trap \"exit 130\" INT; work'", [ready, CTRL_C, prompt]),
    # The end of `work` shows that the leftovers got their SIGTERM. `count` would note a second one before SIGWINCH.
    *(Scene("$PATIENT wrap", [noted("ready", 3), step, noted("SIGTERM"), "\n", gone("work"), resize, noted("SIGWINCH"),
                              send(signal.SIGUSR2, "count"), prompt], "0", "SIGTERM,SIGWINCH,ready,ready,ready")
      for step in (to_job(SIGTERM), send(SIGTERM, "latchctl"))),
    *(Scene(line, [ready, step, noted(name), end_count, prompt], statuses="0") for line, step, name in [
        ("$LOCK count", CTRL_C, "SIGINT"), ("$LOCK count", to_job(SIGTERM), "SIGTERM")]),

    # While it waits
    *(Scene(BUSY + line, [waits, key, prompt, go]) for line, key in [
        ("bash script note ran", CTRL_C), ("call $LOCK note ran", CTRL_BACKSLASH)]),
    Scene(BUSY + "$LOCK note ran", [waits, CTRL_Z, prompt, "fg\n", go, prompt]),
    Scene(BUSY + "$BRIEF note ran", [waits, CTRL_Z, prompt, expired, "fg\n", waits, go, prompt], timely=2),
    Scene(BUSY + "$LOCK note ran", [waits, hang_up, lambda t: t.until("no waiter", lambda: not t.tool.has_waiter()), go]),

    # Only latchctl: signals are passed on, and no process outlives the latch.
    Scene("bash script count", [ready, send(SIGTERM, "latchctl"), noted("SIGTERM"), end_count, prompt], "0", "SIGTERM,next 0,ready"),
    Scene("call $LOCK work", [ready, send(SIGTERM, "latchctl"), prompt], "0", "ready,returncode 143"),
    Scene("$LOCK work", [ready, send(SIGTERM, "latchctl", "lease-keeper", "lease-guard"), prompt], "143", "ready"),
    Scene("$LOCK timeout 600 work", [ready, CTRL_C, prompt], "130", "ready"),
    Scene("$LOCK tough", [ready, to_job(SIGKILL), prompt], "137", "ready"),
    *(Scene("C=tough sh -c '$LOCK $C; exit $?'", [ready, pkill(SIGKILL, word), prompt], "137", "ready")
      for word in ("latch", "tough")),
    Scene("$LOCK work", [ready, pkill(SIGTERM, "latch"), prompt], "143", "ready"),
    Scene("setsid -w call $LOCK work", [ready, send(SIGINT, "latchctl"), prompt], "0", "ready,returncode 130"),
    *(Scene("bash script tough", [ready, send(SIGKILL, *names), prompt], "0", f"next {code},ready")
      for code, *names in [
        (137, "latchctl"), (125, "lease-keeper"), (125, "lease-guard"), (137, "latchctl", "lease-keeper"),
        (137, "latchctl", "lease-guard")]),
    *(Scene("$BRIEF flock proof tough", [ready, step, prompt, "$LOCK flock -n proof note alone; fg\n", prompt],
            f"{code} 121", "alone,ready", timely=1) for step, code in [(CTRL_Z, 148), (to_job(SIGSTOP), 147)]),
    Scene("$LIMITED flock proof tough", [ready, CTRL_Z, prompt, "flock proof note alone; fg\n", prompt],
          "148 118", "alone,ready", timely=1),
    Scene("sh -c '$LOCK bash --norc -i; ask'", ["kill -9 $$\n", ready, "a\n", prompt], "0", "got a,ready"),
    Scene("$MIXED count", [ready, CTRL_C, noted("SIGINT"), end_count, prompt], "0", "SIGINT,ready"),
    Scene("$MIXED sh -c 'work & exec count'",
          [noted("ready", 2), send(SIGTERM, "latchctl"), noted("SIGTERM"), go, noted("done"), end_count, prompt],
          "0", "SIGTERM,done,ready,ready"),
]
