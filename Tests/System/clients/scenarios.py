#!/usr/bin/env python3
"""Runs one list of scenarios against client libraries, with real nodes.

    scenarios.py --bin .build/debug --runner NAME=COMMAND [--runner …] [--main | SCENARIO …]

All libraries go through each fault together. Every scenario leaves the cluster healthy for the next one. The
interpreter needs the package `latchd`, for its stubs. A scripted node speaks Connect to the runner `java`.
"""
import argparse
import json
import math
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack

from endings import (
    endings,
    endings_close,
    endings_drain,
    endings_long_step,
    endings_outage,
)
from guarded import (
    guard_forgets_an_expired_lease,
    guard_hears,
    guard_is_deaf,
    guard_keeps_a_living_lease,
    guarded_crash,
)
from harness import (
    IS_LONG,
    PATIENCE,
    RELEASED_BACKUP,
    calm_nodes,
    expect,
    free_ports,
    get,
    until,
)
from harness.scripted_http import Node
from harness.team import LONG, Team
from modes import (
    asked_holder,
    drained_hand_over,
    forced_drains,
    groups,
    modes_at_old_nodes,
    preferred_leader,
    readers,
    refused_preemption,
)
from refusals import full_latch, mixture_is_over, refusals
from renewals import (
    forgotten_after_an_outage,
    forgotten_connections,
    hung_disk_behind_a_balancer,
    idle_stream_ends,
    jeopardy_in_a_full_proxy,
    late_answer,
    late_answer_for_a_session,
    races_leave_no_connection,
    slow_members,
    slow_node,
    slow_writes,
    two_silent_of_five,
    unlucky_balancer,
    unlucky_new_client,
)

# The TTL of a grant that must run out.
SHORT = 2


class Stage:
    """The nodes, and the teams of one scenario."""

    def __init__(self, name, nodes, commands, is_timed):
        self.name, self.nodes, self.commands, self.teams, self.is_timed = name, nodes, commands, [], is_timed
        # It ends after the teams.
        self.stack = ExitStack()

    def team(self, endpoints=None, is_known=True, prefix=()):
        commands = {name: [*prefix, *command] for name, command in self.commands.items()}
        self.teams.append(Team(
            commands, self.name, endpoints or self.nodes.endpoints, self.nodes.tls if is_known else None))
        return self.teams[-1]

    def scripted_node(self):
        node = Node()
        self.stack.callback(node.close)
        return node

    def queue_is(self, latches, *names):
        for latch in latches:
            until(f"the queue {names} of {latch}", PATIENCE,
                  lambda latch=latch: self.nodes.participants(latch) == list(names))

    def is_in_time(self, late):
        """The histories prove when a library sets its timer. Only a quiet machine shows that the timer fires then."""
        expect(f"the loss is signalled by the deadline: {late}", not self.is_timed or max(late.values()) <= 0.25)

    def leader(self):
        return until("a leader", PATIENCE, self.nodes.leader)


def basics(stage):
    """Take, try, wait at most, give up, publish, get and observe."""
    team = stage.team()
    team.send("get none @")
    team.expect("none", "state", "-", "0", "-")
    team.send("observe eye @")
    team.take("a")
    tokens = team.held("a")
    team.publish("a", "café:80")
    team.sees("eye", "a", tokens, "café:80")
    team.send("get now @")
    team.sees("now", "a", tokens, "café:80")
    team.take("try", wait=0)
    team.fails("try", "busy")
    began = time.monotonic()
    team.take("short", wait=0.3)
    team.fails("short", "busy")
    expect("the wait took its time", time.monotonic() - began >= 0.29)
    team.take("quitter", options="again")
    stage.queue_is(team, "a", "quitter")
    team.release("quitter")
    team.take("b")
    stage.queue_is(team, "a", "b")
    team.quiet("b")
    team.release("a")
    team.check("a", "invalid")
    team.sees("eye", "b", team.held("b", above=tokens))
    team.take("long", latch="x" * 1025)
    team.fails("long", "invalid", "024")
    team.finish()
    stage.queue_is(team)


