"""Takes a cluster from the released programs to those of this tree, back, and forth again.

Old and new clients hold latches and take turns all the time: latchctl, and the packages for Python and Go. After each
step every holder must still have its token. The nodes tell which levels they know.

No two turns may overlap. latchctl stands for the Swift library. Snapshots go both ways between old and new nodes. If
the upgrade raises the cluster version, the old latchd must be refused. At the end the new one restores an old backup.
"""
import re
import shutil
from pathlib import Path

import pytest
from harness import ROOT, expect, until

from .holders import Holder, Turns, other
from .mixed_cluster import KINDS, PATIENCE, MixedCluster
from .packages import Package, PackageHolder, build_runners, use_calls

pytestmark = pytest.mark.full


def keys(value):
    """The paths of all keys in a JSON value."""
    if isinstance(value, list):
        return {path for item in value for path in keys(item)}
    if isinstance(value, dict):
        return {(key, *path) for key, item in value.items() for path in keys(item) | {()}}
    return set()


def knows_only(version, answer):
    """Whether a refusal names the cluster version. A released node calls it a level."""
    return re.search(rf"knows only (level|cluster version) {version}\b", answer)


class Story:
    def __init__(self, cluster, runners):
        self.cluster = cluster
        packages = {key: Package(cluster, "-".join(key), *runner) for key, runner in runners.items()}
        # Each package, with that of the other kind in its language.
        self.pairs = {package: packages[other(kind), way] for (kind, way), package in packages.items()}
        self.turns = Turns(cluster, self.pairs)
        self.holders, self.package_holders = [], []
        self.level = self.old_level = self.newest_level = cluster.ask("old", "upgrade")["level"]

    def passed(self, text):
        """Ends a step: the load goes on, the nodes agree, and no latch of a holder has changed hands."""
        self.turns.go_on()
        nodes = self.cluster.agree()
        expect(f"the cluster is at level {self.level}: {nodes}", all(node["level"] == self.level for node in nodes))
        for holder in self.holders + self.package_holders:
            holder.check()
        print(text)

    def add_holders(self, stage):
        self.holders += [Holder(self.cluster, kind, verb, stage) for kind in KINDS for verb in ("hold", "run")]
        self.package_holders += [PackageHolder(self.cluster, *pair, stage) for pair in self.pairs.items()]

    def expect_leases(self):
        counts = [self.cluster.metric(n, "latchd_leases") for n in self.cluster.ids]
        expect("new nodes count leases", None not in counts)
        if self.level == 1:
            expect(f"there is no lease at level 1: {counts}", max(counts) == 0)
        else:
            # Each package has one, and so have the four new latchctl of this stage.
            expect(f"the holders and waiters have leases: {counts}", min(counts) >= len(self.pairs) + 4)

    def use_verbs(self, stage):
        """Each latchctl reads, and operates on a latch that the other one holds. The packages make their calls."""
        cluster = self.cluster
        for pair in self.pairs.items():
            use_calls(cluster, *pair, stage, self.level)
        cluster.latchctl("new", "run", "hung", "--max-time", "50ms", "--", "sleep", "600", code=118)
        for verb in ("get", "queue", "history"):
            old, new = (keys(cluster.ask(kind, verb, self.holders[-1].name)) for kind in KINDS)
            expect(f"the new {verb} --json has all keys of the old one: {old - new}", old <= new)
        for kind in KINDS:
            listed = cluster.latchctl(kind, "list")
            expect(f"list shows all latches: {listed}", all(holder.name in listed for holder in self.holders))
            why = cluster.latchctl(kind, "why", self.holders[-1].name)
            expect(f"why names the token: {why}", f"token {self.holders[-1].token}" in why)
            cluster.latchctl(kind, "status")
            cluster.latchctl(kind, "run", self.holders[-1].name, "--if-free", "--", "true", code=123)
            cluster.latchctl(kind, "run", self.holders[-2].name, "--wait", "1s", "--", "true", code=124)

            victim = Holder(cluster, other(kind), "hold", f"evicted-{stage}")
            cluster.latchctl(kind, "evict", victim.name, "holder", "--token", str(victim.token))
            expect("the evicted holder ends with 3", victim.holder.wait(PATIENCE) == 3)
            token = until("the next grant", PATIENCE, lambda victim=victim: victim.granted("waiter"))
            expect(f"token {token} follows {victim.token}", token > victim.token)
            cluster.latchctl(kind, "delete", victim.name, "--force", "--yes")
            expect("the holder of a deleted latch ends with 3", victim.waiter.wait(PATIENCE) == 3)

    def expect_no_finish(self):
        for kind in KINDS:
            if self.newest_level == self.old_level:
                answer = self.cluster.latchctl(kind, "upgrade", "--finish")
                expect(f"there is nothing to finish: {answer}", "Nothing is left to do" in answer)
            else:
                answer = self.cluster.latchctl(kind, "upgrade", "--finish", code=1)
                expect(f"the refusal names the level: {answer}", knows_only(self.old_level, answer))

    def back_up(self, kind, name):
        file = f"{self.cluster.folder}/{name}.latch"
        self.cluster.latchctl(kind, "backup", file)
        return file

    def old_nodes(self):
        self.add_holders("before")
        self.use_verbs("before")
        self.passed("old nodes serve the old and the new clients")

    def mixed_nodes(self):
        cluster = self.cluster
        cluster.install("new", 3)
        self.newest_level = cluster.ask("new", "upgrade")["newest_level"]
        cluster.lead_by("old")
        self.expect_no_finish()
        self.passed("an old node leads a new one, and the level stays")
        cluster.send_snapshot("old", to=3)
        self.passed("a new node installs the snapshot of an old one")

        cluster.install("new", 2)
        cluster.lead_by("new")
        self.expect_no_finish()
        self.passed("a new node leads an old one, and the level stays")
        cluster.send_snapshot("new", to=1)
        self.passed("an old node installs the snapshot of a new one")

    def way_back(self):
        cluster = self.cluster
        cluster.install("new", 1)
        self.add_holders("unfinished")
        self.use_verbs("unfinished")
        self.expect_leases()
        cluster.latchd("old", "verify", self.back_up("new", "unfinished"))
        self.passed(f"new nodes at level {self.level} serve all clients, and the old latchd reads their backup")
        cluster.install("old", 1, 2, 3)
        self.passed("all nodes go back")

    def finish(self):
        cluster = self.cluster
        cluster.install("new", 3, 2, 1)
        cluster.latchctl("new", "upgrade", "--finish")
        self.level = self.newest_level
        self.add_holders("finished")
        self.use_verbs("finished")
        self.expect_leases()
        self.passed(f"upgrade --finish: new nodes at level {self.level} serve all clients")
        cluster.send_snapshot("new", to=2)
        self.passed("a snapshot with leases is installed")

    def pause(self):
        cluster = self.cluster
        holder = Holder(cluster, "new", "hold", "paused")
        name = holder.name
        cluster.latchctl("new", "pause", name, "--reason", "migration")
        holder.holder.terminate()
        expect("the holder leaves", holder.holder.wait(PATIENCE) == 0)
        run = holder.begin("old", "run", "job", ["--", "true"])
        until("the place of the job", PATIENCE, lambda: "waiting" in holder.output("job"))
        cluster.latchctl("old", "run", name, "--if-free", "--", "true", code=123)
        tags = {}
        for package in self.pairs:
            package.says(package.take(name, wait_ms=0), "error", "busy")
            package.says(package.begin("get", name), "state", "-")
            tag = tags[package] = package.take(name)
            until(f"the place of {tag}", PATIENCE, lambda tag=tag: tag in cluster.ask("old", "get", name)["participants"])
        expect("the old get names no holder", not cluster.ask("old", "get", name).get("holder"))
        expect("all wait", not holder.granted("waiter") and run.poll() is None
               and all(package.is_quiet(tag) for package, tag in tags.items()))
        cluster.latchctl("new", "resume", name)
        holder.pass_on()
        expect("the job runs", run.wait(PATIENCE) == 0)
        for package, tag in tags.items():
            package.token(tag)
            package.release(tag)
        self.passed("old and new clients wait through a pause, and keep their order")

    def no_way_back(self):
        cluster = self.cluster
        cluster.halt(3)
        answer = cluster.latchd("old", "--config", f"{cluster.folder}/node3.yaml", code=65)
        expect(f"the old latchd names the reason: {answer}", "written by a newer version" in answer)
        # The same node with an empty disk.
        file = Path(cluster.folder, "empty.yaml")
        file.write_text(Path(cluster.folder, "node3.yaml").read_text().replace("data3\n", "empty\n"))
        answer = cluster.latchd("old", "--config", str(file), "--join", code=67)
        expect(f"the cluster names the reason: {answer}", knows_only(self.old_level, answer))
        cluster.resume(3)
        answer = cluster.latchd("old", "verify", self.back_up("old", "finished"), code=65)
        expect(f"the old latchd names the remedy: {answer}", "newer latchd" in answer)
        self.passed(f"the old latchd refuses the data, the cluster and the backup of level {self.level}")

    def way_back_stays_open(self):
        self.cluster.install("old", 3)
        self.passed("both versions know the same level, so a node still goes back")
        self.cluster.install("new", 3)

    def restore(self, backup, last_token):
        cluster = self.cluster
        for n in cluster.ids:
            cluster.kill(n)
        cluster.latchd("new", "restore", backup, "--config", f"{cluster.folder}/node1.yaml")
        cluster.resume(1)
        expect("the cluster has the level of its backup", cluster.ask("new", "upgrade")["level"] == self.old_level)
        for kind, holder in zip(KINDS, self.holders):
            terms = cluster.ask(kind, "history", holder.name)["terms"]
            expect(f"the restore has ended the one term of {holder.name}: {terms}",
                   [(int(term["fencing_token"]), term["ended"]["cause"]) for term in terms]
                   == [(holder.token, "restored")])
            token = cluster.latchctl(kind, "run", holder.name, "--", "sh", "-c", "echo $LATCHD_FENCING_TOKEN")
            expect(f"token {token} is above all before the restore", int(token) > last_token)


