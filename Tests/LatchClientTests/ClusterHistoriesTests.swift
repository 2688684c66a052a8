import LatchAPI
import SwiftProtobuf
import Testing

@testable import LatchClient

@Suite("Endpoints with one cluster name, and more than one log")
struct ClusterHistoriesTests {
    private static let start = ContinuousClock.now
    private static let founders: [UInt64: UInt64] = [1: 0xA1, 2: 0xA2, 3: 0xA3]
    private let endpoints = (1...3).compactMap { Endpoint("host:\($0)") }

    /// The answer of a node, `second` seconds after the start. It takes 10 ms.
    private func node(
        _ id: UInt32, life: UInt64 = 7, disks: [UInt64: UInt64] = founders, isReady: Bool = true,
        at second: Int = 0, _ change: (inout Latchd_V1_StatusResponse) -> Void = { _ in }
    ) -> NodeIdentity {
        var response = Latchd_V1_StatusResponse.with {
            $0.node.id = id
            $0.node.ready = isReady
            $0.identity.life = life
            $0.identity.disks = disks
        }
        change(&response)
        let asked = Self.start + .seconds(second)
        return NodeIdentity(response, during: asked...asked + .milliseconds(10))
    }

    private func process(
        _ number: UInt32, of server: UInt64, age: UInt64, silence: UInt64 = 0
    ) -> Latchd_V1_ServerProcess {
        .with { ($0.server, $0.number, $0.ageMs, $0.silenceMs) = (server, number, age, silence) }
    }

    private func histories(_ answers: NodeIdentity?...) -> ClusterHistories {
        var histories = ClusterHistories()
        for (answer, endpoint) in zip(answers, endpoints) { histories.record(answer, of: endpoint) }
        return histories
    }

    @Test("logs differ by their life, by a disk, or if working nodes know no common member")
    func logs() {
        let own = node(1)
        #expect(own.difference(from: node(2)) == nil)
        #expect(own.difference(from: node(2, life: 8)) == .log)
        #expect(own.difference(from: node(2, disks: [2: 0xB2], isReady: false)) == .log)
        #expect(own.difference(from: node(2, disks: [0x5_0002: 0xB2, 0x6_0003: 0xB3])) == .log)
        // A replaced member, a node that joins, and founders before their first entries.
        #expect(own.difference(from: node(2, disks: [1: 0xA1, 0x5_0002: 0xB2])) == nil)
        #expect(own.difference(from: node(4, disks: [0x5_0004: 0xA4], isReady: false)) == nil)
        #expect(node(1, disks: [1: 0xA1]).difference(from: node(2, disks: [2: 0xA2])) == nil)
    }

    @Test("two processes of one server are twins only if they ran at the same time")
    func twins() {
        let first = node(2) { $0.identity.processes = [process(10, of: 2, age: 60_000)] }
        func later(_ number: UInt32, age: UInt64) -> NodeIdentity {
            node(2, at: 5) { $0.identity.processes = [process(number, of: 2, age: age)] }
        }
        #expect(first.difference(from: later(11, age: 6_000)) == .twin(2))
        #expect(first.difference(from: later(11, age: 4_900)) == nil)
        #expect(first.difference(from: later(10, age: 65_000)) == nil)

        // The peer of a clone of the whole cluster has a link to the other twin.
        func peer(_ id: UInt32, sees number: UInt32, silence: UInt64 = 100) -> NodeIdentity {
            node(id) {
                $0.identity.processes = [
                    process(id, of: UInt64(id), age: 90_000),
                    process(number, of: 2, age: 80_000, silence: silence),
                ]
            }
        }
        #expect(peer(1, sees: 11).difference(from: first) == .twin(2))
        #expect(peer(1, sees: 10).difference(from: first) == nil)
        #expect(peer(1, sees: 11, silence: 61_000).difference(from: first) == nil)
        // Node 2 is of an older version.
        #expect(peer(1, sees: 11).difference(from: peer(3, sees: 12)) == nil)
    }

    @Test("older versions differ if they have leaders that one log cannot have")
    func olderVersions() {
        func leader(_ id: UInt32, term: UInt64, of members: [UInt32]) -> NodeIdentity {
            node(id) { response in
                response.clearIdentity()
                (response.node.role, response.node.currentTerm) = (.leader, term)
                response.members = members.map { id in .with { $0.id = id } }
            }
        }
        let own = leader(2, term: 4, of: [1, 2, 3])
        #expect(own.difference(from: leader(1, term: 5, of: [1])) == .log)
        #expect(own.difference(from: leader(1, term: 4, of: [1, 2, 3])) == .log)
        #expect(own.difference(from: leader(1, term: 5, of: [1, 2, 3])) == nil)
        #expect(own.difference(from: node(1)) == nil)
    }

    @Test("the error names the nodes that differ, and is final only if two sides can grant")
    func objection() throws {
        #expect(histories(node(1), node(2), nil).objection(to: endpoints, named: "a") == nil)
        let two = histories(node(1, life: 8), node(2), node(3))
        let error = try #require(two.objection(to: endpoints, named: "a"))
        #expect(error.code == .mixedClusters && !error.mayPass)
        #expect(
            error.attempts.map(\.description) == [
                "host:1: node 1 is not of one cluster with node 2 at host:2, node 3 at host:3",
                "host:2: node 2 is not of one cluster with node 1 at host:1",
                "host:3: node 3 is not of one cluster with node 1 at host:1",
            ])
        let stray = histories(node(1), node(2), node(3, life: 8, isReady: false))
        #expect(stray.objection(to: endpoints, named: "a")?.mayPass == true)
    }

    @Test("holds end only for a working cluster at an endpoint that never had the client's log")
    func holds() {
        #expect(histories(node(1), node(2), node(3, life: 8)).endangersHolds)
        #expect(!histories(node(1), node(2), node(3, life: 8, isReady: false)).endangersHolds)
        var takenOver = histories(node(1), node(2), node(3))
        takenOver.record(node(3, life: 8), of: endpoints[2])
        #expect(takenOver.isMixed && !takenOver.endangersHolds)
    }

    @Test("the client goes over to another log when only that answers, and has a leader")
    func successor() {
        var known = histories(node(1), node(2), nil)
        #expect(known.disks == "a1,a2,a3")
        known.record(node(1, life: 8, disks: [1: 0xB1]), of: endpoints[0])
        #expect(known.isMixed && !known.hasSuccessor)
        known.record(nil, of: endpoints[1])
        #expect(known.hasSuccessor)
        known.record(node(1, life: 8, disks: [1: 0xB1], isReady: false), of: endpoints[0])
        #expect(
            known.objection(to: endpoints, named: "a")?.attempts.map(\.reason)
                == ["node 1 has another log than this client has used, and no leader"])
        #expect(known.isMixed && !known.hasSuccessor)
        known.record(node(1, life: 8, disks: [1: 0xB1]), of: endpoints[0])
        known.adoptSuccessor()
        #expect(!known.isMixed && known.disks == "b1")
        // An old majority that returns is a stranger now.
        known.record(node(2), of: endpoints[1])
        #expect(known.endangersHolds)
    }
}
