"""Which ends of work count as a success, and what a pause looks like, with real nodes."""
import asyncio
import contextlib
import json
import signal
import sys
import threading

import latchd

from .real import Case


class Jobs(Case):
    def setUp(self):
        super().setUp()
        self.nodes.latchctl("expect", self.name, "--success-every", "1d")

    def last_success(self):
        self.queue_is()
        return json.loads(self.nodes.latchctl("get", self.name, "--json"))["job"].get("last_success_ms")

    def ways(self, work):
        """Each way to work under a latch, as a function."""
        client, name = self.client, self.name

        def block():
            with client.latch(name):
                work()

        def by_hand():
            (lock := client.lock(name)).acquire()
            try:
                work()
            finally:
                lock.release()

        def election():
            with client.elect(name) as turns:
                for _ in turns:
                    return work()

        async def step(*_):
            work()

        async def task(way):
            async with latchd.AsyncClient() as tasks:
                await way(tasks)

        async def task_by_hand(tasks):
            await (lock := tasks.lock(name)).acquire()
            try:
                work()
            finally:
                await lock.release()

        yield from (block, client.lock(name)(work), by_hand, election)
        for way in (lambda tasks: tasks.lock(name)(step)(), lambda tasks: tasks.elect(name, step), task_by_hand):
            yield lambda way=way: asyncio.run(task(way))

    def test_work_that_ends_well_succeeds_even_while_another_error_is_handled(self):
        moments = [0]
        for way in self.ways(lambda: None):
            try:
                raise KeyError
            except KeyError:
                way()
            moments.append(self.last_success())
        self.assertEqual(moments, sorted(set(moments)))

    def test_work_that_raises_has_no_success(self):
        for error in (KeyError(), asyncio.CancelledError(), KeyboardInterrupt(), SystemExit(3)):
            def work(error=error):
                raise error

            for way in self.ways(work):
                self.assertRaises(type(error), way)
        self.assertIsNone(self.last_success())

    def test_an_exit_with_0_succeeds_unless_a_signal_handler_makes_it(self):
        self.addCleanup(signal.signal, signal.SIGUSR1, signal.SIG_DFL)
        lock = self.client.lock(self.name)
        for handler in (lambda *_: sys.exit(0), lambda _number, _frame: sys.exit()):
            signal.signal(signal.SIGUSR1, handler)
            self.assertRaises(SystemExit, lock(signal.raise_signal), signal.SIGUSR1)
        self.assertIsNone(self.last_success())
        self.assertRaises(SystemExit, lock(lambda: sys.exit(0)))
        self.assertTrue(self.last_success())

    def test_work_that_is_cut_off_or_never_begins_has_no_success(self):
        self.assertRaises(TypeError, self.client.latch(self.name), print)
        with self.client.elect(self.name) as election:
            for _ in election:
                election.close()
        with contextlib.suppress(KeyError):
            for _ in self.client.elect(self.name):
                raise KeyError

        async def unseen():
            async with latchd.AsyncClient() as tasks:
                task = asyncio.create_task(tasks.lock(self.name, participant="unseen").acquire())
                await asyncio.sleep(0)
                # This blocks the loop, so the task cannot see its grant.
                self.queue_is("unseen")
                task.cancel()
                await asyncio.wait([task])
                self.queue_is()

        asyncio.run(unseen())
        self.assertIsNone(self.last_success())

    def test_a_block_right_before_the_end_of_the_process_succeeds(self):
        self.python("import latchd, os, sys\nwith latchd.Client().lock(sys.argv[1]): pass\nos._exit(0)")
        self.assertTrue(self.last_success())

    def test_a_paused_latch_has_waiters_and_no_holder(self):
        self.nodes.latchctl("pause", self.name, "--reason", "a\x1bb")
        words = r"is paused by 'admin' since 2\S+Z: 'a\\x1bb'$"
        for timeout in (0, 0.2):
            self.assertRaisesRegex(latchd.Busy, words, self.client.latch, self.name, timeout=timeout)
        threading.Thread(target=self.client.lock(self.name, participant="w")(lambda: None)).start()
        self.queue_is("w")
        for state in (self.client.get(self.name), next(self.client.observe(self.name))):
            self.assertEqual(state, latchd.LatchState((), ("w",)))
        self.nodes.latchctl("resume", self.name)
        self.assertTrue(self.last_success())
