"""The modes of the Python package against a scripted node. ../modes.py has the scenarios with real nodes."""
import asyncio
import logging
import pickle
import unittest
from unittest import mock

import latchd
from harness.scripted import PATIENCE, Node, holding, wire
from patient import RENEWED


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

    def drain(self, number, kind=wire.DRAIN_KIND_HAND_OVER):
        self.node.news = {"drains": [{"request_id": number, "fencing_token": number, "kind": kind}]}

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

    def test_a_late_repetition_of_a_preemptor_is_no_try(self):
        request = self.client.lock("a", preempt=True)._wish(True, 1).request(7, 1, -0.5)
        self.assertEqual((request.wait_ms, request.preempt_drain_ms), (1, 30_000))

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
            return max(self.node.seen["acquire"] + self.node.seen["mode"], key=lambda one: one.request_id).hears_drain

        self.node.on_mode = grant_all
        for options in ({}, {"shared": True}, {"also": ["b"]}, {"priority": -1}, {"preempt": True}):
            is_ranked = bool({"priority", "preempt"} & set(options))
            self.node.seen.clear()
            lock = self.client.lock("a", **options)
            self.assertEqual(lock(hears)(), is_ranked)
            lock.acquire()
            self.assertEqual(hears(), is_ranked)
            lock.release()
            with self.client.latch("a", **options):
                self.assertEqual(hears(), is_ranked)
            self.node.seen.clear()
            lock = self.tasks.lock("a", **options)
            await lock.acquire()
            self.assertEqual(hears(), is_ranked)
            await lock.release()
            async with lock:
                self.assertEqual(hears(), is_ranked)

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
            self.assertRaisesRegex(latchd.GrantLost, "steps down", grant.check)
            self.node.on_publish = lambda *_: wire.PublishResponse()
            grant.publish("the last word")
            self.assertEqual(self.released, [])
            grant = next(election)
            self.assertEqual((grant.token, grant.lost.is_set(), self.released), (2, False, [1]))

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


if __name__ == "__main__":
    unittest.main()
