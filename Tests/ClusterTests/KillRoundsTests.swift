import Chaos
import ClusterHarness
import ClusterSharing
import Foundation
import GRPCCore
import LatchAPI
import LatchClient
import LocalMachine
import SeededRandom
import Testing

@Suite("Rounds of kill -9 under load (P1, P2, P3, L1, C14)", .working)
struct KillRoundsTests {
    /// `LATCH_KILL_ROUNDS` is the number of rounds that kill one node. A sixth as many more
    /// rounds kill all nodes.
    private static let rounds = ProcessInfo.processInfo.environment["LATCH_KILL_ROUNDS"]
        .flatMap { Int($0) }
    private static let seed =
        ProcessInfo.processInfo.environment["LATCH_SEED"].flatMap { UInt64($0) }
        ?? UInt64.random(in: 0..<1_000_000)

    @Test(
        "no acknowledged command is lost or applied twice, tokens only grow, and renewed sessions live"
    )
    func killRounds() async throws {
        let (single, total) =
            Self.rounds.map { ($0, ($0 + 5) / 6) } ?? (effort(short: 1, long: 5), 1)
        let seed = Self.seed
        print("kill rounds: \(single) of one node, \(total) of all, LATCH_SEED=\(seed)")
        let settings =
            "snapshot: {every_entries: \(effort(short: 100, long: 400)), keep_entries: 50}\n"
        try await TestCluster.withCluster(timing: .quick, extraConfiguration: settings) { cluster in
            try await SteadyLoad.run(on: cluster, seed: seed) { workload in
                var chance = SplitMix(seed: seed)
                try await workload.progress()
                var plan = Array(repeating: false, count: single)
                plan += Array(repeating: true, count: total)
                for killsAll in plan.shuffled(using: &chance) {
                    if killsAll {
                        try await killAll(cluster, workload, &chance)
                    } else {
                        try await killOne(cluster, workload, &chance)
                    }
                    try #require(workload.refusals == [], "LATCH_SEED=\(seed)")
                }
                try await #expect(workload.verdict() == [], "LATCH_SEED=\(seed)")
                try await cluster.agreement()
                print("kill rounds: \(workload.summary)")
            }
        }
    }

    private func killOne(
        _ cluster: TestCluster, _ workload: SteadyLoad, _ chance: inout SplitMix
    ) async throws {
        let victim = Int.random(in: 1...3, using: &chance)
        await cluster.kill(victim)
        try await workload.progress(
            Int.random(in: 1...effort(short: 40, long: 150), using: &chance))
        let leader = try await cluster.leader()
        let goal = try await cluster.status(of: leader).node.commitIndex
        try await cluster.start(victim)
        if Bool.random(using: &chance) {
            // Kill the node again while it starts or recovers (P3).
            try await workload.progress(Int.random(in: 0...20, using: &chance))
            await cluster.kill(victim)
            try await cluster.start(victim)
        }
        try await cluster.catchUp(victim, to: goal)
    }

    private func killAll(
        _ cluster: TestCluster, _ workload: SteadyLoad, _ chance: inout SplitMix
    ) async throws {
        let order = cluster.ids.shuffled(using: &chance)
        await cluster.kill(order)
        for id in order.shuffled(using: &chance) { try await cluster.start(id) }
        _ = try await cluster.leader()
        try await workload.progress()
    }

    @Test(
        "a killed node catches up from the log, or by snapshot if the log no longer has its next entry"
    )
    func catchUp() async throws {
        let settings = "snapshot: {every_entries: 100, keep_entries: 20}\n"
        try await TestCluster.withCluster(extraConfiguration: settings) { cluster in
            try await SteadyLoad.run(on: cluster, seed: 1) { workload in
                try await workload.progress(20)
                let leader = try await cluster.leader()
                let victim = try #require(cluster.ids.first { $0 != leader })
                await cluster.kill(victim)
                let before = try await cluster.status(of: leader).node.commitIndex
                try await cluster.start(victim)
                try await cluster.catchUp(victim, to: before)

                await cluster.kill(victim)
                // Wait until the leader's log no longer has the next entry of the killed node.
                let end = try await cluster.status(of: leader).node.lastLogIndex
                let ahead = try await eventually("a snapshot past the victim's log") {
                    try await workload.progress()
                    let node = try await cluster.status(of: leader).node
                    return node.snapshotIndex > end + 20 ? node : nil
                }
                try await cluster.start(victim)
                let node = try await cluster.catchUp(victim, to: ahead.commitIndex)
                #expect(node.snapshotIndex > end)
                try await #expect(workload.verdict() == [])
                try await cluster.agreement()
            }
        }
    }

    @Test("the check itself notices a lost write and a lost session")
    func judgeNotices() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            try await SteadyLoad.run(on: cluster, writers: 2, seed: 2) { workload in
                try await workload.progress(20)
                let before = try await workload.verdict()
                #expect(before == [])
                let (name, namespace) = ("writers-0-0", workload.namespace)
                try await NodeConnection.with(endpoint: cluster.endpoint(of: 1)) { connection in
                    // The history has none of these calls.
                    let state = try await AtomixAttempt(connection)
                        .getLatch(name, namespace: namespace).latch.state
                    var request = Latchd_V1_EvictRequest()
                    (request.latch.namespace, request.latch.name) = (namespace, name)
                    request.participant = try #require(state.participants.last)
                    _ = try await connection.latchV1.evict(request)
                    let lostWrite = try await workload.verdict()
                    #expect(lostWrite.count == 1)
                    #expect(lostWrite.contains { $0.hasPrefix("witness replay") })

                    let thief = LatchCaller(connection, name: name, namespace: namespace)
                    try await thief.close(delete: true)
                    let lostSession = try await workload.verdict()
                    #expect(lostSession.contains { $0.contains(": unknown-session") })
                }
            }
        }
    }

}