def slots_and_interval(stage):
    """Two hold at once, and a third waits for a free slot. A job that ran a moment ago is skipped."""
    team = stage.team()
    for tag, slot in (("a", "0"), ("b", "1")):
        team.take(tag, slots=2)
        expect(f"{tag} has slot {slot}", all(words[1] == slot for words in team.expect(tag, "held").values()))
    team.publish("b", "second")
    team.take("try", slots=2, wait=0)
    team.fails("try", "busy")
    team.take("other", slots=3)
    team.fails("other", "refused", "slots")
    team.take("c", slots=2)
    team.release("b")
    expect("c has the slot of b", all(words[1] == "1" for words in team.expect("c", "held").values()))
    team.check("a", "valid")
    team.take("first", latch="@-job", interval=3600)
    team.held("first")
    team.release("first")
    team.take("again", latch="@-job", interval=3600)
    team.fails("again", "skipped")


def survives(stage, node, fault, remedy):
    """A client that was given only `node` keeps its grant, its place and its observer without that node."""
    team = stage.team(stage.nodes.addresses[node])
    team.take("a")
    tokens = team.held("a")
    team.take("b")
    team.send("observe eye @")
    team.sees("eye", "a", tokens)
    stage.queue_is(team, "a", "b")
    fault(node)
    team.renewed("a", LONG)
    team.quiet("b")
    team.release("a")
    tokens = team.held("b", above=tokens)
    remedy(node)
    team.sees("eye", "b", tokens)
    stage.nodes.wait()


def killed_leader(stage):
    survives(stage, stage.leader(), stage.nodes.kill, stage.nodes.start)


def frozen_node(stage):
    survives(stage, stage.leader() % 3 + 1, stage.nodes.freeze, stage.nodes.thaw)


def no_quorum(stage):
    """The loss comes at the deadline, without the network. An election goes on afterwards."""
    team, nodes = stage.team(), stage.nodes
    team.send(f"elect a @ {SHORT * 1000}")
    tokens = team.held("a")
    for node in nodes.ids[1:]:
        nodes.freeze(node)
    stage.is_in_time(team.last_loss("a"))
    for node in nodes.ids[1:]:
        nodes.thaw(node)
    team.held("a", above=tokens)
    nodes.wait()


def outage(stage):
    """A try does not take an outage for a busy latch, and leaves nothing behind."""
    team, nodes = stage.team(), stage.nodes
    team.take("first", ttl=60)
    team.held("first")
    team.release("first")
    for node in nodes.ids[1:]:
        nodes.kill(node)
    team.take("try", ttl=60, wait=0)
    team.fails("try", "unavailable")
    for node in nodes.ids[1:]:
        nodes.start(node)
    nodes.wait()
    team.take("later", ttl=60)
    team.held("later")


def paused_client(stage):
    """A holder that was stopped beyond its TTL knows at once that it holds nothing."""
    old, new = stage.team(), stage.team()
    old.take("old", ttl=SHORT)
    tokens = old.held("old")
    old.signal(signal.SIGSTOP)
    new.take("new")
    new.held("new", above=tokens)
    old.send("check old")
    old.signal(signal.SIGCONT)
    old.expect("old", "invalid", is_answer=True)
    old.lost("old", "deadline|ended")
    old.take("next", latch="@-next", ttl=SHORT)
    old.held("next")


def eviction(stage):
    """The holder learns of it long before its next renewal, keeps its other latch, and stays out for a while."""
    team = stage.team()
    team.send("elect a @ 600000")
    team.take("other", latch="@-other", ttl=600)
    tokens = team.held("a")
    team.held("other")
    evicted = {}
    for latch in team:
        evicted[latch] = time.monotonic()
        stage.nodes.latchctl("evict", latch, "a", "--force", "--yes")
    team.expect("a", "lost", "evicted")
    for latch, runner in team.runners.items():
        words = runner.next("a")
        expect(f"{runner.name} holds again: {words}", words[0] == "held" and int(words[1]) > tokens[latch])
        expect(f"{runner.name} stayed out for 2.5 s", runner.heard_at["a"] - evicted[latch] >= 2.5)
    team.check("other", "valid")


def hand_over(stage):
    """An operator passes the latch on. The former holder gets it again after the new one. A deletion ends that."""
    team = stage.team()
    team.send("elect a @ 60000")
    tokens = team.held("a")
    team.take("b")
    stage.queue_is(team, "a", "b")
    for latch in team:
        stage.nodes.latchctl("handover", latch, "b", "--yes")
    team.lost("a", "handed-over")
    tokens = team.held("b", above=tokens)
    team.release("b")
    tokens = team.held("a", above=tokens)
    for latch in team:
        stage.nodes.latchctl("delete", latch, "--force", "--yes")
    team.expect("a", "lost", "deleted")
    team.held("a", above=tokens)


