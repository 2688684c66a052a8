"""Parts of the Python package that need no node."""
import ast
import asyncio
import graphlib
import importlib.util
import pathlib
import random
import socket
import threading
import time
import unittest
from unittest import mock

import hpack
import latchd
from hyperframe.frame import GoAwayFrame, PingFrame, SettingsFrame

PATIENCE = 20


class Parts(unittest.TestCase):
    def test_the_modules_have_no_import_cycle_not_even_for_types_or_in_functions(self):
        files = pathlib.Path(latchd.__file__).parent.glob("*.py")
        modules = {f"latchd.{file.stem}".removesuffix(".__init__"): file for file in files}

        def imports(file):
            for node in ast.walk(ast.parse(file.read_bytes())):
                if isinstance(node, ast.Import):
                    yield from (one.name for one in node.names)
                elif isinstance(node, ast.ImportFrom):
                    base = importlib.util.resolve_name("." * node.level + (node.module or ""), "latchd")
                    yield from (name if (name := f"{base}.{one.name}") in modules else base for one in node.names)

        graph = {name: set(imports(file)) for name, file in modules.items()}
        self.assertLessEqual({"latchd._calls", "latchd._participant"}, graph["latchd._lease"])
        # Its error names the modules of a cycle.
        graphlib.TopologicalSorter(graph).prepare()

    def test_a_backlog_of_calls_stands_before_no_release_and_no_timer(self):
        runtime, order, done = latchd._runtime.current(), [], threading.Event()
        loop = runtime.loop

        def call(number):
            # Each call uses up a slice.
            time.sleep(latchd._runtime._SLICE * 1.1)
            order.append(number)

        def fill():
            for number in range(50):
                loop.defer(loop.calls, call, number)
            loop.defer(loop.calls, done.set)
            loop.call_later(0, loop.defer, loop.releases, order.append, "release")
            loop.call_later(0, order.append, "renewal")

        runtime.post(None, fill)
        self.assertTrue(done.wait(PATIENCE))
        self.assertLessEqual({"release", "renewal"}, set(order[:4]))

    def test_a_starved_process_writes_all_renewals_of_a_turn_before_the_next_handshake(self):
        runtime, calls, order = latchd._runtime.current(), latchd._calls, []
        mute = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        endpoint, loop = f"127.0.0.1:{mute.getsockname()[1]}", runtime.loop
        pools = [calls.Pool(runtime, None) for _ in range(5)]

        def use_up_a_slice(work):
            time.sleep(latchd._runtime._SLICE * 1.1)
            order.append(work)

        def renew(pool):
            use_up_a_slice("renewal")
            latchd._connection.Call(pool.usual(endpoint, calls.KEEP_ALIVE, True), calls.KEEP_ALIVE, b"", ())

        async def turn():
            for pool in pools:
                loop.defer(loop.renewals, renew, pool)
                self.addCleanup(runtime.post, None, pool.close)
            with mock.patch.object(latchd._connection.Connection, "_flush", lambda _: use_up_a_slice("write")):
                await asyncio.sleep(0)
            return list(order)

        result = asyncio.run_coroutine_threadsafe(turn(), loop)
        self.assertEqual(result.result(PATIENCE), ["renewal"] * 5 + ["write"] * 5)

    def test_a_new_connection_outlasts_silence_only_while_renewals_are_slow(self):
        runtime, calls = latchd._runtime.current(), latchd._calls
        mute = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        endpoint = f"127.0.0.1:{mute.getsockname()[1]}"

        async def connections(round_trips):
            pool, used = calls.Pool(runtime, None), []
            for pool.round_trip in round_trips:
                call = latchd._connection.Call(pool.usual(endpoint, calls.ACQUIRE, True), calls.ACQUIRE, b"", ())
                with call, self.assertRaisesRegex(latchd._errors.Failure, "no answer in time"):
                    await call.read(0.01)
                used.append(call.connection)
            pool.close()
            return [used.index(connection) for connection in used]

        result = asyncio.run_coroutine_threadsafe(connections([3600, 3600, 0, 0]), runtime.loop)
        self.assertEqual(result.result(PATIENCE), [0, 0, 0, 3])

    def test_remembered_header_blocks_follow_the_table(self):
        chance, near, far = random.Random(1), latchd._http2.Http2(), latchd._http2.Http2()
        plain = hpack.Encoder()
        for _ in range(2000):
            headers = [(b"name", b"%d" % chance.randrange(chance.choice((2, 2, 2, 200)))) for _ in range(2)]
            if chance.random() < 0.01:
                near.encoder.header_table_size = plain.header_table_size = chance.choice((100, 4096))
            block = near.encoder.encode(headers)
            self.assertEqual((block, far.decoder.decode(block, raw=True)), (plain.encode(headers), headers))

    def test_frames_count_after_a_goaway_wherever_the_bytes_are_cut(self):
        frames = SettingsFrame(), GoAwayFrame(0, 7, 0, b"bye"), PingFrame(0, b"\7" * 8)
        data = b"".join(frame.serialize() for frame in frames)
        for cut in range(len(data)):
            near = latchd._http2.Http2()
            near.initiate_connection()
            _, goaway, ping = near.events_of(data[:cut]) + near.events_of(data[cut:])
            self.assertEqual((goaway.last_stream_id, ping.ping_data), (7, b"\7" * 8))
        self.assertRaisesRegex(ValueError, "bytes", near.events_of, b"\xff" * 9)

    def test_the_pauses_before_joining_again_grow_and_start_anew(self):
        rejoin, at, pauses = latchd._rules.Rejoin(), 0, []
        for _ in range(9):
            pauses.append(rejoin.pause(at, "deadline", 1))
            at += pauses[-1]
        self.assertEqual(pauses, [0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 10, 10])
        self.assertEqual((rejoin.pause(at + 10, "ended", 0), rejoin.pause(at + 11, "evicted", 0)), (0.05, 2.5))
