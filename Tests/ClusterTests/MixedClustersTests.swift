import ClusterHarness
import ClusterSharing
import Foundation
import LatchClient
import LocalMachine
import SeededRandom
import Testing

/// Each of the two clusters would grant the same latch.
@Suite("latchctl and endpoints of two clusters", .working)
struct MixedClustersTests {
    private static let commands = [
        "hold job", "run job -- true", "run job --retry -- true", "get job", "list", "watch job",
        "queue job", "history job", "why job", "evict job a --force", "handover job a",
        "handover job a --token 7", "delete job --yes", "status", "doctor", "check",
        "expect job --held", "pause job --reason r", "resume job",
    ]

    @Test("every verb refuses, names both clusters, and creates a latch in neither")
    func verbs() async throws {
        var other = TestCluster.Settings(size: 1)
        other.name = "other"
        try await TestCluster.withCluster(of: 1) { first in
            try await TestCluster.with(other) { second in
                try await second.begin()
                let clients = [try await first.client(), try await second.client()]
                let orders: [[TestCluster]] = [[first, second], [second, first]]
                for (number, command) in Self.commands.enumerated() {
                    for clusters in effort(short: [orders[number % 2]], long: orders) {
                        try await expectRefusal(of: command, by: clusters, clients)
                    }
                }
            }
        }
    }

    /// latchctl waits one second for silent endpoints to tell their cluster, and then goes on. So a
    /// run that took longer and did not refuse proves nothing, and is repeated.
    private func expectRefusal(
        of command: String, by clusters: [TestCluster], _ clients: [LatchCluster]
    ) async throws {
        let tool = Tool(clusters[0], endpoints: clusters.flatMap(\.endpoints))
        let (code, text) = try await eventually("a timely run of \(command)") {
            () -> (Int32?, String)? in
            let began = ContinuousClock.now
            let process = try tool.start(command.split(separator: " ").map { String($0) })
            let code = try? await process.exit(within: 10)
            process.kill()
            // A late answer ends a hold with the same words, but without this table.
            if process.output.contains("  belongs to cluster")
                || ContinuousClock.now - began < .seconds(1)
            {
                return (code, process.output)
            }
            for client in clients { _ = try? await client.delete("job") }
            return nil
        }
        #expect(
            code == (command.hasPrefix("run") ? 122 : 1) && text.contains("different clusters"),
            "\(command): \(text)")
        for cluster in clusters {
            let line = "\(cluster.endpoints[0])  belongs to cluster \"\(cluster.settings.name)\""
            #expect(text.contains(line), "\(command): \(text)")
        }
        for client in clients { try await #expect(client.allLatches().isEmpty, "\(command)") }
    }
}
