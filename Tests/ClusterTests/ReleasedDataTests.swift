import AtomixAPI
import ClusterHarness
import ClusterSharing
import Foundation
import GRPCCore
import LatchAPI
import LatchClient
import SwiftProtobuf
import Testing

/// Tests/Support/Fixtures/README.md tells the story of the files.
@Suite("A real node opens the data and the backups of the releases", .working)
struct ReleasedDataTests {
    private static let folder = URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()
        .deletingLastPathComponent().deletingLastPathComponent()
        .appendingPathComponent("Support/Fixtures")

    /// Copies a file or a directory, with the rights that latchd gave it. Git does not keep
    /// them.
    private func copy(_ name: String, to target: URL) throws {
        let files = FileManager.default
        try? files.removeItem(at: target)
        try files.copyItem(at: Self.folder.appendingPathComponent(name), to: target)
        try files.setAttributes([.posixPermissions: 0o700], ofItemAtPath: target.path)
        for file in (try? files.contentsOfDirectory(atPath: target.path)) ?? [] {
            try files.setAttributes(
                [.posixPermissions: 0o600], ofItemAtPath: "\(target.path)/\(file)")
        }
    }

    /// Runs `latchd` with a command that starts no node, and returns its output.
    private func latchd(_ arguments: [String], in cluster: TestCluster) async throws -> String {
        let process = try cluster.latchd(arguments)
        try await #expect(process.exit() == 0, "\(process.output)")
        return process.output
    }

    /// Starts the node anew from a data directory or a backup, in which `latchd verify` must
    /// find the index and the digest that the release found.
    private func start(
        _ cluster: TestCluster, from name: String, index: Int, digest: String
    ) async throws -> LatchCluster {
        await cluster.kill(1)
        let isBackup = name.hasSuffix(".latch")
        let target =
            isBackup
            ? cluster.folder.appendingPathComponent("backup.latch")
            : cluster.dataDirectory(of: 1)
        try copy(name, to: target)
        let verdict = try await latchd(["verify", target.path], in: cluster)
        #expect(verdict.contains("index \(index),") && verdict.contains("digest \(digest)"))
        if isBackup {
            _ = try await latchd(
                ["restore", target.path, "--config", cluster.configurationFile(of: 1).path],
                in: cluster)
        }
        try await cluster.start(1)
        _ = try await cluster.leader()
        return try await cluster.client()
    }

    // MARK: f88f290

