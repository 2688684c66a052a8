"""Lets the programs of a new release write its fixtures. README.md has the recipe, and lists the files.

    write.py PROGRAMS FOLDER
"""
import gzip
import itertools
import shutil
import sqlite3
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from harness import ROOT, Latchd, expect, until

HOUR_MS, DAY_MS = 3_600_000, 86_400_000
SERVICES = {"v1": "latchd.v1.LatchService", "atomix": "atomix.leader.LeaderLatchService", "kv": "etcdserverpb.KV",
            "lease": "etcdserverpb.Lease", "lock": "v3lockpb.Lock", "cluster": "latchd.v1.Cluster"}


def read_protos():
    protos, pool = ROOT / "Sources" / "LatchAPI" / "Protos", descriptor_pool.DescriptorPool()
    with tempfile.NamedTemporaryFile() as file:
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", "-I.", "--include_imports", "-o", file.name,
                        "latchd/v1/latch.proto", "latchd/v1/cluster.proto", "atomix/leader/latch.proto",
                        "etcd/rpc.proto", "etcd/lock.proto"], cwd=protos, check=True)
        for one in descriptor_pb2.FileDescriptorSet.FromString(file.read()).file:
            pool.Add(one)
    return pool


def fnv(data):
    number = 0xCBF29CE484222325
    for byte in data:
        number = (number ^ byte) * 0x100000001B3 % 2**64
    return number


def blob(data, at):
    """Returns the bytes that follow their length, and the position after them."""
    end = at + 4 + struct.unpack_from(">I", data, at)[0]
    return data[at + 4:end], end


class Node(Latchd):
    """A cluster of one node with certificates. A backup after each call tells its digest and its snapshot."""

    patience = 60

    def __init__(self, programs):
        super().__init__(programs)
        self.addresses = {1: self.addresses[1]}
        self.pool, self.checkpoints = read_protos(), {}

    def configure(self, every_entries):
        Path(self.file(1)).write_text(
            f"cluster: test\nnode: 1\ndata: data\ntls: node-1\nsnapshot: {{every_entries: {every_entries}}}\nmembers:\n"
            f'  - {{id: 1, peer: "127.0.0.1:{self.peer[1]}", client: "{self.addresses[1]}", status: "{self.site[1]}"}}\n')

    def start_all(self):
        self.configure(every_entries=100)
        self.run("latchctl", "cert", "cluster", self.file(1))
        for name in ("app", "oncall", "temp"):
            self.run("latchctl", "cert", "client", name)
        self.start(1, "--bootstrap")
        self.wait(1)

    def resume(self, every_entries):
        self.configure(every_entries)
        self.start(1)
        self.wait(1)

    def ask(self, name, /, who="app", refusal=None, **fields):
        """Returns the first response."""
        service, _, method = name.partition(".")
        method = self.pool.FindServiceByName(SERVICES[service]).methods_by_name[method]
        request, response = map(message_factory.GetMessageClass, (method.input_type, method.output_type))
        files = (Path(self.folder, who, file).read_bytes() for file in ("ca.crt", "tls.key", "tls.crt"))
        credentials, answer = grpc.ssl_channel_credentials(*files), None
        with grpc.secure_channel(self.addresses[1], credentials, [("grpc.enable_http_proxy", 0)]) as channel:
            stub = channel.stream_stream(
                f"/{SERVICES[service]}/{method.name}", request.SerializeToString, response.FromString)
            try:
                answer = next(stub(iter([request(**fields)]), timeout=self.patience))
            except grpc.RpcError as error:
                expect(f"{name} is not refused: {error}", error.code().name == refusal)
        return answer

    def call(self, *arguments, **fields):
        answer = self.ask(*arguments, **fields)
        self.note()
        return answer

    def latchctl(self, *words):
        output = self.run("latchctl", *words)
        self.note()
        return output

    def note(self):
        """Docs/Internals/Storage.md has the layout of a backup. The state fits into its first block."""
        file = Path(self.folder, "backup.latch")
        file.unlink(missing_ok=True)
        self.run("latchctl", "backup", file.name)
        data = file.read_bytes()
        header, at = blob(data, 10)
        state = data[at + 12:at + 12 + struct.unpack_from(">Q", data, at)[0]]
        after_version = blob(header, blob(header, 0)[1] + 8)[1]
        _, digest, index = struct.unpack_from(">QQQ", header, after_version)
        self.checkpoints[index] = digest, state

    def keep(self, folder):
        """Stops the node, and copies its data. Returns the entries in it."""
        expect("the node stops with 0", self.stop(1)[0] == 0)
        shutil.copytree(f"{self.folder}/data", folder)
        print(folder.name, self.run("latchd", "verify", "data"))
        database = sqlite3.connect(f"file:{folder}/latchd.sqlite?immutable=1", uri=True)
        entries = []
        for (run,) in database.execute("SELECT entries FROM log ORDER BY first_index"):
            at = 0
            while at < len(run):
                term = struct.unpack_from(">Q", run, at)[0]
                payload, at = blob(run, at + 8)
                entries.append((term, payload))
        return entries

    def lines(self, entries):
        yield "begin 0"
        for index, (term, payload) in enumerate(entries, 1):
            digest, state = self.checkpoints.get(index, (None, None))
            # An entry of Raft's own is empty, or has a configuration.
            if payload[:1] in (b"", b"\xc0"):
                yield "skip"
            else:
                yield f"entry {term} {payload.hex()}" + (f" {digest:x}" if state else "")
            # A checkpoint costs a replay much more than an entry does.
            if state and index % 20 == 0:
                yield f"snapshot {len(state)} {fnv(state):x}"


