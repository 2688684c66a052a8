import EtcdService
import Foundation
import LatchMachine
import LatchNode
import NIOCore
import NIOEmbedded
import Sockets
import SwiftProtobuf
import Testing

@Suite("etcd's API: keys, leases, rights and the calls around them")
struct KeyCallTests {
    @Test("writes of one turn each have their own revision, also inside a Txn")
    func ownRevision() throws {
        let stage = try EtcdStage()
        try stage.grant(1)
        let calls = ["a", "b", "c"].map { key in
            stage.open("KV/Txn").send(
                Etcd_TxnRequest.with {
                    $0.success = [
                        .with { $0.requestPut = putRequest(key, lease: 1) },
                        .with { $0.requestRange = rangeRequest(key) },
                    ]
                }, waits: false)
        }
        stage.loop.run()
        let responses = try calls.flatMap { try $0.read(Etcd_TxnResponse.self) }
        #expect(Set(responses.map(\.header.revision)).count == 3)
        for response in responses {
            let header = response.header
            #expect((header.clusterID, header.memberID, header.raftTerm) == (99, 1, 1))
            #expect(response.responses[0].responsePut.header == header)
            #expect(
                response.responses[1].responseRange.kvs.map(\.createRevision) == [header.revision])
        }
    }

    @Test("bad requests get the codes and the texts that clients compare")
    func refusals() throws {
        let stage = try EtcdStage()
        try stage.grant(1)
        let first = try stage.put("a")
        try stage.put("a")
        func put(_ change: (inout Etcd_PutRequest) -> Void) -> String? {
            var request = putRequest("k", lease: 1)
            change(&request)
            return stage.end(of: "KV/Put", request)
        }
        func transact(_ operations: [Etcd_RequestOp]) -> String? {
            stage.end(of: "KV/Txn", Etcd_TxnRequest.with { $0.failure = operations })
        }
        func read(at revision: Int64) -> String? {
            stage.end(
                of: "KV/Range",
                Etcd_RangeRequest.with { ($0.key, $0.revision) = ("a".bytes, revision) })
        }
        func grant(_ id: Int64, _ ttl: Int64) -> String? {
            stage.end(
                of: "Lease/LeaseGrant", Etcd_LeaseGrantRequest.with { ($0.id, $0.ttl) = (id, ttl) })
        }
        let write = Etcd_RequestOp.with { $0.requestPut = putRequest("k", lease: 1) }
        let noStore = "3 latchd: every key needs a lease; this is no key-value store"
        #expect(put { $0.lease = 2 } == "5 etcdserver: requested lease not found")
        #expect(put { $0.lease = 0 } == noStore)
        #expect(put { $0.key = Data() } == "3 etcdserver: key is not provided")
        #expect(put { $0.ignoreValue = true } == "3 etcdserver: key not found")
        #expect(put { $0.ignoreLease = true } == "3 etcdserver: lease is provided")
        #expect(
            put { ($0.ignoreValue, $0.value) = (true, Data([1])) }
                == "3 etcdserver: value is provided")
        #expect(put { $0.value = Data(count: 1_025) } == "3 etcdserver: request is too large")
        #expect(put { $0.key = Data(count: 1_025) } == "3 etcdserver: request is too large")
        #expect(transact([write, write]) == "3 etcdserver: duplicate key given in txn request")
        #expect(
            transact(Array(repeating: write, count: 129))
                == "3 etcdserver: too many operations in txn request")
        #expect(read(at: first) == "11 etcdserver: mvcc: required revision has been compacted")
        #expect(
            read(at: first + 99) == "11 etcdserver: mvcc: required revision is a future revision")
        #expect(grant(1, 5) == "9 etcdserver: lease already exists")
        #expect(grant(2, 9_000_000_001) == "11 etcdserver: too large lease TTL")
        #expect(
            stage.open("Auth/Authenticate").end == "9 etcdserver: authentication is not enabled")
        for path in [
            "Auth/UserAdd", "KV/Compact", "KV/RangeStream", "Cluster/MemberAdd",
            "Maintenance/Snapshot",
        ] {
            #expect(stage.open(path).end?.hasPrefix("12 latchd: ") == true)
        }
        #expect(try stage.keys() == ["a"])
    }

    @Test("a lease beyond the limit of renewals is refused with that limit")
    func leaseLimit() throws {
        let stage = try EtcdStage { $0.maximumRenewalsPerSecond = 1 }
        try stage.grant(1, ttl: 2)
        let end = stage.end(of: "Lease/LeaseGrant", Etcd_LeaseGrantRequest.with { $0.ttl = 2 })
        #expect(end?.hasPrefix("8 latchd: the leases of the cluster need 1 renewals") == true)
        // A Lock without a lease grants one.
        #expect(stage.lock(lease: 0).end == end)
    }

    @Test("a cluster of level 1 refuses leases, and names the remedy")
    func levelOne() throws {
        let stage = try EtcdStage { $0.level = 1 }
        let end = try #require(stage.end(of: "Lease/LeaseGrant", Etcd_LeaseGrantRequest()))
        #expect(end.hasPrefix("9 latchd: ") && end.hasSuffix("latchctl upgrade --finish"))
    }

    @Test("a keep-alive stream answers each request in order, and ends with OK after a half-close")
    func keepAlive() throws {
        let stage = try EtcdStage()
        #expect(try stage.grant(-7, ttl: 1).ttl == 2)
        let stream = stage.open("Lease/LeaseKeepAlive")
        for id: Int64 in [8, -7, 8] {
            stream.send(Etcd_LeaseKeepAliveRequest.with { $0.id = id }, waits: false)
        }
        stream.halfClose()
        #expect(
            try stream.read(Etcd_LeaseKeepAliveResponse.self).map { [$0.id, $0.ttl] } == [
                [8, 0], [-7, 2], [8, 0],
            ])
        #expect(stream.end == "0 ")
    }

    @Test("a lease lives a second longer than told; then TimeToLive says -1, without an error")
    func timeToLive() throws {
        let stage = try EtcdStage { $0.tuning.graceMilliseconds = 0 }
        try stage.grant(1, ttl: 3)
        try stage.put("a")
        func ask() throws -> Etcd_LeaseTimeToLiveResponse {
            try stage.call(
                "Lease/LeaseTimeToLive",
                Etcd_LeaseTimeToLiveRequest.with { ($0.id, $0.keys) = (1, true) })
        }
        let fresh = try ask()
        #expect((fresh.ttl, fresh.grantedTtl, fresh.keys) == (3, 3, ["a".bytes]))
        stage.pass(milliseconds: 3_950)
        #expect(try ask().ttl == 0 && stage.keys() == ["a"])
        stage.pass(milliseconds: 100)
        #expect(try ask().ttl == -1 && stage.keys() == [])
    }

    @Test("a range that the rights cover only in part is refused, never filtered")
    func partialRights() throws {
        let stage = try EtcdStage()
        let (ann, denied) = (client("ann"), "7 etcdserver: permission denied")
        stage.changeRules(adding: [
            ("ann", .hold, "a"), ("ann", .observe, "b*"), ("ann", .observe, "c*"),
        ])
        try stage.grant(1, as: ann)
        try stage.put("a", as: ann)
        try stage.put("a/1", as: ann)
        for (key, end) in [("a/", "a0"), ("b", "c"), ("b", "d")] {
            #expect(stage.end(of: "KV/Range", rangeRequest(key, end), as: ann) == "0 ")
        }
        for (key, end) in [("a", "b"), ("a", "a0"), ("b", "d\0"), ("b", "\0"), ("ab", "")] {
            #expect(stage.end(of: "KV/Range", rangeRequest(key, end), as: ann) == denied)
        }
        #expect(stage.end(of: "KV/Put", putRequest("b", lease: 1), as: ann) == denied)
        #expect(
            stage.end(of: "Lease/LeaseGrant", Etcd_LeaseGrantRequest(), as: client("bob")) == denied
        )
        let stream = stage.open("Watch/Watch", as: ann).send(watchRequest("a", "b")).send(
            watchRequest("b", from: 1))
        #expect(
            try stream.lines() == [
                "-1: created canceled etcdserver: permission denied", "0: created",
            ])
        stage.changeRules(removing: [("ann", .observe, "b*")])
        #expect(try stream.lines() == ["0: canceled etcdserver: permission denied"])
    }

    @Test(
        "a lease from before the certificates is closed to a caller without the right to its keys")
    func ownerless() throws {
        let stage = try EtcdStage()
        let (ann, bob, denied) = (client("ann"), client("bob"), "7 etcdserver: permission denied")
        try stage.grant(1)
        try stage.put("a/1")
        stage.changeRules(adding: [("ann", .hold, "a"), ("bob", .hold, "b")])
        let question = Etcd_LeaseTimeToLiveRequest.with { ($0.id, $0.keys) = (1, true) }
        #expect(stage.end(of: "KV/Put", putRequest("b/1", lease: 1), as: bob) == denied)
        #expect(stage.end(of: "Lease/LeaseTimeToLive", question, as: bob) == denied)
        #expect(stage.end(of: "KV/Put", putRequest("a/2", lease: 1), as: ann) == "0 ")
    }

    @Test("a lease is unknown to others, and only an operator changes its keys")
    func owners() throws {
        let stage = try EtcdStage()
        let (ann, bob) = (client("ann"), client("bob"))
        stage.changeRules(adding: [("*", .hold, "a")])
        try stage.grant(1, as: ann)
        try stage.grant(2, as: bob)
        try stage.put("a/1", as: ann)
        let unknown = "5 etcdserver: requested lease not found"
        #expect(stage.end(of: "KV/Put", putRequest("a/2", lease: 1), as: bob) == unknown)
        #expect(
            stage.end(of: "Lease/LeaseRevoke", Etcd_LeaseRevokeRequest.with { $0.id = 1 }, as: bob)
                == unknown)
        let listed: Etcd_LeaseLeasesResponse = try stage.call(
            "Lease/LeaseLeases", Etcd_LeaseLeasesRequest(), as: bob)
        #expect(listed.leases.map(\.id) == [2])
        let renewal = stage.open("Lease/LeaseKeepAlive", as: bob).send(
            Etcd_LeaseKeepAliveRequest.with { $0.id = 1 })
        #expect(try renewal.read(Etcd_LeaseKeepAliveResponse.self).map(\.ttl) == [0])
        let unlock = Etcd_UnlockRequest.with { $0.key = "a/1".bytes }
        #expect(
            stage.end(of: "KV/Put", putRequest("a/1", lease: 2), as: bob)
                == "7 etcdserver: permission denied")
        #expect(stage.end(of: "Lock/Unlock", unlock, as: bob) == "7 etcdserver: permission denied")
        stage.changeRules(adding: [("bob", .operate, "a")])
        #expect(stage.end(of: "Lock/Unlock", unlock, as: bob) == "0 ")
        #expect(try stage.keys() == [])
    }

    @Test(
        "a holder whose right is withdrawn hears TTL 0, and keeps its key only until its deadline")
    func withdrawnRight() throws {
        let stage = try EtcdStage()
        let ann = client("ann")
        stage.changeRules(adding: [("ann", .hold, "a")])
        try stage.grant(1, ttl: 3, as: ann)
        try stage.put("a/1", as: ann)
        let stream = stage.open("Lease/LeaseKeepAlive", as: ann)
        stream.send(Etcd_LeaseKeepAliveRequest.with { $0.id = 1 })
        stage.changeRules(removing: [("ann", .hold, "a")])
        stage.pass(milliseconds: 3_000)
        stream.send(Etcd_LeaseKeepAliveRequest.with { $0.id = 1 })
        #expect(try stream.read(Etcd_LeaseKeepAliveResponse.self).map(\.ttl) == [3, 0])
        #expect(try stage.keys() == ["a/1"] && stream.end == nil)
        stage.pass(milliseconds: 1_100)
        #expect(try stage.keys() == [])
    }

    @Test("a key is refused if another API has made its latch")
    func latchTaken() throws {
        let stage = try EtcdStage()
        let name = PrimitiveName(namespace: PrimitiveName.keyNamespace, name: "old")
        stage.apply(.openSession(name, timeoutMilliseconds: 60_000))
        try stage.grant(1)
        let end = try #require(stage.end(of: "KV/Put", putRequest("old/1", lease: 1)))
        #expect(end.hasPrefix(#"9 latchd: a client of another API has made the latch "old" "#))
    }

    @Test("without a leader, hasleader ends calls only after long; no keep-alive is answered")
    func noLeader() throws {
        let stage = try EtcdStage(members: 3)
        let strict = stage.open("Watch/Watch", needsLeader: true).send(watchRequest("a", from: 1))
        let patient = stage.open("Watch/Watch").send(watchRequest("a"))
        let renewal = stage.open("Lease/LeaseKeepAlive").send(
            Etcd_LeaseKeepAliveRequest.with { $0.id = 1 })
        let noLeader = "14 etcdserver: no leader"
        stage.pass(milliseconds: 1_500)
        #expect(strict.end == nil)
        #expect(stage.open("KV/Range", needsLeader: true).send(rangeRequest("a")).end == noLeader)
        #expect(stage.open("Watch/Watch", needsLeader: true).end == noLeader)
        stage.pass(milliseconds: 5_000)
        #expect(strict.end == noLeader)
        #expect(try patient.lines() == ["0: created"] && patient.end == nil)
        #expect(try renewal.read(Etcd_LeaseKeepAliveResponse.self) == [] && renewal.end == noLeader)
        let status: Etcd_StatusResponse = try stage.call("Maintenance/Status", Etcd_StatusRequest())
        #expect(
            status.leader == 0 && status.errors == ["etcdserver: no leader"] && status.dbSize > 0)
        let list: Etcd_MemberListResponse = try stage.call(
            "Cluster/MemberList", Etcd_MemberListRequest())
        #expect(list.members.map(\.id) == [1, 2, 3])
        #expect(
            list.members.allSatisfy { !$0.name.isEmpty && $0.clientUrls == ["http://127.0.0.1:2"] })
    }

    @Test(
        "a stopping node ends its streams with UNAVAILABLE, deletes the waiters' keys, and turns writes away"
    )
    func stop() throws {
        let stage = try EtcdStage()
        try stage.grant(1)
        try stage.grant(2)
        try stage.put("a/1")
        let streams = [
            stage.open("Watch/Watch").send(watchRequest("a")), stage.open("Lease/LeaseKeepAlive"),
            stage.lock(lease: 2),
        ]
        _ = stage.service.retire(within: .seconds(1))
        stage.loop.run()
        #expect(streams.allSatisfy { $0.end == "14 etcdserver: server stopped" })
        #expect(stage.lock(lease: 2).end == "reset")
        stage.node.retire(within: .seconds(1), completing: stage.loop.makePromise())
        #expect(stage.end(of: "KV/Put", putRequest("b", lease: 1)) == "reset")
        #expect(stage.node.machine.keyCount == 1)
    }
}
