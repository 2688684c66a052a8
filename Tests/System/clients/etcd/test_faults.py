"""Scenarios in which nodes fail under holders, waiters and observers. Each runs on etcd and on latchd.

latchd may break only the rules that a scenario excuses, and etcd must break those too. What else etcd breaks is
printed, and excuses nothing. So etcd's luck in a run decides nothing.

Each scenario gets a new cluster. `etcdctl`, Go's `concurrency` package and callers of the Lock and Election services
stand in the same queues. The seed chooses the victim, the order of the clients, and whether they use TLS. It does not
fix the timing, so a failure prints its whole story.
"""
import multiprocessing
import os
import random
import signal
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import grpc
import pytest
from harness import NODES, Failure
from harness.waiting import interrupt

from .scene import Scene
from .servers import SNAPSHOT_ENTRIES, Server
from .trial import build_go_client, seeds
from .wire import PATIENCE, put, under


@dataclass
class Scenario:
    """The docstring of `run` names the fault."""

    run: Callable
    # The rules that no server can keep under this fault.
    excuses: tuple[str, ...] = ()
    # Of the victim. The seeds take them in turn.
    roles: tuple[str, ...] = ("leader", "follower")
    has_links: bool = False


def at_once(count, work):
    with ThreadPoolExecutor(20) as pool:
        list(pool.map(lambda _: work(), range(count)))


def make_history(s):
    """Other keys change more often than latchd remembers. etcd forgets nothing unless it is told to."""
    lease = s.ask("LeaseGrant", TTL=600).ID
    # Large events fill the history with the least work. A starved debug node would apply a large Txn for longer than
    # the election timeout.
    puts = [put(b"other/%d" % number, lease, bytes(1024)) for number in range(10)]
    first, *_ = [s.ask("Txn", success=puts).header.revision for _ in range(240)]
    if s.server.is_latchd:
        at_once(SNAPSHOT_ENTRIES, lambda: s.ask("Put", key=b"other/0", lease=lease))
        watch = s.clients[s.others[0], ()].watch(**under(b"other/"), start_revision=first)
        assert watch.next().compact_revision, "the history is longer than this scenario expects"


def announce(s, *fault, patience=0):
    """For `patience` seconds the victim must keep its waiting calls."""
    s.staller.stall()
    s.note("-", *fault)
    s.note("-", "away", at=time.monotonic() + patience)


def strike(s, fault):
    announce(s, fault.__name__, s.victim)
    fault(s.victim)
    s.add_latecomers()


def stopped(s):
    """a node is stopped, and then the others are restarted in turn"""
    make_history(s)
    strike(s, s.server.stop)
    s.settle("during")
    s.server.resume(s.victim)
    for node in s.others:
        s.note("-", "stop", node)
        s.server.stop(node)
        s.server.resume(node)


def killed(s):
    """a node is killed"""
    make_history(s)
    strike(s, s.server.kill)
    s.settle("during")
    s.server.resume(s.victim)


def all_killed(s):
    """all nodes are killed"""
    make_history(s)
    announce(s, "kill", *NODES)
    s.server.kill_all()
    s.server.resume(*NODES)


def left_alone(s):
    """the two other nodes are dead for 12 s"""
    # Peers that start slowly are silent, as in a cut.
    announce(s, "kill", *s.others, patience=12 + 8)
    for node in s.others:
        s.server.kill(node)
    time.sleep(12)
    s.server.resume(*s.others)


def frozen(s):
    """a node stands still for longer than a TTL"""
    strike(s, s.server.freeze)
    s.release("during")
    s.settle("stalled")
    s.server.thaw(s.victim)


def cut_off(s):
    """a node is cut off from its peers, but not from its clients"""
    make_history(s)
    strike(s, s.server.links.isolate)
    s.settle("during")
    s.server.links.heal()


def deaf(s):
    """a node hears no peer, but they hear it"""
    strike(s, s.server.links.deafen)
    s.settle("during")
    s.server.links.heal()


def delayed(s):
    """a node hears its peers 4 s late, while it passes on a holder's last renewal"""
    announce(s, "deafen", s.victim, patience=8)
    s.server.links.deafen(s.victim)
    renewal = s.clients[s.victim, ()].begin("LeaseKeepAlive", timeout=PATIENCE, ID=s.staller.lease)
    s.in_thread(s.add_latecomers)
    time.sleep(4)
    # The node cannot answer before it hears again.
    since = time.monotonic()
    s.server.links.heal()
    try:
        s.staller.hear(renewal.result().TTL, since)
    except grpc.RpcError as error:
        s.staller.note("misses", error.details())


