"""The holders, waiters and observers of a scenario. Each tells the story what it hears, in the words of judge.py."""
import itertools
import signal
import threading
import time

import grpc

from .judge import ENDS, TTL
from .wire import HAS_LEADER

RENEWAL_PAUSE = 2


def short(key):
    return (key.decode() if isinstance(key, bytes) else key).rpartition("/")[2]


class Actor:
    """`home` is the node that it asks first."""

    def __init__(self, scene, queue, kind, home):
        self.scene, self.queue, self.kind, self.home = scene, queue, kind, home
        self.name = scene.path(queue)
        self.who = f"{queue}:{kind}@{home or 'any'}#{next(scene.numbers)}"
        self.key = self.seen = None
        self.words, self.failures = set(), set()
        scene.actors.append(self)

    def note(self, word, *rest, at=None):
        self.scene.note(self.who, word, *rest, at=at)
        self.words.add(word)

    def repeat(self, text):
        """The story gets each kind of failure once."""
        if text[:40] not in self.failures:
            self.failures.add(text[:40])
            self.note("repeats", text)

    def join(self, key):
        self.key = short(key)
        self.note("joins", self.key)

    def see(self, key):
        self.seen = short(key)
        self.note("sees", self.seen)

    def is_over(self):
        return not self.words.isdisjoint((*ENDS, "ends"))

    def holds(self):
        return "holds" in self.words and not self.is_over()

    def spread(self):
        """Lets it use the other nodes too."""

    def calls(self, metadata=()):
        """The connections for a call and its repetitions."""
        for node in itertools.chain([self.home], itertools.cycle(self.scene.others)):
            self.scene.gate.wait()
            yield self.scene.clients[node, metadata]
            if self.scene.ended.wait(0.2):
                return


class Caller(Actor):
    """Calls Lock, or Campaign with `hasleader`. After UNAVAILABLE it asks another node, or quits and keeps its lease.

    It renews on the other nodes, so a fault of its home does not end its lease.
    """

    def __init__(self, scene, queue, kind, home, quits=False):
        super().__init__(scene, queue, kind, home)
        self.quits, self.renewing = quits, threading.Lock()
        sent = time.monotonic()
        self.lease = scene.ask("LeaseGrant", TTL=TTL).ID
        self.join(f"{self.lease:x}")
        self.hear(TTL, sent)
        scene.in_thread(self.wait)
        scene.in_thread(self.keep_lease)

    def wait(self):
        for client in self.calls(HAS_LEADER if self.kind == "Campaign" else ()):
            try:
                answer = getattr(client, self.kind)(name=self.name.encode(), lease=self.lease, timeout=None)
                # In etcd, the answer of Campaign has the revision of its write, which is no fencing number.
                return self.note("holds", *([answer.header.revision] if self.kind == "Lock" else []))
            except grpc.RpcError as error:
                status = error.code().name, error.details()
            if "lease not found" in status[1]:
                return self.close("lost", *status)
            if self.quits:
                return self.note("quits", *status)
            if status[0] != "UNAVAILABLE":
                return self.close("fails", *status)
            self.repeat(status[1])

    def hear(self, ttl, since):
        # etcd's clients count from the arrival of the answer.
        self.deadline = time.monotonic() + ttl
        if ttl > 0:
            self.note("renewed", ttl, at=since)

    def keep_lease(self):
        while not self.scene.ended.wait(RENEWAL_PAUSE) and self.words.isdisjoint(("leaves", "lost", "fails")):
            self.scene.gate.wait()
            with self.renewing:
                if "stalls" not in self.words:
                    sent = time.monotonic()
                    self.hear(self.scene.ask("LeaseKeepAlive", ID=self.lease).TTL, sent)
            if time.monotonic() >= self.deadline and not self.is_over():
                self.close("lost")

    def stall(self):
        with self.renewing:
            self.note("stalls")

    def close(self, word, *rest):
        self.note(word, *rest)
        if word == "fails":
            self.scene.ask("LeaseRevoke", ID=self.lease)

    def leave(self):
        if "stalls" not in self.words:
            self.note("leaves")
            self.scene.ask("Unlock", key=f"{self.name}/{self.key}".encode())
            self.scene.ask("LeaseRevoke", ID=self.lease)


class Listener(Actor):
    """Calls Observe, and after UNAVAILABLE asks another node."""

    def __init__(self, scene, queue, kind, home):
        super().__init__(scene, queue, kind, home)
        self.note("observes")
        scene.in_thread(self.observe)

    def observe(self):
        for client in self.calls():
            call = client.stream("Observe").send(name=self.name.encode()).half_close().call
            try:
                for answer in call:
                    self.see(answer.kv.key)
            except grpc.RpcError:
                pass  # The status follows.
            if call.code().name != "UNAVAILABLE":
                return self.note("ends", call.code().name, call.details())
            self.repeat(call.details())


class Command(Actor):
    """etcdctl, which uses any node, or the Go program. That opens its streams at home, and then learns of all nodes."""

    def __init__(self, scene, queue, kind, home):
        program, _, mode = kind.partition("-")
        super().__init__(scene, queue, kind, home if program == "go" else None)
        self.observes = mode in ("listen", "observe")
        before = {kv.key for kv in scene.read(queue)}
        if program == "go":
            self.program = scene.go(mode, self.name, [scene.server.urls()[home - 1]])
        else:
            # The lease of `elect` has a fixed TTL of 60 s.
            self.program = scene.etcdctl(*{
                "lock": ("lock", "--ttl", TTL, self.name), "elect": ("elect", self.name, "value"),
                "listen": ("elect", "--listen", self.name)}[mode])
        if self.observes:
            self.note("observes", "watch")
        else:
            self.join(scene.await_key(queue, lambda key: key not in before))
        scene.in_thread(self.read)

    def read(self):
        for line in iter(self.program.lines.get, None):
            if line.startswith(self.name + "/") and self.observes:
                self.see(line)
            # `etcdctl elect` prints the key of any leader, if its own lease has ended.
            elif line == f"{self.name}/{self.key}" and "holds" not in self.words:
                self.note("holds")
        complaint = self.program.complaints().strip().rpartition("\n")[2]
        if self.observes:
            self.note("ends", complaint)
        elif "leaves" not in self.words:
            self.note("lost" if "session expired" in complaint or "lock lost" in complaint else "fails", complaint)
        elif self.kind == "etcdctl-elect":
            # If its Resign has failed, the key would stay for longer than the driver waits.
            self.scene.ask("LeaseRevoke", ID=int(self.key, 16))

    def spread(self):
        if self.home:
            self.program.tell(",".join(self.scene.server.urls()))

    def leave(self):
        self.note("leaves")
        self.program.process.send_signal(signal.SIGINT)


CONTENDERS = {"Lock": Caller, "Campaign": Caller, "go-mutex": Command, "go-campaign": Command,
              "etcdctl-lock": Command, "etcdctl-elect": Command}
OBSERVERS = {"Observe": Listener, "go-observe": Command, "etcdctl-listen": Command}
