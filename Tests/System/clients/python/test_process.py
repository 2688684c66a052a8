"""The Python package in its process, with real nodes: forks, threads, cancellation, and the snippets of the documents."""
import asyncio
import gc
import os
import pathlib
import re
import shutil
import signal
import tempfile
import threading
from unittest import mock

import latchd
from harness import PATIENCE, must, printed, until

from .patient import RENEWED
from .real import Case


class Forks(Case):
    def test_a_child_holds_nothing_takes_its_own_and_exits(self):
        self.assertEqual(self.python("""if True:
            import os, signal, sys, threading, latchd, patient
            name, client = sys.argv[1], latchd.Client()
            with client.latch(name) as grant:
                waiter = threading.Thread(target=lambda: client.latch(name, participant="waiter").release())
                waiter.start()
                next(state for state in client.observe(name) if state.waiting)
                for turn in range(3):
                    if not (child := os.fork()):
                        signal.alarm(100)
                        assert not grant.valid and grant.lost.is_set() and grant.remaining == 0
                        with client.latch(name + "-child", timeout=0) as own:
                            assert own.valid
                        sys.exit(0)
                    assert os.waitpid(child, 0)[1] == 0
                state = client.get(name)
                print(grant.valid, state.holder.token == grant.token, state.waiting)
            waiter.join()"""), "True True ('waiter',)\n")

    def test_a_fork_without_hooks_is_noticed(self):
        self.assertEqual(self.python("""if True:
            import os, signal, sys, latchd, patient
            name, client = sys.argv[1], latchd.Client()
            lock = client.lock(name, reentrant=True)
            with lock as grant:
                # As a host that repairs the interpreter, but runs no hook of a package.
                latchd._runtime._in_child.__code__ = (lambda: None).__code__
                if not (child := os.fork()):
                    signal.alarm(100)
                    assert not grant.valid and not lock.acquire(blocking=False)
                    grant.release()
                    client.latch(name + "-child", timeout=0).release()
                    client.close()
                    sys.exit(0)
                print(os.waitpid(child, 0)[1], client.get(name).holder.token == grant.token)"""), "0 True\n")

    def test_a_block_that_ends_in_a_daemon_is_logged(self):
        self.python("""if True:
            import os, sys, latchd, patient
            with latchd.Client().latch(sys.argv[1]):
                if os.fork():
                    os._exit(os.wait()[1])""", log="the latch .* was lost .* parent process\n")

    def test_closed_descriptors_end_the_grants_and_the_client_goes_on(self):
        self.assertEqual(self.python("""if True:
            import os, sys, latchd, patient
            client = latchd.Client()
            grant = client.latch(sys.argv[1], ttl=600)
            os.closerange(3, 1000)
            print(grant.lost.wait(100), client.get(sys.argv[1]).holder.token == grant.token)""",
            log="the program has closed .*\n"), "True True\n")

    def test_a_fork_runs_nothing_in_the_parent(self):
        self.assertEqual(self.python("""if True:
            import os, sys, latchd, patient
            with latchd.Client() as client, client.latch(sys.argv[1]):
                calls = []
                sys.setprofile(lambda frame, *_: calls.append(frame.f_code.co_filename))
                os.waitpid(os.fork() or os._exit(0), 0)
                sys.setprofile(None)
                print([file for file in calls if "latchd" in file])"""), "[]\n")

    def test_forks_without_a_pause_cost_no_latch(self):
        self.assertEqual(self.python("""if True:
            import os, sys, latchd, patient
            with latchd.Client() as client, client.latch(sys.argv[1], ttl=patient.RENEWED) as grant:
                first = grant.deadline
                while grant.deadline < first + 0.6:
                    os.waitpid(os.fork() or os._exit(0), 0)
                print(grant.valid)"""), "True\n")


