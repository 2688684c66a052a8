"""Certificates, configuration files and rules."""
import json
import signal

from harness import PATIENCE, Latchd, calm_nodes, expect, until

from .table import Way, row
from .test_cluster import DOCTOR


@row("latchctl cert rotate, latchctl status, latchctl doctor", "the old keys are worthless", Way.LAST)
def test_copy_that_misses_nodes(stage):
    nodes = stage.use(calm_nodes(stage.programs))

    def copy(count, *ids):
        for node in ids:
            stage.type(f"cp node-{node}/* {nodes.folder}/node-{node}")
            nodes.processes[node].send_signal(signal.SIGHUP)
        until(f"{count} CAs", PATIENCE, lambda: all(nodes.metric(node, "latchd_trusts_old_ca") == count - 1 for node in ids))

    def named():
        found = json.loads(stage.result("latchctl status --json --tls admin")[1])["nodes"]
        return [node["id"] for node in found if any(one["kind"] == "trust" for one in node["problems"])]

    def digests():
        return len({nodes.metric(node, "latchd_trusted_cas_digest") for node in nodes.ids})

    stage.type(f"cp -r {nodes.folder}/{{ca,admin,node-?}} . && latchctl cert rotate")
    stage.type("latchctl cert rotate --finish --tls admin", 1, "still needed by node 1, node 2, node 3")
    copy(2, 1, 2, 3)
    stage.type("latchctl cert rotate --finish --tls admin", says="Old keys work until then")
    until("the names of all nodes", PATIENCE, lambda: named() == [1, 2, 3] and digests() == 1)
    copy(1, 1, 2)
    until("the name of the last node", PATIENCE, lambda: named() == [3] and digests() == 2)
    stage.type(f"{DOCTOR} --tls admin --timeout 1m", 2, "still trusts the old CA")
    stage.type(f"latchctl cert check {nodes.folder}/node-3", says="still trusts the old CA")
    copy(1, 3)
    stage.await_status(f"{DOCTOR} --tls admin", 0)
    stage.type("latchctl status", 2)
    nodes.kill(3)
    stage.await_status("latchctl status --tls admin | grep 'CAs of node 3 are unknown'", 0)


@row("latchctl init, latchctl cert cluster, latchctl cert check, latchctl config check", "the nodes can start", Way.NAME)
def test_files_of_another_node(stage):
    stage.type("latchctl init shop 127.0.0.1 127.0.0.1 127.0.0.1 && latchctl cert check node-3")
    stage.type("latchctl init shpo 127.0.0.1", 1, "that of shop")
    stage.type(f"latchctl cert cluster {stage.nodes.file(1)}", 1, "that of shop")
    check = "latchctl config check node-?/node?.yaml"
    expect("good files get no warning", "tls:" not in stage.type(check))
    stage.type(f"{check} node-4/node4.yaml", 78)
    stage.type("cp node-2/tls.key node-3 && latchctl cert check node-3", 1, "is not the key")
    stage.type(f"cp node-2/tls.crt node-3 && {check}", says="not for spiffe://shop/node/3")


@row("latchctl doctor, latchctl cert client", "the change is in force", Way.LAST)
def test_refused_changes(stage):
    nodes = stage.use(calm_nodes(stage.programs, count=1))
    client = f"cd {nodes.folder} && latchctl cert client report --hold report"
    stage.type(f"{client} --tls app", 1, "may lack its right")
    stage.type(client, says="In force on 1 of 1")
    stage.type(f"{client} > said 2>&1 && ! grep 'is not new' said")
    stage.type(f"{client} --hold other 2>&1", says="the key in report is not new")
    stage.type(f"echo 'limist: 1' >> {nodes.file(1)}")
    nodes.processes[1].send_signal(signal.SIGHUP)
    stage.await_status("latchctl status | grep 'refused its changed'", 0)
    stage.type(DOCTOR, 2, "refused its changed configuration")


@row("latchctl access drop, latchctl access allow, latchctl access show, latchctl backup", "no other right counts", Way.PART)
def test_rights_that_are_left(stage):
    nodes = stage.use(calm_nodes(stage.programs, count=1))
    stage.type(r"printf '%s hold default %s\n' app '*' app pay anonymous open | latchctl access apply -")
    stage.type("latchctl access drop ap", 4)
    stage.type("latchctl access allow app observe pay", says="still counts for app: app may hold *")
    stage.type("latchctl access drop app pay", says="still counts for app: app may hold *")
    stage.type("latchctl access drop app", says="still counts for app: anonymous may hold open")
    stage.type("latchctl access drop admin", 4, "without a rule")
    stage.type(f"latchctl access show --tls {nodes.tls}", says="Only the rules")
    expect("an administrator sees all", "Only" not in stage.type("latchctl access show"))
    for who, status in ("app", "403"), ("node-1", "200"), ("admin", "200"):
        stage.type(f"cd {nodes.folder}/{who} && curl -s --noproxy '*' --cacert ca.crt --cert tls.crt --key tls.key --json {{}} "
                   f"-w ' %{{http_code}}' https://{nodes.addresses[1]}/latchd.v1.Cluster/ConfirmBackup", says=f" {status}")


@row("latchctl access apply, latchctl access can", "the rules keep others out", Way.OTHER)
def test_rules_without_effect(stage):
    stage.type("latchctl access can guest hold pay", 1, "no effect")
    nodes = stage.use(Latchd(stage.programs, 1, is_secure=True, settings="insecure: true\n"))
    stage.type("echo billing hold default pay | latchctl access apply -", says="without effect for latches on node 1")
    stage.type("latchctl access can app hold pay", 1, "insecure: true")
    stage.type(f"latchctl run pay --tls {nodes.tls} -- true")


@row("latchctl access log", "nobody else has changed the rules", Way.CUT)
def test_forgotten_changes(stage):
    rule = [{"identity": "guest", "right": "RIGHT_OBSERVE", "namespace": "logged", "latch": "*"}]
    for revision in range(66):
        stage.call("Cluster/ChangeAccess", revision=revision, **{"removed" if revision % 2 else "added": rule})
        if revision == 63:
            expect("the log is whole", "Only" not in stage.type("latchctl access log"))
    stage.type("latchctl access log", says="Only the last 64 of 66 changes")
