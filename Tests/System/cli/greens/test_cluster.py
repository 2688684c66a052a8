"""Health, members, upgrades, backups and recovery."""
import re
import time

from harness import PATIENCE, ROOT, Latchd, Relay, calm_nodes, expect, until
from harness.asking import call

from .table import Way, row

DOCTOR = "latchctl doctor --samples 1 --ttl 10m"
SERVING = 1


def backup_time(nodes, node=1):
    """Waits for a page of the metrics that is newer than this call."""
    calls = 'latchd_grpc_calls_total{method="/grpc.health.v1.Health/Check",code="OK"}'
    before = nodes.metric(node, calls) or 0
    until("new metrics", PATIENCE, lambda: grpc_health(nodes, node) and (nodes.metric(node, calls) or 0) > before)
    return nodes.metric(node, "latchd_backup_timestamp_seconds")


def grpc_health(nodes, node):
    return call(nodes.addresses[node], "/grpc.health.v1.Health/Check", b"")[1]


@row("latchctl backup", "a backup is stored", Way.LAST)
def test_backup_that_is_not_stored(stage):
    nodes = stage.use(calm_nodes(stage.programs, is_secure=False, count=1))
    for line, status in ("/dev/full", 1), ("/dev/null", 0), ("- | dd bs=1 count=1 of=first", 141):
        stage.type(f"set -o pipefail; latchctl backup --timeout 1m {line}", status)
        expect(f"`backup {line}` does not count", backup_time(nodes) == 0)
    stage.type("mkfifo unread; exec 3<> unread; latchctl backup - >&3", says="does not count")
    expect("an unread pipe does not count", backup_time(nodes) == 0)
    relay = Relay([nodes.client[1]])
    stage.stack.callback(relay.close)
    stage.type(f"latchctl backup - --endpoints {relay.endpoints} | cat > piped", says="cannot see whether")
    until("the backup in the metric", PATIENCE, lambda: backup_time(nodes))
    stage.call("Cluster/ConfirmBackup", stateTimeMs=str(2**63))
    expect("no backup lies in the future", backup_time(nodes) <= time.time())


@row("latchctl status, latchctl members list, latchctl members remove, latchctl upgrade, latchctl doctor, latchctl backup, "
     "/readyz, grpc.health", "the nodes work, and their state is new", Way.SILENT)
def test_silent_nodes(stage):
    nodes = stage.use(calm_nodes(stage.programs, is_secure=False))
    first = nodes.follower()
    last, second = (node for node in nodes.ids if node != first)
    until("SERVING", PATIENCE, lambda: grpc_health(nodes, last) == SERVING)
    stage.await_status(DOCTOR, 0)
    stage.type("latchctl upgrade --finish", says="Nothing is left to do")
    nodes.kill(first)
    until("the silence", PATIENCE, lambda: "SILENT" in stage.type("latchctl members"))
    stage.type("latchctl status --timeout 1m", 0, f"Node {first}: SILENT")
    stage.type(DOCTOR, 2, f"Node {first}: SILENT")
    stage.type(f"latchctl members remove {second}", 1)
    stage.type("latchctl upgrade --finish", says=f"The release of node {first} is unknown")
    stage.type(f"latchctl members size 5 && {DOCTOR}", 2, "has 3 voters, and wants 5")
    nodes.kill(second)
    until("no readiness", PATIENCE, lambda: nodes.visit(last, "readyz")[0] == 503 and grpc_health(nodes, last) != SERVING)
    stage.await_status("latchctl status | grep 'NO LEADER'", 0)
    cut_off = int(time.time())
    stage.type("latchctl status", 2)
    stage.type("latchctl backup new.latch --timeout 200ms", 1)
    until("the next second", PATIENCE, lambda: int(time.time()) > cut_off)
    stage.type("latchctl backup old.latch --stale", says="STALE")
    expect("a stale backup counts with its age", until("its time", PATIENCE, lambda: backup_time(nodes, last)) <= cut_off)