class Threads(Case):
    def test_the_first_grant_of_a_dropped_election_is_held(self):
        grant = next(self.client.elect(self.name))
        gc.collect()
        self.assertRaises(latchd.Busy, self.client.latch, self.name, timeout=0.1)
        self.assertTrue(grant.valid)

    def test_each_step_of_an_election_releases_the_grant_before(self):
        with self.client.elect(self.name, participant="a", value="here") as election:
            first, second = next(election), next(election)
            self.assertEqual((first.valid, second.valid), (False, True))
            self.assertEqual(self.client.get(self.name).holder, latchd.Holder("a", second.token, 0, "here"))
        self.assertEqual((list(election), self.client.get(self.name)), ([], latchd.LatchState()))

    def test_an_interrupted_wait_leaves_the_queue(self):
        def interrupt():
            self.queue_is("a", "b")
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        self.client.latch(self.name, participant="a")
        threading.Thread(target=interrupt).start()
        self.assertRaises(KeyboardInterrupt, self.client.latch, self.name, participant="b", timeout=PATIENCE)
        self.queue_is("a")

    def test_close_ends_a_wait(self):
        self.client.latch(self.name, participant="a")
        other = latchd.Client()
        threading.Thread(target=lambda: (self.queue_is("a", "b"), other.close())).start()
        self.assertRaises(latchd.Closed, other.latch, self.name, participant="b", timeout=PATIENCE, ttl=600)
        self.queue_is("a")

    def test_an_exit_without_close_neither_hangs_nor_complains(self):
        self.python("import sys, latchd; client = latchd.Client(); grant = client.latch(sys.argv[1]); "
                    "states = client.observe(sys.argv[1]); next(states)")

    def test_a_finalizer_that_calls_the_client_gets_an_error(self):
        self.assertEqual(self.python("""if True:
            import queue, sys, latchd, patient
            client, told = latchd.Client(), queue.SimpleQueue()
            def finalizer():
                try:
                    client.get(sys.argv[1])
                except latchd.Closed as error:
                    told.put("finalizer" in str(error))
            client._core.runtime.post(None, finalizer)
            print(told.get())"""), "True\n")

    def test_the_programs_signals_and_random_numbers_stay_its_own(self):
        self.assertEqual(self.python("""if True:
            import os, random, signal, sys, latchd, patient
            state = random.getstate()
            with latchd.Client().lock(sys.argv[1]):
                signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
                os.kill(os.getpid(), signal.SIGTERM)
                print(signal.sigwait([signal.SIGTERM]) == signal.SIGTERM, random.getstate() == state)"""),
            "True True\n")

    def test_a_certificate_of_another_authority_is_denied_at_once(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        shutil.copy(self.nodes.file(1), folder)
        must(f"{self.nodes.programs}/latchctl", "cert", "cluster", "node1.yaml", cwd=folder)
        with latchd.Client(tls=f"{folder}/admin", call_timeout=600) as client:
            self.assertRaisesRegex(latchd.Denied, "certificate", client.latch, self.name)

    def test_the_folder_names_the_endpoints_unless_something_else_does(self):
        folder = shutil.copytree(self.nodes.tls, self.enterContext(tempfile.TemporaryDirectory()) + "/app")
        file = pathlib.Path(folder, "endpoints")
        with mock.patch.dict(os.environ, LATCHCTL_ENDPOINTS="", LATCHCTL_TLS=folder):
            for encoding, gap in (("utf-8", ","), ("utf-8-sig", "\r\n"), ("utf-16", " # a, b\n\n")):
                file.write_bytes(("# nodes\n" + self.nodes.endpoints.replace(",", gap) + gap).encode(encoding))
                with latchd.Client() as client, client.lock(self.name) as grant:
                    self.assertTrue(grant.valid)
            for broken in (b"", b"# a:1", b"a", b"\xff"):
                file.write_bytes(broken)
                self.assertRaisesRegex(latchd.Invalid, "app/endpoints", latchd.Client)
            latchd.Client(self.nodes.endpoints).close()
        latchd.Client(tls=folder).close()

    def test_a_certificate_file_that_blocks_delays_no_renewal(self):
        folder = shutil.copytree(self.nodes.tls, self.enterContext(tempfile.TemporaryDirectory()) + "/app")
        with latchd.Client(tls=folder) as client:
            os.remove(f"{folder}/ca.crt")
            os.mkfifo(f"{folder}/ca.crt")
            with client.latch(self.name, ttl=RENEWED) as grant:
                first = grant.deadline
                until("a renewal", PATIENCE, lambda: grant.deadline > first + 0.1)
                grant.check()

    def test_renewals_get_through_between_calls_that_keep_the_interpreters_lock(self):
        # One renewal is due in each call. With a turn for each of its system calls, it would take five calls or more.
        self.python("""if True:
            import ctypes, latchd, patient, sys, time
            from concurrent.futures import ThreadPoolExecutor
            patient.change(latchd._way, "_SHARE", 1000)
            patient.change(latchd._way, "_LONGEST_WAIT", patient.LIMIT)
            # On a busy machine a short system call may get the lock back before the program wakes up.
            beat = latchd._lease.Lease.beat
            patient.change(latchd._lease.Lease, "beat", lambda *given: (time.sleep(0.04), beat(*given))[1])

            def work(look):
                seen = []
                while len(set(seen[-4:])) < 4:
                    assert len(seen) < 40, seen
                    ctypes.PyDLL(None).usleep(350_000)
                    look()
                    seen.append(grant._one.deadline)

            with latchd.Client() as client, client.latch(sys.argv[1], ttl=patient.RENEWED) as grant:
                work(lambda: None)
                ThreadPoolExecutor().submit(work, grant.check).result()
        """)

    def test_a_dropped_client_closes_its_connections(self):
        def sockets():
            return len(os.listdir("/proc/self/fd"))

        self.client.latch(self.name).release()
        before = sockets()
        for _ in range(5):
            latchd.Client().latch(self.name).release()
        until("the end of the connections", PATIENCE, lambda: sockets() <= before)

    def test_a_half_copied_certificate_is_not_used(self):
        folder = shutil.copytree(self.nodes.tls, self.enterContext(tempfile.TemporaryDirectory()) + "/app")
        with latchd.Client(tls=folder) as client:
            shutil.copy(f"{self.nodes.folder}/admin/tls.key", folder)
            self.assertTrue(client.latch(self.name).valid)
        self.assertRaises(latchd.Invalid, latchd.Client, tls=folder)

    def test_the_package_needs_no_clock_and_no_fork_of_linux(self):
        self.assertEqual(self.python("""if True:
            import asyncio, os, select, signal, sys, time
            del time.CLOCK_BOOTTIME, time.CLOCK_MONOTONIC, time.clock_gettime, os.register_at_fork, os.fork, os.uname
            del select.poll, signal.pthread_sigmask
            import latchd, patient
            with latchd.Client() as client, client.latch(sys.argv[1]) as grant:
                print(grant.valid)"""), "True\n")

    def test_a_sleep_of_the_machine_ends_the_grant(self):
        self.assertEqual(self.python("""if True:
            import sys, time
            slept, clock = 0, time.clock_gettime
            time.clock_gettime = lambda kind: clock(kind) + (slept if kind == time.CLOCK_BOOTTIME else 0)
            import latchd, patient
            with latchd.Client() as client, client.latch(sys.argv[1], ttl=600) as grant:
                lost, slept = grant.lost, 600
                print(lost.wait(0), grant.valid)""", log="the latch .* was lost .*\n"), "True False\n")


class Tasks(Case):
    def test_a_timeout_leaves_the_queue(self):
        async def work(client):
            with self.assertRaises(TimeoutError):
                async with asyncio.timeout(None) as limit:
                    seen = asyncio.create_task(asyncio.to_thread(self.queue_is, "a", "b"))
                    seen.add_done_callback(lambda _: limit.reschedule(0))
                    async with client.latch(self.name, participant="b"):
                        self.fail("b holds")
            self.queue_is("a")

        self.client.latch(self.name, participant="a")
        self.play(work, PATIENCE)

    def test_no_moment_of_a_cancellation_leaves_a_latch_held(self):
        async def hold(client):
            async with client.latch(self.name, ttl=600, participant="a"):
                await asyncio.sleep(0)

        async def work(client):
            # This grant comes while the loop is blocked, so its task never sees it.
            task = asyncio.create_task(hold(client))
            await asyncio.sleep(0)
            self.queue_is("a")
            self.client.latch(self.name + "-later").release()
            task.cancel()
            await asyncio.wait([task])
            self.queue_is()
            for step in range(60):
                task = asyncio.create_task(hold(client))
                await asyncio.sleep(step / 3000)
                task.cancel()
                await asyncio.wait([task])
            self.queue_is()

        self.play(work, PATIENCE)

    def test_a_loss_cancels_only_the_block(self):
        async def work(client):
            with self.assertRaises(latchd.GrantLost) as caught:
                async with client.latch(self.name, participant="a"):
                    self.evict("a")
                    await asyncio.Event().wait()
            self.assertEqual((caught.exception.reason, asyncio.current_task().cancelling()), ("evicted", 0))

        self.play(work, PATIENCE)

    def test_a_blocked_loop_keeps_its_latch(self):
        async def work(client):
            async with client.latch(self.name, ttl=RENEWED) as grant:
                first = grant.deadline
                until("a renewal", PATIENCE, lambda: grant.deadline > first + 0.1)
                grant.check()

        self.play(work, PATIENCE)

    def test_a_pause_cancels_the_block_before_its_next_step(self):
        self.assertEqual(self.python("""if True:
            import asyncio, sys, time, latchd, patient
            async def main():
                async with latchd.AsyncClient() as client, client.latch(sys.argv[1], ttl=1.5):
                    # The package's thread gets no turn before this task is due again.
                    client._core.runtime.post(None, time.sleep, 3)
                    asyncio.get_running_loop().call_later(0.1, time.sleep, 2)
                    await asyncio.sleep(1)
                    print("a step without the latch")
            try:
                asyncio.run(main())
            except latchd.GrantLost as lost:
                print(lost.reason)""", log="the latch .* was lost .*\n"), "deadline\n")

    def test_many_latches_and_waiters_need_no_more_threads(self):
        async def work(client):
            async def hold(name):
                async with client.latch(name):
                    held.append(name)
                    await end.wait()

            held, end = [], asyncio.Event()
            async with client.latch(self.name):
                before = len(os.listdir("/proc/self/task"))
            async with asyncio.TaskGroup() as group:
                for number in range(100):
                    group.create_task(hold(f"{self.name}-{number // 2}"))
                async for state in client.observe(f"{self.name}-49"):
                    if state.waiting:
                        break
                # Another one may be reading the certificate.
                self.assertLessEqual(len(os.listdir("/proc/self/task")), before + 1)
                end.set()
            self.assertEqual(len(held), 100)

        self.play(work, PATIENCE)


class Documents(Case):
    def test_the_snippets_run(self):
        # The functions of the reader's program. An endless loop ends at its first step.
        prelude = """if True:
            import asyncio, latchd, patient
            def write_report(fence): print("fence", fence)
            async def send_mail(fence): print("fence", fence)
            def schedule_jobs(fence): print("fence", fence); raise SystemExit
            \n"""
        for page in ("README.md", "Clients/python/README.md"):
            # Tests/System/clients/testing runs the snippet for pytest.
            for snippet in (one for one in printed(page, "python") if "latchd_server" not in one):
                with self.subTest(snippet):
                    program = re.sub(r'"10\.0\.0\.11:7401[^"]*"', repr(self.nodes.endpoints), snippet)
                    self.assertRegex(self.python(prelude + program), r"^(fence|writing with token) [1-9]")
