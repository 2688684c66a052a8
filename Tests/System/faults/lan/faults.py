"""Each fault lasts for a `with` block. At its end it proves that it has taken effect."""
import contextlib
import errno
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import PATIENCE, expect, until

# The seconds after which the moving name follows a fault, and for which a restarted node stays away.
NAME_LAG, DOWNTIME = 1, 2
FAULTS = {}


def fault(function):
    FAULTS[function.__name__] = contextlib.contextmanager(function)


def others(stage, victims):
    return [node for node in stage.nodes.ids if node not in victims]


def move_name(stage, victims):
    threading.Timer(NAME_LAG, stage.point_name_at, [others(stage, victims)]).start()


def dial(nodes, node):
    """Returns 0 or the error."""
    with socket.socket() as probe:
        probe.settimeout(0.5)
        return probe.connect_ex((nodes.host[node], nodes.client[node]))


@fault
def killed(stage, nodes, victims):
    for node in victims:
        nodes.kill(node)
    yield
    for node in victims:
        expect(f"node {node} refuses connections", dial(nodes, node) == errno.ECONNREFUSED)


@fault
def frozen(stage, nodes, victims):
    for node in victims:
        nodes.freeze(node)
    yield
    for node in victims:
        expect(f"node {node} is stopped", "\nState:\tT" in Path(f"/proc/{nodes.processes[node].pid}/status").read_text())


@fault
def silent(stage, nodes, victims):
    for node in victims:
        nodes.machines[node].drop()
    yield
    for node in victims:
        expect(f"node {node} loses all packets", nodes.machines[node].packets("lost") and dial(nodes, node) == errno.EAGAIN)


@fault
def cut(stage, nodes, victims):
    for node in victims:
        nodes.machines[node].drop(stage.hosts(others(stage, victims)))
    yield
    for node in victims:
        expect(f"node {node} loses only its peers' packets", nodes.machines[node].packets("lost") and dial(nodes, node) == 0)
        until(f"the end of the readiness of node {node}", PATIENCE, lambda node=node: not nodes.is_ready(node))


@fault
def disk(stage, nodes, victims):
    for node in victims:
        nodes.machines[node].delay_syncs(3600)
    yield
    for node in victims:
        expect(f"node {node} hangs in a sync", nodes.machines[node].delayed_syncs())


@fault
def restart(stage, nodes, victims):
    """Goes round until the block ends. It begins with the victims, and always stops as many nodes at once."""
    before, is_over, order = set(nodes.processes.values()), threading.Event(), [*victims, *others(stage, victims)]

    def roll():
        while not is_over.is_set() or before & set(nodes.processes.values()):
            group = order[:len(victims)]
            order[:] = order[len(victims):] + group
            stage.tell("-", f"the nodes {group} stop")
            move_name(stage, group)
            list(pool.map(nodes.stop, group))
            time.sleep(DOWNTIME)
            nodes.resume(*group)
            stage.point_name_at(nodes.ids)
            stage.tell("-", f"the nodes {group} are ready")

    with ThreadPoolExecutor(1 + len(victims)) as pool:
        rolling = pool.submit(roll)
        try:
            yield
        finally:
            is_over.set()
            rolling.result()
