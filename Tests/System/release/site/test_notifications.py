"""Types the runbook "Monitor with Prometheus" in a private network, causes trouble, and counts the notifications.

Only the folders and the times differ from the runbook, and this test stands in for apt and systemd.
"""
import http.server
import json
import re
import subprocess
import urllib.parse
from pathlib import Path

import pytest
from faults.lan import pages
from faults.lan.reader import REPEATED
from harness import CALM_RAFT, PATIENCE, ROOT, Latchd, expect, until
from harness.network import Machine
from harness.relay import in_thread

# The options that move each service into the folder.
SERVICES = {"prometheus": "--config.file=etc/prometheus/prometheus.yml --storage.tsdb.path=samples",
            "prometheus-alertmanager": "--config.file=etc/prometheus/alertmanager.yml --storage.path=silences"}
HURRY = r"sed -Ei 's/^( +(for|group_wait|(scrape|evaluation|group)_interval):) .*/\1 1s/' etc/prometheus/*.y*ml"
# A busy machine may raise the others.
COUNTED = ("Trial", "LatchdJobViolated", "LatchdBackupOld")


class Webhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        labels = message["commonLabels"]
        if labels["alertname"] in COUNTED:
            self.server.heard.append(f"{message['status']} {labels.get('latch', labels['alertname'])}")
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


class Desk:
    def __init__(self, nodes):
        self.nodes, self.wanted = nodes, []
        url = urllib.parse.urlsplit(re.search(r"url: (\S+)", (ROOT / "Config/monitoring/alertmanager.yaml").read_text())[1])
        self.webhook = http.server.ThreadingHTTPServer((url.hostname, url.port), Webhook)
        self.webhook.heard = []
        in_thread(self.webhook.serve_forever)

    def start(self, line, **more):
        """What still runs ends with the private network."""
        return subprocess.Popen(["bash", "-ec", line], cwd=self.nodes.folder, env=self.nodes.environment(), text=True, **more)

    def type(self, line, is_repeated=False):
        process = self.start(line, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        output = process.communicate(timeout=PATIENCE)[0]
        expect(f"{line}\n{output}", is_repeated or process.returncode == 0)
        return output

    def take(self, step):
        line = step.command.replace("/etc/", "etc/").replace("/usr/share/latchd", f"'{ROOT}/Config'").replace("-o prometheus", "")
        if line.startswith("apt-get install -y "):
            self.type(f"mkdir -p etc/default etc/prometheus; cd etc/default; touch {line.partition('-y')[2]}")
        elif line.startswith("systemctl restart "):
            self.type(HURRY)
            for name in line.split()[2:]:
                self.start(f"ARGS=; . etc/default/{name}; exec {name} $ARGS {SERVICES[name]} --log.level=error")
        elif REPEATED.match(line):
            until(f"the output of {step.place}", PATIENCE, lambda: pages.fits(step.shown, self.type(f"{line}; sleep 1", True)))
        else:
            output = self.type(line)
            expect(f"{step.place} shows other output:\n{output}", pages.fits(step.shown, output))

    def hears(self, *news):
        """These notifications come, and no other has come since the last call."""
        self.wanted += news
        heard = self.webhook.heard
        until(f"{news}", PATIENCE, lambda: len(heard) >= len(self.wanted))
        expect(f"the notifications are {heard}, and not {self.wanted}", sorted(heard) == sorted(self.wanted))


@pytest.fixture
def desk(programs, network):
    machines = [Machine(network, f"10.0.0.1{n}") for n in (1, 2, 3)]
    with Latchd(programs, machines, settings=CALM_RAFT, is_secure=True) as nodes:
        yield Desk(nodes)


@pytest.mark.full
def test_each_trouble_gives_one_notification(desk):
    desk.type("mkdir full; mount -t tmpfs -o size=64k full full; head -c 64k /dev/zero > full/old")
    expect("the backup fails", "cannot be written" in desk.type("! latchctl backup full/new.latch"))
    for block in pages.read("Runbooks.md", (ROOT / "Docs/Runbooks.md").read_text())["Monitor with Prometheus"]:
        for step in block:
            desk.take(step)
    expect("Alertmanager listens for no cluster", ":9094" not in desk.type("ss -ltun"))
    desk.hears("firing Trial", "firing LatchdBackupOld")

    loop = desk.start("until [ -e mended ]; do latchctl run --quiet service -- false || sleep 0.5; done")
    desk.type("latchctl expect service --held --grace 3s; latchctl expect weekly --success-every 1s")
    desk.hears("firing service", "firing weekly")
    desk.type("latchctl expect daily --success-every 1s")
    desk.hears("firing daily")
    cron = "--if-free --min-interval 23h --conflict-exit-code 0 dump -- latchctl backup full/new.latch"
    desk.type(f"latchctl expect dump --max-failures 0; ! latchctl run {cron}")
    desk.hears("firing dump")

    desk.type(f"rm full/old; latchctl run --extra {cron}")
    desk.hears("resolved dump", "resolved LatchdBackupOld")
    Path(desk.nodes.folder, "mended").touch()
    loop.wait(PATIENCE)
    desk.nodes.hold("service", "mended")
    desk.hears("resolved service")