    /// Checks the history and the rules, which are the same in the data and in the backup.
    private func expectPast(
        of cluster: TestCluster, _ client: LatchCluster, lastEnd: LatchTerm.Cause?
    ) async throws {
        let terms = try await client.history("job").terms
        #expect(terms.map(\.holder) == ["alpha", "beta", "gamma"])
        #expect(terms.map(\.fencingToken) == [7, 18, 104])
        #expect(terms.map(\.ended?.cause) == [.closed, .evicted, lastEnd])
        #expect(terms.map(\.endedBy) == [nil, "admin", nil])
        #expect(terms.dropLast().last?.chain == 0x2E79_D6E3_CC05_8C03)
        let unused = try await client.history("unused").terms
        #expect(unused.map(\.holder) == ["dead", "cron"])
        #expect(unused.map(\.ended?.cause) == [.expired, .closed])

        let shown = try await Tool(cluster).run([
            "access", "show",
        ])
        let rules = shown.text.split(separator: "\n").filter { $0.contains(" default ") }
        #expect(
            rules.map { $0.split(separator: " ").joined(separator: " ") } == [
                "anonymous hold default stock", "oncall operate default job",
                "payments hold default *",
            ], "\(shown.text)")
    }

    @Test("holders, queues and streams go on from the data directory, at level 1")
    func data() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let client = try await start(
                cluster, from: "f88f290/data", index: 113, digest: "613f2c4a")
            #expect(try await client.nodeStatus().level == 1)
            let latches = try await client.allLatches()
            #expect(latches.map(\.name) == ["busy", "job", "late", "stock", "unused"])
            #expect(latches.map(\.holder) == [nil, "gamma", "epsilon", "one", nil])
            #expect(latches.map(\.fencingToken) == [101, 104, 111, 21, 32])
            #expect(latches.map(\.term) == [16, 3, 1, 1, 2])
            let job = try await client.latch("job")
            #expect(job.participants == ["gamma", "delta"] && job.value == "10.0.0.3:80")
            try await expectPast(of: cluster, client, lastEnd: nil)

            // The Atomix client of session 19 opens its stream again, and misses nothing.
            try await NodeConnection.with(endpoint: cluster.endpoint(of: 1)) { connection in
                var request = Atomix_Leader_EventRequest()
                request.header = .with("stock", in: "default", session: 19, requestID: 2)
                let queues = try await connection.latch.events(request) { response in
                    var queues: [[String]] = []
                    for try await frame in response.messages {
                        queues.append(frame.latch.participants)
                        if queues.count == 3 { break }
                    }
                    return queues
                }
                #expect(queues == [[], ["one"], ["one", "two"]])
            }

            let next = try await client.evict("gamma", from: "job", fencingToken: 104)
            #expect(next.holder == "delta" && next.fencingToken ?? 0 > 113)
        }
    }

    @Test("the backup is restored with its history and rules, and tokens go on above it")
    func backup() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let client = try await start(
                cluster, from: "f88f290/backup.latch", index: 112, digest: "6c59d693")
            let latches = try await client.allLatches()
            #expect(latches.map(\.name) == ["busy", "job", "late", "stock", "unused"])
            #expect(latches.allSatisfy { $0.participants.isEmpty })
            try await expectPast(of: cluster, client, lastEnd: .restored)
            let grant = try await client.withLatch("job") { $0 }
            #expect(grant.term == 4 && grant.fencingToken > 112)
        }
    }

    // MARK: 25dce99e

    private static let rules = folder.appendingPathComponent("25dce99e/rules.txt")

    private func expectReleasedRules(in cluster: TestCluster) async throws {
        let shown = try await Tool(cluster).run([
            "access", "show",
        ])
        // The other line says that the cluster has no certificates.
        let lines = shown.text.split(separator: "\n").filter { !$0.contains("certificates") }
        let released = try String(contentsOf: Self.rules, encoding: .utf8)
        #expect(lines == released.split(separator: "\n"))
    }

    /// Checks the histories, the interval and the rules, which outlast a restore.
    private func expectPastWithSlots(
        of cluster: TestCluster, _ client: LatchCluster, lastEnd: LatchTerm.Cause?
    ) async throws {
        let job = try await client.history("job").terms
        #expect(job.map(\.holder) == ["alpha", "beta", "gamma"])
        #expect(job.map(\.ended?.cause) == [.closed, .handedOver, lastEnd])
        #expect(job.map(\.endedBy) == [nil, "oncall", nil])
        #expect(job.dropLast().last?.chain == 0x475F_2B8F_96EA_ABB1)
        let pool = try await client.history("pool").terms
        #expect(pool.map(\.fencingToken) == [142, 143, 144, 149, 150, 152, 153])
        #expect(pool.map(\.slot) == [0, 1, 2, 1, 2, 0, 0])
        #expect(pool.suffix(2).map(\.ended?.cause) == [.evicted, lastEnd])
        let unused = try await client.history("unused").terms
        #expect(unused.map(\.ended?.cause) == [.expired, .closed])

        #expect(try await client.history("nightly").terms.map(\.exitStatus) == [3])
        let skip = await #expect(throws: LatchError.self) {
            try await client.withLatch("nightly", minimumInterval: .seconds(86_400)) { _ in }
        }
        #expect(skip?.reason == .skipped)
        try await expectReleasedRules(in: cluster)
    }

    @Test(
        "leases, slots, intervals and keys go on from a snapshot of layout 7 or 8, and its log",
        arguments: [("data-7", 169, "099b2be5"), ("data-8", 202, "c48a9dd7")])
    func dataWithLeases(name: String, index: Int, digest: String) async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let client = try await start(
                cluster, from: "25dce99e/\(name)", index: index, digest: digest)
            #expect(try await client.nodeStatus().level == 2)
            let job = try await client.latch("job")
            #expect(job.participants == ["gamma", "delta", "joined", "beta"])
            #expect(job.fencingToken == 124 && job.value == "10.0.0.3:80")
            let pool = try await client.latch("pool")
            #expect(pool.participants == [6, 4, 5, 1, 2].map { "worker-\($0)" })
            #expect(pool.slots == 3 && pool.holders.map(\.fencingToken) == [153, 149, 150])
            #expect(pool.holders.map(\.value) == ["", "", "gpu-2"])
            #expect(try await client.latch("stock").participants == ["one", "two"])
            let keys = try await client.allLatches(namespace: "etcd.v3")
            #expect(keys.map(\.name) == ["gone", "mutex", "plain"])
            #expect(keys.map(\.holder) == [nil, "mutex/7", "lease-8"])
            let mutex = try await client.latch("mutex", namespace: "etcd.v3")
            #expect(mutex.participants == ["mutex/7", "mutex/8"] && mutex.value == "leader")
            try await expectPastWithSlots(of: cluster, client, lastEnd: nil)

            // Lease 9 learns its two losses. Lease 10 ends with all its grants.
            try await NodeConnection.with(endpoint: cluster.endpoint(of: 1)) { connection in
                var watch = Latchd_V1_WatchLeaseRequest()
                watch.leaseID = 9
                let losses = try await connection.latchV1.watchLease(watch) { response in
                    try await response.messages.first { _ in true }?.losses
                }
                #expect(losses?.map(\.requestID) == [3, 6])
                #expect(losses?.map(\.cause) == [.evicted, .deleted])
                var revocation = Latchd_V1_RevokeLeaseRequest()
                revocation.leaseID = 10
                _ = try await connection.latchV1.revokeLease(revocation)
            }
            let next = try await client.latch("job")
            #expect(next.participants == ["delta", "joined"])
            #expect(next.fencingToken ?? 0 > index)
            #expect(try await client.latch("pool").holders.isEmpty)
        }
    }

    @Test("a backup of layout 8 is restored without holders, and with its intervals")
    func backupWithLeases() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let client = try await start(
                cluster, from: "25dce99e/backup.latch", index: 202, digest: "c48a9dd7")
            #expect(try await client.nodeStatus().level == 2)
            let latches = try await client.allLatches()
            #expect(latches.count == 11 && latches.allSatisfy { $0.participants.isEmpty })
            try await expectPastWithSlots(of: cluster, client, lastEnd: .restored)
            let grant = try await client.withLatch("job") { $0 }
            #expect(grant.term == 4 && grant.fencingToken > 202)
        }
    }

    @Test("the file that `access show` wrote gives the same rules again")
    func ruleFile() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let applied = try await Tool(cluster).run([
                "access", "apply", Self.rules.path,
            ])
            #expect(applied.code == 0, "\(applied.text)")
            try await expectReleasedRules(in: cluster)
        }
    }

    // MARK: 8e0d2f68

    private func expectPastDrains(_ client: LatchCluster, _ part: String) async throws {
        for (name, isPreempted) in [("service", false), ("leader", true)] {
            let terms = try await client.history("\(part)-\(name)").terms.prefix(2)
            #expect(terms.map(\.drainEnd) == [.inTime, .forced])
            #expect(terms.map(\.isPreempted) == [isPreempted, isPreempted])
        }
        let readers = try await client.history("\(part)-catalog").terms
        #expect(readers.map(\.isShared) == [true, true, true])
    }

    @Test(
        "readers, groups, drains and pauses go on from a snapshot of layout 9 and its log",
        arguments: [false, true])
    func dataWithModes(finishesUpgrade: Bool) async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let client = try await start(
                cluster, from: "8e0d2f68/data-9", index: 431, digest: "41b0d17e")
            #expect(try await client.nodeStatus().level == 3)
            for part in ["early", "late"] {
                let crashing = try await client.latch("\(part)-crashing")
                #expect(crashing.participants == ["humble", "urgent"])
                #expect(crashing.priorityPause > .zero && crashing.drains.isEmpty)
            }
            if finishesUpgrade {
                let finished = try await Tool(cluster).run(["upgrade", "--finish"])
                #expect(finished.code == 0, "\(finished.text)")
            }
            for part in ["early", "late"] {
                try await expectPastDrains(client, part)
                let catalog = try await client.latch("\(part)-catalog")
                #expect(catalog.participants == ["reader-1", "reader-2", "writer", "reader-3"])
                #expect(catalog.isShared && catalog.holders.map(\.slot) == [1, 2])
                let invoices = try await client.latch("\(part)-invoices")
                #expect(invoices.participants == ["both", "blocked"])
                #expect(invoices.mode(at: 1).groupSize == 2)
                let service = try await client.latch("\(part)-service").drains
                #expect(service.map(\.kind) == [.handOver] && service.first?.successor == "four")
                let leader = try await client.latch("\(part)-leader")
                #expect(leader.drains.map(\.kind) == [.preemption])
                let token = try #require(leader.fencingToken)
                let next = try await client.evict("high", from: leader.name, fencingToken: token)
                #expect(next.holder == "highest" && next.drains.isEmpty)
            }
        }
    }

    @Test("a backup of layout 9 is restored without holders, and with the drains in its history")
    func backupWithModes() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let client = try await start(
                cluster, from: "8e0d2f68/backup.latch", index: 431, digest: "41b0d17e")
            #expect(try await client.nodeStatus().level == 3)
            let latches = try await client.allLatches()
            #expect(latches.count == 39)
            #expect(latches.allSatisfy { $0.participants.isEmpty && $0.drains.isEmpty })
            try await expectPastDrains(client, "late")
            let grant = try await client.withLatch("late-leader") { $0 }
            #expect(grant.term == 4 && grant.fencingToken > 431)
        }
    }

    @Test("expectations and pauses wait for the upgrade, and a lock of etcd's API gets no pause")
    func jobs() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            _ = try await start(cluster, from: "25dce99e/data-8", index: 202, digest: "c48a9dd7")
            let tool = Tool(cluster)
            for line in ["check", "expect job --held", "pause job --reason r", "resume job"] {
                try await tool.expect(line, 1, says: "need cluster version 4")
            }
            for line in ["why job", "get job", "list"] {
                try await tool.expect(line, says: "gamma")
            }
            try await tool.expect("upgrade --finish")
            try await tool.expect("pause job --reason r", says: "still held by gamma")
            try await tool.expect("pause mutex --reason r", 1, says: "cannot be paused")
            try await tool.expect("pause mutex --reason r --namespace etcd.v3", 1, says: "etcd")
            try await tool.expect("expect mutex --held", 1, says: "add --namespace etcd.v3")
            try await tool.expect("expect mutex --held --namespace etcd.v3")
            try await tool.expect("check", says: "ok etcd.v3 mutex held for")
            try await tool.expect("pause mutex --reason r --namespace default")
        }
    }

    // MARK: 8c1ef503

    /// Checks the expectations, the pauses and the history, which outlast a restore.
    private func expectJobs(_ client: LatchCluster, _ part: String) async throws {
        let jobs = try await client.jobs(namespace: "default", prefix: part)
        let names = ["abandoned", "done", "failed", "hung", "paused", "timed", "vacant"]
        try #require(jobs.map(\.name) == names.map { "\(part)-\($0)" })
        #expect(jobs.prefix(3).map(\.lastExitStatus) == [nil, 0, 3])
        #expect(jobs.prefix(3).map { $0.lastSuccess != nil } == [false, true, false])
        #expect(jobs[1].expectation?.successEvery == .seconds(3_600))
        #expect(jobs[3].expectation?.maxHeld == .milliseconds(1))
        #expect(jobs[6].violations.map(\.kind) == ["vacant"])
        let pauses = jobs.compactMap(\.pause)
        #expect(pauses.map(\.reason) == ["migration", "night"])
        #expect(pauses.map(\.by) == ["oncall", "oncall"])
        #expect(pauses.map { $0.until != nil } == [false, true])
        #expect(try await client.history("\(part)-abandoned").terms.map(\.isAbandoned) == [true])
        let drain = try #require(await client.history("\(part)-resumed").terms.first?.drains.first)
        #expect(drain.by == "oncall" && drain.isInPause && drain.isCalledOff)
    }

    @Test(
        "expectations and pauses go on from a snapshot of layout 10 and its log",
        arguments: [false, true])
    func dataWithJobs(finishesUpgrade: Bool) async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let client = try await start(
                cluster, from: "8c1ef503/data-10", index: 528, digest: "03d9283f")
            #expect(try await client.nodeStatus().level == 4)
            if finishesUpgrade { try await Tool(cluster).expect("upgrade --finish") }
            let ticket: String = try await NodeConnection.with(endpoint: cluster.endpoints[0]) {
                try await $0.latchV1.grantLease(.with { $0.ttlMs = 600_000 }).ticket
            }
            #expect(ticket.isEmpty != finishesUpgrade)
            for part in ["early", "late"] {
                try await expectJobs(client, part)
                try await expectPastDrains(client, part)
                let kept = try await client.latch("\(part)-kept")
                #expect(kept.holder == "holder" && kept.mode(at: 0).keepsGrant)
                let paused = try await client.latch("\(part)-paused")
                #expect(paused.holder == nil && paused.participants == ["waiter"])
                try await client.resume(paused.name, namespace: "default")
                #expect(try await client.latch(paused.name).holder == "waiter")
            }
        }
    }

    @Test("a limit of failures and an extra run wait for cluster version 5")
    func additionsOfLevel5() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let client = try await start(
                cluster, from: "8c1ef503/data-10", index: 528, digest: "03d9283f")
            let tool = Tool(cluster)
            let (limit, run) = ("expect new --max-failures 0", "run new --extra --ttl 5m -- true")
            try await tool.expect(limit, 1, says: "cluster version 5")
            try await tool.expect(run, 122, says: "upgrade")
            // Other clients do not ask for the version first.
            try await NodeConnection.with(endpoint: cluster.endpoint(of: 1)) { connection in
                let lease = try await LeaseCaller(connection, "new")
                let extra = await #expect(throws: RPCError.self) {
                    try await lease.stub.acquireExtra(lease.request(1, "a")) { response in
                        for try await _ in response.messages {}
                    }
                }
                let request = Latchd_V1_ExpectRequest.with {
                    $0.latch = lease.latch
                    $0.expectation.maxFailures = 0
                }
                let limited = await #expect(throws: RPCError.self) {
                    _ = try await connection.cluster.expect(request)
                }
                for error in [extra, limited] {
                    #expect(error?.message.contains("finish its upgrade") == true)
                }
            }
            #expect(try await client.jobs(namespace: nil, prefix: "new").isEmpty)
            #expect(try await client.allLatches(prefix: "new").isEmpty)
            for line in ["upgrade --finish", limit, run] { try await tool.expect(line) }
        }
    }

    @Test("a backup of layout 10 is restored without holders, and with its expectations and pauses")
    func backupWithJobs() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let client = try await start(
                cluster, from: "8c1ef503/backup.latch", index: 527, digest: "25686c9c")
            #expect(try await client.nodeStatus().level == 4)
            #expect(try await client.allLatches().allSatisfy { $0.participants.isEmpty })
            try await expectJobs(client, "late")
            try await Tool(cluster).expect("run late-paused --if-free -- true", 123)
            let grant = try await client.withLatch("late-done") { $0 }
            #expect(grant.term == 2 && grant.fencingToken > 527)
        }
    }

    // MARK: fdc18cf7

    @Test(
        "crashes, failures, extra runs and shared pauses go on from data or a backup of layout 11",
        arguments: [("data-11", 505, "2a5415d7"), ("backup.latch", 505, "2a5415d7")])
    func crashes(name: String, index: Int, digest: String) async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let client = try await start(
                cluster, from: "fdc18cf7/\(name)", index: index, digest: digest)
            #expect(try await client.nodeStatus().level == 5)
            for part in ["early", "late"] {
                try await expectJobs(client, part)
                try await expectPastDrains(client, part)
                try await expectCrashes(client, "5-\(part)", isRestored: name == "backup.latch")
            }
        }
    }

    private func expectCrashes(_ client: LatchCluster, _ part: String, isRestored: Bool)
        async throws
    {
        func history(_ name: String) async throws -> LatchHistory {
            try await client.history("\(part)-\(name)", namespace: "default", evenIfMissing: true)
        }
        let jobs = try await client.jobs(namespace: "default", prefix: part)
        let crashed = isRestored ? "2 failures in a row" : "1 failure"
        let failures = [
            "\(crashed), and the limit is 0", "2 failures in a row, and the limit is 1",
        ]
        let found: [String] = jobs.flatMap(\.violations).filter { $0.kind == "failed" }.map(\.text)
        #expect(found == failures)
        #expect(jobs.compactMap(\.pause?.reason) == ["long"])
        #expect(try await history("twice").pauses.map(\.by) == ["oncall (ada)", "oncall (bo)"])
        #expect(try await history("crashed").terms.map(\.isCrashed) == [true, false])
        #expect(try await history("forced").mayOverlap)
        // This throws if the extra run has begun an interval.
        try await client.withLatch("\(part)-extra", minimumInterval: .seconds(86_400)) { _ in }

        // The holder's value is the ticket that the release gave it.
        let guarded = try await client.latch("\(part)-guarded")
        if !isRestored { try await client.reportCrash(ticket: guarded.value) }
        let cause: LatchTerm.Cause = isRestored ? .restored : .expired
        #expect(try await history("guarded").terms.map(\.ended?.cause) == [cause])
    }
}
