"""The Python package in the real programs that host Python code, and these under `latchctl run`, with real nodes."""
import contextlib
import os
import pathlib
import signal
import socket
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import (
    IS_LONG,
    OPENER,
    PATIENCE,
    free_ports,
    get,
    steady_nodes,
    tools,
    until,
)

from .real import Case, hosts_python

# Each host runs `work`. It fails if two are inside at once, or if renewals do not reach the grant.
APPLICATION = """if True:
    import os, time, latchd, patient
    name, client = os.environ["LATCH"], latchd.Client()
    lock = client.lock(name, ttl=patient.RENEWED, timeout=120)
    # As an application that migrates its database while it is loaded, before the host forks.
    with lock:
        pass

    def work(is_long=False):
        with lock as grant:
            os.mkdir("inside")
            first = grant.deadline
            time.sleep(0.02)
            while is_long and grant.deadline < first + 0.1:
                assert not grant.lost.wait(0.05)
            os.rmdir("inside")
            return grant.token

    def application(environment, respond):
        path = environment["PATH_INFO"]
        text = b"ready" if path == "/" else b"%d" % work(path == "/long")
        respond("200 OK", [])
        return [text]
"""
CELERY = """if True:
    import celery, app
    folders = dict.fromkeys(("data_folder_in", "data_folder_out", "control_folder"), "broker")
    queue = celery.Celery(broker="filesystem://", backend="file://results")
    queue.conf.update(broker_transport_options=folders | {"polling_interval": 0.05}, worker_enable_remote_control=False)
    work = queue.task(app.work)
"""
# Its work lasts until the server has reacted to SIGTERM. gunicorn's workers handle that signal, but their children do not.
SLOW = """if True:
    import subprocess

    def work():
        end = "lost"
        try:
            subprocess.run("touch working; until grep -qE 'Handling signal: term|Warm shutdown' log; do sleep 0.05; done",
                           shell=True, check=True)
            end = "finished"
        finally:
            open(end, "w").close()

    def application(environment, respond):
        if environment["PATH_INFO"] == "/work":
            work()
        respond("200 OK", [])
        return []
"""
QUEUED = """if True:
    import celery.signals, latchd, os, threading
    queue = celery.Celery(broker="memory://")

    def hold():
        with latchd.Client().lock(os.environ["LATCH"], ttl=3600, participant=str(os.getpid())):
            os.mkdir(f"holder-{os.getpid()}")
            threading.Event().wait()

    @celery.signals.worker_process_init.connect
    def begin(**_):
        threading.Thread(target=hold, daemon=True).start()
        return print
"""


@pytest.fixture
def interpreter():
    return hosts_python()


@pytest.mark.isolated(before=lambda _: (tools.install("lan-short"), hosts_python()), if_allowed=True)
class Host(Case):
    @pytest.fixture
    def cluster(self, network, programs, stack):
        """The servers of others run in a network without a way out."""
        return stack.enter_context(steady_nodes(programs))

    def setUp(self):
        super().setUp()
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.folder / "app.py").write_text(APPLICATION)
        self.environment = os.environ | {"LATCH": self.name, "HOME": str(self.folder)}

    def start(self, *words):
        def end():
            host.terminate()
            try:
                host.wait(PATIENCE)
            finally:
                host.kill()
            self.assertNotRegex(log.read_text(), "Traceback|was lost|internal error")

        log = self.folder / "log"
        host = subprocess.Popen([self.interpreter, *words], cwd=self.folder, env=self.environment,
                                stdout=self.enterContext(log.open("w")), stderr=subprocess.STDOUT)
        self.addCleanup(end)
        return host

    def serves(self, *words):
        """`@` is the address."""
        address = f"127.0.0.1:{free_ports(1)[0]}"
        self.start(*(word.replace("@", address) for word in words))
        until("the host", PATIENCE, lambda: get(f"http://{address}/")[0] == 200)
        with ThreadPoolExecutor(6) as pool:
            answers = pool.map(lambda path: OPENER.open(f"http://{address}/{path}", timeout=2 * PATIENCE).read(),
                               ["long"] + ["short"] * 11)
            self.assertEqual(len(set(map(int, answers))), 12)

    def gunicorn(self, *words):
        self.serves("-m", "gunicorn", "--no-control-socket", "--workers=2", "--bind=@", *words, "app:application")

    def uwsgi(self, *words):
        self.serves("-c", "import pyuwsgi, sys; pyuwsgi.run(sys.argv[1:])", "--master", "--processes=2", "--need-app",
                    "--http-socket=@", "--wsgi-file=app.py", "--die-on-term", "--worker-reload-mercy=1", *words)

    def queue_tasks(self, folder, tasks):
        """Returns the ids of the tasks. Call it before Celery starts: its worker dies if it reads a half-written task."""
        (folder / "tasks.py").write_text(CELERY)
        for name in ("broker", "results"):
            (folder / name).mkdir()
        ask = f"import tasks; print(*(tasks.work.delay(*arguments).id for arguments in {tasks}))"
        return subprocess.check_output([self.interpreter, "-c", ask], cwd=folder, env=self.environment, text=True).split()

    def celery(self, pool):
        ids = self.queue_tasks(self.folder, [[n == 0] for n in range(8)])
        self.start("-m", "celery", "--app=tasks", "worker", f"--pool={pool}", "--concurrency=3", "--without-mingle",
                   "--without-gossip", "--without-heartbeat")
        ask = """if True:
            import sys, tasks
            print(len({tasks.queue.AsyncResult(one).get(timeout=80, interval=0.05) for one in sys.argv[1:]}))"""
        told = subprocess.check_output([self.interpreter, "-c", ask, *ids], cwd=self.folder, env=self.environment, text=True)
        self.assertEqual(told, "8\n")