@row("latchctl members remove, latchctl members size", "the cluster has the wanted members", Way.NAME)
def test_members_that_do_not_exist(stage):
    stage.type("latchctl members remove 9", 1)
    stage.type("latchctl members remove 9 --if-member", says="no member")
    stage.type("latchctl members remove 1 --if-member", 1)
    stage.type("latchctl members size 3 && latchctl members", says="Voters: 1. The cluster wants 3.")
    stage.type(f"{DOCTOR} | grep 'has one voter'")


@row("latchctl members ok-to-stop, latchctl members wait", "the named node may stop, or is back", Way.NAME)
def test_question_about_no_member(stage):
    stage.type("latchctl members wait 1", says="works as voter")
    stage.type("latchctl members wait 9 --wait 1ms", 3)
    stage.type("latchctl members ok-to-stop 9", 3, "Not a member")
    stage.type("latchctl members ok-to-stop 1", 4, "outage")


@row("latchctl members ok-to-stop, latchctl members wait, /readyz", "the next node may stop", Way.SILENT)
def test_two_disks_in_turn(stage):
    nodes = stage.use(calm_nodes(stage.programs))
    ask = f"LATCHCTL_TLS={nodes.folder}/node-1 latchctl members"
    first, second = nodes.follower(), nodes.await_leader()
    stage.type(f"{ask} ok-to-stop {second} --wait 30s", says="Yes")
    stage.type(f"{ask} ok-to-stop {first} {second}", 4)
    nodes.kill(first)
    stage.type(f"{ask} ok-to-stop {second}", 4, f"Node {first}: ")
    stage.type(f"{ask} wait --wait 1ms", 4, f"Node {first}: ")
    stage.type(f"{ask} ok-to-stop {first} --wait 30s")
    nodes.wipe(first)
    nodes.resume(first, flags=["--join"])
    expect("a replacement that is ready votes", "this node votes now" in nodes.output(first))
    nodes.kill(second)
    nodes.wipe(second)
    nodes.start(second, "--join")
    stage.type(f"{ask} wait {second}", says="works as voter")
    nodes.kill(first)
    nodes.kill(second)
    stage.await_status(f"{ask} ok-to-stop {first}", 2)


@row("/livez", "the process answers", Way.SILENT)
def test_frozen_node(stage):
    nodes = stage.use(Latchd(stage.programs, 1))
    until("life", PATIENCE, lambda: nodes.page(1, "livez"))
    nodes.freeze(1)
    expect("a frozen node is not alive", nodes.visit(1, "livez", 0.2)[0] != 200)


@row("latchd, latchd verify, latchd restore, latchd recover", "the node has the whole state", Way.CUT)
def test_cut_backup_and_lost_data(stage):
    nodes = stage.use(Latchd(stage.programs, 1))
    file = f"--config {nodes.file(1)}"
    stage.type("latchctl backup whole && head -c -1 whole > cut && latchd verify whole", says="sound")
    stage.type("latchd verify cut", 65)
    stage.type(f"latchd verify {nodes.data(1)}", 75)
    expect("a clean stop gives 0", nodes.stop(1)[0] == 0)
    stage.type(f"latchd recover --yes {file}", 64, "nothing to recover")
    nodes.wipe(1)
    for line in "latchd verify .", f"latchd {file}", f"latchd recover --yes {file}", f"latchd restore cut {file}":
        stage.type(f"! {line}")
    stage.type(f"latchd restore whole {file} && latchd verify {nodes.data(1)}", says="sound")


@row("LatchdDiskSlow, LatchdCallsSlow, LatchdFailoverGap", "nothing takes too long", Way.CUT)
def test_alert_beyond_the_buckets(stage):
    """A quantile never exceeds the last finite bucket."""
    metrics = until("metrics", PATIENCE, lambda: "latchd_raft_term" in (text := stage.nodes.page(1, "metrics")) and text)
    limits = re.findall(r"(\w+_bucket)[^>]+> ([\d.]+)", (ROOT / "Config/monitoring/alerts.yaml").read_text())
    expect(f"three alerts have quantiles: {limits}", len(limits) == 3)
    for name, limit in limits:
        last = max(map(float, re.findall(name + r'\{.*le="(\d[^"]*)"', metrics)))
        expect(f"{name} ends at {last}, and its alert begins above {limit}", last > float(limit))
