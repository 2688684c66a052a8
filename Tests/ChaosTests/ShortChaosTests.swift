import Chaos
import ClusterHarness
import Foundation
import HistoryChecker
import LatchClient
import LocalMachine
import SeededRandom
import Testing

/// `LATCH_SEED` repeats the faults. If a run fails, its history and timeline stay in
/// `LATCH_CHAOS_KEEP`, or in a temporary folder that the failure names.
@Suite("Short runs of real nodes under faults", .serialized)
struct ShortChaosTests {
    private let seed =
        ProcessInfo.processInfo.environment["LATCH_SEED"].flatMap { UInt64($0) }
        ?? UInt64.random(in: 0..<1_000_000)

    init() { Interruption.exitOnSignals() }

    private func plan(seconds: Double) -> ChaosRun.Plan {
        var plan = ChaosRun.Plan(cluster: .chaos(), seed: seed)
        plan.seconds = seconds
        let folder = ProcessInfo.processInfo.environment["LATCH_CHAOS_KEEP"]
        plan.keep =
            folder.map { URL(fileURLWithPath: $0) }
            ?? FileManager.default.temporaryDirectory.appendingPathComponent("latchd-chaos-kept")
        // A debug build shares two cores with the other tests.
        plan.patience = hangGuard
        plan.mix.pause = .milliseconds(effort(short: 60, long: 20))
        plan.mix.sharedLatches = effort(short: 2, long: 3)
        plan.mix.sharers = effort(short: 3, long: 4)
        plan.mix.privateWorkers = effort(short: 2, long: 8)
        plan.mix.leaseWorkers = effort(short: 3, long: 4)
        return plan
    }

    @Test("after many kinds of faults the history is linearizable, and the cluster recovers")
    func allFaults() async throws {
        let verbs =
            ["join", "leave", "hand-over", "publish", "evict", "delete"]
            + ["acquire", "release", "lease's hand-over", "lease's publish"]
        var plan = plan(seconds: effort(short: 0, long: 70))
        plan.leastKinds = effort(short: 4, long: FaultKind.allCases.count)
        plan.isEnough = { figures in
            figures.acknowledged > 1_000 && verbs.allSatisfy { figures.done[$0] != nil }
        }
        let report = try await ChaosRun.run(plan)
        print(report)
        #expect(report.isGood, "LATCH_SEED=\(seed)\n\(report)")
        #expect(report.figures.acknowledged > 1_000)
        #expect(report.done.count >= effort(short: 4, long: 12))
        for verb in verbs { #expect(report.figures.done[verb] ?? 0 > 0, "\(verb)") }
    }

    /// `KillRoundsTests` is the short form.
    @Test(
        "cycles of kill -9 lose no acknowledged command",
        .enabled(if: effort(short: false, long: true), "for LATCH_LONG"))
    func kills() async throws {
        var plan = plan(seconds: 0)
        plan.kills = 10
        let report = try await ChaosRun.run(plan)
        print(report)
        #expect(report.isGood, "LATCH_SEED=\(seed)\n\(report)")
        #expect(report.killCycles == 10)
    }

    @Test(
        "with a bridge, or a leader that nobody hears, a leader comes and the term stays")
    func topologies() async throws {
        let chosen = [1, 4].map { Topology.all[$0] }
        let report = try await Topologies.run(
            latchd: nil, rounds: 1, topologies: chosen, timing: .electionTimeout(1_000))
        print(report)
        // `latchchaos --topologies` measures the time until a leader serves, on a quiet machine
        // with a release build. This test only checks that a leader comes and that the term stays.
        #expect(report.problems == [])
        #expect(report.results.count == 2)
        #expect(report.results.allSatisfy { $0.untilLeader != nil && $0.termChanges <= 1 })
    }

    @Test("a follower that the leader does not reach sends clients on, and serves after the repair")
    func leftOut() async throws {
        var patient = TestCluster.Settings()
        patient.hasNet = true
        try await TestCluster.with(patient) { cluster in
            try await cluster.begin()
            let all = try await cluster.client()
            let leading = try await cluster.leader()
            let follower = leading % 3 + 1
            try await cluster.hasten(follower)
            // The client repeats a refused call until its timeout.
            var settings = LatchSettings()
            settings.timeout = .seconds(1)
            let client = try LatchCluster(
                endpoints: [cluster.ownEndpoint(of: follower)], settings: settings)
            _ = try await eventually("the follower serves") { try await client.latches() }

            cluster.net.set(.silent, on: [Direction(leading, follower)])
            _ = try await eventually("the follower says that others have a leader") {
                () -> Bool? in
                do {
                    _ = try await client.latches()
                    return nil
                } catch let error as LatchError {
                    return "\(error)".contains("others do; use another one") ? true : nil
                }
            }
            // The other nodes still serve, and so does a client that knows all of them.
            #expect(try await all.status().leader?.id == UInt32(leading))
            _ = try await all.latches()

            cluster.net.heal()
            _ = try await eventually("the follower serves again") { try await client.latches() }
            await client.shutdown()
        }
    }

    @Test("there are twelve topologies with different names")
    func topologyTable() {
        #expect(Topology.all.count == 12)
        #expect(Set(Topology.all.map(\.name)).count == 12)
    }
}