def replaced(s):
    """a node loses its disk, and joins again"""
    strike(s, s.server.kill)
    s.settle("during")
    s.server.replace(s.victim)


def wiped(s):
    """all nodes lose their disks, and the cluster is set up anew"""
    s.note("-", "away")
    s.gate.clear()
    s.server.kill_all()
    s.note("-", "wiped")
    s.server.begin_anew()
    # If a cluster counts its leases, these get the ids that the old clients renew.
    at_once(200, lambda: s.ask("LeaseGrant", TTL=600))
    s.gate.set()


SCENARIOS = [
    Scenario(stopped, roles=("follower", "leader")),
    Scenario(killed, excuses=("key_of_failed_call",)),
    Scenario(all_killed, excuses=("key_of_failed_call",)),
    Scenario(left_alone),
    Scenario(frozen),
    Scenario(cut_off, has_links=True, roles=("follower", "leader")),
    Scenario(deaf, has_links=True),
    Scenario(delayed, has_links=True, roles=("follower",)),
    Scenario(replaced, excuses=("key_of_failed_call",), roles=("follower", "leader")),
    Scenario(wiped, excuses=("blind_watch", "fallen_fence")),
]


class NotSetUp(Exception):
    """The machine was too slow to bring a scenario as far as its fault."""


def play(system, programs, one, seed):
    """Returns the violations, and the story with the nodes' logs."""
    chance = random.Random(f"{one.run.__name__} {seed}")
    server = Server(system, programs, secure=chance.random() < 0.5, has_links=one.has_links)
    if server.is_latchd:
        # The times of etcd.
        server.nodes.settings += "raft: {heartbeat: 100ms, election_timeout: 1000ms..2000ms}\n"
    with server, Scene(server, one.run.__name__, chance) as s:
        try:
            try:
                s.fill(one.roles[(seed - 1) % len(one.roles)])
            except Failure as error:
                raise (error if "two_holders" in names(s.story().violations()) else NotSetUp()) from error
            one.run(s)
            s.note("-", "mended")
            s.settle("stalled")
            s.settle("during", "after", "vacant", "quitter")
            server.heal()
            assert not s.crashes, s.crashes[0]
        except Exception as error:
            error.add_note(f"The story:\n{s.story()}\n{server.last_lines()}")
            raise
        story = s.story()
        return story.violations(), f"{story}\n{server.last_lines()}"


def report(violations, story):
    parts = [f"{rule.__name__}: {rule.__doc__}\n" + "\n".join(map(str, records)) for rule, records in violations]
    return "\n\n".join([*parts, f"The story:\n{story}"])


def names(violations):
    return {rule.__name__ for rule, _ in violations}


def run_scenario(programs, system, one, story):
    """Returns the names of the broken rules and a report, or None and an error."""
    # etcd gets several tries, so that an accident of its own fails no run. latchd meets the fault only once.
    for _ in range(3):
        # The pool ends its processes with SIGTERM, and their servers must end too.
        signal.signal(signal.SIGTERM, interrupt)
        try:
            violations, told = play(system, programs, one, story)
        except Exception as error:  # noqa: BLE001
            broken, text = None, traceback.format_exc()
            if system == "latchd" and not isinstance(error, NotSetUp):
                break
        else:
            broken, text = names(violations), report(violations, told)
            if system == "latchd" or broken.issuperset(one.excuses):
                break
        finally:
            # An idle process waits for a lock of the pool, and there a handler may never run.
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
    return broken, text


@pytest.fixture(scope="module")
def runs(request, programs, etcd_programs):
    """Starts all selected scenarios, which mostly wait. In one interpreter their threads would hold each other up."""
    build_go_client()
    tests = [item for item in request.session.items if item.path == request.path]
    width = min(len(tests), 3 * len(os.sched_getaffinity(0)))
    with multiprocessing.get_context("spawn").Pool(width) as pool:
        yield {test: pool.apply_async(run_scenario, [programs], test.callspec.params) for test in tests}


@pytest.mark.full
@pytest.mark.parametrize("system", ["etcd", "latchd"], ids="on_{}".format)
@pytest.mark.parametrize("one", SCENARIOS, ids=lambda one: one.run.__name__)
@pytest.mark.parametrize("story", seeds(1))
def test_queues_outlast(request, runs, system, one, story):
    broken, text = runs[request.node].get()
    text = f"LATCH_SEED={story}: {one.run.__doc__}\n{text}"
    assert broken is not None, text
    print(f"{system} breaks {', '.join(sorted(broken)) or 'no rule'}")
    if system == "latchd":
        assert broken <= set(one.excuses), text
    else:
        assert broken >= set(one.excuses), f"etcd does not need all of the excuses\n{text}"
