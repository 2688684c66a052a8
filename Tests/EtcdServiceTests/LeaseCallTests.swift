import EtcdService
import Foundation
import LatchMachine
import LatchNode
import NIOCore
import NIOEmbedded
import Stage
import SwiftProtobuf
import Testing

@Suite("etcd's API: the ids and the TTLs of leases")
struct LeaseCallTests {
    private func grantRequest(ttl: Int64) -> Etcd_LeaseGrantRequest { .with { $0.ttl = ttl } }
    private func renewal(of id: Int64) -> Etcd_LeaseKeepAliveRequest { .with { $0.id = id } }

    @Test("two clusters with one story give out other lease ids", arguments: [2, 3] as [UInt8])
    func ids(level: UInt8) throws {
        var names: Set<String> = []
        for seed: UInt64 in 1...2 {
            let stage = try EtcdStage(seed: seed) { $0.level = level }
            let id = try stage.grant(0).id
            #expect(id >= 1 << 62 && stage.lock(lease: 0).end == "0 ")
            names.formUnion(["a/" + String(id, radix: 16)] + (try stage.keys()))
        }
        #expect(names.count == 4)
    }

    @Test("an id that a client has chosen is drawn again")
    func collision() throws {
        let first = try EtcdStage().grant(0).id
        let stage = try EtcdStage()
        let taken = try stage.grant(first).header.revision
        let second = try stage.grant(0)
        #expect(second.id != first && second.header.revision == taken + 2)
    }

    @Test("a TTL of up to 9,000,000,000 s is granted, renewed, and kept in a snapshot")
    func longTTL() throws {
        let stage = try EtcdStage()
        let longest: Int64 = 9_000_000_000
        #expect(try stage.grant(1, ttl: longest).ttl == longest)
        try stage.put("a/1")
        stage.pass(milliseconds: 3_000)
        let stream = stage.open("Lease/LeaseKeepAlive").send(renewal(of: 1))
        #expect(try stream.read(Etcd_LeaseKeepAliveResponse.self).map(\.ttl) == [longest])
        let left: Etcd_LeaseTimeToLiveResponse = try stage.call(
            "Lease/LeaseTimeToLive", Etcd_LeaseTimeToLiveRequest.with { $0.id = 1 })
        #expect((left.ttl, left.grantedTtl) == (longest, longest))
        var restored = try LatchMachine(snapshot: stage.node.machine.encodeSnapshot())
        let end = restored.logTimeMilliseconds + UInt64(longest + 1) * 1_000
        let counts = [end, end + 1].map { restored.expiredSessions(at: $0).count }
        #expect(counts == [0, 1])
    }

    @Test("before cluster version 3, the refusal of a long TTL names the limit and the remedy")
    func longTTLAtLevelTwo() throws {
        let stage = try EtcdStage { $0.level = 2 }
        #expect(try stage.grant(1, ttl: 86_400).ttl == 86_400)
        let end = try #require(stage.end(of: "Lease/LeaseGrant", grantRequest(ttl: 86_401)))
        #expect(end.hasPrefix("11 latchd: a TTL is at most 86400 s") && end.hasSuffix("--finish"))
    }

    @Test("an administrator lists and revokes the leases of others if they are long")
    func abandonedLease() throws {
        let stage = try EtcdStage()
        stage.changeRules(adding: [("*", .operate, "a")])
        try stage.grant(1, ttl: 86_400, as: client("ann"))
        try stage.grant(2, ttl: 86_401, as: client("ann"))
        for (name, ids) in [("bob", []), ("admin", [2])] as [(String, [Int64])] {
            let listed: Etcd_LeaseLeasesResponse = try stage.call(
                "Lease/LeaseLeases", Etcd_LeaseLeasesRequest(), as: client(name))
            let revoked = [1, 2].filter { (id: Int64) in
                let request = Etcd_LeaseRevokeRequest.with { $0.id = id }
                return stage.end(of: "Lease/LeaseRevoke", request, as: client(name)) == "0 "
            }
            #expect(listed.leases.map(\.id) == ids && revoked == ids)
        }
    }

    @Test("a keep-alive gets its whole TTL while the disk stands still")
    func promisedRenewal() throws {
        let stage = try EtcdStage()
        try stage.grant(1, ttl: 300)
        stage.disk.isBusy = true
        let stream = stage.open("Lease/LeaseKeepAlive").send(renewal(of: 1))
        stage.pass(milliseconds: 4_000)
        #expect(try stream.read(Etcd_LeaseKeepAliveResponse.self).map(\.ttl) == [300])
    }

    /// A node whose renewals wait for the disk.
    private func olderStage() throws -> EtcdStage { try EtcdStage { $0.level = 4 } }

