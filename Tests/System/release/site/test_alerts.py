"""Alerts and dashboard of Config/monitoring on a real Prometheus that scrapes three real nodes.

Every expression of every alert and panel must give numbers, no alert may fire on a cluster that is well,
and the alerts on leaders, quorum and nodes must fire when nodes are killed, and end when they are back.
The alert on jobs must fire once for each violation, stay while nodes are killed, and end with the violation.
Only in a copy, scrapes come every second and `for` is short.
"""
import json, re, subprocess, time, urllib.parse

import pytest
from harness import ROOT, Latchd, expect, get, must, until
from harness import free_ports

pytestmark = pytest.mark.full
MONITORING = ROOT / "Config/monitoring"
MISSED = 'report "a\\b",x="1"} {{ . }} ü'
VIOLATIONS = [("backup", "hung"), (MISSED, "late"), ("scheduler", "vacant")]


def text_of(name):
    with open(f"{MONITORING}/{name}") as file:
        return file.read()


class Prometheus:
    def __init__(self, cluster, folder):
        self.folder = folder
        self.address = f"127.0.0.1:{free_ports(1)[0]}"
        rules, shortened = re.subn(r"(?m)^( +for:) \S+$", r"\1 2s", text_of("alerts.yaml"))
        settings, paced = re.subn(r"(?m)_interval: \S+$", "_interval: 1s", text_of("prometheus.yaml"))
        for n in cluster.ids:
            settings = settings.replace(f"10.0.0.1{n}:7501", cluster.site[n])
        # An Alertmanager of this machine must not hear of these alerts.
        settings = re.sub(r"(?m)^alerting:\n( .*\n)+", "", settings)
        expect("the copy notifies nobody", "alertmanagers" not in settings)
        # On loopback the sites have no TLS.
        settings = re.sub(r"(?m)^ +(scheme|tls_config):.*\n", "", settings)
        expect("the copies differ where they should", shortened > 5 and paced == 2 and ":750" not in settings)
        for name, text in [("alerts.yaml", rules), ("prometheus.yaml", settings)]:
            with open(f"{self.folder}/{name}", "w") as file:
                file.write(text)

    def ask(self, path, **query):
        status, text = get(f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(query)}")
        expect(f"Prometheus takes {query}: {text}", status == 200)
        return json.loads(text)["data"]

    def values(self, expression):
        """Returns the current values without NaN."""
        found = self.ask("query", query=expression)["result"]
        return [sample["value"][1] for sample in found if sample["value"][1] not in ("NaN", "+Inf", "-Inf")]

    def firing(self):
        """Returns the alert with its instance or peer. None stands for the whole cluster."""
        return {(alert["labels"]["alertname"], alert["labels"].get("instance") or alert["labels"].get("peer"))
                for alert in self.ask("alerts")["alerts"] if alert["state"] == "firing"}

    def violations(self):
        """Returns the latch, the kind and the beginning of each firing alert on jobs."""
        return sorted((alert["labels"].get("latch", ""), alert["labels"]["kind"], alert["activeAt"])
                      for alert in self.ask("alerts")["alerts"]
                      if alert["state"] == "firing" and alert["labels"]["alertname"] == "LatchdJobViolated")


def expressions(prometheus):
    """Returns the expressions of the alerts and of the panels."""
    found = {}
    for group in prometheus.ask("rules")["groups"]:
        for rule in group["rules"]:
            expect(f"{rule['name']} is evaluated: {rule.get('lastError')}", rule["health"] in ("ok", "unknown"))
            for part in re.split(r"\bor\b", rule["query"]):
                # A fallback for older nodes gives nothing here, but its metric must exist.
                if " unless " in part:
                    part = part.split(" unless ")[0].lstrip("( ")
                # These give nothing while all nodes work.
                part = re.sub(r'code=~"[^"]*"', 'code!="OK"', part).replace("== 0 and", "and")
                if "absent(" not in part:
                    found[re.sub(r" (==|>|<) [0-9.e+]+ *$", "", part.strip())] = rule["name"]
    for panel in json.loads(text_of("grafana-dashboard.json"))["panels"]:
        for target in panel["targets"]:
            found[target["expr"].replace("$job", "latchd").replace("$cluster", "payments")] = panel["title"]
    expect(f"all expressions are found: {len(found)}", len(found) > 30)
    return found


def provoke_everything(cluster):
    """Causes a takeover after an expiry, one after an eviction, and a failed call."""
    for name, participant in [("a", "a-1"), ("a", "a-2"), ("a", "a-3")]:
        cluster.hold(name, participant)
    cluster.clients["a-1"].kill()
    until("the takeover", 20, lambda: re.search(r'"holder" ?: ?"a-2"', cluster.latchctl("get", "a", "--json")))
    cluster.latchctl("evict", "a", "a-2", "--force")
    subprocess.run(["latchctl", "get", "no-such"], env=cluster.environment(), capture_output=True)


