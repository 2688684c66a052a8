"""Expectations, pauses and hand-overs."""
import json

from harness import PATIENCE, calm_nodes, expect, until

from .table import Way, row


def job(stage, name):
    return stage.call("Cluster/ListJobs", namespace="default", prefix=name)["jobs"][0]


@row("latchctl check", "the service works", Way.LOOP)
def test_crash_loop(stage):
    stage.type("latchctl expect looping --held --grace 3s")

    def is_red_while_held():
        key = stage.join("looping")
        violations = job(stage, "looping").get("violations")
        stage.call("LatchService/Release", **key, exitStatus=1)
        return violations

    until("a violation", PATIENCE, is_red_while_held)
    lease = stage.join("looping")["leaseId"]
    stage.type("latchctl check looping", 2, "failed start")
    until("a proven holder", PATIENCE,
          lambda: stage.call("LatchService/Renew", leaseId=lease) and "violations" not in job(stage, "looping"))
    stage.type("latchctl check looping", 0, "ok")


@row("latchctl check", "the last runs have not failed", Way.LAST)
def test_failures_in_a_row(stage):
    stage.type("latchctl expect nightly --max-failures 2", says="at most 2 failures in a row")
    for status, verdict in (1, 0), (1, 0), (1, 2), (0, 0), (1, 0):
        stage.term("nightly", status)
        stage.type("latchctl check nightly", verdict)
    stage.type("latchctl expect nightly --max-failures 0; latchctl check nightly", 2, "failed: 1 failure")


@row("latchctl check", "the last run has not failed", Way.CUT)
def test_deleted_run(stage):
    stage.join("erased")
    stage.type("latchctl expect erased --max-failures 0 && latchctl check erased")
    stage.type("latchctl delete erased --force --yes && latchctl check erased", 2, "failed")


@row("latchctl check", "the writer has done its job", Way.OTHER)
def test_readers_beside_a_writer(stage):
    stage.type("latchctl expect catalog --max-failures 0")
    for status, is_reader, verdict in (1, True, 2), (0, True, 0), (1, False, 2), (0, True, 2), (0, False, 0):
        stage.term("catalog", status, shared=is_reader)
        stage.type("latchctl check catalog", verdict)
    stage.type("latchctl expect catalog --success-every 1s --quiet", says="readers and writers")
    stage.term("catalog", 1)
    until("a late writer", PATIENCE, lambda: stage.term("catalog", shared=True) or job(stage, "catalog").get("violations"))
    stage.type("latchctl check catalog", 2, "no success of a writer")


@row("latchctl expect, latchctl check", "the job is watched", Way.NAME)
def test_expectation_of_a_typo(stage):
    stage.term("invoicing")
    stage.type("latchctl expect invoicng --max-held 1h --quiet", says="Did you mean invoicing?")
    stage.type("latchctl check invoicng", says="unknown")
    stage.type("latchctl check invoicing", 4, "MISSING")
    stage.type("latchctl check --namespace defualt", 4, "Nothing is known")
    expect("a known name gets no warning", not stage.type("latchctl expect invoicing --max-held 1h --quiet"))
    stage.type("latchctl check invoicing", says="ok")


@row("latchctl check", "no job is violated", Way.PART)
def test_check_without_the_right(stage):
    nodes = stage.use(calm_nodes(stage.programs, count=1))
    stage.type("latchctl check")
    stage.type("latchctl expect hidden --namespace prod --success-every 1ms")
    stage.type(f"latchctl check --tls {nodes.tls}", 4, 'Only the latches that "app" may observe')
    stage.type(f"latchctl expect own --success-every 1h && latchctl check --tls {nodes.tls}", 0, "Only the latches")
    expect("a whole namespace is no part", "Only" not in stage.type(f"latchctl check --tls {nodes.tls} --namespace default"))


