import Chaos
import ClusterHarness
import Foundation
import HistoryChecker
import LatchClient
import LocalMachine
import Testing

/// `LATCH_SEED` repeats the faults. If a run fails, its history and timeline stay in
/// `LATCH_CHAOS_KEEP`, or in a temporary folder that the failure names.
@Suite("Short runs of real nodes under faults", .serialized)
struct ShortChaosTests {
    private let latchd = BuiltPrograms.latchd
    private let seed =
        ProcessInfo.processInfo.environment["LATCH_SEED"].flatMap { UInt64($0) }
        ?? UInt64.random(in: 0..<1_000_000)

    init() { Interruption.exitOnSignals() }

    private func plan(seconds: Double) -> ChaosRun.Plan {
        var plan = ChaosRun.Plan(cluster: .init(latchd: latchd), seed: seed)
        plan.seconds = seconds
        let folder = ProcessInfo.processInfo.environment["LATCH_CHAOS_KEEP"]
        plan.keep =
            folder.map { URL(fileURLWithPath: $0) }
            ?? FileManager.default.temporaryDirectory.appendingPathComponent("latchd-chaos-kept")
        // A debug build shares two cores with the other tests.
        plan.mix.privateWorkers = 8
        plan.mix.leaseWorkers = 4
        return plan
    }

    @Test("after every possible fault the history is linearizable, and the cluster recovers")
    func allFaults() async throws {
        let report = try await ChaosRun.run(plan(seconds: 70))
        print(report)
        #expect(report.isGood, "LATCH_SEED=\(seed)\n\(report)")
        #expect(report.figures.acknowledged > 1_000)
        #expect(report.done.count >= 12)
        let ofLeases = ["acquire", "release", "lease's hand-over", "lease's publish"]
        for verb in ["join", "leave", "hand-over", "publish", "evict", "delete"] + ofLeases {
            #expect(report.figures.done[verb] ?? 0 > 0, "\(verb)")
        }
    }

    @Test("cycles of kill -9 lose no acknowledged command")
    func kills() async throws {
        var plan = plan(seconds: 0)
        plan.kills = 10
        let report = try await ChaosRun.run(plan)
        print(report)
        #expect(report.isGood, "LATCH_SEED=\(seed)\n\(report)")
        #expect(report.killCycles == 10)
    }

    @Test(
        "with a bridge, or a leader that nobody hears, a new leader comes soon and the term stays")
    func topologies() async throws {
        let chosen = [1, 4].map { Topology.all[$0] }
        let report = try await Topologies.run(
            latchd: latchd, rounds: 1, topologies: chosen, settle: .seconds(3))
        print(report)
        // `latchchaos --topologies` measures the time until a leader serves, on a quiet machine
        // with a release build. This test only checks that a leader comes and that the term stays.
        #expect(report.problems == [])
        #expect(report.results.count == 2)
        #expect(report.results.allSatisfy { $0.untilLeader != nil && $0.termChanges <= 1 })
    }

    @Test("a follower that the leader does not reach sends clients on, and serves after the repair")
    func leftOut() async throws {
        try await ChaosCluster.with(.init(latchd: BuiltPrograms.latchd)) { cluster in
            let all = try LatchCluster(endpoints: await cluster.ownEndpoints)
            let leader = try await eventually("a leader") { try await all.status().leader?.id }
            let leading = Int(leader)
            let follower = cluster.ids.first { $0 != leading } ?? 0
            // The client repeats a refused call until its timeout.
            var settings = LatchSettings()
            settings.timeout = .seconds(1)
            let client = try LatchCluster(
                endpoints: [await cluster.ownEndpoint(of: follower)], settings: settings)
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
            #expect(try await all.status().leader?.id == leader)
            _ = try await all.latches()

            cluster.net.heal()
            let began = ContinuousClock.now
            _ = try await eventually("the follower serves again") { try await client.latches() }
            let pause = ContinuousClock.now - began
            print("the follower serves \(pause) after the link is mended")
            #expect(pause < .seconds(3))
            await client.shutdown()
            await all.shutdown()
        }
    }

    @Test("there are twelve topologies with different names")
    func topologyTable() {
        #expect(Topology.all.count == 12)
        #expect(Set(Topology.all.map(\.name)).count == 12)
    }
}
