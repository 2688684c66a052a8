"""The Python worker: `worker.py threads|asyncio`. README.md has its commands and records."""
import asyncio
import contextlib
import logging
import multiprocessing
import os
import random
import subprocess
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

import latchd
from program import Program

STEP = 0.05
KINDS = {
    latchd.Busy: "busy", latchd.Skipped: "skipped", latchd.Denied: "denied", latchd.Invalid: "invalid",
    latchd.Unavailable: "unavailable", latchd.MixedClusters: "mixed", latchd.GrantLost: "lost"}
TIMES = {"wait": "timeout", "interval": "min_interval", "preempt": "drain"}
IS_ASYNC = sys.argv[1] == "asyncio"
new_client = latchd.AsyncClient if IS_ASYNC else latchd.Client
client, jobs, threads, locks = new_client(), {}, {}, {}
log_is_open = threading.Event()


def now():
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


def record(job, text, at=None):
    os.write(1, f"{at or now()} {job} {' '.join(text.split())}\n".encode())


class Handler(logging.StreamHandler):
    def emit(self, entry):
        log_is_open.wait()
        super().emit(entry)


class Failure(Exception):
    """Ends work that is told to fail."""


@contextlib.contextmanager
def attempt(name):
    try:
        yield
    except latchd.LatchError as error:
        record(name, f"error {KINDS.get(type(error), 'refused')} {error}")


def result(call):
    """Waits for a call of either client."""
    return asyncio.run_coroutine_threadsafe(call, loop).result() if IS_ASYNC else call


class Job:
    def __init__(self, verb, name, latch, ttl, *words):
        self.verb, self.name, self.latch, self.flags = verb, name, latch, set(words)
        self.options = {"ttl": int(ttl) / 1000, "participant": name, "shared": "shared" in words, "also": []}
        for key, value in (word.split("=", 1) for word in words if "=" in word):
            if key == "also":
                self.options[key].append(value)
            else:
                self.options[TIMES.get(key, key)] = int(value) / 1000 if key in TIMES else int(value)
        self.options["preempt"] = "drain" in self.options
        self.options |= {"preemptible": False} if "no-preempt" in words else {}
        self.steps, self.linger = self.options.pop("steps", None), self.options.pop("linger", 0) / 1000
        self.is_over, self.is_working, self.grant, self.interrupt = False, False, None, lambda: None
        self.own = new_client() if "own" in words else None

    @property
    def client(self):
        return self.own or client

    def cancel(self):
        self.is_over = True
        self.interrupt()

    def block(self):
        if self.verb == "lock":
            # Equal jobs that repeat share their lock, and so the name of their participant.
            key = self.client, self.latch, repr(self.options | ({"participant": ""} if "again" in self.flags else {}))
            return locks.setdefault(key, self.client.lock(self.latch, **self.options))
        # A thread gives up a wait by its timeout, which may end at the moment of the grant.
        limit = {"timeout": random.uniform(0, 0.6)} if "again" in self.flags and not IS_ASYNC else {}
        return self.client.latch(self.latch, **limit | self.options)

    @contextlib.contextmanager
    def call(self):
        before = self.grant
        with attempt(self.name), contextlib.suppress(Failure, asyncio.CancelledError):
            try:
                yield
            except latchd.GrantLost:
                if self.grant is before:
                    raise
        record(self.name, "released")
        self.is_over |= "again" not in self.flags

    @contextlib.contextmanager
    def term(self, grant):
        self.grant, self.is_working, self.is_asked = grant, True, False
        record(self.name, "begin " + " ".join(f"{one} {grant.slots[one]} {token}" for one, token in grant.tokens.items()))
        try:
            yield range(self.steps or sys.maxsize)
        finally:
            self.is_working = False
            record(self.name, "end")

    def step(self, number, at, is_signalled):
        """Returns whether the work goes on."""
        grant = self.grant
        if not self.is_asked and grant.draining.is_set():
            self.is_asked = True
            record(self.name, "draining")
            if self.verb == "elect" or "yields" in self.flags:
                return False
        if is_signalled:
            record(self.name, "lost")
            try:
                grant.check()
            except latchd.GrantLost as error:
                if error.reason != "released":
                    record(self.name, f"cause {error.reason} {round((time.monotonic() - grant.deadline) * 1000)}")
        elif self.steps:
            left = grant.remaining if number == 0 or "listens" not in self.flags else 0
            record(self.name, f"step {at + int(left * 1e9)}" if left and grant.valid else "work", at)
        return not is_signalled

    def finish(self):
        self.is_over = True
        if "fails" in self.flags:
            raise Failure

    def has_signal(self, grant):
        if IS_ASYNC:
            return self.is_over or not grant.valid
        return grant.lost.is_set() or (self.is_over and self.verb != "elect")

    def work(self, grant):
        with self.term(grant) as numbers:
            for number in numbers:
                if not self.step(number, now(), self.has_signal(grant)):
                    return time.sleep(self.linger)
                time.sleep(STEP) if self.steps else grant.lost.wait(0.5)
            self.finish()

    async def work_async(self, grant):
        if "threaded" in self.flags:
            return await asyncio.to_thread(self.work, grant)
        with self.term(grant) as numbers:
            for number in numbers:
                if not self.step(number, now(), False):
                    return await asyncio.sleep(self.linger)
                try:
                    await (asyncio.sleep(STEP) if self.steps or self.is_asked else grant.draining.wait())
                except asyncio.CancelledError:
                    self.step(number, now(), True)
                    if "drops" in self.flags and not grant.valid:
                        break
                    await asyncio.sleep(self.linger)
                    raise
            else:
                return self.finish()
            # `wait_for` of Python 3.11 drops a cancellation in this way, if it meets a result.
            while not self.is_over:
                record(self.name, "late")
                await asyncio.sleep(STEP)

    def run(self):
        while not self.is_over:
            with self.call():
                if self.verb == "elect":
                    with self.client.elect(self.latch, **self.options) as election:
                        self.interrupt = election.close
                        while not self.is_over and (grant := next(election, None)):
                            self.work(grant)
                else:
                    with self.block() as grant:
                        self.interrupt = grant.lost.set
                        self.work(grant)
            time.sleep(0 if self.is_over else STEP)

    async def run_async(self):
        task = asyncio.current_task()
        self.interrupt = lambda: loop.call_soon_threadsafe(task.cancel)
        while not self.is_over:
            with self.call():
                if self.verb == "elect":
                    await self.client.elect(self.latch, self.work_async, **self.options)
                else:
                    async with self.block() as grant:
                        await self.work_async(grant)
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(0 if self.is_over else STEP)


