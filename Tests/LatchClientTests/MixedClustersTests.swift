import ClusterSharing
import LocalMachine
import Testing

@testable import LatchClient

@Suite("Endpoints of more than one cluster", .working)
struct MixedClustersTests {
    /// Runs `body` with a client and its two nodes.
    private func withTwoNodes(
        as clusters: [String],
        _ body: (_ first: ScriptedNode, _ second: ScriptedNode, LatchCluster) async throws -> Void
    ) async throws {
        let nodes = [ScriptedNode(), ScriptedNode()]
        try await ScriptedNode.run(nodes, as: clusters, settings: .renewing) {
            try await body(nodes[0], nodes[1], $0)
        }
    }

    private func expectRefusal(
        _ call: () async throws -> Void, sourceLocation: SourceLocation = #_sourceLocation
    ) async {
        let error = await #expect(throws: LatchError.self, sourceLocation: sourceLocation) {
            try await call()
        }
        #expect(error?.code == .mixedClusters, sourceLocation: sourceLocation)
        for name in ["\"alpha\"", "\"beta\""] {
            #expect(error?.message.contains(name) == true, sourceLocation: sourceLocation)
            let isPlaced = error?.attempts.contains { $0.reason.contains(name) }
            #expect(isPlaced == true, sourceLocation: sourceLocation)
        }
    }

    @Test("no call is made, and the error names the cluster of each endpoint")
    func everyCall() async throws {
        try await withTwoNodes(as: ["alpha", "beta"]) { alpha, beta, client in
            await expectRefusal { _ = try await client.hold("a") }
            await expectRefusal { try await client.withLatch("a") { _ in } }
            await expectRefusal { try await Latch("a", on: client).run() }
            await expectRefusal { _ = try await client.latch("a") }
            await expectRefusal { _ = try await client.allLatches() }
            await expectRefusal { _ = try await client.history("a") }
            await expectRefusal { _ = try await client.checkToken(5, of: "a") }
            await expectRefusal { try await client.evict("b", from: "a") }
            await expectRefusal { try await client.handOver("a", fencingToken: 5, to: "b") }
            await expectRefusal { try await client.delete("a") }
            await expectRefusal { _ = try await client.status() }
            await expectRefusal { _ = try await client.nodeStatus() }
            await expectRefusal { for try await _ in try client.observe("a") {} }
            #expect(alpha.seen.sessions + beta.seen.sessions == 0)
            #expect(alpha.seen.joins.isEmpty && beta.seen.joins.isEmpty)
        }
    }

    @Test("a node of another cluster that is reached only later ends all participations")
    func reachedLater() async throws {
        try await withTwoNodes(as: ["alpha", "beta"]) { alpha, beta, client in
            await beta.stop()
            let hold = try await client.hold("a", ttl: long)
            #expect(hold.grant?.fencingToken == 5)
            try await beta.start(as: "beta")
            // Another client that reached only that node may hold the latch there.
            try await until("the end") {
                guard case .lost(.failed(let reason)) = hold.state else { return false }
                return reason.contains("\"alpha\"") && reason.contains("\"beta\"")
            }
            await expectRefusal { _ = try await client.hold("a") }
            #expect(beta.seen.beats == 0 && beta.seen.sessions == 0 && beta.seen.joins.isEmpty)
            #expect(alpha.seen.sessions == 1)
        }
    }

    @Test(
        "if another cluster takes over an address, a hold continues elsewhere, and no new one begins"
    )
    func takenOver() async throws {
        try await withTwoNodes(as: ["alpha", "alpha"]) { first, second, client in
            let hold = try await client.hold("a", ttl: long)
            try await until("beats") { first.seen.beats + second.seen.beats > 0 }
            let (carrier, other) = first.seen.beats > 0 ? (first, second) : (second, first)
            await carrier.stop()
            let before = carrier.seen
            try await carrier.start(as: "beta")
            await other.stop()
            try await until("it is known") { !client.calls.cluster.names.isOne }
            try await other.start(as: "alpha")
            let beats = other.seen.beats
            try await until("beats of the other node") { other.seen.beats > beats }
            #expect(hold.grant?.fencingToken == 5)
            await expectRefusal { _ = try await client.hold("b") }
            #expect(carrier.seen.beats == before.beats)
            #expect(carrier.seen.joins.count == before.joins.count)

            await carrier.stop()
            try await carrier.start(as: "alpha")
            // The client rests for up to a second after an attempt to connect that failed.
            try await until("a new hold") {
                guard let second = try? await client.hold("b") else { return false }
                try await second.leave()
                return true
            }
            try await hold.leave()
        }
    }

    @Test("a client that knows the name of its cluster never uses another cluster")
    func named() async throws {
        let node = ScriptedNode()
        try await ScriptedNode.run(
            [node], as: ["beta"], settings: .patient { $0.cluster = "alpha" }
        ) { client in
            let error = await #expect(throws: LatchError.self) { _ = try await client.hold("a") }
            #expect(error?.code == .mixedClusters && node.seen.sessions == 0)
            #expect(error?.message.contains("\"alpha\"") == true)
            #expect(error?.attempts.map(\.reason) == ["belongs to cluster \"beta\""])
        }
    }

    @Test(
        "an endpoint that never belonged to the cluster makes the list wrong; one that once did does not"
    )
    func names() throws {
        let (one, two) = (try #require(Endpoint("a:1")), try #require(Endpoint("b:1")))
        var names = ClusterNames()
        #expect(names.objection(to: [one, two]) == nil)
        names.record("alpha", of: one)
        names.record("alpha", of: two)
        #expect(names.own == "alpha" && names.isOne)
        names.record("beta", of: two)
        #expect(!names.isOne && !names.isWrongFromTheStart)
        #expect(names.objection(to: [one, two])?.attempts.map(\.endpoint) == [one, two])
        names.record("alpha", of: two)
        #expect(names.isOne)

        var wrong = ClusterNames(own: "alpha")
        wrong.record("beta", of: two)
        #expect(wrong.isWrongFromTheStart)
    }
}
