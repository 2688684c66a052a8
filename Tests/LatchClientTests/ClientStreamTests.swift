import GRPCEdge
import LatchAPI
import Testing

@testable import LatchClient

/// No renewal comes during a test with this TTL.
private let long = Duration.seconds(3_600)

@Suite("The streams of a client", .serialized, .timeLimit(.minutes(2)))
struct ClientStreamTests {
    /// Waits until the node has no open call. Returns the methods of those that were cancelled.
    private func cancelled(at node: ScriptedNode) async throws -> [String] {
        let server = try #require(node.seen.server)
        try await eventually("all calls end") {
            try await server.read().calls.allSatisfy { $0.meter.open == 0 }
        }
        return try await server.read().calls
            .filter { $0.meter.ended[GRPCStatusCode.cancelled.rawValue] > 0 }.map(\.method.path)
    }

    @Test("an orderly session resets no stream")
    func sessionEnds() async throws {
        try await ScriptedNode.with { _ in
            .holding(token: 5)
        } _: { node, client in
            try await client.withLatch("a", ttl: .seconds(3)) { _ in
                try await eventually("both streams are open") {
                    node.seen.beats > 0 && !node.seen.openJoins.isEmpty
                }
            }
            node.endJoins(.failedPrecondition, reason: "unknown-session")
            #expect(try await cancelled(at: node) == [])
        }
    }

    @Test("an orderly lease resets no stream")
    func leaseEnds() async throws {
        try await ScriptedLeases.with { leases, node, client in
            try await client.withLatch("a", ttl: .seconds(1)) { _ in }
            try await eventually("the idle lease is revoked") { !leases.seen.revoked.isEmpty }
            #expect(try await cancelled(at: node) == [])
        }
    }

    @Test("an Acquire prefers the node of the keep-alives, but only while that node answers")
    func preference() async throws {
        let scripts = (0..<2).map { _ in ScriptedLeases { .holding(token: UInt64($0) * 10) } }
        let nodes = scripts.map { ScriptedNode(leases: $0) { _ in .holding(token: 5) } }
        for node in nodes { try await node.start() }
        let client = try ScriptedNode.client(of: nodes)
        let first = try await client.hold("a", ttl: long)
        try await eventually("the keep-alives have a node") { client.keeper.endpoint != nil }
        let kept = try #require(
            nodes.firstIndex { Endpoint($0.endpoint) == client.keeper.endpoint })
        let other = try #require(Endpoint(nodes[1 - kept].endpoint))
        let before = scripts[kept].seen.acquires.count
        client.calls.recordOutcome(of: other, failed: false)
        #expect(client.calls.order()[0] == other)
        let second = try await client.hold("b", ttl: long)
        #expect(scripts[kept].seen.acquires.count == before + 1)

        for node in nodes { await node.stop() }
        try await eventually("no node is preferred") { client.keeper.endpoint == nil }
        #expect(first.grant != nil && second.grant != nil)
        await client.shutdown()
    }
}
