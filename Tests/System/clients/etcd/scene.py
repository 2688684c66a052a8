"""The driver of a scenario. It fills queues, lets their holders leave, and writes down what it finds."""
import itertools
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

import grpc
from harness import NODES, Failure

from .actors import CONTENDERS, OBSERVERS, Caller, short
from .judge import TTL, Record, Story
from .trial import Trial, until
from .wire import HAS_LEADER, under

# The driver counts its reads, so it is more patient on a slow machine. Together they outlast two TTLs.
PAUSE, READS = 0.5, 5 * TTL


class Scene(Trial):
    """Its queues are:

    - `during` and `after`, with clients of all kinds. The first must move during the fault, the second afterwards.
    - `vacant`, an election that has only observers until the end.
    - `stalled`, whose holder stops renewing. So every scenario outlasts a TTL.
    - `quitter`, with a waiter that does not repeat a failed call.
    """

    def __init__(self, server, name, random):
        super().__init__(server, name)
        self.random, self.began, self.numbers = random, time.monotonic(), itertools.count(1)
        self.records, self.actors, self.crashes = [], [], []
        # The callers of the services renew and repeat only while the gate is set.
        self.ended, self.gate = threading.Event(), threading.Event()
        self.gate.set()
        self.clients = {
            (node, metadata): self.client(node, metadata=metadata) for node in NODES for metadata in ((), HAS_LEADER)}

    def __exit__(self, *details):
        self.ended.set()
        return super().__exit__(*details)

    def path(self, queue):
        return f"{self.name}-{queue}"

    def note(self, who, word, *rest, at=None):
        if not self.ended.is_set():
            self.records.append(Record((at or time.monotonic()) - self.began, who, word, tuple(map(str, rest))))

    def story(self):
        return Story(self.records.copy())

    def in_thread(self, work):
        def run():
            try:
                work()
            except Exception:  # noqa: BLE001
                if not self.ended.is_set():
                    self.crashes.append(traceback.format_exc())

        threading.Thread(target=run, daemon=True).start()

    def ask(self, method, **fields):
        """Repeats a call on the nodes that are not the victim. Returns None if its lease is unknown."""
        for attempt in range(600):
            try:
                return getattr(self.clients[self.others[attempt % 2], ()], method)(timeout=3 + attempt, **fields)
            except grpc.RpcError as error:
                if error.code().name == "NOT_FOUND":
                    return None
                failure = Failure(f"no node answers {method}: {error.details()}")
            if self.ended.wait(0.2):
                break
        raise failure

    def read(self, queue):
        keys = under(self.path(queue).encode() + b"/")
        return self.ask("Range", **keys, sort_target="CREATE", sort_order="ASCEND").kvs

    def await_key(self, queue, is_wanted):
        return until(f"a new key in {queue}", lambda: [kv.key for kv in self.read(queue) if is_wanted(kv.key)])[0]

    def add(self, queue, kind, home, **options):
        """Returns when the client has its place."""
        actor = CONTENDERS[kind](self, queue, kind, home, **options)
        self.await_key(queue, lambda key: short(key) == actor.key)
        return actor

    def fill(self, role):
        """Chooses the victim, which is the Raft `leader` or a `follower`, and lets the clients wait there."""
        self.victim = getattr(self.server, role)()
        self.others = [node for node in NODES if node != self.victim]
        self.note("-", "victim", self.victim, role)
        for queue in ("vacant", "during", "after"):
            for kind, make in OBSERVERS.items():
                make(self, queue, kind, self.victim)
        for queue in ("during", "after"):
            # The first one holds, so two of each service make sure that one waits.
            for kind in self.random.sample([*CONTENDERS, "Lock", "Campaign"], len(CONTENDERS) + 2):
                self.add(queue, kind, self.victim)
        self.staller = self.add("stalled", "Lock", self.others[0])
        self.add("stalled", "Campaign", self.others[1])
        self.add("quitter", "Lock", self.others[0])
        self.add("quitter", "Lock", self.victim, quits=True)
        self.add("quitter", "Campaign", self.others[1])
        # An observer that has shown a leader is connected. Those of `vacant` show one that leaves again.
        self.settle("vacant")
        self.release("vacant")
        for queue in ("during", "after", "stalled", "quitter"):
            self.attend(queue, lambda actors, _: self.is_shown(actors))
        if self.story().all("fails") or self.story().all("lost"):
            raise Failure("a client has ended before the fault")
        for actor in self.actors:
            actor.spread()

    def add_latecomers(self):
        """Their calls meet the fault before they have a key."""
        for queue in ("during", "after"):
            Caller(self, queue, "Lock", self.victim)

    def release(self, queue):
        for actor in self.actors:
            if actor.queue == queue and actor.holds():
                actor.leave()

    def is_shown(self, actors):
        """Whether exactly one client holds, and all running observers show it."""
        keys = [one.key for one in actors if one.holds()]
        observers = [one for one in actors if "observes" in one.words and not one.is_over()]
        return len(keys) == 1 and all([one.seen] == keys for one in observers)

    def attend(self, queue, step):
        """Reads a queue until `step` is content with the clients and the keys. Returns False if that is overdue."""
        heads, last, reads = set(), None, 0
        while reads < READS:
            actors = [one for one in self.actors if one.queue == queue]
            holders, began = [one for one in actors if one.holds()], time.monotonic()
            keys = {short(kv.key): kv.create_revision for kv in self.read(queue)}
            if last != (last := (keys, holders)):
                self.note(queue, "found", *(f"{key}={revision}" for key, revision in keys.items()), at=began)
            # A holder counts only after a read that began later, which shows its fencing number.
            if holders == [one for one in actors if one.holds()] and step(actors, keys):
                return True
            head = next(iter(keys), None)
            reads = reads + 1 if head in heads else 0
            heads.add(head)
            if self.ended.wait(PAUSE):
                return False
        self.note(queue, "overdue")
        return False

    def settle_one(self, queue):
        def drain(actors, keys):
            for holder in [one for one in actors if one.holds() and one.key in keys]:
                holder.leave()
            waiters = [one for one in actors if isinstance(one, Caller) and "holds" not in one.words]
            return not keys and all(one.is_over() for one in waiters)

        if self.attend(queue, drain):
            last = Caller(self, queue, "Campaign", self.others[0])
            self.attend(queue, lambda actors, _: last.is_over() or (last.holds() and self.is_shown(actors)))

    def settle(self, *queues):
        """Gives all clients of these queues their turn. Then a last one wins, and the observers must show it."""
        with ThreadPoolExecutor(len(queues)) as pool:
            try:
                list(pool.map(self.settle_one, queues))
            except BaseException:
                self.ended.set()
                raise
