"""Lets the programs of 25dce99e write their fixtures, into a folder that does not exist. README.md has the recipe.

    write-25dce99e.py PROGRAMS FOLDER

The node has certificates. The sessions and leases that are left have a TTL of 24 hours. The files are:

    data-7                   a snapshot of layout 7 at index 100, then every command of cluster version 2, until 169
    data-8                   the same directory later: a snapshot of layout 8 at index 200, and entries up to 202
    backup.latch, rules.txt  the output of `latchctl backup` and `latchctl access show` at index 202
    snapshot-7, snapshot-8   the snapshots of the two directories
    logs/node.gz             the node's whole log, with its digest and its snapshot after each call

Recorder-25dce99e.swift adds logs/drill-*.gz. These random entries meet limits, exact deadlines and restores.
"""
import gzip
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

DAY_MS = 86_400_000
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
        """Stops the node, and copies its data. Returns the snapshot and the entries in it."""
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
        return b"".join(row[0] for row in database.execute("SELECT bytes FROM snapshot_chunk ORDER BY number")), entries

    def lines(self, entries):
        yield "begin 0"
        for index, (term, payload) in enumerate(entries, 1):
            digest, state = self.checkpoints.get(index, (None, None))
            # An entry of Raft's own is empty, or has a configuration.
            if payload[:1] in (b"", b"\xc0"):
                yield "skip"
            else:
                yield f"entry {term} {payload.hex()}" + (f" {digest:x}" if state else "")
            if state:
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

    def layout_7(self):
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


def main(programs, folder):
    folder = Path(folder).absolute()
    (folder / "logs").mkdir(parents=True)
    with Node(programs) as node:
        story = Story(node)
        story.layout_7()
        story.await_snapshot()
        node.stop(1)
        node.resume(every_entries=20_000)
        for part in (story.sessions, story.leases, story.slots, story.keys):
            part()
        (folder / "snapshot-7").write_bytes(node.keep(folder / "data-7")[0])

        node.resume(every_entries=100)
        story.await_snapshot()
        story.renew(story.second)
        (folder / "rules.txt").write_text(node.latchctl("access", "show"))
        shutil.copy(f"{node.folder}/backup.latch", folder)
        snapshot, entries = node.keep(folder / "data-8")
        (folder / "snapshot-8").write_bytes(snapshot)
        text = "".join(line + "\n" for line in node.lines(entries))
        (folder / "logs" / "node.gz").write_bytes(gzip.compress(text.encode(), mtime=0))


if __name__ == "__main__":
    main(*sys.argv[1:])
