"""The modes of the Python package against a scripted node. ../scenarios/test_modes.py has the scenarios with real nodes."""
import asyncio
import contextlib
import logging
import pickle
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import latchd
import pytest
from harness import until
from harness.scripted import PATIENCE, Node, holding, wire

from .patient import RENEWED

pytestmark = pytest.mark.usefixtures("patience")


def grant_all(request, _):
    """Gives each latch its request id as the token."""
    answer = holding(request.request_id)
    for slot in range(len(request.also) + 1 if request.also else 0):
        answer.grants.add(fencing_token=request.request_id + slot, slot=slot)
    return [answer]


class Modes(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.enterContext(mock.patch.object(logging, "lastResort", logging.NullHandler()))
        self.node = Node()
        self.addCleanup(self.node.server.stop, 0)
        self.client = self.enterContext(latchd.Client(self.node.address, tls=""))
        self.released = self.node.seen["release"]

    async def asyncSetUp(self):
        self.tasks = await self.enterAsyncContext(latchd.AsyncClient(self.node.address, tls=""))

    def drain(self, number, kind=wire.DRAIN_KIND_HAND_OVER, left=3_600_000):
        self.node.news = {"drains": [{"request_id": number, "fencing_token": number, "kind": kind, "remaining_ms": left}]}

    async def renewals(self, count=3):
        count += len(self.node.seen["beat"])
        while len(self.node.seen["beat"]) < count:
            await asyncio.sleep(0.01)

    def lose(self, number, cause):
        self.node.news = {"loss_count": 1, "losses": [{"request_id": number, "fencing_token": number, "cause": cause}]}

    def test_senseless_arguments_need_no_network(self):
        for text, options in {
            "shared .* slots": {"shared": True, "slots": 2}, "shared .* priority": {"shared": True, "priority": -1},
            "also .* min_interval": {"also": ["b"], "min_interval": 1}, "also .* preempt": {"also": ["b"], "preempt": True},
            "skip the work": {"preempt": True, "min_interval": 1}, "only try": {"preempt": True, "timeout": 0},
            "needs preempt": {"drain": 5}, "drain must": {"preempt": True, "drain": 0}, "True or False": {"preempt": 30},
            "32 bits": {"priority": 2**31}, "list of names": {"also": "stock"}, "is empty": {"also": [""]},
            "'a' is named twice": {"also": ["b", "a"]}, "not 65": {"also": list(map(str, range(64)))},
        }.items():
            for call in (self.client.latch, self.client.lock, self.tasks.latch, self.tasks.lock):
                self.assertRaisesRegex(latchd.Invalid, text, call, "a", **options)
        self.assertFalse(self.node.seen["grant"])

    def test_a_mode_never_becomes_a_plain_lock(self):
        for self.node.has_leases in (False, True):
            for options in ({"shared": True}, {"priority": 1}, {"preempt": True}, {"also": ["b"]}):
                with self.assertRaisesRegex(latchd.Refused, "cluster version 3") as caught:
                    next(self.client.elect("a", **options))
                self.assertEqual(caught.exception.reason, "upgrade-needed")
        self.assertFalse(self.node.seen["acquire"])

    def test_a_lock_keeps_its_latches_for_every_block_and_process(self):
        self.node.on_mode = grant_all
        lock = self.client.lock("a", also=iter("bc"), shared=True)
        for first in (1, 4):
            with lock as grant:
                self.assertEqual(grant.tokens, {"a": first, "b": first + 1, "c": first + 2})
                self.assertEqual(grant.slots, {"a": 0, "b": 1, "c": 2})
        self.assertEqual(self.released, [1, 4])
        with pickle.loads(pickle.dumps(lock)) as grant:
            self.assertEqual((list(grant.tokens), self.node.seen["mode"][-1].shared), (["a", "b", "c"], True))

    def test_a_group_ends_with_any_latch_and_is_released_after_the_work(self):
        self.node.on_mode = grant_all
        with self.client.latch("a", also=["b"], ttl=RENEWED) as grant:
            self.lose(2, wire.CAUSE_EVICTED)
            self.assertTrue(grant.lost.wait(PATIENCE))
            self.client.latch("c", ttl=RENEWED).release()
        self.assertEqual(self.released, [3, 1])

    def test_a_busy_group_names_the_latch_that_is_held(self):
        self.node.on_mode = lambda *_: [wire.AcquireResponse(state=wire.ACQUIRE_STATE_BUSY, holder="ada", waits_for=1)]
        self.assertRaisesRegex(latchd.Busy, "'b' is held by 'ada'", self.client.latch, "a", also=["b"], timeout=0)

    def test_a_preemptor_whose_wait_is_over_disturbs_nobody(self):
        request = self.client.lock("a", preempt=True)._wish(True, 1).request(7, 1, -0.5)
        self.assertEqual((request.wait_ms, request.HasField("preempt_drain_ms")), (0, False))

    def test_a_plain_grant_only_shows_a_drain(self):
        with self.client.latch("a", ttl=RENEWED) as grant:
            self.assertFalse(grant.draining.wait(0))
            self.drain(1, wire.DRAIN_KIND_PREEMPTION)
            self.assertTrue(grant.draining.wait(PATIENCE))
            self.assertEqual((grant.valid, grant.lost.is_set()), (True, False))
            self.lose(1, wire.CAUSE_EXPIRED)
            self.assertTrue(grant.lost.wait(PATIENCE))
            self.assertRaisesRegex(latchd.GrantLost, "higher priority", grant.check)
            self.assertTrue(grant.draining.is_set())

    async def test_work_that_nothing_can_stop_is_preempted_only_with_a_priority(self):
        def hears():
            last = max(self.node.seen["acquire"] + self.node.seen["mode"], key=lambda one: one.request_id)
            self.assertNotEqual(last.hears_drain, last.keeps_grant)
            return last.hears_drain

        self.node.on_mode = grant_all
        for options in ({}, {"shared": True}, {"also": ["b"]}, {"priority": -1}, {"preempt": True}):
            is_ranked = bool({"priority", "preempt"} & set(options))
            self.node.seen.clear()
            lock = self.client.lock("a", **options)
            self.assertEqual(lock(hears)(), is_ranked)
            lock.acquire()
            self.assertEqual(hears(), is_ranked)
            lock.release()
            with self.client.elect("a", **options) as election, next(election):
                self.assertEqual(hears(), is_ranked)
            with self.client.latch("a", **options):
                self.assertEqual(hears(), is_ranked)
            self.node.seen.clear()
            lock = self.tasks.lock("a", **options)
            await lock.acquire()
            self.assertEqual(hears(), is_ranked)
            await lock.release()
            async with lock:
                self.assertEqual(hears(), is_ranked)

    async def test_every_call_can_refuse_preemption(self):
        self.node.on_mode = grant_all
        for options in ({"preemptible": False}, {"preemptible": False, "priority": 1}):
            with self.client.latch("a", **options), self.client.lock("a", **options):
                next(self.client.elect("a", **options)).release()
            async with self.tasks.latch("a", **options), self.tasks.lock("a", **options):
                await self.tasks.elect("a", lambda _: asyncio.sleep(0), **options)
        for call in ("acquire", "mode"):
            self.assertEqual([one.hears_drain or one.keeps_grant for one in self.node.seen[call]], [False] * 6)

    async def test_work_that_cannot_start_preempts_nobody(self):
        with self.assertRaisesRegex(TypeError, "must be a function"):
            await self.tasks.elect("a", None, preempt=True)
        self.assertFalse(self.node.seen["mode"])

    @mock.patch("latchd._guard._WORK_TIME", 0)
    async def test_work_that_drops_its_loss_is_cancelled_again_but_may_clean_up(self):
        @self.tasks.lock("a", ttl=RENEWED)
        async def work():
            self.lose(1, wire.CAUSE_EVICTED)
            for _ in range(2):
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.sleep(PATIENCE / 3)
            try:
                await asyncio.sleep(PATIENCE / 3)
            finally:
                await self.renewals()
                seen.append("clean")
                with mock.patch("latchd._guard._CLEAN_UP_TIME", 0):
                    await asyncio.sleep(PATIENCE / 3)
                seen.append("endless")

        seen = []
        with self.assertLogs("latchd") as logs, self.assertRaisesRegex(latchd.GrantLost, "operator"):
            await work()
        self.assertEqual((seen, asyncio.current_task().cancelling()), (["clean"], 0))
        (line,) = (one for one in logs.output if "cancelled again" in one)
        self.assertIn(f"test_modes.py:{work.__wrapped__.__code__.co_firstlineno},", line)

    @mock.patch("latchd._guard._WORK_TIME", 0)
    async def test_work_that_steps_down_has_the_time_of_the_drain(self):
        async def work(grant):
            if grant.token == 1:
                self.drain(1)
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.sleep(PATIENCE)
                await self.renewals()
                seen.append("in time")
                self.drain(1, left=0)
                await asyncio.sleep(PATIENCE)
                seen.append("late")

        seen = []
        await self.tasks.elect("a", work, ttl=RENEWED)
        self.assertEqual(seen, ["in time"])

    @mock.patch("latchd._guard._WORK_TIME", 0)
    async def test_a_step_down_ends_a_loop_whose_wait_for_drops_every_cancellation(self):
        async def work(grant):
            jobs, end = asyncio.Queue(), time.monotonic() + PATIENCE
            self.drain(1)
            while grant.token == 1:
                self.assertLess(time.monotonic(), end)
                jobs.put_nowait("job")
                await asyncio.wait_for(asyncio.create_task(jobs.get()), PATIENCE)

        await self.tasks.elect("a", work, ttl=RENEWED)
        self.assertEqual(self.released, [1, 2])

    async def test_a_release_waits_for_the_threads_of_a_cancelled_block(self):
        def step(gate):
            begun.wait(PATIENCE)
            gate.wait(PATIENCE)

        async def work(grant):
            if grant.token == 1:
                own = asyncio.get_running_loop().run_in_executor(pool, step, gates[0])
                await asyncio.gather(own, asyncio.to_thread(step, gates[1]))

        pool, gates = self.enterContext(ThreadPoolExecutor()), [threading.Event(), threading.Event()]
        begun = threading.Barrier(2, lambda: self.drain(1))
        async with asyncio.timeout(PATIENCE):
            await self.tasks.elect("a", work, ttl=RENEWED)
            for gate in gates:
                await self.renewals(2)
                self.assertEqual(self.released, [2])
                gate.set()
            while self.released != [2, 1]:
                await asyncio.sleep(0.01)

    async def test_a_block_that_gives_a_thread_up_keeps_its_latch_for_that_thread(self):
        gate, begun = threading.Event(), threading.Event()
        self.addCleanup(gate.set)
        async with self.tasks.latch("a", ttl=RENEWED):
            step = asyncio.get_running_loop().run_in_executor(None, lambda: (begun.set(), gate.wait()))
            begun.wait(PATIENCE)
            with self.assertRaises(TimeoutError):
                await asyncio.wait_for(step, 0.01)
        await self.renewals()
        self.assertEqual(self.released, [])
        gate.set()
        until("the release", PATIENCE, lambda: self.released == [1])

    async def test_a_closed_client_renews_until_its_last_block_has_ended(self):
        with self.client.latch("a", ttl=RENEWED) as grant:
            with self.client.latch("b", ttl=RENEWED):
                self.client.close()
                self.assertRaisesRegex(latchd.GrantLost, "closed", grant.check)
            await asyncio.wait_for(self.renewals(), PATIENCE)
            self.assertEqual((self.released, self.node.seen["revoke"]), ([2], []))
        self.assertEqual(self.released, [2, 1])
        until("the end of the lease", PATIENCE, lambda: self.node.seen["revoke"])

    async def test_a_block_that_keeps_a_preemptor_waiting_is_warned_once(self):
        with self.assertLogs("latchd") as logs, self.client.latch("a", ttl=RENEWED) as grant:
            self.drain(1, wire.DRAIN_KIND_PREEMPTION, left=0)
            until("the warning", PATIENCE, lambda: logs.output)
            await self.renewals()
            self.assertTrue(grant.valid)
        self.assertEqual(["use elect()" in line for line in logs.output], [True])

    def test_an_election_that_has_seen_its_drain_stops_in_time_although_nobody_asks_any_more(self):
        with self.client.elect("a", ttl=RENEWED) as election, self.assertRaisesRegex(latchd.GrantLost, "steps down"):
            grant = next(election)
            self.drain(1, left=100)
            self.assertTrue(grant.lost.wait(PATIENCE))
            self.node.news = {}
            until("the end of the drain's time", PATIENCE, grant.check)

    def test_a_decorated_function_has_its_own_grant(self):
        lock = self.client.lock("a")
        self.assertEqual(lock(lambda: lock.own_grant.token)(), 1)
        self.assertRaisesRegex(RuntimeError, "not acquired", getattr, lock, "own_grant")

    async def test_a_drain_cancels_no_block(self):
        async with asyncio.timeout(PATIENCE), self.tasks.lock("a", ttl=RENEWED) as grant:
            self.drain(1)
            await grant.draining.wait()
            async with self.tasks.latch("b"):
                self.assertTrue(grant.valid)

    def test_an_election_steps_down_and_queues_again(self):
        with self.client.elect("a", ttl=RENEWED) as election:
            grant = next(election)
            self.drain(1)
            self.assertTrue(grant.draining.wait(PATIENCE))
            # The running step may finish.
            grant.check()
            self.assertEqual((grant.valid, grant.lost.is_set(), grant.remaining), (False, True, 0))
            # So may a checkpoint.
            grant.check()
            self.node.on_publish = lambda *_: wire.PublishResponse()
            grant.publish("the last word")
            self.assertEqual(self.released, [])
            grant = next(election)
            self.assertEqual((grant.token, grant.lost.is_set(), self.released), (2, False, [1]))

    async def test_an_election_that_only_checks_steps_down_after_the_time_of_the_drain(self):
        with self.client.elect("a", ttl=RENEWED) as election:
            grant = next(election)
            self.drain(1, wire.DRAIN_KIND_PREEMPTION, left=0)
            with self.assertRaises(latchd.GrantLost) as caught:
                async with asyncio.timeout(PATIENCE):
                    while True:
                        await asyncio.sleep(0.01)
                        grant.check()
            self.assertEqual((caught.exception.reason, self.released), ("preempted", []))

    async def test_an_election_of_tasks_steps_down_however_its_work_ends(self):
        seen = []

        async def work(grant):
            if grant.token == 4:
                return "done"
            self.drain(grant.token)
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                seen.append((grant.valid, grant.draining.is_set(), list(self.released)))
                if grant.token == 1:
                    raise
                if grant.token == 3:
                    # The work is too slow, and the loss must cancel it again.
                    self.lose(3, wire.CAUSE_HANDED_OVER)
                    await asyncio.Event().wait()

        async with asyncio.timeout(PATIENCE):
            self.assertEqual(await self.tasks.elect("a", work, ttl=RENEWED), "done")
        self.assertEqual(seen, [(True, True, []), (True, True, [1]), (True, True, [1, 2])])
        self.assertEqual(asyncio.current_task().cancelling(), 0)

    async def test_failed_work_has_an_exit_status_only_with_a_priority(self):
        self.node.on_mode = grant_all
        statuses = self.node.seen["exit"]
        for options, error, status in (
            ({"priority": 5}, KeyError(), 1), ({"preempt": True}, SystemExit(2), 1), ({}, KeyError(), None),
            ({"priority": 5}, SystemExit(0), None), ({"priority": 5}, asyncio.CancelledError(), None),
        ):
            async def work(_, error=error):
                raise error

            statuses.clear()
            for block in (self.client.latch, self.client.lock):
                with self.assertRaises(type(error)), block("a", **options):
                    raise error
            with self.assertRaises(type(error)), self.client.elect("a", **options) as election:
                for _ in election:
                    raise error
            with self.assertRaises(type(error)):
                await self.tasks.lock("a", **options)(work)(None)
            with self.assertRaises(type(error)):
                await self.tasks.elect("a", work, **options)
            self.assertEqual(statuses, [status] * 5, (options, error))

    def test_close_reports_a_success_before_it_revokes(self):
        revoked = []
        self.node.on_release = lambda context: (revoked.append(None), self.node.stay(context))
        with mock.patch.multiple(latchd._core, _RELEASE_TIME=0, _CLOSE_TIME=PATIENCE):
            self.client.latch("a").release()
            until("the first release", PATIENCE, lambda: revoked)
            self.node.on_release = lambda _: revoked.append(len(self.node.seen["revoke"]))
            self.client.close()
        self.assertEqual((revoked[-1], len(self.node.seen["revoke"])), (0, 1))

    def test_a_step_down_or_a_caught_error_is_no_failure(self):
        self.node.on_mode = grant_all
        with self.assertRaises(KeyError), self.client.elect("a", priority=5, ttl=RENEWED) as election:
            grant = next(election)
            self.drain(1)
            self.assertTrue(grant.lost.wait(PATIENCE))
            raise KeyError
        lock = self.client.lock("a", priority=5, reentrant=True)
        with lock, self.assertRaises(KeyError), lock:
            raise KeyError
        self.assertEqual(self.node.seen["exit"], [None, None])

    def test_a_view_has_modes_and_drains(self):
        state = latchd._state.state_of(wire.LatchState(
            holder="a", participants=["a", "b", "c"], priority_pause_ms=5,
            modes=[{"group_size": 2, "hears_drain": True}, {"position": 2, "priority": -1, "preempts": True}],
            drains=[{"kind": wire.DRAIN_KIND_HAND_OVER, "successor": "b"}]))
        holder = latchd.Holder("a", 0, mode=latchd.Mode(group_size=2), drain="hand-over", successor="b")
        modes = latchd.Mode(), latchd.Mode(priority=-1, preempts=True)
        self.assertEqual(state, latchd.LatchState((holder,), ("b", "c"), modes, True))