def withdrawn_right(stage):
    """The grant ends at its deadline and names the cause. A refusal is final and has the server's message."""
    team = stage.team()
    team.take("a", ttl=9)
    team.held("a")
    stage.nodes.latchctl("access", "drop", "app")
    stage.is_in_time(team.lost("a", "denied"))
    team.take("b")
    team.fails("b", "denied", "latchctl access allow")
    stranger = stage.team(is_known=False)
    stranger.take("c")
    stranger.fails("c", "denied|refused", "certificate")
    stage.nodes.allow()
    team.take("d")
    team.held("d")


def blind_site(stage):
    """`latchctl hold --http` says once that it may no longer observe its latch, and again when it may."""
    nodes, address = stage.nodes, f"127.0.0.1:{free_ports(1)[0]}"

    def answer():
        return json.loads(get(f"http://{address}/")[1] or "{}")

    with tempfile.TemporaryFile("a+") as log, subprocess.Popen(
            [f"{nodes.programs}/latchctl", "hold", stage.name, "--ttl", "10m", "--http", address,
             "--endpoints", nodes.endpoints, "--tls", nodes.tls], stdout=subprocess.DEVNULL, stderr=log) as holder:
        try:
            until("the latch in the answer", PATIENCE, lambda: "latch" in answer())
            nodes.latchctl("access", "drop", "app")
            blind = until("the error in the answer", PATIENCE, lambda: "latch_error" in (now := answer()) and now)
            expect(f"the answer has the remedy: {blind}", "access allow" in blind["latch_error"] and "latch" not in blind)
            # The holder asks again every second.
            until("a repetition", PATIENCE, lambda: answer().get("remaining_ms", math.inf) < blind["remaining_ms"] - 1500)
            nodes.allow()
            until("the latch again", PATIENCE, lambda: answer().keys() & {"latch", "latch_error"} == {"latch"})
            until("the report of that", PATIENCE, lambda: b"latch again" in os.pread(log.fileno(), 1 << 16, 0))
        finally:
            # After SIGTERM it would wait for the ten minutes that it has promised.
            holder.kill()
        holder.wait(PATIENCE)
        log.seek(0)
        text = log.read()
    expect(f"it tells the remedy and the end once:\n{text}", text.count("access allow") == text.count("latch again") == 1)


def returned_right(stage):
    """A right that returns before the deadline costs no latch.

    But `Renew` says that such a grant is gone. So a library that polls loses it, and takes the latch again.
    """
    everybody = stage.team()
    team, pollers = everybody.by_protocol()
    everybody.take("a", ttl=9)
    tokens = everybody.held("a")
    stage.nodes.latchctl("access", "drop", "app")
    # Only a renewal without the right starts the withdrawal.
    until("a renewal without the right", PATIENCE, lambda: all(
        int(words[0]) < 5500 for words in team.check("a", "valid").values()))
    pollers.lost("a", "denied")
    stage.nodes.allow()
    team.renewed("a", 9)
    pollers.take("b", ttl=9)
    pollers.held("b", above={latch: tokens[latch] for latch in pollers})


def rotated_certificate(stage):
    """The client needs its new files, because the nodes trust only the new authority in the end."""
    team, nodes = stage.team(), stage.nodes
    team.take("a")
    team.held("a")
    nodes.run("latchctl", "cert", "rotate")
    nodes.restart()
    nodes.run("latchctl", "cert", "rotate", "--finish", "--force")
    nodes.restart()
    team.renewed("a", LONG)
    team.publish("a", "still")


def restore(stage):
    """The grant ends, and the same client goes on in the restored cluster, with larger tokens."""
    team, nodes = stage.team(), stage.nodes
    team.send("elect a @ 6000")
    tokens = team.held("a")
    nodes.latchctl("backup", "restore.latch")
    nodes.restore("restore.latch")
    team.expect("a", "lost", "ended|deadline")
    team.held("a", above=tokens)


def two_clusters(stage):
    """Endpoints of two clusters get no latch, although both have the same name."""
    with calm_nodes(stage.nodes.programs, is_secure=False) as one, calm_nodes(one.programs, is_secure=False) as other:
        team = stage.team(f"{one.addresses[1]},{other.addresses[2]}", is_known=False)
        team.take("a")
        team.fails("a", "mixed", other.addresses[2])
        team.finish()