def latch(name):
    return {"namespace": "default", "name": name}


class Story:
    def __init__(self, node):
        self.node, self.call = node, node.call
        for rule in (["app", "hold", "*"], ["app", "hold", "*", "--namespace", "etcd.v3"], ["oncall", "operate", "*"],
                     ["temp", "hold", "secret"], ["*", "observe", "night jobs/*", "--namespace", "'équipe'"]):
            node.latchctl("access", "allow", *rule)
        self.first, self.second = self.lease(), self.lease()

    def lease(self, ttl_ms=DAY_MS, who="app"):
        return self.call("v1.GrantLease", who, ttl_ms=ttl_ms).lease_id

    def acquire(self, lease, request_id, name, participant, **more):
        return self.call("v1.Acquire", lease_id=lease, request_id=request_id, latch=latch(name),
                         participant=participant, report_position=True, **more).fencing_token

    def renew(self, lease, who="app"):
        self.call("v1.KeepAlive", who, sequence=1, leases=[{"lease_id": lease}])

    def session(self, name):
        return self.call("v1.OpenSession", latch=latch(name), ttl_ms=DAY_MS).session

    def await_snapshot(self):
        """Renews a lease until the node has a snapshot of all that came before."""
        def status():
            return self.node.ask("cluster.Status", "admin").node

        def has_snapshot():
            self.node.ask("v1.KeepAlive", sequence=1, leases=[{"lease_id": self.first}])
            return status().snapshot_index >= index

        index = status().last_applied
        until("a snapshot", 120, has_snapshot)

    def queues(self):
        self.acquire(self.first, 1, "job", "alpha", value="10.0.0.1:80")
        self.acquire(self.second, 1, "job", "beta")
        self.acquire(self.second, 3, "job", "gamma", wait_ms=DAY_MS // 2)
        self.acquire(self.first, 2, "job", "delta")
        self.acquire(self.first, 3, "lost", "victim")
        self.call("v1.Evict", "oncall", latch=latch("lost"), participant="victim")
        self.call("v1.Join", session=self.session("job"), participant="joined", request_id=1)

    def sessions(self):
        header = {"name": latch("stock")}
        header["session_id"] = self.call("atomix.Create", header=header, timeout={"seconds": 86_400}).header.session_id
        self.call("atomix.Latch", header=header | {"request_id": 1}, participant_id="one")
        self.call("atomix.Events", header=header | {"request_id": 2})
        # Request 3 never comes, so the node closes the gap.
        self.call("atomix.Latch", header=header | {"request_id": 4}, participant_id="two", refusal="FAILED_PRECONDITION")
        self.call("atomix.Latch", header=header | {"request_id": 5}, participant_id="two")
        one, two = self.session("joined"), self.session("joined")
        token = self.call("v1.Join", session=one, participant="one", request_id=1).fencing_token
        self.call("v1.Join", session=two, participant="two", request_id=1)
        self.call("v1.Publish", session=one, fencing_token=token, value="here", request_id=2)
        self.call("v1.HandOver", session=one, latch=latch("joined"), fencing_token=token, to="two", request_id=3)
        self.call("v1.Leave", session=two, participant="two", request_id=2, omit_state=True)
        self.call("v1.Leave", session=one, participant="one", request_id=4)
        self.call("v1.CloseSession", session=two)

    def state(self, name):
        return self.node.ask("v1.Observe", latch=latch(name)).state

    def leases(self):
        self.acquire(self.first, 4, "job", "trying", wait_ms=0)
        self.acquire(self.first, 5, "job", "impatient", wait_ms=50)
        self.call("v1.Release", lease_id=self.first, request_id=1)
        token = self.state("job").fencing_token
        self.call("v1.HandOver", "oncall", latch=latch("job"), fencing_token=token, to="gamma")
        token = self.state("job").fencing_token
        self.call("v1.Publish", lease_id=self.second, latch=latch("job"), fencing_token=token, value="10.0.0.3:80")
        self.acquire(self.lease(ttl_ms=4_000), 1, "unused", "dead")
        until("an expiry", 60, lambda: self.node.ask("v1.History", latch=latch("unused")).terms[0].HasField("ended"))
        revoked = self.lease()
        self.acquire(revoked, 1, "unused", "cron")
        self.call("v1.RevokeLease", lease_id=revoked)
        self.acquire(self.first, 6, "deleted", "victim")
        self.call("v1.Delete", "oncall", latches=[latch("deleted")], even_if_held=True)
        lease = self.lease(who="temp")
        self.acquire(lease, 1, "secret", "temp", who="temp")
        self.node.latchctl("access", "drop", "temp")
        self.renew(lease, "temp")

    def slots(self):
        tokens = [self.acquire(self.second, 10 + n, "pool", f"worker-{n}", slots=3) for n in range(7)]
        self.call("v1.HandOver", "oncall", latch=latch("pool"), slot=1, fencing_token=tokens[1], to="worker-4")
        own = {"lease_id": self.second, "latch": latch("pool")}
        self.call("v1.HandOver", **own, slot=2, fencing_token=tokens[2], to="worker-5")
        token = self.state("pool").holders[2].fencing_token
        self.call("v1.Publish", **own, slot=2, fencing_token=token, value="gpu-2")
        self.call("v1.Release", lease_id=self.second, request_id=10, exit_status=0)
        self.call("v1.Evict", "oncall", latch=latch("pool"), participant="worker-3")
        self.acquire(self.first, 7, "nightly", "monday", min_interval_ms=DAY_MS)
        self.call("v1.Release", lease_id=self.first, request_id=7, exit_status=3)
        self.acquire(self.first, 8, "nightly", "too-soon", min_interval_ms=DAY_MS)

    def keys(self):
        for lease in (7, 8, 9):
            self.call("lease.LeaseGrant", ID=lease, TTL=86_400)
        self.call("lock.Lock", name=b"mutex", lease=7)
        for lease in (9, 8):
            key = b"mutex/%x" % lease
            self.call("kv.Txn", compare=[{"key": key, "target": "CREATE", "create_revision": 0}],
                      success=[{"request_put": {"key": key, "lease": lease}},
                               {"request_range": {"key": b"mutex/", "range_end": b"mutex0", "limit": 1}}])
        self.call("kv.Put", key=b"mutex/7", value=b"leader", lease=7)
        self.call("kv.Put", key=b"plain", value=b"\x00\xff", lease=8)
        self.call("kv.Put", key=b"gone", value=b"soon", lease=8)
        self.call("kv.DeleteRange", key=b"gone", prev_kv=True)
        self.call("lease.LeaseRevoke", ID=9)
        for lease in (7, 9):
            self.call("lease.LeaseKeepAlive", ID=lease)


class Modes:
    """One scene for each latch. The names of the latches begin with `prefix`."""

    def __init__(self, story, prefix):
        self.story, self.call, self.prefix = story, story.call, prefix
        self.lease = story.lease()
        # A group uses the numbers after its own.
        self.numbers = itertools.count(100, 100)

    def latch(self, name):
        return latch(self.prefix + name)

    def take(self, name, participant, also=(), method="AcquireInMode", **more):
        """Returns the fields that name the acquisition."""
        key = {"lease_id": more.pop("lease", self.lease), "request_id": next(self.numbers)}
        self.call(f"v1.{method}", **key, latch=self.latch(name), participant=participant, report_position=True,
                  also=list(map(self.latch, also)), **{"hears_drain": True} | more)
        return key

    def preempt(self, name, participant, ms=HOUR_MS, priority=5):
        return self.take(name, participant, priority=priority, preempt_drain_ms=ms)

    def release(self, key, **more):
        self.call("v1.Release", **key, **more)

    def state(self, name):
        return self.story.state(self.prefix + name)

    def drain(self, name, ms, **more):
        self.call("v1.Drain", "oncall", latch=self.latch(name), fencing_token=self.state(name).fencing_token,
                  drain_ms=ms, **more)

    def await_loss(self, key):
        def lost():
            return [loss.request_id for loss in self.story.node.ask("v1.WatchLease", lease_id=self.lease).losses]

        until("the end of a drain", 60, lambda: key["request_id"] in lost())

    def readers(self):
        first = self.take("catalog", "reader-0", shared=True)
        for n in (1, 2):
            self.take("catalog", f"reader-{n}", shared=True)
        self.take("catalog", "writer")
        self.take("catalog", "reader-3", shared=True)
        self.release(first)

    def groups(self):
        self.take("accounts", "both", also=["invoices"])
        self.take("orders", "blocked", also=["invoices"])
        self.release(self.take("nightly", "idle", also=["invoices"]))
        self.take("nightly", "job", min_interval_ms=DAY_MS)

    def drains(self):
        first, _, third, _ = (self.take("service", name) for name in ("one", "two", "three", "four"))
        self.drain("service", HOUR_MS, to="three")
        self.release(first)
        self.drain("service", 50, evict=True)
        self.await_loss(third)
        self.drain("service", HOUR_MS, to="four")

    def preemptions(self):
        low = self.take("leader", "low")
        middle = self.preempt("leader", "middle")
        self.release(low)
        self.preempt("leader", "high", ms=50, priority=6)
        self.await_loss(middle)
        self.release(middle)
        self.preempt("leader", "highest", priority=7)

        self.take("called-off", "holder")
        self.release(self.preempt("called-off", "leaving"))
        self.take("deaf", "holder", hears_drain=False)
        self.preempt("deaf", "preemptor")

        self.take("inherited", "holder")
        patient = self.preempt("inherited", "patient")
        self.preempt("inherited", "hasty", ms=1_000)
        self.release(patient)

        self.preempt("handed", "preemptor")
        self.take("handed", "heir")
        self.call("v1.HandOver", "oncall", latch=self.latch("handed"), to="heir",
                  fencing_token=self.state("handed").fencing_token)

    def failures(self):
        """Eight failures make the longest pause."""
        for name, mode in (("crashing", {"priority": 5, "preempt_drain_ms": HOUR_MS}), ("failing", {})):
            for _ in range(8):
                failing = self.take(name, "failing", **mode)
                humble = self.take(name, "humble", priority=-1)
                self.release(failing, exit_status=1)
                self.release(humble, exit_status=0)
            first = self.take(name, "first", priority=-1)
            self.take(name, "humble", priority=-1)
            self.preempt(name, "urgent", priority=100)
            self.release(first, exit_status=0)

    def portions(self):
        lease = self.story.lease()
        names = [f"many-{n}" for n in range(64)]
        for n in range(9):
            self.take(names[0], f"group-{n}", also=names[1:], lease=lease)
        self.call("v1.RevokeLease", lease_id=lease)
        self.call("v1.Delete", "oncall", latches=list(map(self.latch, names)))

    def long_lease(self):
        lease = self.call("lease.LeaseGrant", TTL=9_000_000_000).ID
        self.call("kv.Put", key=f"{self.prefix}lasting".encode(), value=b"long", lease=lease)

    def play(self):
        for scene in (self.readers, self.groups, self.drains, self.preemptions, self.portions, self.long_lease,
                      self.failures):
            scene()


class Jobs(Modes):
    def order(self, verb, name, **fields):
        self.call(f"cluster.{verb}", "oncall", latch=self.latch(name), **fields)

    def expectations(self):
        for name, end in (("done", {"exit_status": 0}), ("failed", {"exit_status": 3}), ("abandoned", {"abandoned": True})):
            self.order("Expect", name, expectation={"success_every_ms": HOUR_MS})
            self.release(self.take(name, "job"), **end)
        self.take("hung", "job")
        self.order("Expect", "hung", expectation={"max_held_ms": 1})
        for name in ("vacant", "dropped"):
            self.order("Expect", name, expectation={"max_vacant_ms": 1})
        self.order("Expect", "dropped")

        key = f"{self.prefix}key"
        self.call("cluster.Expect", "admin", latch={"namespace": "etcd.v3", "name": key}, expectation={"max_held_ms": HOUR_MS})
        self.call("kv.Put", key=key.encode(), lease=8)
        self.call("kv.DeleteRange", key=key.encode())

    def pauses(self):
        holder = self.take("paused", "holder")
        self.take("paused", "waiter")
        self.order("Pause", "paused", reason="migration")
        self.drain("paused", HOUR_MS, evict=True)
        self.release(holder)

        self.take("timed", "holder")
        self.order("Pause", "timed", reason="night", for_ms=DAY_MS)
        self.drain("timed", HOUR_MS, evict=True)

        self.take("resumed", "holder")
        self.order("Pause", "resumed", reason="mistake")
        self.drain("resumed", HOUR_MS, evict=True)
        self.order("Resume", "resumed")

        self.order("Pause", "over", reason="moment", for_ms=50)
        self.take("over", "waiter")
        until("the end of a pause", 60, lambda: self.state("over").holder)

    def kept_grant(self):
        self.take("kept", "holder", hears_drain=False, keeps_grant=True)
        self.preempt("kept", "preemptor", ms=50)

    def play(self):
        for scene in (self.kept_grant, self.expectations, self.pauses, super().play):
            scene()


class Crashes(Jobs):
    """The scenes of cluster version 5."""

    def crash(self):
        lease = self.call("v1.GrantLease", ttl_ms=DAY_MS)
        self.order("Expect", "crashed", expectation={"max_failures": 0, "max_vacant_ms": HOUR_MS})
        self.take("crashed", "victim", lease=lease.lease_id)
        self.take("crashed", "heir")
        self.take("incomplete", "victim", also=["crashed"], lease=lease.lease_id)
        self.call("v1.RevokeLease", crash_ticket=lease.ticket)

    def ticket(self):
        """The holder publishes its ticket, so that a test can report its crash."""
        lease = self.call("v1.GrantLease", ttl_ms=DAY_MS)
        self.take("guarded", "holder", lease=lease.lease_id, value=lease.ticket)

    def failed_writer(self):
        self.order("Expect", "written", expectation={"max_failures": 1})
        for _ in range(2):
            self.release(self.take("written", "writer"), exit_status=3)
        self.release(self.take("written", "reader", shared=True), exit_status=0)

    def extra_runs(self):
        self.release(self.take("extra", "done", method="AcquireExtra"), exit_status=0)
        for name in ("holder", "waiter"):
            self.take("extra-held", name, method="AcquireExtra")

    def people(self):
        self.order("Pause", "twice", by="ada", reason="long")
        self.order("Pause", "twice", by="bo", reason="short", for_ms=DAY_MS)

    def forced_holder(self):
        self.take("forced", "victim")
        self.call("v1.Delete", "oncall", latches=[self.latch("forced")], even_if_held=True)

    def namesakes(self):
        self.take("namesakes", "holder")
        for value in ("crashed", "restarted"):
            self.take("namesakes", "twin", lease=self.story.lease(), value=value)
        self.call("v1.HandOver", "oncall", latch=self.latch("namesakes"), to="twin",
                  fencing_token=self.state("namesakes").fencing_token)

    def play(self):
        for scene in (self.crash, self.ticket, self.failed_writer, self.extra_runs, self.people, self.forced_holder,
                      self.namesakes):
            scene()


def main(programs, folder):
    folder = Path(folder).absolute()
    # This fails if the release has its files already.
    (folder / "logs").mkdir(parents=True)
    with Node(programs) as node:
        story = Story(node)
        for part in (story.queues, story.sessions, story.leases, story.slots, story.keys):
            part()
        Crashes(story, "5-early-").play()
        Jobs(story, "early-").play()
        story.await_snapshot()
        node.stop(1)
        node.resume(every_entries=20_000)
        Crashes(story, "5-late-").play()
        Jobs(story, "late-").play()
        print(node.run("latchd", "verify", shutil.copy(f"{node.folder}/backup.latch", folder)))
        snapshot = node.checkpoints[max(node.checkpoints)][1]
        layout = struct.unpack_from(">H", snapshot, 8)[0]
        (folder / f"snapshot-{layout}").write_bytes(snapshot)
        text = "".join(line + "\n" for line in node.lines(node.keep(folder / f"data-{layout}")))
        (folder / "logs" / "node.gz").write_bytes(gzip.compress(text.encode(), mtime=0))


if __name__ == "__main__":
    main(*sys.argv[1:])
