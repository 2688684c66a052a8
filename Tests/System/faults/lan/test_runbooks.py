"""Causes the trouble of each runbook, follows the page, and checks the job and the alerts."""
import contextlib
import dataclasses
import doctest
import json
import os
import shlex
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import PATIENCE, NoAnswer, expect, get, must, until

from . import pages
from .hosts import ADDRESSES, Host, boot, control_groups, keep_up
from .packages import CURRENT, RELEASED, install_debian, package
from .reader import Reader

pytestmark = pytest.mark.full

MOST_COMMANDS = 10
# Only the times change: 2 s for every `for`, 8 s for every window of minutes, and a scrape each second.
HURRY = (r"cd /etc/prometheus && sed -Ei 's/^( +for:) .*/\1 2s/; s/\[[0-9]+m\]/[8s]/g' alerts.yaml && "
         "sed -i 's/_interval: .*/_interval: 1s/' prometheus.yml && systemctl reload prometheus")
# An installation by hand, with the same certificates.
INSTALL_RELEASED = ("dpkg -i /srv/released.deb && cp node-{n}/*.crt node-{n}/*.key /etc/latchd/tls && "
                    r"sed -Ei 's/^cluster: .*/cluster: payments/; s/^node: .*/node: {n}/; "
                    r"s/127.0.0.1:(7[345]0)([123])/10.0.0.1\2:\11/g' /etc/latchd/latchd.yaml && latchd-bootstrap")

# These set nothing up. A playbook restarts a service only after a change.
ACTIONS = ("latchctl run", "systemctl restart", "amtool alert add")
# A copy may renew a file's time, and each backup is a new one.
STATE = ("find /root /home /etc/latchd /etc/prometheus /etc/default /etc/systemd/system -name .ssh -prune -o "
         r"! -name '*.latch' ! -name '*.deb' -printf '%p %u:%g %m %l\n' -type f -exec cksum {} + 2> /dev/null; "
         "for unit in latchd prometheus prometheus-alertmanager; "
         "do echo $unit $(systemctl show -p MainPID $unit); done")