class Servers(Host):
    @pytest.mark.long
    def test_gunicorn_with_threads_and_a_preloaded_application(self):
        self.gunicorn("--preload", "--threads=3")

    @pytest.mark.long
    def test_gunicorn_with_gevent(self):
        self.gunicorn("--worker-class=gevent")

    def test_gunicorn_with_gevent_that_patches_after_the_import(self):
        self.gunicorn("--worker-class=gevent", "--preload")

    @pytest.mark.long
    def test_uwsgi_with_threads(self):
        self.uwsgi("--threads=2")

    def test_uwsgi_with_its_defaults(self):
        self.uwsgi()

    def test_celery_with_processes(self):
        self.celery("prefork")

    @pytest.mark.long
    def test_celery_with_gevent(self):
        self.celery("gevent")


@pytest.mark.long
class UnderGuard(Host):
    def takes_over(self, *words):
        """Each worker queues for the latch at its start. No lease expires."""
        (self.folder / "app.py").write_text(QUEUED)
        guard = self.start("-c", "import os, sys; os.execv(sys.argv[1], sys.argv[1:])", f"{self.nodes.programs}/latchctl",
                           "guard", "--kill-mode=mixed", "--", self.interpreter, "-m", *words)
        for kills in range(5):
            until("a holder and two waiters", PATIENCE, lambda kills=kills: len(list(self.folder.glob("holder-*"))) > kills
                  and len(self.nodes.participants(self.name)) == 3)
            os.kill(int(self.nodes.participants(self.name)[0]) if kills < 4 else guard.pid, signal.SIGKILL)
        until("an empty queue", PATIENCE, lambda: not self.nodes.participants(self.name))

    def test_gunicorn(self):
        self.takes_over("gunicorn", "--no-control-socket", "--workers=3", "--bind=unix:socket", "app:begin()")

    def test_celery(self):
        self.takes_over("celery", "--app=app", "worker", "--concurrency=3", "--without-mingle", "--without-gossip")


@pytest.mark.long
class UnderLatchctl(Host):
    def compare(self, words, before=lambda _: None, after=lambda: None, can_hang=False):
        """The default mode is the control: it loses the task."""
        for options, is_drain in ([], False), (["--kill-mode=mixed"], False), (["--kill-mode=mixed"], True):
            folder = pathlib.Path(tempfile.mkdtemp(dir=self.folder))
            (folder / "app.py").write_text(SLOW)
            before(folder)
            name = self.name + folder.name
            run = self.enterContext(subprocess.Popen(
                [f"{self.nodes.programs}/latchctl", "run", "--ttl=10m", "--timeout=30s", "--participant=server", *options,
                 name, "--", self.interpreter, "-u", "-m", *words], cwd=folder, env=self.environment,
                stdout=self.enterContext((folder / "log").open("w")), stderr=subprocess.STDOUT, start_new_session=True))
            self.addCleanup(run.kill)
            after()
            until("the task", PATIENCE, (folder / "working").exists)
            if is_drain:
                self.nodes.latchctl("evict", name, "server", "--drain", "5m", "--yes")
            else:
                run.terminate()
            if can_hang and not options:
                until("the loss of the task", PATIENCE, (folder / "lost").exists)
                # Celery can hang at its exit, if it has just replaced the process of the task. The kernel kills the new
                # process with the thread that started it, and its lock of the pool's queue stays taken.
                run.kill()
                continue
            with contextlib.suppress(subprocess.TimeoutExpired):
                run.wait(PATIENCE)
            # After a hang, the living processes show whether the server or latchctl has not ended.
            living = subprocess.getoutput(f"ps -o pid,ppid,stat,wchan:20,args -s {run.pid}")
            self.assertEqual((run.returncode, (folder / "finished").exists()), (119 if is_drain else 0, bool(options)),
                             (folder / "log").read_text() + living)

    def test_gunicorn_finishes_its_request_with_kill_mode_mixed(self):
        port = free_ports(1)[0]

        def request():
            until("the host", PATIENCE, lambda: get(f"http://127.0.0.1:{port}/")[0] == 200)
            with socket.create_connection(("127.0.0.1", port)) as link:
                link.sendall(b"GET /work HTTP/1.0\r\n\r\n")

        self.compare(["gunicorn", "--no-control-socket", f"--bind=127.0.0.1:{port}", "app:application"], after=request)

    def test_celery_finishes_its_task_with_kill_mode_mixed(self):
        self.compare(
            ["celery", "--app=tasks", "worker", "--concurrency=1", "--without-mingle", "--without-gossip", "--without-heartbeat"],
            before=lambda folder: self.queue_tasks(folder, [[]]), can_hang=True)


