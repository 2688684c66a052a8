"""Work that outlasts its block keeps its latch, and never in silence. The nodes are real."""
import asyncio
import contextlib
import contextvars
import inspect
import json
import queue
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import latchd
from harness import PATIENCE

from .patient import RENEWED
from .real import Case, hosts_python

# The work reads a pipe. That ends when the block is over, and the latch was renewed since.
PROGRAM = """if True:
    import asyncio, contextlib, logging, os, sys, threading, time
    import aiosqlite, anyio, latchd, patient, uvloop
    name, client, tasks = sys.argv[1], latchd.Client(), latchd.AsyncClient()
    logging.getLogger("latchd").addHandler(logging.NullHandler())

    def read():
        begun.set()
        os.read(reader, 1)

    async def child():
        process = await asyncio.create_subprocess_exec("cat", stdin=reader)
        begun.set()
        await process.wait()

    async def thread():
        await anyio.to_thread.run_sync(read)

    async def query():
        async with aiosqlite.connect(":memory:") as db:
            await db.create_function("read", 0, read)
            await db.execute("select read()")

    async def step():
        await work()
        seen.append("ended")

    def watch(grant):
        while grant.valid:
            time.sleep(0.01)
        first = grant.deadline
        while client.get(name).holder and grant.deadline < first + 0.1:
            time.sleep(0.05)
        seen.append("held" if client.get(name).holder else "free")
        os.close(writer)

    async def block(scope):
        with scope:
            async with tasks.lock(name, ttl=patient.RENEWED) as grant:
                threading.Thread(target=watch, args=[grant]).start()
                await grant.step(step())

    async def main():
        task = asyncio.create_task(block(scope := anyio.CancelScope()))
        await asyncio.to_thread(begun.wait)
        if ending == "scope":
            scope.cancel()
            await task
        elif ending == "all":
            for one in (others := asyncio.all_tasks() - {asyncio.current_task()}):
                one.cancel()
            await asyncio.wait(others)

    for work, run in ((child, asyncio.run), (thread, uvloop.run), (query, asyncio.run)):
        for ending in ("scope", "all", "return"):
            (reader, writer), begun, seen = os.pipe(), threading.Event(), []
            run(main())
            print(*seen)
"""


