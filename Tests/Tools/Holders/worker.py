"""The Python worker: `worker.py threads|asyncio`. workers.py has its commands, and checker.py its records."""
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

STEP, LAST_STEP = 0.05, 0.2
IS_ASYNC = sys.argv[1] == "asyncio"
new_client = latchd.AsyncClient if IS_ASYNC else latchd.Client
client, jobs, locks, grants = new_client(), {}, {}, set()
log_is_open = threading.Event()


def now():
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


def record(job, text, at=None):
    os.write(1, f"{at or now()} {job} {' '.join(text.split())}\n".encode())


class Handler(logging.StreamHandler):
    def emit(self, entry):
        log_is_open.wait()
        super().emit(entry)


def modes(words):
    found = {}
    for key, _, value in (word.partition("=") for word in words):
        if key == "also":
            found.setdefault(key, []).append(value)
        elif key == "preempt":
            found |= {key: True, "drain": int(value) / 1000}
        else:
            found[key] = True if key == "shared" else int(value)
    return found


def is_draining(grant):
    """The package of 25dce99e has no drains."""
    return hasattr(grant, "draining") and grant.draining.is_set()


class Job:
    def __init__(self, name, latch, slots, ttl, how, steps, manner, *words):
        self.name, self.latch, self.how, self.steps, self.manner = name, latch, how, int(steps), manner
        self.options = {"slots": int(slots), "ttl": int(ttl) / 1000, "participant": name, **modes(words)}
        self.is_over, self.interrupt = False, None

    def cancel(self):
        self.is_over = True
        if self.interrupt:
            self.interrupt()

    def lock(self):
        """The jobs of one latch share their lock."""
        if not hasattr(client, "lock"):
            # The package of 25dce99e has none.
            return client.latch(self.latch, **self.options)
        return locks.setdefault((client, self.latch), client.lock(self.latch, **self.options))

    @contextlib.contextmanager
    def attempt(self):
        try:
            yield
        except latchd.LatchError as error:
            record(self.name, f"error {error!r}")
        record(self.name, "released")

    @contextlib.contextmanager
    def term(self, grant):
        others = "".join(f" {name} {grant.slots[name]} {grant.tokens[name]}" for name in self.options.get("also", ()))
        record(self.name, f"begin {self.latch} {grant.slot} {grant.token}{others}")
        grants.add(grant)
        try:
            yield range(self.steps)
        finally:
            grants.discard(grant)
            record(self.name, "end")

    def step(self, grant, number, at):
        left = grant.remaining if number == 0 or self.manner == "checks" else 0
        record(self.name, f"step {at + int(left * 1e9)}" if left and grant.valid else "work", at)

    def work(self, grant):
        lost = grant.lost
        with self.term(grant) as numbers:
            for number in numbers:
                at = now()
                if lost.is_set() or is_draining(grant) or (self.is_over and self.how != "elect"):
                    record(self.name, "draining" if is_draining(grant) else "lost")
                    return time.sleep(LAST_STEP)
                self.step(grant, number, at)
                time.sleep(STEP)
            self.is_over = True

    async def last_step(self):
        self.is_ending = True
        await asyncio.sleep(LAST_STEP)

    async def work_async(self, grant):
        self.is_ending = False
        with self.term(grant) as numbers:
            try:
                for number in numbers:
                    if is_draining(grant):
                        record(self.name, "draining")
                        return await self.last_step()
                    self.step(grant, number, now())
                    await asyncio.sleep(STEP)
                self.is_over = True
            except asyncio.CancelledError:
                if not self.is_ending:
                    record(self.name, "draining" if is_draining(grant) else "lost")
                    await self.last_step()
                raise

    def run(self):
        while not self.is_over:
            with self.attempt():
                if self.how == "elect":
                    with client.elect(self.latch, **self.options) as election:
                        self.interrupt = election.close
                        while not self.is_over and (grant := next(election, None)):
                            self.work(grant)
                elif self.how == "lock":
                    with self.lock() as grant:
                        self.work(grant)
                else:
                    # A thread gives up a wait by its timeout, which may end at the moment of the grant.
                    with client.latch(self.latch, timeout=random.uniform(0, 0.6), **self.options) as grant:
                        self.work(grant)
            time.sleep(0 if self.is_over else STEP)

    async def run_async(self):
        while not self.is_over:
            with self.attempt():
                if self.how == "elect":
                    await client.elect(self.latch, self.work_async, **self.options)
                else:
                    async with self.lock() if self.how == "lock" else client.latch(self.latch, **self.options) as grant:
                        await self.work_async(grant)
            await asyncio.sleep(0 if self.is_over else STEP)


def take(name, *_):
    job = jobs[name]

    async def cancellable():
        task = asyncio.create_task(job.run_async())
        job.interrupt = lambda: loop.call_soon_threadsafe(task.cancel)
        with contextlib.suppress(asyncio.CancelledError):
            await task
        record(name, "released")

    return asyncio.run_coroutine_threadsafe(cancellable(), loop).result() if IS_ASYNC else job.run()


def close(_):
    global client
    old, client = client, new_client()
    return asyncio.run(old.close()) if IS_ASYNC else old.close()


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
    for grant in list(grants):
        if grant.valid:
            record(name, "crash a grant of the parent is valid in its child")
        if not IS_ASYNC:
            grant.release()
    job = Job(name, "three", 3, ttl, "latch", 1, "checks")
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


def observe():
    """Gives the package something to log in an outage."""

    async def follow():
        async for _ in client.observe("one"):
            pass

    while True:
        with contextlib.suppress(latchd.LatchError):
            asyncio.run(follow()) if IS_ASYNC else all(True for _ in client.observe("one"))
        time.sleep(STEP)


def handler(_, state):
    log_is_open.clear() if state == "blocks" else log_is_open.set()


def perform(verb, name, *words):
    if verb == "cancel":
        return jobs[name].cancel()
    verbs = {"take": take, "close": close, "burst": burst, "fork": fork, "handler": handler}
    record(name, f"done {verbs[verb](name, *words) or 0}")


def crash(failure):
    record(sys.argv[1], f"crash {''.join(traceback.format_exception(failure.exc_value))}")


threading.excepthook = crash
log_is_open.set()
logging.getLogger("latchd").addHandler(Handler())
loop = asyncio.new_event_loop()
for target in (loop.run_forever, observe):
    threading.Thread(target=target).start()
# A child of multiprocessing closes sys.stdin, and would wait for the lock of a reading thread.
with open(os.dup(0)) as commands:
    for words in map(str.split, commands):
        if words[0] == "take":
            jobs[words[1]] = Job(*words[1:])
        threading.Thread(target=perform, args=words).start()
os._exit(0)
