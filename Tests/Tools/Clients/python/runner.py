"""Runs the commands of the client scenarios with the Python package: `runner.py threads` or `runner.py asyncio`."""
import asyncio
import contextlib
import sys
import threading
import time

import latchd

KINDS = {
    latchd.Busy: "busy", latchd.Skipped: "skipped", latchd.Denied: "denied", latchd.Invalid: "invalid",
    latchd.Unavailable: "unavailable", latchd.MixedClusters: "mixed", latchd.GrantLost: "lost"}
grants = {}
output = threading.Lock()


def say(*words):
    with output:
        print(*words, flush=True)


@contextlib.contextmanager
def reporting(tag):
    try:
        yield
    except latchd.LatchError as error:
        say(tag, "error", KINDS.get(type(error), "refused"), *str(error).split())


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


def options(tag, ttl, wait, slots, interval, *words):
    return {"participant": tag, "ttl": int(ttl) / 1000, "timeout": None if wait == "-1" else int(wait) / 1000,
            "slots": int(slots), "min_interval": int(interval) / 1000, **modes(words)}


def held(tag, grant):
    grants[tag] = grant
    say(tag, "held", *(number for name, token in grant.tokens.items() for number in (token, grant.slots[name])))


def lost(tag, grant):
    late = round((time.monotonic() - grant.deadline) * 1000)
    try:
        grant.check()
    except latchd.GrantLost as error:
        say(tag, "lost", error.reason, late)


def show(tag, state):
    holder = state.holder or latchd.Holder("-", 0)
    say(tag, "state", holder.name, holder.token, holder.value or "-")


def check(tag):
    left = grants[tag].remaining
    say(tag, *(["valid", int(left * 1000)] if left else ["invalid"]))


class Threads:
    def __init__(self):
        self.client, self.stops, self.threads = latchd.Client(), {}, []

    def hold(self, tag, grant, steps_down=False):
        held(tag, grant)
        while not grant.draining.is_set() and not grant.lost.wait(0.05):
            pass
        if grant.draining.is_set():
            say(tag, "draining")
        while not steps_down and grant.valid:
            time.sleep(0.005)
        lost(tag, grant)

    def take(self, tag, latch, *numbers):
        if numbers[1:4] == ("-1", "1", "0"):
            # Only an election lets another thread end its wait.
            return self.elect(tag, latch, numbers[0], *numbers[4:], is_once=True)
        with self.client.latch(latch, **options(tag, *numbers)) as grant:
            self.stops[tag] = grant.release
            self.hold(tag, grant)

    def elect(self, tag, latch, ttl, *words, is_once=False):
        with self.client.elect(latch, ttl=int(ttl) / 1000, participant=tag, **modes(words)) as election:
            self.stops[tag] = election.close
            for grant in election:
                self.hold(tag, grant, steps_down=not is_once)
                if is_once:
                    break

    def publish(self, tag, value):
        grants[tag].publish(value)
        say(tag, "published")

    def release(self, tag):
        self.stops.get(tag, lambda: None)()
        say(tag, "released")

    def get(self, tag, latch):
        show(tag, self.client.get(latch))

    def observe(self, tag, latch):
        for state in self.client.observe(latch):
            show(tag, state)

    def obey(self, verb, tag, *words):
        with reporting(tag):
            check(tag) if verb == "check" else getattr(self, verb)(tag, *words)

    def run(self):
        with self.client:
            for line in sys.stdin:
                self.threads.append(threading.Thread(target=self.obey, args=line.split()))
                self.threads[-1].start()
            for stop in list(self.stops.values()):
                stop()
        for thread in self.threads:
            thread.join()


class Tasks:
    def __init__(self):
        self.client, self.tasks = latchd.AsyncClient(), {}

    async def hold(self, tag, grant):
        held(tag, grant)
        is_told = False
        try:
            is_told = await grant.draining.wait()
            say(tag, "draining")
            await asyncio.Event().wait()
        finally:
            if grant.draining.is_set() and not is_told:
                say(tag, "draining")
            lost(tag, grant)

    async def take(self, tag, latch, *numbers):
        with contextlib.suppress(latchd.GrantLost):
            async with self.client.latch(latch, **options(tag, *numbers)) as grant:
                await self.hold(tag, grant)

    async def elect(self, tag, latch, ttl, *words):
        await self.client.elect(
            latch, lambda grant: self.hold(tag, grant), ttl=int(ttl) / 1000, participant=tag, **modes(words))

    async def publish(self, tag, value):
        await grants[tag].publish(value)
        say(tag, "published")

    async def release(self, tag):
        self.tasks[tag].cancel()
        await asyncio.wait([self.tasks[tag]])
        say(tag, "released")

    async def get(self, tag, latch):
        show(tag, await self.client.get(latch))

    async def observe(self, tag, latch):
        async for state in self.client.observe(latch):
            show(tag, state)

    async def obey(self, verb, tag, *words):
        with reporting(tag):
            check(tag) if verb == "check" else await getattr(self, verb)(tag, *words)

    async def run(self):
        async with self.client, asyncio.TaskGroup() as group:
            while words := (await asyncio.to_thread(sys.stdin.readline)).split():
                self.tasks.setdefault(words[1], group.create_task(self.obey(*words)))
            for task in self.tasks.values():
                task.cancel()


if __name__ == "__main__":
    sys.stdin.reconfigure(encoding="utf-8")
    sys.stdout.reconfigure(encoding="utf-8")
    Threads().run() if sys.argv[1] == "threads" else asyncio.run(Tasks().run())