def level_1(stage):
    """A cluster without leases serves by sessions, and refuses what they cannot do until the upgrade is finished.

    A library that polls has no sessions. It names the remedy, and works after the upgrade.
    """
    nodes = stage.nodes
    nodes.restore(RELEASED_BACKUP)
    nodes.allow()
    everybody = stage.team()
    team, pollers = everybody.by_protocol()
    pollers.take("a")
    pollers.fails("a", "refused", "upgrade")
    team.take("a")
    tokens = team.held("a")
    team.publish("a", "old")
    team.take("try", wait=0)
    team.fails("try", "busy")
    team.take("b")
    stage.queue_is(team, "a", "b")
    for tag, options in (("slots", {"slots": 2}), ("interval", {"interval": 60}), ("reader", {"options": "shared"}),
                         ("group", {"options": "also=@-other"}), ("preferred", {"options": "priority=1"})):
        team.take(tag, latch="@-new", **options)
        team.fails(tag, "refused")
    leader = stage.leader()
    nodes.kill(leader)
    team.renewed("a", LONG)
    nodes.start(leader)
    nodes.wait()
    for latch in team:
        nodes.latchctl("evict", latch, "a", "--force", "--yes")
    team.lost("a", "evicted")
    team.held("b", above=tokens)
    nodes.latchctl("upgrade", "--finish")
    # A library may remember for 5 s that there are no leases.
    for _ in range(2):
        team.renewed("b", LONG)
    everybody.take("now", latch="@-new", slots=2)
    everybody.held("now")


MAIN = (basics, slots_and_interval, refusals, late_answer, unlucky_balancer, killed_leader, no_quorum, paused_client,
        eviction, withdrawn_right, blind_site, preferred_leader, modes_at_old_nodes, endings, guarded_crash, guard_hears,
        guard_is_deaf)
OTHERS = (late_answer_for_a_session, frozen_node, full_latch, outage, hand_over, returned_right, rotated_certificate,
          restore, two_clusters, level_1, forgotten_after_an_outage, readers, groups, drained_hand_over, forced_drains,
          slow_node, slow_members, forgotten_connections, unlucky_new_client, races_leave_no_connection, two_silent_of_five,
          asked_holder, refused_preemption, endings_long_step, endings_close, endings_drain, endings_outage, mixture_is_over,
          jeopardy_in_a_full_proxy, idle_stream_ends, slow_writes, hung_disk_behind_a_balancer, guard_keeps_a_living_lease,
          guard_forgets_an_expired_lease)
# In the short form these get a single node without TLS, which halves the cost of their workers.
PLAIN = (slots_and_interval, paused_client, eviction, preferred_leader)
SCENARIOS = {scenario.__name__.replace("_", "-"): scenario for scenario in MAIN + OTHERS}


def play(name, nodes, commands, is_timed):
    """Returns the failure, or None."""
    stage = Stage(name, nodes, commands, is_timed)
    try:
        SCENARIOS[name](stage)
        for team in stage.teams:
            team.finish()
    except SystemExit as failure:
        if not isinstance(failure.code, str):
            raise
        return failure.code
    finally:
        for team in stage.teams:
            team.kill()
        stage.stack.close()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", required=True, help="the folder with latchd and latchctl")
    parser.add_argument("--runner", action="append", required=True, metavar="NAME=COMMAND")
    parser.add_argument("--main", action="store_true", help="only the scenarios of make test, and no check that needs a quiet machine")
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help=", ".join(SCENARIOS))
    options = parser.parse_intermixed_args()
    if unknown := set(options.scenarios) - set(SCENARIOS):
        parser.error(f"no such scenario: {', '.join(sorted(unknown))}")
    commands = {name: shlex.split(command) for name, _, command in (one.partition("=") for one in options.runner)}
    names = options.scenarios or [name for name, one in SCENARIOS.items() if one in MAIN or not options.main]
    failed, clusters = 0, {}
    with ExitStack() as stack:
        for name in names:
            began = time.monotonic()
            is_plain = options.main and not IS_LONG and SCENARIOS[name] in PLAIN
            if is_plain not in clusters:
                clusters[is_plain] = stack.enter_context(calm_nodes(options.bin, not is_plain, 1 if is_plain else 3))
            failure = play(name, clusters[is_plain], commands, is_timed=not options.main)
            print("✘" if failure else "✔", name, f"({time.monotonic() - began:.1f} s)", failure or "", flush=True)
            if failure:
                # The fault may still be there.
                stack.close()
                failed, clusters = failed + 1, {}
    print(f"{', '.join(commands)}: {len(names) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    # So that the nodes end too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    sys.exit(main())
