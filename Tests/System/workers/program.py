"""The programs of the Python README, with one long step. worker.py runs them for the command `program`."""
import asyncio
import concurrent.futures
import os
import signal
import sys
import threading
import time


def time_out(*_):
    raise TimeoutError


class Program:
    def __init__(self, client, record, name, latch, ttl, form, ending, folder):
        self.client, self.record = client, lambda text: record(name, text)
        self.latch, self.form, self.ending, self.folder = latch, form, ending, folder
        self.options, self.election = {"ttl": int(ttl) / 1000, "participant": name}, None
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
        signal.signal(signal.SIGALRM, time_out)
        threading.Thread(target=self.close_when_told, daemon=True).start()

    def close_when_told(self):
        while not os.path.exists(f"{self.folder}/close"):
            time.sleep(0.1)
        self.record("closing")
        if self.election:
            self.election.close()
        if call := self.client.close():
            asyncio.run(call)

    def work(self):
        while not os.path.exists(f"{self.folder}/end"):
            self.record("work")
            time.sleep(0.1)

    def step(self, grant, first=lambda: None):
        self.record(f"begin {self.latch} {grant.slot} {grant.token}")
        try:
            first()
            self.work()
        finally:
            # The clean-up after a signal takes as long.
            self.work()
            self.record("end")
        if self.ending == "panic":
            bytearray(1 << 60)

    def block(self, grant):
        self.step(grant, lambda: signal.setitimer(signal.ITIMER_REAL, 0.1 * (self.ending == "timeout")))
        if error := {"error": OSError, "cancel": concurrent.futures.CancelledError}.get(self.ending):
            raise error

    def run(self):
        if self.form == "lock":
            with self.client as client, client.lock(self.latch, **self.options) as grant:
                return self.block(grant)
        with self.client as client, client.elect(self.latch, **self.options) as election:
            for grant in election:
                self.election = election
                return self.block(grant)

    async def block_async(self, grant):
        loop, task, has_begun = asyncio.get_running_loop(), asyncio.current_task(), asyncio.Event()

        async def beside():
            await has_begun.wait()
            if self.ending == "error":
                raise OSError
            if self.ending == "cancel":
                task.cancel()
            elif self.ending == "timeout":
                limit.reschedule(loop.time())

        async with asyncio.timeout(None) as limit:
            await asyncio.gather(asyncio.to_thread(self.step, grant, lambda: loop.call_soon_threadsafe(has_begun.set)), beside())

    async def run_async(self):
        # A handler that raises within the code of asyncio can make its shutdown hang.
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, sys.exit, 0)
        if self.form == "lock":
            async with self.client as client, client.lock(self.latch, **self.options) as grant:
                await self.block_async(grant)
        else:
            async with self.client as client:
                await client.elect(self.latch, self.block_async, **self.options)
