"""The Python package against a scripted node, for orders of events that real nodes give only by chance."""
import asyncio
import datetime
import logging
import pickle
import queue
import socket
import threading
import time
import unittest
from unittest import mock

import grpc
import harness
import latchd
import pytest
from harness.scripted import PATIENCE, Node, cluster_pb2, holding, refuse, wire

from .patient import RENEWED

pytestmark = pytest.mark.usefixtures("patience")


def until(what, condition):
    harness.until(what, PATIENCE, condition)


class Rules(unittest.TestCase):
    def setUp(self):
        self.enterContext(mock.patch.object(logging, "lastResort", logging.NullHandler()))
        self.node = self.start()
        self.client = self.enterContext(latchd.Client(self.node.address, tls=""))

    def start(self, name="test", options=()):
        node = Node(name, options)
        self.addCleanup(node.server.stop, 0)
        return node

    def assert_lost(self, grant, reason):
        self.assertTrue(grant.lost.wait(PATIENCE))
        with self.assertRaises(latchd.GrantLost) as caught:
            grant.check()
        self.assertEqual((caught.exception.reason, grant.valid, grant.remaining), (reason, False, 0))

    def hold_back_beats(self):
        """Returns the queue that lets one answer through for each item."""
        gate = queue.SimpleQueue()
        self.node.on_beat = lambda _: gate.get(timeout=PATIENCE)
        self.addCleanup(lambda: [gate.put(None) for _ in range(100)])
        return gate

    def test_the_deadline_counts_from_sending(self):
        arrivals = []

        def slowly(_):
            arrivals.append(time.monotonic())
            time.sleep(0.3)

        self.node.on_grant = slowly
        self.assertLess(self.client.latch("a", ttl=60).deadline, arrivals[0] + 60)
        # Only the first renewal is answered.
        self.node.on_beat = lambda request: len(arrivals) == 2 and slowly(request)
        grant = self.client.latch("b", ttl=RENEWED)
        first = arrivals[1] + RENEWED * 0.999
        until("a renewal", lambda: grant.deadline > first + 0.1)
        self.assertLess(grant.deadline, arrivals[2] + RENEWED * 0.999 + 0.15)

    def test_a_late_renewal_does_not_undo_a_loss(self):
        grant = self.client.latch("a", ttl=0.6)
        gate = self.hold_back_beats()
        self.assert_lost(grant, "deadline")
        self.assertFalse(grant.in_jeopardy)
        self.node.on_beat = lambda _: None
        gate.put(None)
        until("the release", lambda: self.node.seen["release"] == [1])
        self.assertFalse(grant.valid)

    def test_a_loss_comes_before_the_renewal_and_ends_only_its_grant(self):
        gate = self.hold_back_beats()
        lost, kept = self.client.latch("a", ttl=RENEWED), self.client.latch("b", ttl=RENEWED)
        deadline = lost.deadline
        self.node.news = {"loss_count": 1, "losses": [{"request_id": 1, "cause": wire.CAUSE_EVICTED}]}
        gate.put(None)
        self.assert_lost(lost, "evicted")
        until("the renewal", lambda: kept.deadline > deadline + 0.1)
        self.assertAlmostEqual(lost.deadline, deadline, delta=0.1)
        until("the next beat", lambda: self.node.seen["beat"][-1].leases[0].known_losses == 1)

    def test_a_loss_that_overtakes_its_grant_counts(self):
        def answer(request, context):
            if request.request_id == 1:
                self.node.news = {"loss_count": 1, "losses": [{"request_id": 1, "cause": wire.CAUSE_DELETED}]}
                beats = self.node.seen["beat"]
                until("the loss", lambda: any(beat.leases[0].known_losses for beat in beats) or not context.is_active())
            return [holding(request.request_id)]

        self.node.on_acquire = answer
        self.assertEqual(self.client.latch("a", ttl=RENEWED).token, 2)

    def test_after_missing_losses_only_a_confirmed_grant_goes_on(self):
        grants = [self.client.latch(name, ttl=RENEWED) for name in "abc"]
        answers = {1: [holding(1, index=51)], 2: [wire.AcquireResponse(state=wire.ACQUIRE_STATE_OUT)], 3: []}
        self.node.on_acquire = lambda request, _: answers[request.request_id]
        self.node.news = {"loss_count": 300, "reset": True, "index": 50}
        self.assert_lost(grants[1], "ended")
        deadline = grants[2].deadline
        until("a renewal of the confirmed grant", lambda: grants[0].deadline > deadline + 0.5)
        self.assertAlmostEqual(grants[2].deadline, deadline, delta=0.1)
        self.assertTrue(grants[0].valid and grants[2].in_jeopardy)

    def test_a_session_believes_the_token_in_its_renewal(self):
        self.node.has_leases = False
        self.node.news = {"index": 4}
        grant = self.client.latch("a", ttl=RENEWED)
        first = grant.deadline
        until("a renewal that is older than the grant", lambda: grant.deadline > first + 0.1)
        self.assertTrue(grant.valid)
        self.node.news = {"index": 6, "cause": wire.CAUSE_EVICTED}
        self.assert_lost(grant, "evicted")

    def test_repetitions_keep_the_request_id_until_they_are_answered(self):
        def fail_twice(kind):
            def answer(*arguments):
                if len(self.node.seen[kind]) <= 2:
                    refuse(arguments[-1], grpc.StatusCode.UNAVAILABLE, "outcome-unknown")
                return [holding(3)]
            return answer

        self.node.on_acquire, self.node.on_release = fail_twice("acquire"), fail_twice("release")
        self.client.latch("a").release()
        self.assertEqual([one.request_id for one in self.node.seen["acquire"]], [1, 1, 1])
        self.assertEqual(self.node.seen["release"], [1, 1, 1])

    def test_a_final_refusal_is_asked_once_and_keeps_its_message(self):
        for code, reason, kind in [
                ("PERMISSION_DENIED", "denied", latchd.Denied), ("INVALID_ARGUMENT", "invalid", latchd.Invalid),
                ("FAILED_PRECONDITION", "slots-mismatch", latchd.Refused)]:
            self.node.on_acquire = lambda _, context, code=code, reason=reason: refuse(
                context, grpc.StatusCode[code], reason, "caf%C3%A9 %1B[2J")
            for take in (self.client.latch, lambda name: next(self.client.elect(name))):
                self.node.seen.clear()
                with self.assertRaises(kind) as caught:
                    take("a")
                error = pickle.loads(pickle.dumps(caught.exception))
                self.assertEqual((type(error), str(error), error.reason), (kind, "café \\x1b[2J", reason))
                self.assertEqual(len(self.node.seen["acquire"]), 1)

    def test_a_wait_that_ends_in_an_outage_is_not_busy(self):
        def answer(_, context):
            if len(self.node.seen["acquire"]) == 1:
                yield wire.AcquireResponse(state=wire.ACQUIRE_STATE_QUEUED)
            refuse(context, grpc.StatusCode.UNAVAILABLE, "no-leader")

        # The wait ends between two tries, and the next try notices that before the timer does.
        async def pause(retry, usual=latchd._retry.Retry.pause):
            await usual(retry)
            if self.node.seen["acquire"]:
                clock.side_effect = lambda: latchd._retry.now() + 101

        clock = self.enterContext(mock.patch.object(latchd._lease, "now", side_effect=latchd._retry.now))
        self.enterContext(mock.patch.object(latchd._retry.Retry, "pause", pause))
        self.node.on_acquire = answer
        with self.assertRaises(latchd.Unavailable) as caught:
            self.client.latch("a", timeout=100)
        self.assertEqual(caught.exception.reason, "no-leader")
        until("the release", lambda: self.node.seen["release"] == [1])

    def test_close_frees_no_latch_whose_work_may_still_run(self):
        self.client.latch("a").release()
        grant = self.client.latch("b")
        self.client.close()
        self.assert_lost(grant, "closed")
        self.assertEqual((self.node.seen["release"], self.node.seen["revoke"]), ([1], []))
        self.assertRaises(latchd.Closed, self.client.latch, "a")

    def test_close_takes_a_waiter_out_and_leaves_the_holder_its_latch(self):
        grant = self.client.latch("a")
        self.node.on_acquire = lambda _, context: self.node.stay(context)
        asked = self.node.seen["acquire"]
        threading.Thread(target=lambda: (until("the waiter", lambda: asked[1:]), self.client.close())).start()
        self.assertRaises(latchd.Closed, self.client.latch, "b")
        self.client.close()
        self.assertEqual((grant.valid, self.node.seen["release"], self.node.seen["revoke"]), (False, [2], []))

    def test_an_idle_lease_is_revoked(self):
        self.client.latch("a", ttl=0.3).release()
        until("the revocation", lambda: self.node.seen["revoke"])

    def test_calls_name_the_cluster_and_its_disks(self):
        self.client.latch("a")
        self.assertLessEqual(
            {"latchd-cluster": "test", "latchd-known-disks": "a1"}.items(), self.node.seen["grant"][0].items())

    def test_the_first_call_goes_to_the_leader(self):
        leader = self.start()
        leader.role = cluster_pb2.ROLE_LEADER
        for _ in range(8):
            with latchd.Client([self.node.address, leader.address], tls="") as client:
                client.latch("a").release()
        self.assertEqual((len(leader.seen["acquire"]), len(self.node.seen["acquire"])), (8, 0))

    def test_two_clusters_get_no_call(self):
        other, namesake = self.start("other"), self.start()
        namesake.life = 2
        for options in ({"endpoints": [self.node.address, other.address]}, {"cluster": "other"},
                        {"endpoints": [self.node.address, namesake.address]}):
            with latchd.Client(**{"endpoints": self.node.address, "tls": "", **options}) as client:
                self.assertRaises(latchd.MixedClusters, client.latch, "a")
        self.assertFalse(self.node.seen or other.seen or namesake.seen)

    def test_an_endpoint_of_another_cluster_counts_while_it_is_silent(self):
        other = self.start("other")
        with latchd.Client([self.node.address, other.address], tls="", cluster="test") as client:
            self.assertRaises(latchd.MixedClusters, client.latch, "a")
            other.server.stop(0).wait()
            self.assertRaises(latchd.MixedClusters, client.latch, "a")

    def test_behind_a_tunnel_no_member_is_learned(self):
        local = self.start()
        local.life, self.node.members = 2, [local.address]
        with latchd.Client(self.node.address, tls="") as client:
            client.latch("a").release()
            self.enterContext(mock.patch("latchd._core._CLOSE_TIME", 0.1))
            client._core.nodes.settings = client._core.nodes.settings._replace(timeout=1)
            self.node.server.stop(0).wait()
            self.assertRaises(latchd.Unavailable, client.latch, "a")
        self.assertFalse(local.seen)

    def test_a_denial_is_final_beside_a_dead_node(self):
        dead = self.start()
        dead.server.stop(0).wait()
        self.node.on_status = lambda context: context.abort(grpc.StatusCode.UNAUTHENTICATED, "no certificate")
        with latchd.Client([self.node.address, dead.address], tls="") as client:
            self.assertRaisesRegex(latchd.Denied, "no certificate", client.latch, "a")

    def test_jeopardy_comes_before_the_loss_and_passes(self):
        grant = self.client.latch("a", ttl=RENEWED)
        self.assertFalse(grant.in_jeopardy)
        self.node.news = {"state": wire.SESSION_STATE_JEOPARDY}
        until("jeopardy", lambda: grant.in_jeopardy)
        self.node.news = {}
        until("its end", lambda: grant.valid and not grant.in_jeopardy)

    def test_an_evicted_waiter_of_level_1_stays_out(self):
        self.node.has_leases = False
        answers = [self.node.on_join(), wire.JoinResponse(state=wire.JOIN_STATE_OUT)]
        self.node.on_join = answers.pop
        self.assertRaises(latchd.Busy, self.client.latch, "a", timeout=2)

    def test_an_election_goes_on_if_its_work_returns_because_of_a_loss(self):
        async def work(grant):
            if grant.token == 1:
                self.node.news = {"loss_count": 1, "losses": [{"request_id": 1, "cause": wire.CAUSE_DELETED}]}
                until("the loss", lambda: not grant.valid)
            return grant.token

        async def elect():
            async with latchd.AsyncClient(self.node.address, tls="") as client:
                return await client.elect("a", work, ttl=RENEWED)

        self.assertEqual(asyncio.run(elect()), 2)

    def test_an_election_waits_for_the_end_of_its_interval(self):
        skip = wire.AcquireResponse(state=wire.ACQUIRE_STATE_SKIPPED, since_last_term_ms=59_500)
        self.node.on_acquire = lambda request, _: [skip if request.request_id == 1 else holding(7)]
        began = time.monotonic()
        self.assertEqual(next(self.client.elect("a", min_interval=60)).token, 7)
        self.assertTrue(0.5 <= time.monotonic() - began < 59)
        self.assertEqual([one.min_interval_ms for one in self.node.seen["acquire"]], [60_000, 60_000])

    def test_a_loop_without_a_block_releases_at_its_end(self):
        for _ in self.client.elect("a"):
            break
        self.assertEqual(self.node.seen["release"], [1])

    def test_a_skip_after_a_lost_answer_is_an_outage(self):
        def answer(request, context):
            if len(self.node.seen["acquire"]) == 1:
                refuse(context, grpc.StatusCode.UNAVAILABLE, "outcome-unknown")
            state = wire.ACQUIRE_STATE_OUT if len(self.node.seen["acquire"]) == 2 else wire.ACQUIRE_STATE_SKIPPED
            return [wire.AcquireResponse(state=state, since_last_term_ms=since)]

        self.node.on_acquire = answer
        # The second term is older than the call, so it is another's.
        for since, kind in ((10, latchd.Unavailable), (3_000_000, latchd.Skipped)):
            self.node.seen.clear()
            with self.assertRaises(kind, msg=since):
                self.client.latch("a", min_interval=3600)

    def test_a_wait_that_no_node_ends_may_have_used_the_interval(self):
        def answer(_, context):
            yield wire.AcquireResponse(state=wire.ACQUIRE_STATE_QUEUED)
            self.node.stay(context)

        self.node.on_acquire = answer
        self.assertRaises(latchd.Busy, self.client.latch, "a", timeout=0.05)
        self.assertRaises(latchd.Unavailable, self.client.latch, "a", timeout=0.05, min_interval=60)
        self.assertEqual(self.node.seen["release"], [1, 2])

    def test_with_an_interval_a_slow_cluster_still_ends_the_wait(self):
        rules = latchd._rules.LeaseRules(60, 0, 60)
        member = rules.join(0, 1, has_interval=True)
        rules.place(0, member, rules.ask(0, member), latchd._rules.Place("queued"))
        rules.advance(2.9)
        self.assertEqual((member.end, rules.wake_at), ("", 3))

    def test_a_release_is_repeated_after_its_caller_has_gone_on(self):
        self.node.on_release = lambda context: refuse(context, grpc.StatusCode.PERMISSION_DENIED, "")
        with mock.patch("latchd._core._RELEASE_TIME", 0):
            self.client.latch("a", ttl=1).release()
        until("a third try", lambda: len(self.node.seen["release"]) >= 3)

    def test_a_release_passes_calls_that_wait_for_their_turn(self):
        grant, gate = self.client.latch("a"), self.client._core.nodes.calls
        while gate.try_enter():
            pass
        grant.release()
        self.assertEqual(self.node.seen["release"], [1])

    def test_waiters_leave_streams_for_renewals_and_releases(self):
        """As behind a proxy that allows few streams."""
        def answer(request, context):
            yield holding(1) if request.request_id == 1 else wire.AcquireResponse(state=wire.ACQUIRE_STATE_QUEUED)
            self.node.stay(context)

        def wait():
            self.assertRaises(latchd.Closed, client.latch, "a", ttl=RENEWED)

        self.node = self.start(options=[("grpc.max_concurrent_streams", 4)])
        self.node.on_acquire, client = answer, self.enterContext(latchd.Client(self.node.address, tls=""))
        grant = client.latch("a", ttl=RENEWED)
        waiters = [threading.Thread(target=wait) for _ in range(12)]
        for waiter in waiters:
            waiter.start()
        until("all places", lambda: len({one.request_id for one in self.node.seen["acquire"]}) == 13)
        first = grant.deadline
        until("a renewal", lambda: grant.deadline > first + 0.1)
        grant.release()
        self.assertEqual(self.node.seen["release"], [1])
        client.close()
        for waiter in waiters:
            waiter.join()

    def test_a_slow_name_server_delays_no_later_connection(self):
        look_up, is_slow, end = socket._socket.getaddrinfo, False, threading.Event()
        self.addCleanup(end.set)

        def slowly(*arguments):
            if is_slow and len(arguments) == 5:
                end.wait()
            return look_up(*arguments)

        def note(_):
            nonlocal is_slow
            is_slow = True

        self.enterContext(mock.patch("_socket.getaddrinfo", slowly))
        self.node.on_status = note
        with latchd.Client(self.node.address.replace("127.0.0.1", "localhost"), tls="") as client:
            client.latch("a").release()

    def test_a_name_leads_past_an_address_that_is_silent(self):
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        ports = silent.getsockname()[1], int(self.node.address.split(":")[1])

        def look_up(*arguments):
            if len(arguments) > 5:
                raise socket.gaierror
            return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", port)) for port in ports]

        self.enterContext(mock.patch("latchd._nodes.ATTEMPT", 2))
        self.enterContext(mock.patch("latchd._retry.ATTEMPT", 2))
        with mock.patch("_socket.getaddrinfo", look_up), latchd.Client("localhost:1", tls="") as client:
            client.latch("a").release()

    def test_a_call_outlasts_a_graceful_goaway(self):
        def answer(*_):
            self.node.server.stop(PATIENCE)
            until("the GOAWAY", lambda: all(one.is_retired for one in connections()))
            return [holding(4)]

        def connections():
            return self.client._core.nodes.pool._connections[self.node.address]

        self.node.on_acquire = answer
        self.assertEqual(self.client.latch("a").token, 4)

    def test_another_async_library_is_refused(self):
        with self.assertRaisesRegex(latchd.Refused, "trio"):
            latchd.AsyncClient(self.node.address, tls="").get("a").send(None)

    def test_a_server_of_another_protocol_is_named(self):
        def serve():
            while True:
                with listener.accept()[0] as near:
                    near.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n" * 2000)
                    while near.recv(4096):
                        pass

        listener = socket.create_server(("127.0.0.1", 0))
        threading.Thread(target=serve, daemon=True).start()
        with latchd.Client(f"127.0.0.1:{listener.getsockname()[1]}", tls="", call_timeout=1) as client:
            self.assertRaisesRegex(latchd.Unavailable, "not HTTP/2", client.latch, "a")

    def test_a_long_answer_and_long_requests_pass_flow_control(self):
        names = ["n" * 1024] * 4000
        self.node.on_observe = lambda *_: [wire.ObserveResponse(state={"participants": names})]
        self.assertEqual(len(next(self.client.observe("a")).waiting), 4000)

        async def take(client):
            async with client.latch("n" * 1024, participant="p" * 1024, value="v" * 1024) as grant:
                return grant.token

        async def burst():
            async with latchd.AsyncClient(self.node.address, tls="") as client:
                return await asyncio.gather(*(take(client) for _ in range(60)))

        self.assertEqual(sorted(asyncio.run(burst())), list(range(1, 61)))

    def test_a_burst_waits_without_tasks_and_an_outage_ends_all_of_it(self):
        async def take(client):
            async with client.latch("a"):
                self.fail("it holds")

        async def burst():
            async with latchd.AsyncClient(self.node.address, tls="", call_timeout=1) as client:
                self.node.on_grant = lambda context: (tasks.append(len(client._core._tasks)), self.node.stay(context))
                return await asyncio.gather(*(take(client) for _ in range(2000)), return_exceptions=True)

        tasks = []
        self.assertEqual({type(error) for error in asyncio.run(burst())}, {latchd.Unavailable})
        self.assertLess(max(tasks, default=0), 210)
        # Ten groups of 200 would each have asked for a lease.
        self.assertLess(len(tasks), 6)

    def test_times_may_be_timedeltas(self):
        minute = datetime.timedelta(minutes=1)
        with latchd.Client(self.node.address, tls="", call_timeout=minute) as client:
            client.latch("a", ttl=minute, min_interval=minute, timeout=minute).release()
        asked = self.node.seen["acquire"][0]
        self.assertEqual((self.node.valid, asked.min_interval_ms, 0 < asked.wait_ms <= 60_000), (60_000, 60_000, True))

    def test_an_observer_logs_an_outage(self):
        def observe(request, context):
            yield wire.ObserveResponse()
            self.node.on_observe = lambda _, context: refuse(context, grpc.StatusCode.UNAVAILABLE, "no-leader", "gone")

        self.node.on_observe, states = observe, self.client.observe("a")
        with self.assertLogs("latchd") as logs:
            self.assertEqual(next(states), latchd.LatchState())
            until("the warning", lambda: logs.output)
        self.assertIn("gone", logs.output[0])

    def test_bad_arguments_fail_at_once_and_name_the_cause(self):
        for word, options in [
                ("empty", {"name": ""}), ("1024", {"name": "é" * 513}), ("Unicode", {"name": "\ud800"}),
                ("bytes", {"name": b"a"}), ("ttl", {"ttl": 0}), ("ttl", {"ttl": "10s"}), ("slots", {"slots": 0}),
                ("timeout", {"timeout": -1}), ("timeout", {"timeout": float("nan")}),
                ("min_interval", {"min_interval": 1e9}), ("participant", {"participant": ""})]:
            with self.assertRaisesRegex(latchd.Invalid, word):
                self.client.latch(**{"name": "a", **options})
        for word, options in [("host:port", {"endpoints": "node1"}), ("host:port", {"endpoints": "a:70000"}),
                              ("empty", {"endpoints": []}), ("ca.crt", {"tls": "/no/such/folder"})]:
            with self.assertRaisesRegex(latchd.Invalid, word):
                latchd.Client(**options)
        self.assertFalse(self.node.seen)

    def test_endpoints_are_read_as_latchctl_reads_them(self):
        with latchd.Client(f' "http://{self.node.address}/"; {self.node.address}\r', tls="") as client:
            self.assertEqual(client.latch("a").token, 1)
