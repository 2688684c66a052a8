import Chaos
import ClusterHarness
import Foundation
import Testing

@Suite("A run can be bad although its history is good")
struct DemandTests {
    /// A script in place of `latchd`. Each node ends at once, with its own exit code.
    private static let program = """
        #!/bin/sh
        case "$2" in
            *node1.yaml) kill -ILL $$ ;;
            *node2.yaml) exit 74 ;;
            *) exit 70 ;;
        esac
        """

    @Test("a node whose disk fails ends with 74; a trap or another code is a violation")
    func ends() async throws {
        let file = FileManager.default.temporaryDirectory.appendingPathComponent(
            "latchd-ends-\(UUID().uuidString)")
        defer { try? FileManager.default.removeItem(at: file) }
        try Self.program.write(to: file, atomically: true, encoding: .utf8)
        try FileManager.default.setAttributes([.posixPermissions: 0o700], ofItemAtPath: file.path)
        try await TestCluster.with(.chaos(latchd: file)) { cluster in
            try await cluster.startMissing()
            for id in cluster.ids { await cluster.expectEnd(of: id, with: .diskFailure) }
            for id in cluster.ids { _ = try await cluster.exitCode(of: id) }
            let told = await cluster.unexpectedEnds()
            #expect(
                told == [
                    "node 1 ended by itself with code 132; it might with 74",
                    "node 3 ended by itself with code 70; it might with 74",
                ])
            #expect(await cluster.unexpectedEnds() == [], "each is told once")
            #expect(await cluster.hasFailed(2))

            try await cluster.start(2)
            _ = try await cluster.exitCode(of: 2)
            #expect(await cluster.unexpectedEnds() == ["node 2 ended by itself with code 74"])
        }
    }

    @Test(
        "skipped fault kinds and too few calls per second make a run bad only if the plan says so")
    func shortfalls() {
        var plan = ChaosRun.Plan(cluster: .chaos(), seed: 1)
        func shortfalls(_ rate: Int, _ skipped: [String]) -> [String] {
            plan.shortfalls(acknowledgedPerSecond: rate, skipped: skipped, leaseEvents: Self.all)
        }
        #expect(shortfalls(0, ["full-disk"]) == [])
        plan.demandsAllKinds = true
        plan.leastAcknowledgedPerSecond = 500
        #expect(shortfalls(500, []) == [])
        #expect(shortfalls(499, ["full-disk"]).count == 2)
    }

    @Test("a run is bad if its clients with leases missed a kind of event")
    func withoutLeases() {
        let plan = ChaosRun.Plan(cluster: .chaos(), seed: 1)
        var events = Self.all
        events[.lateCopy] = nil
        #expect(
            plan.shortfalls(acknowledgedPerSecond: 500, skipped: [], leaseEvents: events)
                == ["the clients with leases had no late copy"])
    }

    private static let all = Dictionary(uniqueKeysWithValues: LeaseEvent.allCases.map { ($0, 1) })
}
