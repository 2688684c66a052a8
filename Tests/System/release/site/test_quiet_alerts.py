"""Quiet alerts. Most rows are cases of Config/monitoring/alerts.test.yaml. test_notifications.py tries the delivery."""
import subprocess

import pytest
from cli.greens.table import Way
from harness import ROOT

pytestmark = pytest.mark.full
MONITORING = ROOT / "Config/monitoring"
# The alerts, the conclusion from their silence, the way to make it false, and the first words of the case. In that case
# one of the alerts fires.
CASES = (
    ("NoLeader", "a node leads", Way.SILENT, "nobody answers at all"),
    ("NoLeader", "a node leads", Way.NAME, "a job of another name falls silent"),
    ("NoLeader", "a node leads", Way.OTHER, "one cluster's leader is no other's"),
    ("NoLeader TargetsWrong", "each cluster is watched", Way.NAME, "two clusters have the same labels"),
    ("TargetsWrong", "each node is watched", Way.PART, "a living node is not scraped"),
    ("NoQuorum", "a majority lives", Way.SILENT, "the last of three has no quorum"),
    ("NodeDown", "all nodes run", Way.SILENT, "one node is down"),
    ("NodeNotReady", "all nodes serve", Way.PART, "a node that is cut off alone"),
    ("NoQuorum NodeDown NodeNotReady FlappingNode", "all nodes serve", Way.LOOP, "failures that are too short"),
    ("FlappingLeader", "the leader stays", Way.SILENT, "four leaders in ten minutes"),
    ("NoCommit StateDiffers Rival ClientsRefused", "no node has a problem", Way.PART, "the problems that nodes report"),
    ("DiskSlow DiskStuck", "all disks work", Way.PART, "one node's disk is slow"),
    ("PeerBehind", "all nodes keep up", Way.PART, "a peer is far behind"),
    ("TooFewVoters", "the cluster survives a loss", Way.OTHER, "one voter after a recovery"),
    ("NearLimit", "there is room", Way.PART, "the keys of etcd's API"),
    ("CallsFail", "calls succeed", Way.PART, "calls fail on one node"),
    ("CertificateEnds", "the certificates last", Way.PART, "certificates near their end"),
    ("CertificateUnusable", "the node would start", Way.LAST, "certificates are half copied"),
    ("TrustDiffers", "the rotation has reached all nodes", Way.LAST, "one node misses a rotation"),
    ("RotationOpen", "the old keys are worthless", Way.LAST, "all nodes miss a rotation"),
    ("BackupOld", "a new backup exists", Way.OTHER, "an old backup"),
    ("JobViolated", "no job is violated", Way.SILENT, "a late job gives one alert"),
    ("JobViolated", "no job is violated", Way.PART, "a hidden latch alerts"),
)


def alerts(names):
    return [f"Latchd{name}" for name in names.split()]


def test_promtool_passes_all_cases():
    assert subprocess.call(["promtool", "test", "rules", "alerts.test.yaml"], cwd=MONITORING) == 0


@pytest.mark.parametrize(("names", "title"), [pytest.param(names, title, id=title) for names, _, _, title in CASES])
def test_a_case_tries_its_alerts(names, title):
    case = (MONITORING / "alerts.test.yaml").read_text().partition(f"- name: {title}")[2].partition("- name: ")[0]
    for word in "exp_alerts", *alerts(names):
        assert word in case