def take(name, *_):
    result(jobs[name].run_async() if IS_ASYNC else jobs[name].run())


def cancel(name):
    jobs[name].cancel()
    threads[name].join()
    record(name, "cancelled")


def check(name):
    left = jobs[name].grant and jobs[name].grant.remaining
    record(name, f"valid {int(left * 1000)}" if left else "invalid")


def publish(name, value):
    result(jobs[name].grant.publish(value))
    record(name, "published")


def show(name, state):
    holder = state.holder or latchd.Holder("-", 0)
    record(name, f"state {holder.name} {holder.token} {holder.value or '-'}")


def get(name, latch):
    show(name, result(client.get(latch)))


def observe(name, latch):
    async def follow():
        async for state in client.observe(latch):
            show(name, state)

    if IS_ASYNC:
        return result(follow())
    for state in client.observe(latch):
        show(name, state)


def close(_):
    global client
    old, client = client, new_client()
    result(old.close())


def burst(name, calls, latches, ttl):
    def one(latch):
        with contextlib.suppress(latchd.LatchError), client.latch(latch, ttl=int(ttl) / 1000, participant=name):
            return 1

    async def one_async(latch):
        with contextlib.suppress(latchd.LatchError):
            async with client.latch(latch, ttl=int(ttl) / 1000, participant=name):
                return 1

    async def gather():
        return await asyncio.gather(*map(one_async, names))

    names = [f"{name}-{number % int(latches)}" for number in range(int(calls))]
    with ThreadPoolExecutor(32) as pool:
        # The burst has its own event loop, because a program that fills a loop delays its own cancellations.
        return (asyncio.run(gather()) if IS_ASYNC else list(pool.map(one, names))).count(1)


def child(name, ttl):
    """Leaves the blocks of its parent, and takes a latch of its own."""
    for grant in [job.grant for job in jobs.values() if job.is_working]:
        if grant.valid:
            record(name, "crash a grant of the parent is valid in its child")
        if not IS_ASYNC:
            grant.release()
    job = Job("take", name, "three", ttl, "slots=3", "steps=1", "again")
    return asyncio.run(job.run_async()) if IS_ASYNC else job.run()


def fork(name, ttl):
    if (pid := os.fork()) == 0:
        try:
            child(f"{name}.1", ttl)
            os._exit(0)
        finally:
            os._exit(1)
    process = multiprocessing.get_context("fork").Process(target=child, args=(f"{name}.2", ttl))
    process.start()
    subprocess.run(["true"], check=True, group=os.getgid())
    process.join()
    codes = [os.waitpid(pid, 0)[1], process.exitcode]
    assert codes == [0, 0], f"the children ended with {codes}"
    return 3


def handler(_, state):
    log_is_open.clear() if state == "blocks" else log_is_open.set()


ABOUT_A_JOB = {"cancel": cancel, "check": check, "publish": publish}
VERBS = {"take": take, "lock": take, "elect": take, "get": get, "observe": observe, "close": close, "burst": burst,
         "fork": fork, "handler": handler, **ABOUT_A_JOB}


def perform(verb, name, *words):
    count = None
    with attempt(name):
        count = VERBS[verb](name, *words)
    if verb not in ABOUT_A_JOB:
        record(name, f"done {count or 0}")


def crash(failure):
    record(failure.thread.name, f"crash {''.join(traceback.format_exception(failure.exc_value))}")


threading.excepthook = crash
log_is_open.set()
logging.getLogger("latchd").addHandler(Handler())
loop = asyncio.new_event_loop()
loop.set_default_executor(ThreadPoolExecutor(64))
threading.Thread(target=loop.run_forever, name=sys.argv[1], daemon=True).start()
# A child of multiprocessing closes sys.stdin, and would wait for the lock of a reading thread.
with open(os.dup(0), encoding="utf-8") as commands:
    for words in map(str.split, commands):
        if words[0] == "program":
            program = Program(client, record, *words[1:])
            sys.exit(asyncio.run(program.run_async()) if IS_ASYNC else program.run())
        thread = threading.Thread(target=perform, name=words[1], args=words)
        if VERBS[words[0]] is take:
            jobs[words[1]], threads[words[1]] = Job(*words), thread
        thread.start()
log_is_open.set()
# Only the end of the client interrupts a thread that waits for a latch.
working = [threads[name] for name, job in jobs.items() if IS_ASYNC or job.is_working]
for job in jobs.values():
    job.cancel()
for thread in working:
    thread.join()
for one in {client, *(job.client for job in jobs.values())}:
    result(one.close())
