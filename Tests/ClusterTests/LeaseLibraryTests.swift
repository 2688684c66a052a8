import ClusterHarness
import ClusterSharing
import Foundation
import LatchAPI
import LocalMachine
import SeededRandom
import Synchronization
import Testing

@testable import LatchClient

@Suite("The Swift library with leases", .waiting)
struct LeaseLibraryTests {
    /// No renewal comes during a test with this TTL.
    private static let long = Duration.seconds(3_600)

    private func withClient(
        of size: Int = 1, _ body: (TestCluster, LatchCluster) async throws -> Void
    ) async throws {
        try await TestCluster.withCluster(of: size) { try await body($0, $0.client()) }
    }

    /// Returns the number of log entries that `body` causes on a cluster of one node.
    private func entries(
        of cluster: TestCluster, _ body: () async throws -> Void
    ) async throws -> UInt64 {
        let before = try await cluster.status(of: 1).node.lastLogIndex
        try await body()
        return try await cluster.status(of: 1).node.lastLogIndex - before
    }

    /// Counts the log entries of 20 cycles. The leader adds a few for the log time.
    private func entriesOfCycles(
        _ cluster: TestCluster, _ client: LatchCluster
    ) async throws -> UInt64 {
        try await entries(of: cluster) {
            for _ in 0..<20 { try await client.withLatch("cycle", ttl: Self.long) { _ in } }
        }
    }

