"""The Python package keeps the clients' contract in ordinary habits of its users, with real nodes."""
import asyncio
import concurrent.futures
import contextlib
import copy
import gc
import itertools
import logging
import pickle
import signal
import sys
import threading
import time
from unittest import mock

import latchd
import pytest
from harness import IS_LONG, PATIENCE, until

from .patient import RENEWED
from .real import Case


def in_thread(work, *arguments):
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        return pool.submit(work, *arguments).result(PATIENCE)


class Grants(Case):
    def test_a_grant_serves_one_block(self):
        grant = self.client.latch(self.name)
        with grant:
            self.assertRaisesRegex(RuntimeError, r"client\.lock", in_thread, grant.__enter__)
            self.assertRaises(RuntimeError, grant.__enter__)
            self.assertTrue(grant.valid)
        self.assertRaises(latchd.GrantLost, grant.__enter__)

    def test_a_grant_that_is_lost_before_its_block_is_not_entered(self):
        grant = self.client.latch(self.name, participant="a")
        self.evict("a")
        self.assertTrue(grant.lost.wait(PATIENCE))
        self.assertRaisesRegex(latchd.GrantLost, "operator", grant.__enter__)

    def test_a_loss_is_logged(self):
        with self.client.latch(self.name, participant="a") as grant:
            self.evict("a")
            self.assertTrue(grant.lost.wait(PATIENCE))
        self.assertRegex(self.logged("was lost"), rf"token {grant.token}, taken at .*test_contract.py:\d+.*operator")

    def test_a_grant_is_no_decorator_and_stays_in_its_process(self):
        self.assertRaisesRegex(TypeError, r"client\.lock", self.client.latch(self.name), print)
        self.assertEqual(self.queue(), ())
        with self.client.latch(self.name) as grant:
            self.assertRaisesRegex(TypeError, "token", pickle.dumps, grant)

    def test_a_dropped_grant_stays_held_with_a_warning(self):
        self.client.latch(self.name + "-released").release()
        lost = self.client.latch(self.name + "-watched").lost
        latchd.Client().latch(self.name, participant="a")
        gc.collect()
        self.assertRegex(self.logged("nothing refers"), rf"{self.name}', taken at .*test_contract.py:\d+")
        self.assertEqual((self.queue(), lost.is_set()), (("a",), False))
        self.assertEqual(sum(self.name in line for line in self.lines), 1)

    def test_a_thread_that_waits_for_itself_is_told_at_once(self):
        with self.client.latch(self.name) as grant, latchd.Client() as other:
            threading.Thread(target=lambda: (self.logged("the same thread"), grant.release())).start()
            other.latch(self.name).release()

    def test_a_long_wait_without_a_timeout_names_the_holder(self):
        with mock.patch("latchd._core.LONG_WAIT", 0.2), self.client.latch(self.name + "-warm"):
            grant = in_thread(lambda: self.client.latch(self.name, participant="a"))
            threading.Thread(target=lambda: (self.logged("has no timeout"), grant.release())).start()
            self.client.latch(self.name).release()
        self.assertRegex(self.logged("has no timeout"), r"test_contract.py:\d+ has waited")

    def test_a_blocked_log_delays_no_renewal_no_release_and_no_loss(self):
        # The first call of a process makes the loop, and asyncio logs that in the caller's own thread.
        self.client.get(self.name)
        handler, end = logging.Handler(), threading.Event()
        handler.emit = lambda _: end.wait()
        # The libraries beneath the package log too.
        self.enterContext(mock.patch.object(logging.root, "handlers", [handler]))
        self.addCleanup(logging.root.setLevel, logging.root.level)
        logging.root.setLevel(logging.DEBUG)
        self.addCleanup(end.set)
        self.enterContext(mock.patch("latchd._runtime._LOG_TIME", 0.5))
        kept = self.client.latch(self.name + "-kept", ttl=RENEWED)
        for _ in range(2):
            with self.client.latch(self.name, participant="a") as grant:
                self.evict("a")
                self.assertTrue(grant.lost.wait(PATIENCE))
        first = kept.deadline
        until("a renewal", PATIENCE, lambda: kept.deadline > first + 0.1)
        kept.release()
        self.assertIsNone(self.client.get(self.name + "-kept").holder)

    def test_a_program_may_set_the_event_itself(self):
        with self.client.latch(self.name) as grant:
            self.assertIsInstance(grant.lost, threading.Event)
            self.assertFalse(grant.lost.wait(0.01))
            threading.Timer(0.01, grant.lost.set).start()
            self.assertTrue(grant.lost.wait() and grant.valid)