@row("latchctl pause", "the service has stopped", Way.NAME)
def test_drain_of_a_typo(stage):
    key = stage.join("scheduler", namespace="prod")
    drain = "latchctl pause --reason migration --drain 1s "
    stage.type(drain + "scheduler", 4, "Did you mean scheduler --namespace prod?")
    stage.type(drain + "shceduler --namespace prod", 4, "Did you mean scheduler?")
    expect("nothing is paused", "jobs" not in stage.call("Cluster/ListJobs", prefix="shceduler"))
    stage.type("latchctl pause scheduler --reason migration --quiet", 0, "Did you mean")
    stage.type(drain + "scheduler", 4)
    stage.type(f"latchctl expect scheduler --max-held 1h && {drain} scheduler", 4)
    stage.type(f"latchctl expect quarterly-audit --max-held 1h && {drain} quarterly-audit")
    stage.type(drain + "first-deployment && latchctl run --if-free first-deployment -- true", 123, "no such latch exists yet")
    stage.call("LatchService/Release", **key)
    stage.type(drain + "scheduler --namespace prod")


@row("latchctl pause", "the service has stopped", Way.PART)
def test_idle_namesake(stage):
    stage.term("mailer")
    stage.join("mailer", namespace="prod")
    stage.type("latchctl pause mailer --reason migration --drain 1s --quiet", says='is held in the namespace "prod"')


@row("latchctl pause", "no former holder acts", Way.CUT)
def test_forgotten_forced_holder(stage):
    for name in "busy", "deleted", "reborn":
        stage.join(f"forced-{name}")
    stage.type("latchctl evict forced-busy worker --force && latchctl delete forced-deleted --force --yes")
    stage.type("latchctl delete forced-reborn --force --yes")
    for name in ["busy"] * 70 + ["reborn", "never"]:
        stage.term(f"forced-{name}")
    for name, status in ("busy", 2), ("deleted", 2), ("reborn", 2), ("never", 0):
        stage.type(f"latchctl pause forced-{name} --reason migration --drain 1s", status)


@row("latchctl pause", "nothing runs until my pause ends", Way.OTHER)
def test_pauses_of_two_people(stage):
    stage.term("billing")
    alice, deploy = (f"SUDO_USER={who} latchctl pause billing --quiet --reason {who}-works" for who in ("alice", "deploy"))
    stage.type(f"{alice} --for 1h")
    stage.type(f"{deploy} --for 1ms", says="a longer pause stays")
    stage.type(f"{deploy} --for 2h && {deploy} --for 1ms", says="alice-works")
    expect("her pause stands", job(stage, "billing")["pause"]["reason"] == "alice-works")
    stage.type(f"{alice} --for 1ms")
    until("the end", PATIENCE, lambda: "jobs" not in stage.call("Cluster/ListJobs", prefix="billing"))
    trace = json.loads(stage.type("latchctl history billing --json"))["pauses"]
    expect(f"the history has all: {trace}", [one["kind"] for one in trace] == ["paused"] * 5 + ["expired"])
    stage.type("latchctl history billing", says="paused by deploy@")
    stage.type(f"{alice} && {deploy} && latchctl resume billing --quiet", says="WARNING: alice@")


@row("latchctl resume", "the job runs again", Way.NAME)
def test_resume_of_a_typo(stage):
    stage.type("for name in payroll-1 payroll-2; do latchctl pause $name --reason repair; done")
    stage.type("latchctl resume payrol-1", 4, "Did you mean payroll-1?")
    stage.type("latchctl resume payroll-1 && latchctl resume payroll-1", says="was not paused")


@row("latchctl handover", "the successor works", Way.SILENT)
def test_dead_namesake(stage):
    stage.join("deployed", "old")
    _, living, _ = (stage.join("deployed", "new") for _ in range(3))
    sessions = [one["session_id"] for one in json.loads(stage.type("latchctl queue deployed --json"))["participants"]]
    stage.call("LatchService/Renew", leaseId=living["leaseId"])
    stage.type("latchctl handover deployed new")
    term = stage.call("LatchService/History", latch={"namespace": "default", "name": "deployed"})["terms"][-1]
    expect(f"the one that has renewed holds: {term}", term["sessionId"] == sessions[2])