def cases(commits, _):
    return commits


@pytest.fixture
def story(case, programs, python, request):
    old = request.config.getoption("upgrade_bin", None) or ROOT / f".build-{case}/release"
    assert Path(old, "latchd").exists(), f"{old} has no latchd. Run: .ci/build-released {case} release"
    runners, failures = build_runners(case, python), request.session.testsfailed
    with MixedCluster({"old": old, "new": programs}) as cluster:
        yield Story(cluster, runners)
        if request.session.testsfailed > failures:
            kept = shutil.copytree(cluster.folder, ROOT / ".build" / Path(cluster.folder).name,
                                   ignore=shutil.ignore_patterns("data*"))
            print(f"The nodes were {cluster.kinds}. The whole logs are in {kept}")


def test_holders_keep_their_latches_through_an_upgrade(story):
    with story.turns:
        story.old_nodes()
        backup = story.back_up("old", "old")
        story.mixed_nodes()
        story.way_back()
        story.finish()
        story.pause()
        if story.level > story.old_level:
            story.no_way_back()
        else:
            story.way_back_stays_open()
        for holder in story.holders + story.package_holders:
            holder.check()
            holder.pass_on()
    for package in story.pairs:
        package.finish()
    story.restore(backup, last_token=story.turns.check()[-1][0])
