import Foundation
import GRPCEdge
import LatchMachine
import SwiftProtobuf

// `v3lockpb.Lock` and `v3electionpb.Election`. They use the same keys as the clients that lock by
// themselves, so all clients of a name stand in one queue.
extension EtcdService {
    var lockMethods: [Method] {
        let election = "/v3electionpb.Election/"
        return [
            method("/v3lockpb.Lock/Lock", lock), method("/v3lockpb.Lock/Unlock", unlock),
            method(election + "Campaign", campaign), method(election + "Proclaim", proclaim),
            method(election + "Leader", leader), method(election + "Resign", resign),
            method(election + "Observe", kind: .serverStreaming, observe),
        ]
    }

    @Sendable private func lock(_ call: Call, _ request: Etcd_LockRequest) throws(EtcdFailure) {
        let candidacy = Candidacy(
            call, of: self, try LockName(request.name), lease: request.lease, value: ByteString()
        ) { key, header in
            Etcd_LockResponse.with { ($0.header, $0.key) = (header, key.key) }
        }
        candidacy.open()
    }

    @Sendable private func campaign(
        _ call: Call, _ request: Etcd_CampaignRequest
    ) throws(EtcdFailure) {
        guard request.value.count <= Transaction.mostBytes else { throw .refused(.tooLarge) }
        let candidacy = Candidacy(
            call, of: self, try LockName(request.name), lease: request.lease,
            value: ByteString(request.value)
        ) { key, header in
            Etcd_CampaignResponse.with { ($0.header, $0.leader) = (header, key) }
        }
        candidacy.open()
    }

    @Sendable private func unlock(_ call: Call, _ request: Etcd_UnlockRequest) throws(EtcdFailure) {
        let question = try Question(Transaction(then: [.delete(KeyRange(ByteString(request.key)))]))
        answer(call, after: question) { [self] ruling throws(EtcdFailure) -> Etcd_UnlockResponse in
            _ = try ruling.answer()
            return .with { $0.header = header(ruling.revision) }
        }
    }

    @Sendable private func proclaim(
        _ call: Call, _ request: Etcd_ProclaimRequest
    ) throws(EtcdFailure) {
        let isOwn = try request.leader.comparison(isPresent: request.hasLeader)
        let notLeader = EtcdFailure.other(.unknown, "election: not leader")
        // A key that is gone has the create revision 0.
        guard request.leader.rev > 0 else { throw notLeader }
        let put = KeyPut(isOwn.range.key, value: ByteString(request.value), lease: nil)
        answer(call, after: try Question(Transaction(if: [isOwn], then: [.put(put)]))) {
            [self] ruling throws(EtcdFailure) -> Etcd_ProclaimResponse in
            guard try ruling.transaction().succeeded else { throw notLeader }
            return .with { $0.header = header(ruling.revision) }
        }
    }

    @Sendable private func resign(_ call: Call, _ request: Etcd_ResignRequest) throws(EtcdFailure) {
        let isOwn = try request.leader.comparison(isPresent: request.hasLeader)
        answer(call, after: try Question(Transaction(if: [isOwn], then: [.delete(isOwn.range)]))) {
            [self] ruling throws(EtcdFailure) -> Etcd_ResignResponse in
            _ = try ruling.answer()
            return .with { $0.header = header(ruling.revision) }
        }
    }

    @Sendable private func leader(_ call: Call, _ request: Etcd_LeaderRequest) throws(EtcdFailure) {
        let question = try Question(Transaction(then: [try LockName(request.name).oldest]))
        answer(call, after: question) { [self] ruling throws(EtcdFailure) -> Etcd_LeaderResponse in
            guard let pair = try ruling.result().pairs.first else {
                throw .other(.unknown, "election: no leader")
            }
            return .with { ($0.header, $0.kv) = (header(ruling.revision), Etcd_KeyValue(pair)) }
        }
    }

    @Sendable private func observe(_ call: Call, _ request: Etcd_LeaderRequest) throws(EtcdFailure)
    {
        LeaderStream(call, of: self, try LockName(request.name)).open()
    }
}

extension Etcd_LeaderKey {
    /// The condition that the key is still the one of this campaign.
    fileprivate func comparison(isPresent: Bool) throws(EtcdFailure) -> KeyComparison {
        guard isPresent else { throw .other(.unknown, "\"leader\" field must be provided") }
        return KeyComparison(KeyRange(ByteString(key)), .createRevision, .equal, number: rev)
    }
}

/// The name of a lock or an election. Its queue is all keys under the name and a slash.
struct LockName {
    let name: Data
    let queue: KeyRange

    init(_ name: Data) throws(EtcdFailure) {
        guard name.count < Transaction.mostBytes else { throw .refused(.tooLarge) }
        self.name = name
        queue = KeyRange(prefix: ByteString([UInt8](name) + "/".utf8))
    }

    func key(of lease: KeyLeaseID) -> ByteString {
        ByteString(queue.key.bytes + String(lease, radix: 16).utf8)
    }

    /// Reads the key of the holder.
    var oldest: KeyOperation { .range(query(limit: 1)) }

    /// Reads the newest keys that were created before `revision`, the newest first.
    func newest(_ limit: UInt64, before revision: Revision = .max) -> KeyOperation {
        var query = query(limit: limit)
        (query.isDescending, query.maximumCreateRevision) = (true, revision - 1)
        return .range(query)
    }

    private func query(limit: UInt64) -> RangeQuery {
        var query = RangeQuery(queue)
        (query.order, query.limit) = (.createRevision, limit)
        return query
    }
}