class Elections(Case):
    def step_keeps_the_latch(self, grant):
        """The loss is signalled, but renewals go on."""
        self.assertTrue(grant.lost.wait(PATIENCE))
        first = grant.deadline
        until("a renewal", PATIENCE, lambda: grant.deadline > first + 0.1)
        self.assertEqual((grant.valid, self.queue()), (False, ("a",)))

    def test_another_thread_takes_no_latch_from_a_step(self):
        election = self.client.elect(self.name, participant="a", ttl=RENEWED)
        for grant in election:
            in_thread(election.close)
            self.step_keeps_the_latch(grant)
        self.assertEqual(self.queue(), ())

    def test_a_signal_handler_takes_no_latch_from_a_step(self):
        with self.client.elect(self.name, participant="a", ttl=RENEWED) as election:
            self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, lambda *_: election.close()))
            for grant in election:
                signal.raise_signal(signal.SIGUSR1)
                self.step_keeps_the_latch(grant)
            self.assertEqual(self.queue(), ())

    def test_a_signal_handler_takes_no_latch_from_a_block_without_a_loop(self):
        with self.client.elect(self.name, participant="a", ttl=RENEWED) as election:
            grant = next(election)
            election.close()
            self.step_keeps_the_latch(grant)
        self.assertEqual(self.queue(), ())

    def test_the_end_of_the_block_takes_no_latch_from_another_threads_step(self):
        def lead():
            for grant in election:
                began.set()
                self.step_keeps_the_latch(grant)

        began = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            with self.client.elect(self.name, participant="a", ttl=RENEWED) as election:
                leading = pool.submit(lead)
                self.assertTrue(began.wait(PATIENCE))
            leading.result(PATIENCE)
        self.assertEqual(self.queue(), ())

    def test_without_a_loop_the_worker_releases_at_once_and_others_after_the_ttl(self):
        election = self.client.elect(self.name, participant="a")
        next(election)
        election.close()
        self.assertEqual(self.queue(), ())
        election = self.client.elect(self.name, participant="a", ttl=2)
        grant = next(election)
        in_thread(election.close)
        self.assertFalse(grant.valid)
        with self.client.latch(self.name, ttl=2, timeout=PATIENCE):
            self.assertLess(grant.deadline, time.monotonic())