class Runbooks(Reader):
    def __init__(self, hosts, logs):
        super().__init__(hosts, logs)
        self.desk, self.app, self.token, self.fired = hosts["desk"], hosts["app"], 0, []

    def nodes(self, *numbers):
        return [self.hosts[f"host{n}"] for n in numbers]

    def destroy(self, *numbers):
        for host in self.nodes(*numbers):
            host.destroy()

    def state(self):
        """The rules, and the files and services of all machines that run."""
        texts = {name: host.must(STATE) for name, host in self.hosts.items() if host.process}
        expect(f"the state lacks the CA's key: {texts['desk']}", "/ca/ca.key" in texts["desk"])
        texts["rules"] = self.desk.must("latchctl access show --tls admin")
        return {f"{name}: {line}" for name, text in texts.items() for line in text.splitlines()}

    def repeat(self, steps):
        """Takes the steps once more, as a playbook does. Each must succeed, and change nothing."""
        before, advised = self.state(), dict(self.advised)
        for step in steps:
            if step.command.startswith(ACTIONS):
                continue
            self.take(dataclasses.replace(step, place=f"{step.place} again", shown=[pages.OMITTED]))
            after = self.state()
            if changed := sorted(before ^ after):
                self.complaints.append("\n".join([f"{step.place}: the second run changed:", *changed]))
            before = after
        self.advised = advised

    def follow_twice(self, heading, *blocks):
        self.follow(heading, *blocks)
        self.repeat(self.steps(heading, *blocks))

    def run_job(self):
        self.take(self.steps("Run a fenced job")[-1])
        before, self.token = self.token, int(self.app.must("sqlite3 report.db 'SELECT token FROM report'", "alice"))
        expect(f"the store has the token {self.token}, after {before}", self.token > before)

    @contextlib.contextmanager
    def holder(self):
        """A command runs under a latch all the time."""
        self.app.must("systemd-run --unit latch-holder --uid alice latchctl run --tls ~alice/report report-long -- sleep 1d")
        pid = until("the holder", PATIENCE, lambda: self.app.shell("pgrep -x sleep").stdout)
        yield
        expect(f"the holder lost its latch:\n{self.app.must('journalctl -u latch-holder')}",
               self.app.shell("pgrep -x sleep").stdout == pid)
        self.app.must(f"kill {pid.strip()}; systemctl stop latch-holder; systemctl reset-failed")

    def query(self, expression):
        status, text = get(f"http://{self.desk.address}:9090/api/v1/query?query={urllib.parse.quote(expression)}")
        expect(f"Prometheus refuses {expression}: {text}", status == 200)
        return [sample["metric"] for sample in json.loads(text)["data"]["result"]]

    def firing(self):
        return {one["alertname"].removeprefix("Latchd") for one in self.query('ALERTS{alertstate="firing"}')}

    def await_alerts(self, what, is_right):
        def check():
            if not is_right(found := self.firing()):
                raise NoAnswer(f"these fire: {sorted(found)}")
            return True

        until(what, 2 * PATIENCE, check)

    def fires(self, *names, without=()):
        self.await_alerts(f"{names} without {without}", lambda found: found >= set(names) and not found & set(without))
        self.fired += names

    def await_health(self):
        """Three nodes were scraped from now on, each sees three voters and no other member, and no alert fires."""
        well = (f'latchd_members{{standing="voter"}} == 3 and on (instance) timestamp(up) > {time.time()} '
                "and on (instance) sum by (instance) (latchd_members) == 3 "
                "and on (instance) sum by (instance) (latchd_peer_connected) == 2")
        self.await_alerts("three voters and no alert", lambda found: not found and len(self.query(well)) == 3)

    def getting_started(self):
        counted = ("Start three nodes", "Run a fenced job")
        count = sum(pages.count(step) for heading in counted for step in self.steps(heading))
        print(f"runbooks: {count} commands from the installed packages to the job", flush=True)
        expect(f"that is more than {MOST_COMMANDS}", count <= MOST_COMMANDS)
        boot(self.desk, self.app, *self.nodes(1, 2, 3))
        for heading in ("Install", *counted):
            self.follow(heading)
        self.obey("desk", "latchctl run")
        self.obey("desk", "latchctl access")
        other = "latchctl run --tls report --min-interval 1m other -- true"
        self.obey("desk", "latchctl access allow", self.app.shell(other, "alice").stdout)
        self.app.must(other, "alice")
        with self.holder():
            self.repeat([step for heading in ("Install", *counted) for step in self.steps(heading)])
            self.follow("Kill a node")
        self.follow_twice("Monitor with Prometheus")

    def one_node_is_down(self):
        """This alert fires with the shipped times."""
        self.hosts["host3"].must("systemctl stop latchd")
        self.fires("NodeDown", without=("NoLeader", "NoQuorum", "TooFewVoters"))
        self.follow("One node is down")

    def back_up(self):
        self.desk.must(HURRY)
        self.fires("BackupOld")
        self.follow_twice("Back up")

    def two_nodes_are_down(self):
        for host in self.nodes(2, 3):
            host.must("systemctl stop latchd")
        self.fires("NoLeader", "NoQuorum", "NodeNotReady")
        self.follow("Two nodes are down")

    def rotate_certificates(self):
        self.app.must("cp -r ~alice/report stolen && latchctl run --tls stolen report -- true")
        self.hosts["host2"].must("echo half > /etc/latchd/tls/tls.crt")
        self.fires("CertificateUnusable")
        self.follow_twice("Rotate certificates", 0)
        # An earlier holder would delay the second step by five minutes.
        with self.holder():
            self.follow_twice("Rotate certificates", 1)
            self.app.must("cat ~alice/report/ca.crt >> stolen/ca.crt")
            until("the refusal of the old key by all nodes", PATIENCE, lambda: self.app.shell(
                "latchctl status --tls stolen").stdout.count("from here: it refuses our certificate") == 3)

    def lose_a_disk(self):
        self.hosts["host3"].must("systemctl stop latchd && rm -r /var/lib/latchd/data && ! systemctl start latchd")
        self.fires("NodeDown", without=("NoLeader",))
        with self.holder():
            self.follow("A node has lost its disk", 0)
            expect("the first replacement votes", "learner" not in self.desk.must("latchctl members --tls admin"))
            self.follow("A node has lost its disk", 1)

    def lose_a_majority(self):
        self.destroy(2, 3)
        self.fires("NoLeader", "NoQuorum")
        self.follow("A majority is lost", 0)
        self.run_job()
        boot(*self.nodes(2, 3))
        self.fires("TooFewVoters", without=("NoLeader", "NoQuorum"))
        self.follow("A majority is lost", 1)

    def split_brain(self):
        for host in self.nodes(2, 3):
            host.drop([self.hosts["host1"].address, self.app.address])
        self.obey("host1", "systemctl stop latchd && latchd recover", answer="payments")
        self.obey("host1", "systemctl enable")
        self.run_job()
        for host in self.nodes(2, 3):
            host.reconnect()
        self.fires("Rival")
        self.follow("Split brain")

    def await_version(self, folder):
        version = must("dpkg-deb", "--field", str(package(folder)), "Version").strip()
        until(f"three nodes of {version}", PATIENCE, lambda: len(self.query(f'latchd_build_info{{version="{version}"}}')) == 3)

    def upgrade(self):
        """A new cluster of the last release replaces the old one, so the store begins anew too."""
        self.destroy(1, 2, 3)
        boot(*self.nodes(1, 2, 3))
        installs = (f"scp -r node-{n} host{n}: && ssh host{n} {shlex.quote(INSTALL_RELEASED.format(n=n))}"
                    for n in (1, 2, 3))
        with ThreadPoolExecutor() as pool:
            list(pool.map(self.desk.must, installs))
        self.app.must("sqlite3 report.db 'UPDATE report SET token = 0'", "alice")
        self.token = 0
        self.follow("Upgrade", 0)
        self.obey("desk", "latchctl cert client")
        self.take(next(step for step in self.steps("Monitor with Prometheus") if "access allow" in step.command))
        self.run_job()
        self.await_version(RELEASED)
        old_level = self.query('count_values("level", min(latchd_known_level))')[0]["level"]
        with self.holder():
            *restarts, question = self.steps("Upgrade", 1)
            for step in restarts:
                self.take(step)
            self.await_version(CURRENT)
            # The page shows a release with a new cluster version. Any other release has nothing to finish.
            if not (has_new_level := self.query(f"latchd_known_level > {old_level}")):
                question.shown = self.steps("Upgrade", 2)[-1].shown
            self.take(question)
            self.follow("Upgrade", 2)
            if has_new_level:
                self.obey("desk", "latchctl upgrade")
        until("the newest cluster version", PATIENCE, lambda: len(self.query("latchd_level == latchd_known_level")) == 3)

    def replace_a_node(self):
        with self.holder():
            self.destroy(3)
            boot(*self.nodes(4))
            self.fires("NodeDown", without=("NoLeader",))
            self.follow("Replace a node")
            self.repeat([step for step in self.steps("Replace a node")
                         if step.command.startswith(("latchctl init", "scp", "latchd-bootstrap"))])

    def restore_a_backup(self):
        hourly = "latchctl run --tls report --if-free --min-interval 1h --conflict-exit-code 0 --quiet report -- echo ran"
        self.app.must(hourly, "alice")
        self.follow("Back up", 0)
        # The store now has a token that the backup does not know.
        self.run_job()
        self.destroy(1, 2, 4)
        boot(*self.nodes(5, 6, 7))
        self.fires("NoLeader")
        self.follow("Restore a backup")
        self.obey("desk", "latchctl access show")
        # init cannot know that no node is left. It says that this step needs one.
        self.advised.pop("latchd-bootstrap node-1 --join", None)
        expect("the restored cluster has forgotten the interval", not self.app.must(hourly, "alice"))


