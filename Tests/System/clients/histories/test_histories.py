"""Plays the scripted and the seeded histories with the core of each library."""
import collections
import functools
import json
import os
import pathlib
import subprocess

import pytest
from harness import tools
from harness.team import POLLERS

from .player import Player
from .world import VALID, Violation, World

# The seeds must reach these states, or they prove little.
MARKS = {*VALID, "waiting", "pending", "deadline", "evicted", "deleted", "handed-over", "denied", "unconfirmed",
         "ended", "released", "busy", "unavailable", "limit", "used-up", "preempted", "draining", "draining group",
         "lost group", "healthy renewal", "try before the end", "try after the end"}
FULL_SEEDS = range(1, 3001)


def number_or_word(text):
    try:
        return json.loads(text)
    except ValueError:
        return text


def member_of(text):
    head, *flags = text.split("+")
    state, *grant = head.split(":")
    member = {"state": state, "release": "release" in flags, **dict(zip(("token", "deadline"), map(float, grant)))}
    return member | ({"draining": "draining" in flags} if grant else {})


def read_script(lines, polls):
    """Yields each event with what it expects. The head of scripted.txt has the notation."""
    if lines[0].split()[1] != "lease":
        lines = ["0 lease ttl=3000 sent=0 valid=3000", *lines]
    members, calls, ttl, count = {}, collections.Counter(), 0, 0
    for line in lines:
        shared, _, own = line.partition("|")
        (at, do, *words), expected = shared.partition("->")[0].split(), shared.partition("->")[2].split()
        expected += own.split() if polls else []
        event, losses = {"at": float(at), "do": do}, []
        for key, _, value in (word.rpartition("=") for word in words):
            if key == "loss":
                who, token, cause = map(number_or_word, value.split(":"))
                losses.append({"who": who, "token": token, "cause": cause, "index": event.get("index", token + 1)})
            elif key == "drain":
                drain = dict(zip(("who", "token", "kind"), map(number_or_word, value.split(":"))))
                event.setdefault("drains", []).append(drain)
            else:
                bare = "who" if value.isdigit() else "reason" if do == "fail" else "state"
                event[key or bare] = number_or_word(value)
        ttl, call = event.get("ttl", ttl), event.get("who", "beat")
        if do in ("ask", "hold", "beat"):
            calls[call] = event.setdefault("n", calls[call] + 1)
        if do in ("ask", "hold", "beat", "place", "fail", "renewed"):
            # The calls of all participants get different numbers.
            event["n"] = event.get("n", calls[call]) + 100 * event.get("who", 0)
        if do == "hold":
            for first in ({"do": "join", "size": event.pop("size", 1)}, {"do": "ask", "n": event["n"]}):
                yield {"at": event["at"], "who": event["who"], **first}, {}
            event |= {"do": "place", "state": "holding"}
        if event["do"] == "place":
            event = {"token": 0, "index": event.get("token"), "cause": ""} | event
        if do in ("renewed", "news"):
            if losses and "index" in event:
                losses[-1]["index"] = event["index"]
            index = max([one["index"] for one in losses], default=0)
            event = {"state": "alive", "valid": ttl, "count": count + len(losses), "index": index} | event
            event["losses"], count = losses, event["count"]
        told = dict(word.split("=") for word in expected)
        members |= {int(key): member_of(value) for key, value in told.items() if key.isdigit()}
        yield event, {"members": list(members.values())} | {
            key: number_or_word(value) for key, value in told.items() if not key.isdigit()}


def renewals_of(history):
    """The part of a history that is the same with polls and with streams."""
    return [(event, {key: expected[key] for key in ("lease", "renew") if key in expected})
            for event, expected in history if event["do"] in ("lease", "beat", "renewed")]


def scripted(polls):
    text = pathlib.Path(__file__).with_name("scripted.txt").read_text()
    for part in text.split("\n== ")[1:]:
        title, *lines = filter(None, part.splitlines())
        if not (polls and lines[0].startswith("# Only with streams:")):
            yield title, list(read_script([line for line in lines if not line.startswith("#")], polls))


