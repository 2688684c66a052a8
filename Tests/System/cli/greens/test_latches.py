"""Holders, the views of a latch, the changes of an operator, and calls in JSON."""
import json
import signal

from harness import PATIENCE, calm_nodes, expect, free_ports, get, until

from .table import Way, row

FORCED = "forced out may still act"


def latch(name, namespace="default"):
    return {"namespace": namespace, "name": name}


def state(stage, name):
    return stage.call("Cluster/GetLatch", **latch(name))["latch"]["state"]


def await_text(stage, name, text):
    file = stage.folder / name
    until(f"{text!r} in {name}", PATIENCE, lambda: file.exists() and text in file.read_text())


def hold(stage, name, options="--ttl 1h"):
    process = stage.start(f"exec env --default-signal=HUP latchctl hold {name} {options} > {name} 2>&1")
    await_text(stage, name, "HOLDING")
    return process


def end(process, *signals):
    for number in signals:
        process.send_signal(number)
    return process.wait(PATIENCE)


@row("calls in JSON", "the call has reached my latch", Way.NAME)
def test_json_without_a_namespace(stage):
    lease = stage.join("bare")["leaseId"]
    grant = {"fencingToken": state(stage, "bare")["fencingToken"]}
    bare, empty = {"name": "bare"}, latch("bare", "")
    stage.call("Cluster/GetLatch", 404, **bare)
    for method, fields in {"History": {}, "Evict": {"participant": "worker"}, "Drain": grant | {"drainMs": 1, "to": "next"},
                           "HandOver": grant | {"to": "next"}}.items():
        stage.call(f"LatchService/{method}", 404, latch=bare, **fields)
    stage.call("LatchService/Publish", 400, latch=bare, leaseId=lease, **grant)

    limits = {"expectation": {"maxHeldMs": 10**8}}
    calls = [("Cluster/Pause", {}), ("Cluster/Resume", {}), ("Cluster/Expect", limits), ("Cluster/Expect", {}),
             ("LatchService/PollLatch", {}), ("LatchService/CheckToken", grant),
             ("LatchService/History", {"evenIfMissing": True}), ("LatchService/OpenSession", {})]
    for method, fields in calls:
        for name in bare, latch("bare", None):
            expect(f"{method} says why", "namespace is missing" in stage.call(method, 400, latch=name, **fields)["message"])
    stage.call("LatchService/Delete", 400, latches=[latch("bare-other"), bare])

    # A stray pause or expectation can be ended, but is no evidence for the next one.
    for begin, fields, undo in ("Pause", {}, "Resume"), ("Expect", limits, "Expect"):
        stage.call(f"Cluster/{begin}", latch=empty, **fields)
        stage.call(f"Cluster/{begin}", 400, latch=bare, **fields)
        stage.call(f"Cluster/{undo}", latch=bare)
    # The last call creates the latch, as a client of Atomix does.
    for name in empty, bare:
        for method, fields in calls:
            stage.call(method, latch=name, **fields)
    version = stage.call("LatchService/PollLatch", latch=bare)["version"]
    stage.call("LatchService/Delete", latches=[{"name": "bare-other"}, bare])
    expect("a poll sees the deletion", "state" not in stage.call("LatchService/PollLatch", latch=bare, version=version))


@row("latchctl hold", "the work beside it was done", Way.LAST)
def test_hold_at_a_hang_up(stage):
    for number in signal.SIGTERM, signal.SIGHUP:
        name = f"held-until-{number.name}"
        stage.call("Cluster/Expect", latch=latch(name), expectation={"successEveryMs": 10**8})
        expect("it leaves", end(hold(stage, name), number) == 0)
        job = stage.call("Cluster/ListJobs", prefix=name)["jobs"][0]
        expect(f"only SIGTERM is a success: {job}", ("lastSuccessMs" in job) == (number == signal.SIGTERM))


@row("latchctl hold", "it has held the latch until my signal", Way.SILENT)
def test_frozen_hold(stage):
    process = hold(stage, "frozen-hold", "--ttl 3s")
    process.send_signal(signal.SIGSTOP)
    until("the expiry", PATIENCE, lambda: "holder" not in state(stage, "frozen-hold"))
    expect("it tells of the loss", end(process, signal.SIGTERM, signal.SIGCONT) == 3)


@row("latchctl hold, /leader, latchctl get, latchctl list, latchctl queue, latchctl history, latchctl why, "
     "latchctl watch, CheckToken, /health", "this is the present state", Way.SILENT)
def test_latches_without_a_majority(stage):
    nodes = stage.use(calm_nodes(stage.programs, is_secure=False, count=2))
    site, health = f"127.0.0.1:{free_ports(1)[0]}", f"http://{nodes.addresses[1]}/health"
    holder = hold(stage, "long")
    stage.start("exec latchctl watch long > watch 2>&1")
    await_text(stage, "watch", "held by")
    token = state(stage, "long")["fencingToken"]
    hold(stage, "short", f"--ttl 8s --http {site}")
    expect("both routes are green", get(f"http://{site}/leader", PATIENCE)[0] == get(health, PATIENCE)[0] == 200)
    nodes.kill(2)
    holder.terminate()
    for words in "get long", "list", "queue long", "history long", "why long", "watch long":
        stage.type(f"latchctl {words} --timeout 200ms", 1)
    stage.call("LatchService/CheckToken", 503, latch=latch("long"), fencingToken=token)
    expect("an unconfirmed release is a failure", end(holder) == 1)
    until("a red /health", PATIENCE, lambda: get(health)[0] == 503)
    await_text(stage, "short", "LOST")
    expect("/leader is not green", get(f"http://{site}/leader")[0] != 200)
    await_text(stage, "watch", "continuing with another node")