    /// Lets the disk complete its writes after a delay. It hangs again afterwards.
    private func stall(_ stage: EtcdStage, milliseconds: Int64) {
        stage.pass(milliseconds: milliseconds)
        stage.disk.finishWrites()
        stage.loop.run()
    }

    @Test(
        "a late answer to a keep-alive promises only what is left",
        arguments: [(400, 10), (600, 9), (4_000, 6)] as [(Int64, Int64)])
    func lateRenewal(delay: Int64, ttl: Int64) throws {
        let stage = try olderStage()
        try stage.grant(1, ttl: 10)
        stage.disk.isBusy = true
        let stream = stage.open("Lease/LeaseKeepAlive").send(renewal(of: 1))
        stall(stage, milliseconds: delay)
        #expect(try stream.read(Etcd_LeaseKeepAliveResponse.self).map(\.ttl) == [ttl])
    }

    @Test(
        "if nothing is left, the node renews once more and then fails, but never says TTL 0",
        arguments: [0, 1_600] as [Int64])
    func spentRenewal(secondDelay: Int64) throws {
        let stage = try olderStage()
        try stage.grant(1, ttl: 2)
        stage.disk.isBusy = true
        let stream = stage.open("Lease/LeaseKeepAlive").send(renewal(of: 1))
        stall(stage, milliseconds: 1_600)
        #expect(try stream.read(Etcd_LeaseKeepAliveResponse.self) == [] && stream.end == nil)
        stall(stage, milliseconds: secondDelay)
        let told = try stream.read(Etcd_LeaseKeepAliveResponse.self).map(\.ttl)
        #expect(told == (secondDelay == 0 ? [2] : []))
        #expect(stream.end == (secondDelay == 0 ? nil : "14 etcdserver: request timed out"))
    }

    @Test(
        "a late grant is renewed before its answer, which promises what is left of that",
        arguments: [(0, 10), (3_000, 7)] as [(Int64, Int64)])
    func lateGrant(secondDelay: Int64, ttl: Int64) throws {
        let stage = try olderStage()
        stage.disk.isBusy = true
        let call = stage.open("Lease/LeaseGrant").send(grantRequest(ttl: 10))
        stall(stage, milliseconds: 2_000)
        #expect(call.end == nil)
        stall(stage, milliseconds: secondDelay)
        #expect(try call.read(Etcd_LeaseGrantResponse.self).map(\.ttl) == [ttl])
    }

    @Test("many keep-alives of which nothing is left are renewed together")
    func spentCrowd() throws {
        let stage = try olderStage()
        for id: Int64 in 1...50 { try stage.grant(id, ttl: 2) }
        stage.disk.isBusy = true
        let stream = stage.open("Lease/LeaseKeepAlive")
        for id: Int64 in 1...50 { stream.send(renewal(of: id), waits: false) }
        stage.pass(milliseconds: 1_600)
        stage.disk.isBusy = false
        stall(stage, milliseconds: 0)
        stage.pass(milliseconds: 90)
        #expect(try stream.read(Etcd_LeaseKeepAliveResponse.self).map(\.id) == Array(1...50))
    }

    @Test("a keep-alive whose time runs out behind an earlier one is renewed again")
    func spentInLine() throws {
        let stage = try olderStage()
        for id: Int64 in [2, 3] { try stage.grant(id, ttl: id) }
        stage.disk.isBusy = true
        let stream = stage.open("Lease/LeaseKeepAlive")
        for id: Int64 in [2, 3] { stream.send(renewal(of: id), waits: false) }
        // Lease 2 needs a second renewal, and lease 3 waits for it with one second.
        stall(stage, milliseconds: 1_600)
        stage.pass(milliseconds: 300)
        stage.disk.isBusy = false
        stage.pass(milliseconds: 150)
        #expect(try stream.read(Etcd_LeaseKeepAliveResponse.self).map(\.ttl) == [2, 3])
    }

    @Test("a late grant fails if nothing is left of its renewal either")
    func spentGrant() throws {
        let stage = try olderStage()
        stage.disk.isBusy = true
        let call = stage.open("Lease/LeaseGrant").send(grantRequest(ttl: 2))
        for _ in 0..<2 { stall(stage, milliseconds: 1_600) }
        #expect(call.end == "14 etcdserver: request timed out")
    }

    @Test("a late grant is answered even if its renewal fails")
    func lateGrantWithoutRenewal() throws {
        let stage = try olderStage()
        stage.disk.isBusy = true
        let call = stage.open("Lease/LeaseGrant").send(grantRequest(ttl: 60))
        stall(stage, milliseconds: 2_000)
        stage.pass(milliseconds: 5_050)
        #expect(try call.read(Etcd_LeaseGrantResponse.self).map(\.ttl) == [53])
    }
}