class Locks(Case):
    def test_threads_share_one_lock(self):
        lock, inside, tokens = self.client.lock(self.name), [], []

        @lock
        def work():
            inside.append(1)
            self.assertEqual((self.client.get(self.name).holder.token, len(inside)), (lock.grant.token, 1))
            tokens.append(lock.grant.token)
            inside.pop()

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda _: work(), range(12)))
        self.assertEqual((len(set(tokens)), tokens, lock.locked(), work.__name__), (12, sorted(tokens), False, "work"))

    def test_acquire_and_release_follow_the_standard_lock(self):
        lock = self.client.lock(self.name, timeout=0.05)
        self.assertEqual((self.queue(), lock.grant), ((), None))
        self.assertRaises(RuntimeError, lock.release)
        self.assertIs(lock.acquire(), True)
        self.assertEqual([lock.acquire(False), lock.acquire(timeout=0.01), in_thread(lock.acquire)], [False] * 3)
        self.assertRaises(latchd.Busy, lock.__enter__)
        self.assertRaises(ValueError, lock.acquire, False, 1)
        self.assertRaisesRegex(RuntimeError, "has not acquired", in_thread, lock.release)
        self.assertTrue(lock.locked())
        lock.release()
        self.assertEqual((self.queue(), lock.acquire(timeout=-1), lock.release()), ((), True, None))
        self.assertRaisesRegex(latchd.Invalid, "ttl", self.client.lock, self.name, ttl=0)

    def test_a_reentrant_lock_is_released_by_its_outermost_block(self):
        lock = self.client.lock(self.name, reentrant=True, participant="a")
        with lock as outer:
            with lock as inner:
                self.assertIs(inner, outer)
                self.assertFalse(in_thread(lock.acquire, False))
            self.assertEqual((outer.valid, self.queue()), (True, ("a",)))
        self.assertEqual(self.queue(), ())

    def test_two_tasks_of_one_thread_do_not_share_a_reentrant_lock(self):
        async def other():
            return lock.acquire(blocking=False)

        async def first():
            with lock:
                return await asyncio.create_task(other())

        lock = self.client.lock(self.name, reentrant=True)
        self.assertFalse(asyncio.run(first()))

    def test_a_block_whose_latch_was_lost_raises(self):
        def lose(grant):
            self.evict("a")
            self.assertTrue(grant.lost.wait(PATIENCE))

        lock = self.client.lock(self.name, participant="a", reentrant=True)
        with self.assertRaises(latchd.GrantLost) as caught, lock as grant:
            lose(grant)
            self.assertRaises(latchd.GrantLost, lock.acquire)
        self.assertEqual(caught.exception.reason, "evicted")
        with self.assertRaises(KeyError), lock as grant:
            lose(grant)
            raise KeyError
        lock.acquire()
        lose(lock.grant)
        self.assertRaises(latchd.GrantLost, lock.release)
        with lock as grant:
            grant.release()

    def test_a_loser_releases_nothing_of_the_next_holder(self):
        lock = self.client.lock(self.name, participant="a")
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            with self.assertRaises(latchd.GrantLost), lock as grant:
                self.evict("a")
                self.assertTrue(grant.lost.wait(PATIENCE) and pool.submit(lock.acquire).result())
            self.assertEqual(self.queue(), ("a",))
            pool.submit(lock.release).result()

    def test_each_thread_has_its_own_slot(self):
        def work(_):
            with lock as grant:
                together.wait(PATIENCE)
                return grant.slot

        lock, together = self.client.lock(self.name, slots=3), threading.Barrier(3)
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            self.assertEqual(sorted(pool.map(work, range(3))), [0, 1, 2])

    def test_a_block_may_end_in_another_thread(self):
        with contextlib.ExitStack() as stack:
            stack.enter_context(copy.copy(self.client.lock(self.name)))
            in_thread(stack.close)
            self.assertEqual(self.queue(), ())

    def test_each_block_gives_back_its_own_grant(self):
        def block():
            with lock as grant:
                yield grant

        lock = self.client.lock(self.name, slots=3)
        blocks = [block() for _ in range(3)]
        grants = [next(one) for one in blocks]
        next(blocks[0], None)
        in_thread(next, blocks[2], None)
        self.assertEqual([grant.valid for grant in grants], [False, True, False])
        blocks[1].close()

    def test_exits_that_fit_several_grants_release_all_at_the_last(self):
        lock = self.client.lock(self.name, slots=2, participant="a")
        for _ in range(2):
            in_thread(lock.acquire)
        lock.release()
        self.assertEqual(self.queue(), ("a", "a"))
        lock.release()
        self.assertEqual(self.queue(), ())

    def test_an_interrupt_at_any_line_of_an_exit_leaves_nothing_held(self):
        def trace(frame, event, _):
            if event == "line" and frame.f_code.co_name in ("_find", "_leave", "loss", "release", "finale", "_post"):
                lines.append(frame.f_lineno)
                if len(lines) == step:
                    raise KeyboardInterrupt
            return trace

        lock = self.client.lock(self.name)
        for step in itertools.count(1):
            lines = []
            with contextlib.suppress(KeyboardInterrupt), lock:
                sys.settrace(trace)
            sys.settrace(None)
            self.queue_is()
            if len(lines) < step:
                break
        self.assertGreater(step, 10)

    def test_an_interrupted_inner_entry_leaves_nothing_held(self):
        class Interrupting(list):
            def append(self, entry):
                super().append(entry)
                if len(self) == 2:
                    raise KeyboardInterrupt

        async def work(client):
            lock = client.lock(self.name, reentrant=True)
            lock._entries = Interrupting()
            async with lock:
                with self.assertRaises(KeyboardInterrupt):
                    await lock.acquire()
            self.assertEqual(self.queue(), ())

        lock = self.client.lock(self.name, reentrant=True)
        lock._entries = Interrupting()
        with lock:
            self.assertRaises(KeyboardInterrupt, lock.acquire)
        self.assertEqual(self.queue(), ())
        self.play(work)

    def test_a_task_works_for_the_block_around_its_loop(self):
        async def inner():
            with lock as grant:
                return grant is lock.grant

        lock = self.client.lock(self.name, reentrant=True, timeout=0)
        with lock:
            self.assertTrue(asyncio.run(inner()))

    def test_a_decorated_generator_works_under_the_latch(self):
        @self.client.lock(self.name, participant="a")
        def steps():
            yield self.queue()
            yield self.queue()

        running = steps()
        queues = [self.queue(), next(running), *in_thread(list, running), self.queue()]
        self.assertEqual(queues, [(), ("a",), ("a",), ()])

    def test_work_that_would_run_after_the_release_is_refused(self):
        async def work():
            self.fail("it ran")

        lock = self.client.lock(self.name)
        self.assertRaisesRegex(TypeError, "AsyncClient", lock, work)
        self.assertRaisesRegex(TypeError, "AsyncClient", lock(lambda: work()))
        self.assertRaisesRegex(TypeError, "after the release", lock(contextlib.contextmanager(lambda: (yield))))