@row("latchctl hold, latchctl get, latchctl list, latchctl queue, latchctl history, latchctl why, latchctl watch",
     "the file has the answer", Way.LAST)
def test_views_to_a_full_disk(stage):
    stage.term("unwritten")
    for verb in "get", "list --prefix", "queue", "history", "why", "watch", "hold":
        stage.type(f"latchctl {verb} unwritten > /dev/full", 1, "cannot write the output")


@row("latchctl get, latchctl queue, latchctl history, latchctl why, latchctl delete, latchctl watch",
     "nobody holds the latch", Way.NAME)
def test_views_of_a_typo(stage):
    stage.join("misplaced", namespace="prod")
    stage.type("latchctl get misplaced --namespace prod", says="worker")
    for verb in "get", "queue", "history", "why", "delete --yes":
        stage.type(f"latchctl {verb} misplaced", 4)
    stage.start("exec latchctl watch misplaced > watch 2>&1")
    await_text(stage, "watch", "nobody holds it")
    expect("watch says why", 'no latch "misplaced"' in (stage.folder / "watch").read_text())


@row("latchctl list, latchctl delete", "no other latch is left", Way.PART)
def test_lists_without_the_right(stage):
    nodes = stage.use(calm_nodes(stage.programs, count=1))
    app = f"--tls {nodes.tls} --namespace prod"
    stage.type("latchctl access allow app operate 'order-1*' --namespace prod")
    stage.type("for name in order-1 order-2; do latchctl run $name --namespace prod --ttl 1h -- true; done")
    expect("it sees all of these", "Only" not in stage.type(f"latchctl list --prefix order-1 {app}"))
    for words in "delete --yes --quiet", "list":
        stage.type(f"latchctl {words} --prefix order- {app}", says='Only the latches that "app" may observe')
    expect("JSON says it too", "incomplete" in json.loads(stage.type(f"latchctl list --json {app}")))


@row("latchctl delete", "all these latches are gone", Way.OTHER)
def test_delete_beside_a_holder(stage):
    stage.term("swept-idle")
    key = stage.join("swept-busy")
    sweep = "latchctl delete --prefix swept- --yes --quiet"
    stage.type(sweep, says="1 stays")
    stage.call("LatchService/Release", **key)
    expect("a whole deletion is quiet", not stage.type(sweep))


@row("latchctl evict, latchctl handover", "the holder has stopped", Way.SILENT)
def test_quiet_forced_drain(stage):
    for participant in "old", "new":
        stage.join("stubborn", participant, hearsDrain=True)
    for verb in "handover", "evict":
        stage.type(f"latchctl {verb} stubborn new --drain 1ms --quiet", says=FORCED)


@row("latchctl evict, latchctl handover, latchctl why, CheckToken", "no former holder acts", Way.OTHER)
def test_drain_after_a_forced_holder(stage):
    first, _, third = (stage.join("relayed", one, hearsDrain=True) for one in ("first", "second", "third"))

    def drain(words, key):
        process = stage.start(f"latchctl {words} --drain 1h")
        until("the drain", PATIENCE, lambda: state(stage, "relayed").get("drains"))
        stage.call("LatchService/Release", **key)
        return process.communicate(timeout=PATIENCE)[0]

    expect("the first change is clean", "no overlap" in drain("handover relayed second", first))
    grant = {"latch": latch("relayed"), "fencingToken": state(stage, "relayed")["fencingToken"]}
    expect("its token counts", "CURRENT" in stage.call("LatchService/CheckToken", **grant)["verdict"])
    stage.call("LatchService/Evict", participant="second", **grant)
    expect("its token is over", "OUTDATED" in stage.call("LatchService/CheckToken", **grant)["verdict"])
    output = drain("evict relayed third", third)
    expect(f"the second holder is not forgotten: {output}", "no overlap" not in output and FORCED in output)
    stage.type("latchctl why relayed", says=FORCED)


@row("latchctl evict", "the participant is out", Way.NAME)
def test_evict_among_namesakes(stage):
    for participant in "holder", "twin", "twin":
        stage.join("twinned", participant)
    evict = "latchctl evict twinned twin --quiet"
    stage.type(evict, says="2 participants have this name")
    expect("the last one goes quietly", not stage.type(evict))
    stage.type(evict, 4)


@row("latchctl history", "no run has failed", Way.CUT)
def test_history_after_many_terms(stage):
    stage.term("chronicle", 1)
    expect("the history is whole", "older terms" not in stage.type("latchctl history chronicle"))
    for _ in range(65):
        stage.term("chronicle")
    stage.type("latchctl history chronicle", says="older terms are not shown")
