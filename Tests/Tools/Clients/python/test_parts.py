"""Parts of the Python package that need no node."""
import asyncio
import random
import socket
import threading
import time
import unittest

import hpack
import latchd

PATIENCE = 20


class Parts(unittest.TestCase):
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

    def test_a_new_connection_outlasts_silence_only_while_renewals_are_slow(self):
        runtime, calls = latchd._runtime.current(), latchd._calls
        mute = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        endpoint = f"127.0.0.1:{mute.getsockname()[1]}"

        async def connections(round_trips):
            pool, used = calls.Pool(runtime, None), []
            for pool.round_trip in round_trips:
                call = pool.call(endpoint, calls.ACQUIRE, calls.wire.AcquireRequest(), ())
                with call, self.assertRaisesRegex(latchd._errors.Failure, "no answer in time"):
                    await call.read(0.01)
                pool.retire(endpoint, latchd._runtime.now())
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

    def test_the_pauses_before_joining_again_grow_and_start_anew(self):
        rejoin, at, pauses = latchd._rules.Rejoin(), 0, []
        for _ in range(9):
            pauses.append(rejoin.pause(at, "deadline", 1))
            at += pauses[-1]
        self.assertEqual(pauses, [0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 10, 10])
        self.assertEqual((rejoin.pause(at + 10, "ended", 0), rejoin.pause(at + 11, "evicted", 0)), (0.05, 2.5))


if __name__ == "__main__":
    unittest.main()