@pytest.fixture
def hosts(network, stack, pytestconfig):
    """The machines by their names. None runs yet."""
    # systemd-nspawn keeps files there by the machine's name.
    os.makedirs("/run/systemd/nspawn", exist_ok=True)
    must("mount", "-t", "tmpfs", "lan", "/run/systemd/nspawn")
    groups = stack.enter_context(control_groups())
    hosts = {name: Host(network, name, groups) for name in ADDRESSES}
    for host in hosts.values():
        stack.callback(host.destroy)
    if pytestconfig.getoption("by_hand", False):
        keep_up(list(hosts.values()))
    return hosts


def test_the_judge_of_pages_refuses_bad_samples():
    assert not doctest.testmod(pages, verbose=False).failed


@pytest.mark.isolated(before=install_debian, as_root=True)
def test_each_runbook_mends_its_trouble(hosts):
    """Each runbook needs the machines as the one before has left them."""
    books = Runbooks(hosts, CURRENT)
    try:
        for runbook in (books.getting_started, books.one_node_is_down, books.back_up, books.two_nodes_are_down,
                        books.rotate_certificates, books.lose_a_disk, books.lose_a_majority, books.split_brain,
                        books.upgrade, books.replace_a_node, books.restore_a_backup):
            began, books.fired = time.monotonic(), []
            runbook()
            books.run_job()
            books.await_health()
            print(f"{runbook.__name__.replace('_', ' '):20}{time.monotonic() - began:4.0f} s  token {books.token:<19}"
                  f"fired and cleared: {', '.join(books.fired) or '-'}", flush=True)
    finally:
        print(*books.complaints, f"The story and the logs are in {CURRENT}", sep="\n")
    assert not books.complaints
    assert not books.omissions()
