import GRPCEdge
import LatchMachine
import LatchNode
import RaftCore
import Sockets
import SwiftProtobuf

// The calls that clients make around their locks. Each needs a quorum only if it does in etcd,
// because clients judge the health of a node by them.
extension EtcdService {
    /// Clients compare it with their own version, and parse it strictly.
    private static let version: String = "3.6.0+latchd"

    var clusterMethods: [Method] {
        [
            method("/etcdserverpb.Cluster/MemberList", listMembers),
            method("/etcdserverpb.Maintenance/Status", status),
            method("/etcdserverpb.Maintenance/Alarm", alarms),
        ]
    }

    /// The methods for all other paths of etcd. Register them last. None answers UNAVAILABLE, which
    /// clients would repeat.
    static var refusedMethods: [Method] {
        func refuse(_ path: String, _ code: GRPCStatusCode, _ text: String) -> Method {
            // A streaming call gets its answer before its first message.
            Method("/etcdserverpb." + path, kind: .bidirectional) { call, _ in
                call.fail(.other(code, text))
            }
        }
        return [
            // Go's client then goes on without a token.
            refuse(
                "Auth/Authenticate", .failedPrecondition,
                "etcdserver: authentication is not enabled"),
            refuse(
                "Auth/*", .unimplemented,
                "latchd: there are no users or passwords; use latchctl cert and latchctl access"),
            refuse(
                "Cluster/*", .unimplemented, "latchd: use latchctl members to change the members"),
            refuse("Maintenance/*", .unimplemented, maintenanceRemedy),
            refuse(
                "KV/*", .unimplemented,
                "latchd: KV has only Range, Put, DeleteRange and Txn; the history compacts itself"),
        ]
    }

    private static let maintenanceRemedy: String =
        "latchd: use latchctl backup, latchctl status and latchctl doctor for maintenance"

    @Sendable private func listMembers(_ call: Call, _ request: Etcd_MemberListRequest) {
        guard request.linearizable else { return call.reply(members(for: call)) }
        answer(call, after: .read(.nothing)) {
            [self] ruling throws(EtcdFailure) -> Etcd_MemberListResponse in
            _ = try ruling.answer()
            return members(for: call)
        }
    }

    private func members(for call: Call) -> Etcd_MemberListResponse {
        // Clients go on with these URLs, so they must speak what this connection speaks.
        let scheme: String =
            switch call.caller {
            case .unchecked, .plaintext: "http://"
            case .known, .nobody: "https://"
            }
        var response = Etcd_MemberListResponse()
        response.header = header(node.beacon.revision)
        response.members = node.status.members.map { member in
            .with {
                $0.id = UInt64(member.id.number)
                $0.name = "node-\(member.id.number)"
                if !member.peer.isEmpty { $0.peerUrls = [scheme + member.peer] }
                if !member.client.isEmpty { $0.clientUrls = [scheme + member.client] }
                $0.isLearner = member.kind != .voter
            }
        }
        return response
    }

    @Sendable private func status(_ call: Call, _ request: Etcd_StatusRequest) {
        let status = node.status
        var response = Etcd_StatusResponse()
        response.header = header(node.beacon.revision)
        response.version = Self.version
        // etcdctl divides by it.
        response.dbSize = Int64(max(1, status.storedBytes))
        response.dbSizeInUse = response.dbSize
        response.leader = UInt64(status.raft.leader?.number ?? 0)
        response.raftIndex = status.raft.commitIndex.rawValue
        response.raftTerm = status.raft.currentTerm.rawValue
        response.raftAppliedIndex = status.lastApplied
        response.errors = status.problems.filter { $0.kind != .slow }.map { "latchd: " + $0.text }
        if status.raft.leader == nil {
            response.errors.append(EtcdFailure.undecided(.noLeader).status.message)
        }
        response.isLearner = !status.raft.configuration.voters.contains(node.settings.server)
        call.reply(response)
    }

    @Sendable private func alarms(_ call: Call, _ request: Etcd_AlarmRequest) throws(EtcdFailure) {
        guard request.action == .get else { throw .other(.unimplemented, Self.maintenanceRemedy) }
        answer(call, after: .read(.nothing)) {
            [self] ruling throws(EtcdFailure) -> Etcd_AlarmResponse in
            _ = try ruling.answer()
            return .with { $0.header = header(ruling.revision) }
        }
    }
}
