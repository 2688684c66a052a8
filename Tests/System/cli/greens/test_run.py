"""`latchctl run`: its exit status 0, and the successes that it records."""
import contextlib
import os
import signal
import stat
from pathlib import Path

from harness import PATIENCE, calm_nodes, expect, until

from .table import Way, row

RUN = "exec env --default-signal latchctl run --quiet --ttl 10m"


def last_term(stage, name):
    return stage.call("LatchService/History", latch={"namespace": "default", "name": name})["terms"][-1]


def is_success(stage, name):
    term = last_term(stage, name)
    return term.get("exitStatus") == 0 and not term.get("abandoned")


def working(stage, name, options="", first=":", status=0):
    """Starts a job that works until `finish`. Returns latchctl, and the pids of the job and its guard."""
    script = f"exec 2>&-; {first}; echo $$ $PPID > pids; mv pids {name}; until [ -e {name}.end ]; do sleep 0.1; done"
    process = stage.start(f"{RUN} {options} {name} -- sh -c '{script}; exit {status}'")
    stage.await_file(name)
    return process, *map(int, (stage.folder / name).read_text().split())


def finish(stage, name, process, guard):
    """The guard stays until the release. latchctl closes their pipe when it has read the last report."""
    pipes = {os.readlink(path) for path in Path(f"/proc/{guard}/fd").iterdir()
             if int(path.name) > 2 and path.is_fifo() and path.lstat().st_mode & stat.S_IWUSR}

    def is_open():
        for path in Path(f"/proc/{process.pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                if os.readlink(path) in pipes:
                    return True
        return False

    expect("latchctl reads the guard's reports", is_open())
    (stage.folder / f"{name}.end").touch()
    until("the last report of the guard", PATIENCE, lambda: not is_open())


def ended(process, status=0):
    output = process.communicate(timeout=2 * PATIENCE)[0]
    expect(f"latchctl gives {process.returncode}, and not {status}: {output}", process.returncode == status)
    return output


@row("latchctl run", "all work of the command is done", Way.PART)
def test_run_with_leftovers(stage):
    for script in "{ sleep 600; :; } &", "setsid -f sleep 600":
        stage.type(f"{RUN} run-upload -- sh -c '{script}'", says="ending them: s")
    # A busy machine can hold the logger up.
    until("a logger without a warning", PATIENCE,
          lambda: stage.type(f"{RUN} run-upload -- bash -c 'exec > >(sort); echo line'") == "line\n")


@row("latchctl run", "the job came to its own end", Way.OTHER)
def test_run_that_is_told_to_end(stage):
    for word in "TERM", "INT", "HUP", "QUIT":
        name = f"run-{word}"
        process, *_ = working(stage, name, f"--also {name}-too", f'ulimit -c 0; trap "exit 0" {word}')
        process.send_signal(signal.Signals[f"SIG{word}"])
        ended(process)
        expect(f"SIG{word} is no success", not is_success(stage, name) and not is_success(stage, f"{name}-too"))


@row("latchctl run", "the job came to its own end", Way.SILENT)
def test_run_that_hears_its_signal_last(stage):
    """A terminal or a service manager signals all processes."""
    process, job, guard = working(stage, "run-unit", first='trap "exit 0" TERM')
    for pid in guard, job:
        os.kill(pid, signal.SIGTERM)
    expect("it is no success", "abandoned" in ended(process) and not is_success(stage, "run-unit"))
    process, *_ = working(stage, "run-nohup", first='trap "" HUP; trap "exit 0" USR1')
    for number in signal.SIGHUP, signal.SIGUSR1:
        process.send_signal(number)
    expect("an ignored hang-up does no harm", not ended(process) and is_success(stage, "run-nohup"))


@row("latchctl run", "the cluster knows the result", Way.SILENT)
def test_run_that_ends_in_an_outage(stage):
    nodes = stage.use(calm_nodes(stage.programs, is_secure=False, count=1))
    jobs = {name: working(stage, name, "--timeout 2s --wait 1m", status=status)
            for name, status in (("good", 0), ("impatient", 0), ("bad", 3))}
    nodes.kill(1)
    for name, (process, _, guard) in jobs.items():
        finish(stage, name, process, guard)
    # It ends after its first attempt, and the good one has begun its own before.
    jobs["impatient"][0].terminate()
    expect("a signal ends the wait, with a warning", "may not have recorded" in ended(jobs["impatient"][0]))
    nodes.resume(1)
    expect("the success counts", not ended(jobs["good"][0]) and is_success(stage, "good"))
    expect("so does the failure", not ended(jobs["bad"][0], 3) and last_term(stage, "bad")["exitStatus"] == 3)


@row("latchctl run", "the cluster knows the result", Way.LAST)
def test_run_that_releases_too_late(stage):
    # The child delays the release until the lease has ended.
    child = '(trap ": > left" TERM; : > trapped; while :; do sleep 0.1; done) & until [ -e trapped ]; do sleep 0.1; done'
    process = stage.start(f"{RUN} --ttl 5s --retry run-late -- sh -c '{child}'")
    stage.await_file("left")
    process.send_signal(signal.SIGSTOP)
    until("the end of the term", PATIENCE, lambda: "ended" in last_term(stage, "run-late"))
    process.send_signal(signal.SIGCONT)
    expect("a lost success is told", "may not have recorded" in ended(process) or is_success(stage, "run-late"))


@row("latchctl run", "the job was repeated, and the next night has its own run", Way.OTHER)
def test_run_by_hand(stage):
    night = f"{RUN} --no-preempt --if-free --min-interval 23h -E 0 run-night"
    for line, output in (f"{night} --extra", "ran\n"), (f"{RUN} --extra --shared run-night", "ran\n"), (night, "ran\n"), \
            (night, ""), (f"{night} --extra", "ran\n"):
        expect(f"`{line}` prints {output!r}", stage.type(f"{line} -- echo ran") == output)
    stage.join("run-night")
    stage.type(f"{night} --extra -- true", 123, "the extra run did not start")


@row("latchctl run", "the stopped server has finished its task", Way.PART)
def test_run_of_a_server(stage):
    for name, options in ("run-group", ""), ("run-mixed", "--kill-mode mixed"):
        task = f"(: > {name}.task; until [ -e {name}.told ]; do sleep 0.1; done; echo finished) &"
        process, *_ = working(stage, name, options, f'{task} trap ": > {name}.told; wait; exit 0" TERM')
        stage.await_file(f"{name}.task")
        process.terminate()
        expect(f"only mixed spares the task: {name}", ("finished" in ended(process)) == bool(options))


@row("latchctl guard", "the guarded job has succeeded", Way.LAST)
def test_guard_of_a_holder_that_vanishes(stage):
    (stage.folder / "job.py").write_text(
        "import os, socket, sys\nguard = socket.socket(socket.AF_UNIX)\nguard.connect(os.environ['LATCHD_GUARD'])\n"
        "guard.sendall(f'{os.getpid()} {sys.argv[1]}\\n'.encode())\nprint(guard.recv(100))\n")
    for is_released in True, False:
        lease = stage.call("LatchService/GrantLease", ttlMs=3_600_000)
        key = {"leaseId": lease["leaseId"], "requestId": 1}
        stage.call("LatchService/PollAcquire", pollMs=0, acquire={
            **key, "latch": {"namespace": "default", "name": "guarded"}, "participant": "worker"})
        if is_released:
            stage.call("LatchService/Release", **key, exitStatus=0)
        stage.type(f"latchctl guard -- python3 job.py {lease['ticket']}", says="ok")
        if not is_released:
            until("the crash in the history", PATIENCE, lambda: last_term(stage, "guarded").get("crashed"))
        expect("only a release is a success", is_success(stage, "guarded") == is_released)