class Steps(Case):
    async def stays(self, grant):
        """Waits for the end of the grant, and for a later renewal."""
        while grant.valid:
            await asyncio.sleep(0.01)
        first = grant.deadline
        while grant.deadline < first + 0.1:
            await asyncio.sleep(0.05)
            for name, token in grant.tokens.items():
                self.assertEqual([one.token for one in self.client.get(name).holders], [token])

    def drain(self, pool):
        return pool.submit(self.nodes.latchctl, "evict", self.name, "a", "--drain", "10m", "--yes")

    def test_children_anyio_and_aiosqlite_outlast_cancel_scopes_and_shutdowns(self):
        self.interpreter = hosts_python()
        self.assertEqual(self.python(PROGRAM), "held ended\n" * 9)

    def test_a_step_gives_its_result_or_error_and_has_its_own_timeouts(self):
        async def slow():
            async with asyncio.timeout(0.01):
                await asyncio.Event().wait()

        async def work(client):
            async with client.lock(self.name) as grant:
                self.assertEqual(await grant.step(asyncio.sleep(0, 7)), 7)
                for error, step in ((TimeoutError, slow()), (TypeError, slow)):
                    with self.assertRaises(error):
                        await grant.step(step)
            self.assertEqual(self.queue(), ())
            with self.assertRaisesRegex(latchd.GrantLost, "released"):
                await grant.step(late := slow())
            self.assertEqual(inspect.getcoroutinestate(late), "CORO_CLOSED")

        self.play(work)
        self.assertEqual(self.lines, [])

    def test_a_group_and_an_outer_block_stay_through_many_cancellations_and_a_close(self):
        async def work(client):
            grants, gate = asyncio.Queue(), asyncio.Event()

            async def block():
                async with (client.lock(self.name + "-outer", ttl=RENEWED) as outer,
                            client.latch(self.name, also=[self.name + "-b"], ttl=RENEWED) as grant):
                    grants.put_nowait((outer, grant))
                    await grant.step(gate.wait())

            task = asyncio.create_task(block())
            held = await grants.get()
            try:
                while task.cancel():
                    await asyncio.sleep(0)
                await client.close()
                for grant in held:
                    await self.stays(grant)
            finally:
                gate.set()

        self.play(work)
        self.queue_is()
        self.assertRegex(self.logged("waits for a step"), r"Event.wait at \S+test_steps.py:\d+. Let the step end")

    def test_an_election_steps_down_after_its_step_which_may_begin_others(self):
        async def step(grant):
            await self.stays(grant)
            seen.append(await grant.step(asyncio.sleep(0, "ended")))

        async def lead(grant):
            seen.append("leads")
            if len(seen) == 1:
                self.drain(pool)
                try:
                    await grant.step(step(grant))
                finally:
                    seen.append("cancelled")

        seen, pool = [], self.enterContext(ThreadPoolExecutor())
        self.play(lambda client: client.elect(self.name, lead, participant="a", ttl=RENEWED))
        self.assertEqual(seen, ["leads", "cancelled", "ended", "leads"])

    def test_a_loss_lets_the_block_end_its_child_and_begins_no_step(self):
        async def work(client):
            with self.assertRaisesRegex(latchd.GrantLost, "operator"):
                async with client.lock(self.name, participant="a") as grant:
                    child = await asyncio.create_subprocess_exec("sleep", str(PATIENCE))
                    asyncio.get_running_loop().call_soon(self.evict, "a")
                    try:
                        await grant.step(child.wait())
                    finally:
                        child.terminate()
                        with self.assertRaises(latchd.GrantLost):
                            await grant.step(asyncio.sleep(0))
            self.assertEqual(child.returncode, -15)

        self.play(work)

    def test_a_loss_cancels_a_block_within_a_step(self):
        async def step(client):
            async with client.latch(self.name, participant="a"):
                self.evict("a")
                await asyncio.sleep(PATIENCE)

        async def work(client):
            async with client.lock(self.name + "-outer") as grant:
                with self.assertRaisesRegex(latchd.GrantLost, "operator"):
                    await grant.step(step(client))

        self.play(work)

    def test_a_step_that_fails_after_its_timeout_is_logged_and_no_success(self):
        async def step(grant):
            await self.stays(grant)
            seen.append("ended")
            raise KeyError

        async def work(client):
            async with client.lock(self.name, ttl=RENEWED) as grant:
                with self.assertRaises(TimeoutError):
                    await asyncio.wait_for(grant.step(step(grant)), 0.01)
            self.assertEqual((seen, self.queue()), (["ended"], ()))

        seen = []
        self.nodes.latchctl("expect", self.name, "--success-every", "1d")
        self.play(work)
        self.logged("nobody awaits it")
        self.assertIsNone(json.loads(self.nodes.latchctl("get", self.name, "--json"))["job"].get("last_success_ms"))

    def test_the_step_of_another_task_outlasts_a_close_and_a_release_by_hand(self):
        async def work(client):
            await (lock := client.lock(self.name, ttl=RENEWED)).acquire()
            other = asyncio.create_task(lock.grant.step(self.stays(lock.grant)))
            await asyncio.sleep(0)
            await client.close()
            with self.assertRaisesRegex(latchd.GrantLost, "closed"):
                await lock.release()
            self.assertEqual((other.result(), self.queue()), (None, ()))

        self.play(work)

    def test_a_step_whose_task_is_cancelled_leaves_the_latch_to_its_ttl(self):
        async def work(client):
            with self.assertRaises(asyncio.CancelledError):
                async with client.lock(self.name, participant="a", ttl=300) as grant:
                    (inner := asyncio.create_task(asyncio.Event().wait())).cancel()
                    await grant.step(inner)

        self.play(work)
        self.logged("within the step Event.wait")
        self.assertEqual(self.queue(), ("a",))

    def test_an_idle_helper_is_named_and_the_remedy_works(self):
        async def work(client):
            def idle():
                begun.put(None)
                jobs.get(timeout=PATIENCE)

            for context, holders in ((contextvars.Context(), ()), (None, ("a",))):
                with contextlib.suppress(KeyError):
                    async with client.lock(self.name, participant="a"):
                        helper = asyncio.create_task(asyncio.to_thread(idle), context=context)
                        await asyncio.to_thread(begun.get)
                        raise KeyError
                self.assertEqual(self.queue(), holders)
                jobs.put(None)
                await helper

        jobs, begun = queue.Queue(), queue.Queue()
        self.play(work)
        self.assertRegex(self.logged("waits for a step"), r"idle at .*contextvars.Context\(\)")

    def test_check_stops_only_the_threads_that_have_not_seen_the_drain(self):
        with ThreadPoolExecutor() as pool, self.client.elect(self.name, participant="a") as election:
            grant = next(election)
            self.drain(pool)
            self.assertTrue(grant.draining.wait(PATIENCE))
            workers = [self.enterContext(ThreadPoolExecutor(1)) for _ in range(3)]
            for worker in workers:
                worker.submit(grant.check).result()
            self.assertTrue(grant.lost.is_set())
            for look in (grant.lost.is_set, grant.draining.is_set, lambda: not grant.valid):
                with workers.pop() as worker:
                    for _ in range(2):
                        self.assertRaisesRegex(latchd.GrantLost, "steps down", worker.submit(grant.check).result)
                    self.assertTrue(worker.submit(look).result())
                    worker.submit(grant.check).result()
            grant.check()

    def test_a_thread_for_a_checkpoint_has_half_of_the_drain(self):
        with ThreadPoolExecutor() as pool, self.client.elect(self.name, participant="a") as election:
            grant, saver = next(election), self.enterContext(ThreadPoolExecutor(1))
            self.drain(pool)
            self.assertTrue(grant.lost.wait(PATIENCE))
            for _ in range(2):
                saver.submit(grant.check).result()
            with mock.patch("latchd._threads.now", return_value=latchd._runtime.now() + 301):
                self.assertRaisesRegex(latchd.GrantLost, "steps down", saver.submit(grant.check).result)
                grant.check()

    @mock.patch("latchd._core.LONG_WAIT", 0)
    @mock.patch("latchd._threads.LONG_WAIT", 0)
    def test_a_close_names_the_thread_for_which_a_latch_stays(self):
        me = f"the thread {threading.current_thread().name!r}"
        for _ in (election := self.client.elect(self.name)):
            election.close()
            self.assertIn(me, self.logged("keeps the latch until its loop"))
        with next(election := self.client.elect(self.name)), ThreadPoolExecutor() as pool:
            pool.submit(election.close).result()
            self.assertIn(me, self.logged("keeps the latch for its TTL"))
        with self.client.latch(self.name):
            (lock := self.client.lock(self.name + "-b")).acquire()
            self.client.close()
            self.assertIn(me, self.logged("until its work has ended"))
            self.assertIn(me, self.logged("has not released it"))
            self.assertFalse(lock.locked())

    def test_an_exit_names_the_thread_for_which_a_latch_stays(self):
        self.python("""if True:
            import latchd, sys, threading
            begun = threading.Event()
            work = latchd.Client().lock(sys.argv[1])(lambda: (begun.set(), threading.Event().wait()))
            threading.Thread(target=work, name="mailer", daemon=True).start()
            begun.wait()""", log="the program exits, .* the thread 'mailer'. End that .*\n")
