package import ClusterHarness
import GRPCCore
package import LatchClient
import LocalMachine
import SeededRandom

/// The size of a cluster whose number of nodes is not the subject of its test.
package let anySize: Int = effort(short: 1, long: 3)

/// One cluster of three nodes for all tests that disturb no node. Each one uses its own latches.
package actor SharedCluster {
    private static let shared = SharedCluster()
    private var starting: Task<TestCluster, any Error>?

    /// The nodes are patient, so their first leader stays.
    package static let leader = Task<Int, any Error> { try await SharedCluster.get().leader() }

    package static func get() async throws -> TestCluster { try await shared.cluster() }

    package static func withClient(_ body: (TestCluster, LatchCluster) async throws -> Void)
        async throws
    {
        let cluster = try await get()
        try await cluster.withClient(timeout: .seconds(hangGuard)) { try await body(cluster, $0) }
    }

    private func cluster() async throws -> TestCluster {
        if let starting { return try await starting.value }
        let task = Task {
            let cluster = try await TestCluster(.init())
            try await cluster.begin()
            return cluster
        }
        starting = task
        return try await task.value
    }
}

/// Runs `body` once for each node of the shared cluster, with a connection to the node and a new
/// latch name. The short form leaves out the second follower.
package func onEveryNode(
    _ test: String, _ body: (NodeConnection, _ name: String) async throws -> Void
) async throws {
    let cluster = try await SharedCluster.get()
    let leader: Int = try await SharedCluster.leader.value
    for id in effort(short: [leader, leader % 3 + 1], long: cluster.ids) {
        try await NodeConnection.with(endpoint: cluster.endpoint(of: id)) { connection in
            do {
                try await body(connection, "\(test)-\(id)")
            } catch {
                throw ClusterFailure(
                    cause: error, logs: "(through node \(id))\n" + (await cluster.logs()))
            }
        }
    }
}

/// The same for a test in which a lease or a session expires, as in ``withShortTime(_:test:_:)``.
package func onEveryNode(
    _ test: String, ttl: UInt64,
    _ body: (NodeConnection, _ name: String, _ ttl: UInt64) async throws -> Void
) async throws {
    try await onEveryNode(test) { connection, name in
        try await withShortTime(ttl, test: name) { try await body(connection, "\(name)-\($0)", $0) }
    }
}

/// Runs steps that need a living lease or session. Throws ``TooSlow`` if it has ended first.
package func beforeExpiry(_ steps: () async throws -> Void) async throws {
    do {
        try await steps()
    } catch let error as RPCError {
        try inTime(error.reason != "unknown-session", error.message)
        throw error
    }
}
