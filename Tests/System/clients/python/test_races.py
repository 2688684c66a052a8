"""How the Python package finds a way that works. ../scenarios/test_renewals.py has the scenarios for all libraries."""
import asyncio
import collections
import contextlib
import socket
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import grpc
import latchd
import pytest
from harness import PATIENCE, Relay, until
from harness.scripted import Node, holding, refuse, wire
from latchd._race import Turns
from latchd._renewer import Renewer
from latchd._runtime import Loop

from .patient import RENEWED

pytestmark = pytest.mark.usefixtures("patience")


class Proxied(Node):
    """Notes the connections of first calls. Counts the streams of renewals, and refuses new ones while it is full."""

    is_full, shift = False, 0

    def __init__(self):
        self.peers = collections.defaultdict(list)
        super().__init__()

    def Status(self, request, context):
        self.peers["Status"].append(context.peer())
        return super().Status(request, context)

    def GrantLease(self, request, context):
        self.peers["GrantLease"].append(context.peer())
        return super().GrantLease(request, context)

    def KeepAlive(self, requests, context):
        if self.is_full:
            self.seen["refusal"].append(context)
            context.abort(grpc.StatusCode.UNAVAILABLE, "full")
        self.seen["stream"].append(context)
        for answer in super().KeepAlive(requests, context):
            answer.sequence += self.shift
            yield answer


class Races(unittest.TestCase):
    def setUp(self):
        self.node = Proxied()
        self.addCleanup(self.node.server.stop, 0)

    def client(self, endpoint=None):
        client = latchd.Client(endpoint or self.node.address, tls="")
        self.addCleanup(mock.patch("latchd._core._CLOSE_TIME", 0.1)(client.close))
        return client

    def relay(self):
        relay = Relay([int(self.node.address.split(":")[1])])
        self.addCleanup(relay.close)
        return relay

    def renewed(self, grant):
        asked = time.monotonic()
        until("a renewal", PATIENCE, lambda: grant.deadline > asked + RENEWED * 0.999)

    def test_renewals_keep_their_stream_in_a_full_proxy_also_after_jeopardy(self):
        client = self.client()
        with client.latch("a"), client.latch("b", ttl=RENEWED) as grant:
            until("a stream before the first renewal", PATIENCE, lambda: len(self.node.seen["stream"]) >= 2)
            self.node.is_full = True
            self.renewed(grant)
            self.node.news = {"state": wire.SESSION_STATE_JEOPARDY}
            until("a further try", PATIENCE, lambda: self.node.seen["refusal"])
            self.node.news = {}
            self.renewed(grant)

    def test_the_answer_to_another_renewal_confirms_nothing(self):
        self.node.shift = -1
        with self.client().latch("a", ttl=RENEWED) as grant:
            deadline = grant._one.deadline
            until("three tries", PATIENCE, lambda: len(self.node.seen["beat"]) >= 3)
            self.assertEqual(grant._one.deadline, deadline)

    def test_a_release_follows_the_renewals_to_a_new_address_of_the_name(self):
        def look_up(*arguments):
            if arguments[0] != b"localhost":
                return usual(*arguments)
            if len(arguments) > 5:
                raise socket.gaierror
            return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", one.listeners[0].getsockname()) for one in named]

        usual, (old, dead, new) = socket._socket.getaddrinfo, (self.relay() for _ in range(3))
        named = [old, dead]
        self.enterContext(mock.patch("_socket.getaddrinfo", look_up))
        self.enterContext(mock.patch("latchd._retry.ATTEMPT", 3600))
        with self.client("localhost:1").latch("a", ttl=RENEWED):
            named.append(new)
            for relay in (old, dead):
                relay.requests.clear()
        self.assertEqual(self.node.seen["release"], [1])

    def test_a_new_client_keeps_the_connection_that_has_found_a_node(self):
        relay, peers = self.relay(), self.node.peers
        relay.requests.clear()
        relay.answers.clear()
        client = self.client(relay.endpoints)
        with ThreadPoolExecutor(1) as pool:
            taking = pool.submit(client.latch, "a")
            until("a silent connection", PATIENCE, lambda: relay.sockets)
            relay.forget()
            taking.result().release()
        self.assertIn(peers["GrantLease"][0], peers["Status"])

    def test_a_turn_of_the_loop_makes_one_further_try_at_most(self):
        self.assertEqual(self.most_tries_in_a_turn(lambda relay: relay.requests.clear()), 1)

    def test_the_tries_after_failed_ones_take_turns_too(self):
        jeopardy = {"state": wire.SESSION_STATE_JEOPARDY}
        self.assertEqual(self.most_tries_in_a_turn(lambda _: setattr(self.node, "news", jeopardy)), 1)

    def most_tries_in_a_turn(self, fault):
        def run_once(loop):
            turns.append(0)
            usual_turn(loop)
            # The process lags, so the tries of all clients are due in each turn.
            time.sleep(0.05)

        def send(renewer, stream):
            if renewer._race.tries:
                turns[-1] += 1
                # The try outlasts the longest gap between two.
                time.sleep(0.11)
            usual_send(renewer, stream)

        usual_turn, usual_send, turns, relay = Loop._run_once, Renewer._send, [], self.relay()
        for _ in range(8):
            self.enterContext(contextlib.suppress(latchd.GrantLost))
            self.enterContext(self.client(relay.endpoints).latch("a", ttl=RENEWED))
        self.addCleanup(relay.requests.set)
        with mock.patch.object(Loop, "_run_once", run_once):
            until("a turn", PATIENCE, lambda: turns)
            with mock.patch.object(Renewer, "_send", send):
                fault(relay)
                until("a further try for each client", PATIENCE, lambda: sum(turns) >= 8)
        return max(turns)

    def test_a_crowd_that_finds_no_leader_shares_its_new_connections(self):
        def answer(request, context):
            peers[context.peer()] += 1
            if context.peer() in list(peers)[:4]:
                refuse(context, grpc.StatusCode.UNAVAILABLE, "no-leader")
            return [holding(request.request_id)]

        async def crowd():
            async with latchd.AsyncClient(self.node.address, tls="") as client:
                await asyncio.gather(*(client.lock("a")(asyncio.sleep)(0) for _ in range(100)))

        peers, self.node.on_acquire = collections.Counter(), answer
        asyncio.run(crowd())
        self.assertLess(len(peers), 12)


class Starved(unittest.TestCase):
    def test_tries_are_spaced_out_by_the_lag(self):
        """In one second 512 tries are due, and each timer is late."""
        for lag, sent in (2**-13, 512), (2**-8, 64), (1, 10):
            turns, dues = Turns(), [number / 512 for number in range(512)]
            waits = collections.Counter(turns.take(due + lag, due, due, 10) for due in dues)
            self.assertEqual((waits[0], waits[min(lag, 0.5)]), (sent, 512 - sent))
