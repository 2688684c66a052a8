"""Makes lock cycles from one Python process with one client, each with the lock recipe of its library.

    pyload.py LIBRARY ENDPOINTS WORKERS own|one|read|mixed WARM_UP SECONDS

With `read` all workers read one latch, and with `mixed` every tenth writes. Prints a line of JSON after the warm-up, and
one with the result. A writer beside another holder makes it fail.
"""

import asyncio
import importlib
import json
import os
import sys
import threading
import time
import traceback
from collections.abc import Callable
from contextlib import AbstractContextManager

TTL = 30
Lock = Callable[[], AbstractContextManager[object]]


def locks_of(library: str, endpoints: str, has_readers: bool) -> Callable[[str, bool], Lock]:
    """Each environment has only its own library, because their versions of protobuf exclude each other."""
    if library == "latchd":
        client = importlib.import_module("latchd").Client(endpoints)
        return lambda name, reads: lambda: client.latch(name, ttl=TTL, shared=reads)
    if library == "etcd3":
        client = importlib.import_module("etcd3").client(*endpoints.split(",")[0].split(":"))
    else:
        client = importlib.import_module("kazoo.client").KazooClient(endpoints, timeout=TTL, randomize_hosts=False)
        client.start()

    def lock_of(name: str, reads: bool) -> Lock:
        # A worker keeps its lock object, which saves kazoo a call in each cycle.
        if library == "etcd3":
            lock = client.lock(name, ttl=TTL)
        else:
            lock = (client.ReadLock if reads else client.WriteLock if has_readers else client.Lock)("/" + name)
        return lambda: lock

    return lock_of


class Race:
    def __init__(self, workers: int, names: str) -> None:
        self.names = [f"python-{os.getpid()}-{number if names == 'own' else 0}" for number in range(workers)]
        self.reads = [names == "read" or names == "mixed" and number % 10 != 0 for number in range(workers)]
        self.inside: dict[str, set[int]] = {name: set() for name in self.names}
        # The seconds from each call to its grant.
        self.waits: list[float] = []
        # Holders stay for a moment at first. Otherwise a second holder would hardly ever meet one.
        self.stay, self.is_over = 0.001, False

    def enter(self, worker: int, called: float) -> None:
        self.waits.append(time.monotonic() - called)
        inside = self.inside[self.names[worker]]
        inside.add(worker)
        if len(holders := inside.copy()) > 1 and not all(self.reads[one] for one in holders):
            raise RuntimeError(f"a writer holds {self.names[worker]} beside another holder")

    def leave(self, worker: int) -> None:
        self.inside[self.names[worker]].remove(worker)

    def work(self, worker: int, lock: Lock) -> None:
        while not self.is_over:
            called = time.monotonic()
            with lock():
                self.enter(worker, called)
                if self.stay:
                    time.sleep(self.stay)
                self.leave(worker)

    async def work_async(self, endpoints: str) -> None:
        async def work(worker: int) -> None:
            while not self.is_over:
                called = time.monotonic()
                async with client.latch(self.names[worker], ttl=TTL, shared=self.reads[worker]):
                    self.enter(worker, called)
                    if self.stay:
                        await asyncio.sleep(self.stay)
                    self.leave(worker)

        async with importlib.import_module("latchd").AsyncClient(endpoints) as client:
            await asyncio.gather(*map(work, range(len(self.names))))


def fail(crash: threading.ExceptHookArgs) -> None:
    traceback.print_exception(crash.exc_value)
    os._exit(1)


def main(library: str, endpoints: str, workers: str, names: str, warm_up: str, seconds: str) -> None:
    threading.excepthook = fail
    race = Race(int(workers), names)
    if library == "asyncio":
        threads = [threading.Thread(target=asyncio.run, args=[race.work_async(endpoints)])]
    else:
        lock_of = locks_of(library, endpoints, any(race.reads))
        threads = [
            threading.Thread(target=race.work, args=(n, lock_of(name, race.reads[n]))) for n, name in enumerate(race.names)]
    for thread in threads:
        thread.start()
    while not race.waits:
        time.sleep(0.01)
    time.sleep(float(warm_up) / 2)
    race.stay = 0
    time.sleep(float(warm_up) / 2)
    print("{}", flush=True)
    began, before = time.monotonic(), len(race.waits)
    time.sleep(float(seconds))
    waits, took = race.waits[before:], time.monotonic() - began
    waits.sort()
    times = {f"p{share}_ms": waits[(len(waits) - 1) * share // 100] * 1e3 for share in (50, 99) if waits}
    print(json.dumps({"cycles": len(waits), "seconds": took, **times}), flush=True)
    race.is_over = True
    sys.stdin.read()
    # The locks have names of their own, so nobody waits for them.
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
