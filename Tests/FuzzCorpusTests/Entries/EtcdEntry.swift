import EtcdService
import Foundation
import GRPCEdge
import LatchMachine
import SwiftProtobuf

@testable import LatchNode

private let paths = [
    "KV/Range", "KV/Put", "KV/DeleteRange", "KV/Txn", "Watch/Watch", "Lease/LeaseGrant",
    "Lease/LeaseRevoke", "Lease/LeaseKeepAlive", "Lease/LeaseTimeToLive", "Lease/LeaseLeases",
    "Lock/Lock", "Lock/Unlock", "Election/Campaign", "Election/Proclaim", "Election/Leader",
    "Election/Observe", "Election/Resign", "Cluster/MemberList", "Maintenance/Status",
    "Maintenance/Alarm",
]

/// Input: requests of etcd's API, each after the number of its method and its length (16 bits).
/// They run on a real node. No call may end undecided, the state must stay sound, and cancelled
/// calls must leave no watch.
func fuzzEtcdCalls(_ input: [UInt8]) throws(FuzzFinding) {
    guard let stage = try? EtcdStage({ $0.limits.keyEvents = 4 }) else {
        throw FuzzFinding("the stage does not stand")
    }
    var reader = InputReader(input)
    var calls: [(path: String, call: EtcdCall)] = []
    for _ in 0..<32 where !reader.isEmpty {
        let path = paths[Int(reader.byte()) % paths.count]
        let stream = calls.last { $0.path == path && $0.call.call.method.kind == .bidirectional }
        if stream == nil { calls.append((path, stage.open(path))) }
        (stream ?? calls.last)?.call.send(bytes: reader.bytes(Int(reader.number(UInt16.self))))
        FuzzWork.countRequests()
    }
    for (path, call) in calls {
        guard let end = call.end else {
            call.cancel()
            continue
        }
        guard end != "reset", !end.hasPrefix("13 "), !end.hasPrefix("14 ") else {
            throw FuzzFinding("\(path) ends with \(end)")
        }
    }
    let machine = stage.node.machine
    guard stage.node.watchers.keys.count == 0 else { throw FuzzFinding("a watch is left behind") }
    guard machine.brokenInvariants().isEmpty,
        (try? LatchMachine(snapshot: machine.encodeSnapshot()))?.fullDigest()
            == machine.fullDigest()
    else { throw FuzzFinding("the state is not sound: \(machine.brokenInvariants())") }
}

/// One story with every method.
let etcdCallSeeds: [[UInt8]] = {
    let (name, key, end) = (Data("a".utf8), Data("a/1".utf8), Data("b".utf8))
    let put = Etcd_PutRequest.with { ($0.key, $0.value, $0.lease, $0.prevKv) = (key, end, 1, true) }
    let range = Etcd_RangeRequest.with {
        ($0.key, $0.rangeEnd, $0.limit, $0.maxCreateRevision) = (name, end, 1, 99)
        ($0.sortOrder, $0.sortTarget) = (.descend, .create)
    }
    let delete = Etcd_DeleteRangeRequest.with {
        ($0.key, $0.rangeEnd, $0.prevKv) = (name, end, true)
    }
    let transaction = Etcd_TxnRequest.with {
        $0.compare = [.with { ($0.key, $0.target, $0.createRevision) = (key, .create, 0) }]
        $0.success = [.with { $0.requestPut = put }, .with { $0.requestRange = range }]
        $0.failure = [.with { $0.requestDeleteRange = delete }]
    }
    let watch = Etcd_WatchCreateRequest.with {
        ($0.key, $0.startRevision, $0.prevKv, $0.watchID) = (key, 2, true, 5)
    }
    let leader = Etcd_LeaderKey.with { ($0.name, $0.key, $0.rev, $0.lease) = (name, key, 6, 1) }
    let story: [(String, any SwiftProtobuf.Message)] = [
        ("Lease/LeaseGrant", Etcd_LeaseGrantRequest.with { ($0.id, $0.ttl) = (1, 5) }),
        ("Lease/LeaseGrant", Etcd_LeaseGrantRequest.with { ($0.id, $0.ttl) = (2, 5) }),
        ("KV/Txn", transaction), ("KV/Put", put), ("KV/Range", range),
        ("Election/Observe", Etcd_LeaderRequest.with { $0.name = name }),
        (
            "Election/Campaign",
            Etcd_CampaignRequest.with { ($0.name, $0.lease, $0.value) = (name, 2, end) }
        ),
        ("Lock/Lock", Etcd_LockRequest.with { $0.name = name }),
        ("Election/Proclaim", Etcd_ProclaimRequest.with { ($0.leader, $0.value) = (leader, name) }),
        ("Watch/Watch", Etcd_WatchRequest.with { $0.createRequest = watch }),
        ("Election/Leader", Etcd_LeaderRequest.with { $0.name = name }),
        ("Election/Resign", Etcd_ResignRequest.with { $0.leader = leader }),
        ("Watch/Watch", Etcd_WatchRequest.with { $0.cancelRequest.watchID = 5 }),
        ("Lease/LeaseKeepAlive", Etcd_LeaseKeepAliveRequest.with { $0.id = 2 }),
        (
            "Lease/LeaseTimeToLive",
            Etcd_LeaseTimeToLiveRequest.with { ($0.id, $0.keys) = (2, true) }
        ),
        ("Lease/LeaseLeases", Etcd_LeaseLeasesRequest()),
        ("Lock/Unlock", Etcd_UnlockRequest.with { $0.key = key }),
        ("Lease/LeaseRevoke", Etcd_LeaseRevokeRequest.with { $0.id = 2 }),
        ("KV/DeleteRange", delete),
        ("Cluster/MemberList", Etcd_MemberListRequest()),
        ("Maintenance/Status", Etcd_StatusRequest()),
        ("Maintenance/Alarm", Etcd_AlarmRequest()),
    ]
    let script = story.flatMap { path, request -> [UInt8] in
        let bytes: [UInt8] = (try? request.serializedBytes()) ?? []
        return [UInt8(paths.firstIndex(of: path) ?? 0)] + bigEndianBytes(UInt16(bytes.count))
            + bytes
    }
    return [script]
}()
