import ClusterHarness
import ClusterSharing
import Foundation
import GRPCCore
import LatchAPI
import LatchClient
import LocalMachine
import SwiftProtobuf
import Testing

@Suite("Leases through kills, restores and changes of rights", .waiting)
struct LeaseStoryTests {
    @Test("after kill -9 of its node a waiter goes on at another one, in its place")
    func kill() async throws {
        try await TestCluster.withCluster { cluster in
            let leader = try await cluster.leader()
            try await NodeConnection.withEach(of: cluster.endpoints) { nodes in
                let lease = try await LeaseCaller(nodes[leader - 1], "kill")
                let held = try await lease.acquire(1, "holder")
                let place = try await lease.follow(lease.request(2, "waiter")) { stream in
                    try await lease.acquire(3, "behind")
                    await cluster.kill(leader)
                    try await #expect(stream.waitForEnd() != nil)
                    return stream.messages[0]
                }
                _ = try await cluster.leader(except: [leader])
                let moved = LeaseCaller(nodes[leader % 3], "kill", id: lease.id)
                try await #expect(moved.renew().state == .alive)
                try await #expect(moved.acquire(1, "holder").fencingToken == held.fencingToken)
                try await moved.follow(moved.request(2, "waiter")) { stream in
                    let again = stream.messages[0]
                    #expect(again.sessionID == place.sessionID && again.position == 1)
                    try await moved.release(1)
                    let next = try await stream.wait("a grant") { $0.state == .holding }
                    #expect(next.fencingToken > held.fencingToken)
                }
                try await #expect(moved.state().participants == ["waiter", "behind"])
            }
            try await cluster.start(leader)
            try await cluster.agreement()
        }
    }

    @Test("a restored backup ends its leases, and keeps their ledgers")
    func restore() async throws {
        try await TestCluster.withCertificates(of: anySize) { cluster in
            try await cluster.begin(with: [])
            var (ids, token): ([UInt64], UInt64) = ([], 0)
            try await cluster.withConnection(as: "admin") { connection in
                let lease = try await LeaseCaller(connection, "saved")
                // The second lease holds nothing, so no latch leads to it.
                ids = [lease.id, try await LeaseCaller(connection, "saved").id]
                try await lease.acquire(1, "holder", value: "a:1")
                try await lease.acquire(2, "waiter", wait: 600_000)
                let backup = try await cluster.latchctl(["backup", "old.latch"], as: "admin")
                #expect(backup.code == 0, "\(backup.text)")
                try await lease.release(1)
                token = try await lease.acquire(2, "waiter").fencingToken
            }
            _ = try await cluster.restore("old.latch")
            try await cluster.withConnection(as: "admin") { connection in
                for id in ids {
                    let old = LeaseCaller(connection, "saved", id: id)
                    try await #expect(old.renew().state == .lost)
                    let refused = try await failure { try await old.acquire(1, "holder") }
                    #expect(refused.reason == "unknown-session")
                }
                let lease = try await LeaseCaller(connection, "saved")
                let held = try await lease.acquire(1, "new", wait: 0)
                #expect(held.state == .holding && held.fencingToken > token && token > 0)
                #expect(ids.allSatisfy { $0 < lease.id })
                let terms = try await lease.terms()
                #expect(terms.map(\.holder) == ["holder", "new"])
                #expect(terms.first?.ended.cause == .restored)
            }
        }
    }

    @Test(
        "a lease needs a right, each Acquire needs its latch's, and a foreign lease is unknown")
    func rights() async throws {
        try await TestCluster.withCertificates { cluster in
            try await cluster.begin(with: ["payments", "billing", "nobody"])
            for team in ["payments", "billing"] { try await allow(team, "shared-*", cluster) }
            for node in 1...3 {
                try await cluster.withConnection(as: "nobody", to: node) { connection in
                    let refused = try await failure {
                        _ = try await LeaseCaller(connection, "")
                    }
                    #expect(refused.code == .permissionDenied && refused.reason == "denied")
                }
                try await cluster.withConnection(as: "payments", to: node) { connection in
                    let lease = try await LeaseCaller(connection, "shared-\(node)")
                    let refused = try await failure { try await lease.on("x").acquire(1, "p") }
                    #expect(refused.code == .permissionDenied && refused.reason == "denied")
                    // The refusal has not used up the number.
                    let token = try await lease.acquire(1, "one").fencingToken
                    try await lease.acquire(2, "two")
                    try await cluster.withConnection(as: "billing", to: node % 3 + 1) {
                        try await expectUnknown(
                            LeaseCaller($0, "shared-\(node)", id: lease.id), token)
                    }
                    try await #expect(lease.renew().state == .alive)
                    try await #expect(lease.acquire(1, "one").fencingToken == token)
                    try await #expect(lease.acquire(3, "three").position == 2)
                }
            }
        }
    }

    private func allow(_ team: String, _ latches: String, _ cluster: TestCluster) async throws {
        _ = try await cluster.access("allow", team, "hold", latches, "--namespace", "v1")
    }

    private func drop(_ latch: String, _ cluster: TestCluster) async throws {
        _ = try await cluster.access("drop", "payments", latch, "--namespace", "v1")
    }

    /// Makes every call of a lease. Each gets the answer for a lease that is over.
    private func expectUnknown(_ foreign: LeaseCaller, _ token: UInt64) async throws {
        for error in [
            try await failure { try await foreign.acquire(1, "one") },
            try await failure { try await foreign.acquire(3, "three") },
            try await failure { try await foreign.publish("x", token: token) },
            try await failure { try await foreign.handOver(to: "two", token: token) },
        ] {
            #expect(error.reason == "unknown-session", "\(error)")
        }
        try await #expect(foreign.renew().state == .lost)
        try await foreign.watch { #expect($0.messages.map(\.state) == [.lost]) }
        try await foreign.release(1)
        try await foreign.release(3)
        try await foreign.revoke()
    }

}