class Tasks(Case):
    @pytest.mark.filterwarnings("ignore:.*BaseGrant.__del__")
    def test_an_interrupt_at_any_line_of_an_entry_or_exit_leaves_nothing_held(self):
        def trace(frame, event, _):
            is_inner = frame.f_code.co_name not in ("__aenter__", "__aexit__", "_enter", "_exit", "__del__")
            is_own = frame.f_globals["__name__"].startswith("latchd.") and asyncio.current_task()
            if event == "line" and is_inner and is_own:
                lines.append(frame.f_lineno)
                if len(lines) == step:
                    raise KeyboardInterrupt
            return trace

        async def interrupted(client, make, place):
            may_end, work, block = threading.Event(), None, make(self.name, participant="a")
            with contextlib.suppress(KeyboardInterrupt, OSError):
                sys.settrace(trace if place == "entry" else None)
                async with block:
                    if place == "step":
                        work = asyncio.get_running_loop().run_in_executor(None, may_end.wait)
                    sys.settrace(None if place == "entry" else trace)
                    raise OSError
            sys.settrace(None)
            if work:
                try:
                    # A release would be under way after the first answer.
                    await client.get(self.name)
                    self.assertEqual(self.queue(), ("a",))
                finally:
                    may_end.set()
                await work
            await asyncio.to_thread(self.queue_is)

        async def work(client):
            nonlocal lines, step
            for make, place in itertools.product((client.latch, client.lock), ("entry", "exit", "step")):
                for step in itertools.count(1):
                    lines = []
                    await asyncio.create_task(interrupted(client, make, place))
                    if len(lines) < step:
                        break
                self.assertGreater(step, 10)

        lines, step = [], 0
        self.play(work)

    def test_tasks_share_one_reentrant_lock(self):
        async def work(client):
            lock, inside = client.lock(self.name, reentrant=True), []

            @lock
            async def step():
                inside.append(1)
                async with lock as grant:
                    self.assertEqual(((await client.get(self.name)).holder.token, len(inside)), (grant.token, 1))
                inside.pop()
                return grant.token

            self.assertEqual(len(set(await asyncio.gather(*(step() for _ in range(6))))), 6)

        self.play(work)

    def test_a_task_may_release_what_wait_for_has_acquired(self):
        async def work(client):
            lock = client.lock(self.name)
            self.assertTrue(await asyncio.wait_for(asyncio.ensure_future(lock.acquire()), PATIENCE))
            self.assertFalse(await lock.acquire(blocking=False))
            await lock.release()
            self.assertEqual(self.queue(), ())

        self.play(work)

    def test_a_loss_cancels_nested_blocks_or_is_raised_at_their_end(self):
        async def work(client):
            lock = client.lock(self.name, participant="a", reentrant=True)
            with self.assertRaises(latchd.GrantLost):
                async with lock, lock:
                    self.evict("a")
                    await asyncio.Event().wait()
            with self.assertRaises(latchd.GrantLost):
                async with lock as grant:
                    self.evict("a")
                    until("the loss", PATIENCE, lambda: not grant.valid)
            self.assertEqual(asyncio.current_task().cancelling(), 0)

        self.play(work)

    def test_a_loss_hides_no_cancellation_by_the_program(self):
        async def work(client):
            async def hold():
                async with client.latch(self.name, participant="a"):
                    self.evict("a")
                    try:
                        await asyncio.Event().wait()
                    finally:
                        asyncio.current_task().cancel()
                        await asyncio.sleep(0)

            task = asyncio.create_task(hold())
            await asyncio.wait([task])
            self.assertTrue(task.cancelled())

        self.play(work)

    def test_the_result_of_latch_serves_one_block(self):
        async def work(client):
            async def enter():
                async with hold:
                    return "in"

            hold = client.latch(self.name)
            self.assertEqual([type(one) for one in await asyncio.gather(enter(), enter(), return_exceptions=True)],
                             [str, RuntimeError])

        self.play(work)

    def test_a_grant_that_ends_before_its_task_runs_is_not_entered(self):
        async def work(client):
            async def enter():
                async with client.latch(self.name, participant="a"):
                    self.fail("the block ran")

            task = asyncio.create_task(enter())
            await asyncio.sleep(0)
            self.queue_is("a")
            self.evict("a")
            self.logged("was lost")
            with self.assertRaises(latchd.GrantLost):
                await task

        self.play(work)

    def test_a_close_that_is_cancelled_goes_on(self):
        async def work(client):
            async def close():
                asyncio.current_task().cancel()
                await client.close()

            lock = client.lock(self.name)
            await lock.acquire()
            await asyncio.wait([asyncio.create_task(close())])
            until("the end of the grant", PATIENCE, lambda: not lock.grant.valid)

        self.play(work)

    def test_a_release_overtakes_a_burst(self):
        async def work(client):
            async def item(number):
                async with client.latch(f"{self.name}-{number}"):
                    done.append(number)

            done, count = [], 3000 if IS_LONG else 1000
            async with client.latch(self.name):
                burst = [asyncio.create_task(item(number)) for number in range(count)]
                await asyncio.sleep(0)
            self.assertLess(len(done), count / 2)
            self.assertEqual(self.queue(), ())
            # The short form finishes only a part, but more than the client starts at once.
            kept = count if IS_LONG else 250
            for task in burst[kept:]:
                task.cancel()
            await asyncio.gather(*burst[:kept], asyncio.wait(burst))
            self.assertEqual(sorted(done)[:kept], list(range(kept)))

        self.play(work)