class Runtimes(Case):
    def test_gevent_runs_other_greenlets_and_a_busy_one_delays_no_renewal(self):
        for patch in ("monkey.patch_all()", "monkey.patch_all(thread=False)", "pass")[:3 if IS_LONG else 1]:
            self.assertEqual(self.python(f"""if True:
                from gevent import monkey; {patch}
                import sys, gevent, latchd, patient
                client = latchd.Client()
                lock = client.lock(sys.argv[1], ttl=patient.RENEWED, reentrant=True, participant="a")
                def other():
                    with lock as grant:
                        return grant.token
                with lock as grant:
                    waiter, killed = gevent.spawn(other), gevent.spawn(other)
                    next(state for state in client.observe(sys.argv[1]) if len(state.waiting) == 2)
                    killed.kill()
                    next(state for state in client.observe(sys.argv[1]) if len(state.waiting) == 1)
                    first = grant.deadline
                    while grant.deadline < first + 0.1:
                        grant.check()
                    watcher = gevent.spawn(grant.lost.wait)
                    gevent.sleep(0)
                print(watcher.get(), waiter.get() > grant.token)"""), "True True\n")

    def test_a_forked_child_tells_the_guard_only_of_its_own_lease(self):
        for patch in ("monkey.patch_all()", "pass"):
            self.assertEqual(self.python(f"""if True:
                from gevent import monkey; {patch}
                import contextlib, os, socket, sys, latchd, patient
                os.environ["LATCHD_GUARD"] = "guard"
                guard = socket.create_server("guard", family=socket.AF_UNIX)
                with latchd.Client() as client, client.lock(sys.argv[1], ttl=600):
                    if not (child := os.fork()):
                        with client.lock(sys.argv[1] + "-child", ttl=600):
                            sys.exit()
                    os.waitpid(child, 0)
                guard.setblocking(False)
                names, leases = {{os.getpid(): "parent", child: "child"}}, {{}}
                with contextlib.suppress(BlockingIOError):
                    while True:
                        pid, ticket, *rest = guard.accept()[0].recv(200).decode().split()
                        print(names[int(pid)], leases.setdefault(ticket, len(leases)), *rest)"""),
                "parent 0\nchild 1\nchild 1 ended\nparent 0 ended\n")

    def test_eventlet_is_refused_by_the_first_call(self):
        self.assertIn("eventlet", self.python("""if True:
            import warnings; warnings.simplefilter("ignore")
            import eventlet; eventlet.monkey_patch()
            import latchd, patient
            try:
                latchd.Client().latch("a")
            except latchd.Refused as error:
                print(error)""", log="(?s:.*)"))

    def test_uvloop_beside_the_programs_own_grpc(self):
        self.assertEqual(self.python("""if True:
            import asyncio, os, pathlib, sys, uvloop, latchd, patient
            asyncio.set_event_loop_policy(uvloop.EventLoopPolicy())
            async def main():
                async with latchd.AsyncClient() as client, client.lock(sys.argv[1]) as grant:
                    print([name for name in sys.modules if name.startswith("grpc")])
                    import grpc
                    from latchd.v1 import cluster_pb2, cluster_pb2_grpc
                    files = [pathlib.Path(os.environ["LATCHCTL_TLS"], one) for one in ("ca.crt", "tls.key", "tls.crt")]
                    tls = grpc.ssl_channel_credentials(*map(pathlib.Path.read_bytes, files))
                    async with grpc.aio.secure_channel(os.environ["LATCHCTL_ENDPOINTS"].split(",")[0], tls) as channel:
                        request = cluster_pb2.GetLatchRequest(namespace="default", name=sys.argv[1])
                        for _ in range(30):
                            answer = await cluster_pb2_grpc.ClusterStub(channel).GetLatch(request)
                            await client.get(sys.argv[1])
                    print(answer.latch.state.fencing_token == grant.token)
            asyncio.run(main())"""), "[]\nTrue\n")

    def test_multiprocessing_in_all_three_ways(self):
        for method in ("fork", "spawn", "forkserver")[:3 if IS_LONG else 2]:
            self.assertEqual(self.python("""
import multiprocessing, os, sys, latchd, patient
def work(lock):
    with lock as grant:
        os.mkdir("inside"); os.rmdir("inside")
        return grant.token
if __name__ == "__main__":
    client = latchd.Client()
    with client.lock(sys.argv[1] + "-parent"), multiprocessing.get_context(sys.argv[2]).Pool(2) as pool:
        print(len(set(pool.map(work, [client.lock(sys.argv[1])] * 6, 1))))""", method), "6\n")

    def test_children_of_subprocess_live(self):
        self.assertEqual(self.python("""if True:
            import os, subprocess, sys, latchd, patient
            with latchd.Client() as client, client.lock(sys.argv[1]):
                ways = [{}, {"group": os.getgid()}, {"preexec_fn": os.getpid}] * 30
                print({subprocess.run(["true"], **way).returncode for way in ways})"""), "{0}\n")