    @Test("withLatch is two log entries, and a failed try is one and leaves nothing behind")
    func cost() async throws {
        try await withClient { cluster, client in
            let hold = try await client.hold("busy", participant: "a", ttl: Self.long)
            try await #expect((40..<60).contains(entriesOfCycles(cluster, client)))
            let tries = try await entries(of: cluster) {
                for _ in 0..<20 {
                    let error = await #expect(throws: LatchError.self) {
                        try await client.withLatch("busy", ttl: Self.long, wait: .zero) { _ in }
                    }
                    #expect(error?.code == .waitedTooLong)
                }
            }
            #expect((20..<40).contains(tries))
            let tried = try await Tool(cluster)
                .run(["run", "busy", "--if-free", "--", "true"])
            #expect(tried.code == 123 && tried.text.contains("held by a"), "\(tried.text)")
            try await #expect(client.latch("busy").sessionIDs == [hold.sessionID])
            try await #expect(client.nodeStatus().sessions == 1)
            try await hold.leave()
            try await client.withLatch("busy", ttl: Self.long, wait: .zero) { _ in }
        }
    }

    @Test("tasks of one lease exclude each other while the leader is killed")
    func exclusion() async throws {
        try await withClient(of: 3) { cluster, client in
            let tasks = effort(short: 20, long: 60)
            let inside = Atomic(0)
            let tokens = Mutex<[UInt64]>([])
            let body: @Sendable (Grant) async -> Void = { grant in
                #expect(inside.add(1, ordering: .relaxed).newValue == 1)
                tokens.withLock { $0.append(grant.fencingToken) }
                await Task.yield()
                inside.subtract(1, ordering: .relaxed)
            }
            let leader = try await cluster.leader()
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<tasks {
                    group.addTask {
                        for _ in 0..<5 {
                            try await client.withLatch("one", ttl: Self.long, body)
                        }
                    }
                }
                _ = try await eventually("some have held") {
                    tokens.withLock { $0.count >= tasks / 2 ? true : nil }
                }
                await cluster.kill(leader)
            }
            let seen = tokens.withLock { $0 }
            #expect(seen == seen.sorted() && Set(seen).count == 5 * tasks)
            try await #expect(client.latch("one").participants == [])
        }
    }

    @Test("a holder learns of an operator without a renewal, and the other holds stay")
    func losses() async throws {
        try await withClient { _, client in
            var holds: [LatchHold] = []
            for name in ["evicted", "deleted", "handed", "handed", "kept"] {
                holds.append(
                    try await client.hold(name, participant: "p\(holds.count)", ttl: Self.long))
            }
            let token = try #require(holds[2].grant).fencingToken
            try await client.evict("p0", from: "evicted", sessionID: holds[0].sessionID)
            try await client.delete("deleted")
            try await client.handOver("handed", fencingToken: token, to: "p3")
            let expected: [ParticipantState] = [
                .lost(.evicted), .lost(.deleted), .queued(position: 2),
            ]
            _ = try await eventually("all know") {
                holds.prefix(3).map(\.state) == expected ? holds[3].grant : nil
            }
            try await holds[3].publish("here")
            try await #expect(client.latch("handed").value == "here")
            try await holds[3].handOver(to: "p2")
            _ = try await eventually("the latch is back") {
                holds[3].state == .queued(position: 2) ? holds[2].grant : nil
            }
            #expect(holds[4].grant != nil)
            let terms = try await client.history("handed").terms
            #expect(terms.map(\.sessionID) == [2, 3, 2].map { holds[$0].sessionID })
        }
    }

    @Test("a dropped hold passes on after its deadline, while its lease keeps another latch")
    func dropped() async throws {
        try await withClient { cluster, other in
            let time = ClientTime()
            let client = try await cluster.client { $0.time = time }
            let kept = try await client.hold("kept", ttl: Self.long)
            let grant = try await #require(client.hold("dropped", ttl: Self.long).grant)
            let next = try await other.hold("dropped", ttl: Self.long)
            let deadline = grant.deadline
            for _ in 0..<2 { try await time.renew(kept) }
            time.pass(deadline - time.now)
            let isKept = kept.participation.lease.change { rules, now in
                rules.advance(to: now)
                return rules.members.count == 2 && rules.due.isEmpty
            }
            #expect(isKept && next.grant == nil && !grant.isValid)
            time.pass(Self.long / 100)
            try await until("the next holder") { next.grant != nil }
            #expect(!grant.isValid && kept.grant != nil)
            try await #expect(client.history("dropped").terms.first?.ended?.cause == .closed)
        }
    }

    @Test("a withdrawn right ends only its own hold, and costs nothing if it returns in time")
    func withdrawn() async throws {
        try await TestCluster.withCertificates { cluster in
            try await cluster.begin(with: ["payments"])
            for name in ["lost", "kept"] {
                _ = try await cluster.access("allow", "payments", "hold", name)
            }
            let time = ClientTime()
            let client = try await cluster.client(as: "payments") { $0.time = time }
            let lost = try await client.hold("lost", ttl: Self.long)
            let kept = try await client.hold("kept", ttl: Self.long)
            let grant = try #require(lost.grant)
            func withdraw() async throws {
                _ = try await cluster.access("drop", "payments", "lost")
                // The node of the renewals may learn of the new rules only with the first one.
                for _ in 0..<2 where lost.state == .holding(grant) { try await time.renew(kept) }
                #expect(lost.state == .jeopardy(grant))
            }
            try await withdraw()
            _ = try await cluster.access("allow", "payments", "hold", "lost")
            time.pass(Self.long / 10)
            try await until("it holds for sure") {
                time.pass(.seconds(15))
                return lost.state == .holding(grant)
            }
            try await withdraw()
            for _ in 0..<2 { try await time.renew(kept) }
            #expect(!grant.isValid && kept.grant != nil)
            #expect(lost.state == .lost(.failed("the right to hold the latch was withdrawn")))
        }
    }

    @Test("one client holds many latches, renewals keep them all, and all can leave")
    func many() async throws {
        try await withClient { cluster, client in
            let (tasks, each) = effort(short: (20, 4), long: (100, 30))
            let holds = try await withThrowingTaskGroup(of: [LatchHold].self) { group in
                for task in 0..<tasks {
                    group.addTask {
                        var holds: [LatchHold] = []
                        for number in 0..<each {
                            holds.append(
                                try await client.hold(
                                    "many-\(task)-\(number)", ttl: .seconds(15)))
                        }
                        return holds
                    }
                }
                return try await group.reduce(into: []) { $0 += $1 }
            }
            let mark = ContinuousClock.now
            try await until("all are renewed twice") {
                holds.allSatisfy { $0.deadline > mark + .seconds(20) }
            }
            #expect(Set(holds.compactMap(\.grant?.fencingToken)).count == tasks * each)
            try await #expect(cluster.status(of: 1).node.sessions == tasks * each)
            try await withThrowingDiscardingTaskGroup { group in
                for hold in holds {
                    // A leave that a busy machine does not confirm in time may be called again.
                    group.addTask { try await eventually("a leave") { try await hold.leave() } }
                }
            }
        }
    }

    @Test("on level 1 the library uses sessions, and leases after the upgrade is finished")
    func levelOne() async throws {
        try await withClient { cluster, client in
            try await startFromReleasedData(cluster)
            try await #expect(client.nodeStatus().level == 1)
            let old = try await client.hold("both", participant: "old", ttl: Self.long)
            let error = await #expect(throws: LatchError.self) {
                try await client.withLatch("both", wait: .zero) { _ in }
            }
            #expect(error?.code == .waitedTooLong)
            try await #expect(entriesOfCycles(cluster, client) >= 60)
            let tool = Tool(cluster)
            for option in [["--slots", "2"], ["--min-interval", "1m"]] {
                let run = try await tool.run(["run", "new"] + option + ["--", "true"])
                #expect(run.code == 122 && run.text.contains("upgrade --finish"), "\(run.text)")
            }
            let publisher = try tool.start(
                ["run", "told", "--publish", "here", "--", "sleep", "600"])
            defer { publisher.kill() }
            try await until("the value") {
                try await client.latch("told").value == "here"
            }
            publisher.send(SIGTERM)
            try await #expect(publisher.exit() == 143)

            try await client.raise(toLevel: 2)
            try await until("the client notices") {
                try await Task.sleep(for: .seconds(1))
                return try await entriesOfCycles(cluster, client) < 60
            }
            let new = try await client.hold("both", participant: "new", ttl: Self.long)
            #expect(new.state == .queued(position: 2) && old.grant != nil)
            try await old.leave()
            _ = try await eventually("the lease holds") { new.grant }
        }
    }

    /// Starts node 1 again with the data that a release of level 1 wrote.
    private func startFromReleasedData(_ cluster: TestCluster) async throws {
        await cluster.kill(1)
        let (files, target) = (FileManager.default, cluster.dataDirectory(of: 1))
        let source = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .deletingLastPathComponent().appendingPathComponent("Support/Fixtures/f88f290/data")
        try files.removeItem(at: target)
        try files.copyItem(at: source, to: target)
        try files.setAttributes([.posixPermissions: 0o700], ofItemAtPath: target.path)
        try await cluster.start(1)
        _ = try await cluster.leader()
    }
}