def differences(event, expected, state, before, polls):
    """Yields what is wrong with the state after an event."""
    at, is_over = event["at"], state.get("lease", expected.get("lease")) == "over"
    if "renew" in expected and not is_over and abs(max(state["renew"], at) - max(expected["renew"], at)) > 1:
        yield f"renew is {state['renew']}, not {expected['renew']}"
    for key in () if polls else ("lease", "known")[:1 if is_over else 2]:
        if key in expected and state[key] != expected[key]:
            yield f"{key} is {state[key]}, not {expected[key]}"
    if len(expected.get("members", state["members"])) != len(state["members"]):
        yield "the number of members is wrong"
    for who, (wanted, member) in enumerate(zip(expected.get("members", ()), state["members"]), 1):
        # Java's clock counts whole milliseconds.
        if any(abs(member.get(key, -1) - (value // 1 if polls else value)) > 0.01 if key == "deadline"
               else member.get(key) != value for key, value in wanted.items()):
            yield f"member {who} is {member}, not {wanted}"
    if event["do"] == "tick":
        old, new = ([(one["state"] in VALID or one["state"], one["release"]) for one in each["members"]]
                    for each in (before, state))
        if old != new and (before["wake"] is None or before["wake"] > at):
            yield f"time has changed a member, but the core wanted its timer only at {before['wake']}"
        if state["wake"] is not None and state["wake"] < at:
            yield f"the timer fired, and the core wants it again in the past, at {state['wake']}"


def judge(history, states, polls):
    """Returns the events up to the first wrong state, as text."""
    before = None
    for step, ((event, expected), state) in enumerate(zip(history, states)):
        if wrong := list(differences(event, expected, state, before, polls)):
            return "\n".join([*(f"    {json.dumps(one)}" for one, _ in history[:step + 1]), *wrong])
        before = state
    return None


def play(command, events):
    if not command:
        return list(map(Player().play, events))
    lines = "".join(json.dumps(event) + "\n" for event in events)
    done = subprocess.run(command, input=lines, stdout=subprocess.PIPE, text=True, timeout=600, check=True)
    states = [json.loads(line) for line in done.stdout.splitlines()]
    assert len(states) == len(events)
    return [state | {"members": state["members"] or []} for state in states]


def check(command, histories, polls):
    states = iter(play(command, [event for history in histories.values() for event, _ in history]))
    stories = {title: judge(history, [next(states) for _ in history], polls) for title, history in histories.items()}
    if failed := sorted(filter(stories.get, stories), key=lambda title: len(stories[title])):
        shortest = "".join(f"\n\n{title}:\n{stories[title]}" for title in failed[:3])
        pytest.fail(f"{len(failed)} of {len(histories)} histories fail: {failed[:20]}{shortest}")


@functools.cache
def seeded(seed):
    """Returns the history, and the marks that it reaches."""
    world = World(seed)
    try:
        return world.run(), world.marks
    except Violation as violation:
        print(*(json.dumps(event) for event, _ in world.history), sep="\n")
        pytest.fail(f"seed {seed}: {violation}")


@pytest.fixture(scope="module", autouse=True)
def forget_histories():
    """So many objects would slow down the garbage collector in later tests."""
    yield
    seeded.cache_clear()


@pytest.fixture(params=["python", "go", "java", "swift"])
def library(request):
    return request.param


@pytest.fixture
def player(library, programs, pytestconfig):
    """Its command line. Python's player runs in this process."""
    if library == "go":
        return [tools.go_worker(*["-race"] * pytestconfig.option.full) + "-player"]
    if library == "java":
        return ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{tools.java_worker()}:/usr/share/java/gson.jar", "latchd.Player"]
    return [f"{programs}/latchbench", "play"] if library == "swift" else None


def test_scripted(library, player):
    polls = library in POLLERS
    check(player, dict(scripted(polls)), polls)


def test_seeded(library, player, pytestconfig):
    seeds = FULL_SEEDS if pytestconfig.option.full else FULL_SEEDS[:100]
    if chosen := os.environ.get("LATCH_SEED"):
        seeds = [int(chosen)]
    polls, histories = library in POLLERS, {f"seed {seed}": seeded(seed)[0] for seed in seeds}
    check(player, {title: renewals_of(one) if polls else one for title, one in histories.items()}, polls)


@pytest.mark.full
def test_the_seeds_reach_every_mark():
    assert not MARKS.difference(*(seeded(seed)[1] for seed in FULL_SEEDS))
