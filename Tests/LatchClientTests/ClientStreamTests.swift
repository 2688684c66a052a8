import ClusterSharing
import GRPCEdge
import LatchAPI
import LocalMachine
import Testing

@testable import LatchClient

@Suite("The streams of a client", .working)
struct ClientStreamTests {
    /// Waits until the node has no open call. Returns the methods of those that were cancelled.
    private func cancelled(at node: ScriptedNode) async throws -> [String] {
        let server = try #require(node.seen.server)
        try await until("all calls end") {
            try await server.read().calls.allSatisfy { $0.meter.open == 0 }
        }
        return try await server.read().calls
            .filter { $0.meter.ended[GRPCStatusCode.cancelled.rawValue] > 0 }.map(\.method.path)
    }

    @Test("an orderly session resets no stream")
    func sessionEnds() async throws {
        try await ScriptedNode.with(settings: .renewing) { node, client in
            try await client.withLatch("a", ttl: long) { _ in
                try await until("both streams are open") {
                    node.seen.beats > 0 && !node.seen.openJoins.isEmpty
                }
            }
            node.endJoins(.failedPrecondition, reason: "unknown-session")
            #expect(try await cancelled(at: node) == [])
        }
    }

    @Test("an orderly lease resets no stream")
    func leaseEnds() async throws {
        try await ScriptedLeases.with(settings: .patient { $0.shutdownTime = .seconds(10) }) {
            leases, node, client in
            try await client.withLatch("a", ttl: long) { _ in
                try await until("a watch is open") { !leases.seen.watches.isEmpty }
            }
            // This revokes the idle lease, and leaves the connections open.
            _ = await client.leases.shutDown()
            #expect(leases.seen.revoked == [1])
            #expect(try await cancelled(at: node) == [])
        }
    }

    @Test("an Acquire prefers the node of the keep-alives, but only while that node answers")
    func preference() async throws {
        let scripts = (0..<2).map { _ in ScriptedLeases { .holding(token: UInt64($0) * 10) } }
        let nodes = scripts.map { ScriptedNode(leases: $0) }
        try await ScriptedNode.run(nodes) { client in
            let first = try await client.hold("a", ttl: long)
            try await until("the keep-alives have a node") { client.keeper.endpoint != nil }
            let kept = try #require(
                nodes.firstIndex { Endpoint($0.endpoint) == client.keeper.endpoint })
            let other = try #require(Endpoint(nodes[1 - kept].endpoint))
            let before = scripts[kept].seen.acquires.count
            client.calls.recordOutcome(of: other, failed: false)
            #expect(client.calls.order()[0] == other)
            let second = try await client.hold("b", ttl: long)
            #expect(scripts[kept].seen.acquires.count == before + 1)

            for node in nodes { await node.stop() }
            try await until("no node is preferred") { client.keeper.endpoint == nil }
            #expect(first.grant != nil && second.grant != nil)
        }
    }
}