def violate_jobs(cluster):
    """Causes a missed job, a hung job and a vacant election, beside a paused election."""
    cluster.latchctl("expect", MISSED, "--success-every", "8s")
    cluster.latchctl("expect", "backup", "--max-held", "1s")
    cluster.run("latchctl", "run", "backup", "--", "true")
    # It outlasts the time without a quorum.
    cluster.clients["hung"] = subprocess.Popen(
        ["latchctl", "run", "--quiet", "--ttl", "5m", "backup", "--", "cat"], stdin=subprocess.PIPE, env=cluster.environment())
    cluster.latchctl("pause", "resting", "--reason", "migration")
    for name in ("scheduler", "resting"):
        cluster.latchctl("expect", name, "--held", "--grace", "1s")


def mend_jobs(cluster, prometheus):
    cluster.clients["hung"].stdin.close()
    cluster.hold("scheduler", "elected")

    def is_well():
        cluster.run("latchctl", "run", MISSED, "--", "true")
        return not prometheus.violations()

    until("the end of the alerts on jobs", 30, is_well)


@pytest.fixture
def cluster(programs, stack):
    # Only a node with certificates has metrics about them.
    return stack.enter_context(Latchd(programs, is_secure=True))


@pytest.fixture
def prometheus(cluster, tmp_path, stack):
    server = Prometheus(cluster, tmp_path)
    process = stack.enter_context(subprocess.Popen(
        ["prometheus", f"--config.file={tmp_path}/prometheus.yaml",
         f"--storage.tsdb.path={tmp_path}/data", f"--web.listen-address={server.address}"]))
    stack.callback(process.kill)
    until("Prometheus", 30, lambda: get(f"http://{server.address}/-/ready")[0] == 200)
    return server


def test_promtool_accepts_the_configuration():
    must("promtool", "check", "config", "--syntax-only", "prometheus.yaml", cwd=MONITORING)


def test_alerts_fire_and_end_while_nodes_are_killed(cluster, prometheus):
    until("scrapes", 20, lambda: prometheus.values('up{job="latchd"}') == ["1"] * 3)
    provoke_everything(cluster)
    until("the alert for no backup", 30, lambda: ("LatchdBackupOld", None) in prometheus.firing())
    cluster.latchctl("backup", "copy.latch")
    until("its end", 30, lambda: ("LatchdBackupOld", None) not in prometheus.firing())
    expect(f"no alert on a cluster that is well: {prometheus.firing()}", not prometheus.firing())

    def fires(*alerts):
        until(f"{alerts}", 30, lambda: prometheus.firing() >= set(alerts))

    def ends(*names):
        until(f"the end of {names}", 30, lambda: not {name for name, _ in prometheus.firing()} & set(names))

    first = until("a leader", 10, cluster.leader)
    second, last = [n for n in cluster.ids if n != first]
    violate_jobs(cluster)
    cluster.kill(first)
    fires(("LatchdNodeDown", str(first)))
    ends("LatchdNoLeader", "LatchdNoQuorum", "LatchdNodeNotReady")
    until(f"{VIOLATIONS}", 60, lambda: [one[:2] for one in prometheus.violations()] == VIOLATIONS)
    violations = prometheus.violations()
    for n in (second, last):
        must("promtool", "check", "metrics", text=cluster.page(n, "metrics"))
    for expression, name in expressions(prometheus).items():
        until(f"a number for {name}: {expression}", 40, lambda: prometheus.values(expression))
    expect("all rules are still evaluated", expressions(prometheus))
    cluster.kill(second)
    until("no verdict of a node that is alone", 30, lambda: not prometheus.values("latchd_job_violated"))
    fires(("LatchdNoLeader", None), ("LatchdNoQuorum", None), ("LatchdNodeNotReady", cluster.site[last]),
          ("LatchdNodeDown", str(first)), ("LatchdNodeDown", str(second)))
    cluster.kill(last)
    fires(("LatchdNoLeader", None))
    for n in cluster.ids:
        cluster.start(n)
    ends("LatchdNoLeader", "LatchdNoQuorum", "LatchdNodeNotReady", "LatchdNodeDown")
    for _ in range(5):
        # A node's count ends with its process, so Prometheus must read it before the next kill.
        fresh = f"timestamp(latchd_raft_leader_changes_total) > {time.time()}"
        until("a scrape of each node", 20, lambda fresh=fresh: len(prometheus.values(fresh)) == 3)
        gone = until("a leader", 20, cluster.leader)
        cluster.kill(gone)
        until("the next leader", 20, lambda: cluster.leader() not in (0, gone))
        cluster.start(gone)
        until("its return", 20, lambda: cluster.is_ready(gone))
    fires(("LatchdFlappingLeader", None))
    expect(f"no alert on jobs ended, began anew or came twice: {violations} {prometheus.violations()}",
           prometheus.violations() == violations)
    cluster.kill(until("a leader", 20, cluster.leader))
    mend_jobs(cluster, prometheus)
