import Foundation
import GRPCEdge
import LatchMachine
import LatchNode
import SwiftProtobuf

// `etcdserverpb.Lease`.
extension EtcdService {
    var leaseMethods: [Method] {
        let path = "/etcdserverpb.Lease/"
        return [
            method(path + "LeaseGrant", grant), method(path + "LeaseRevoke", revoke),
            stream(path + "LeaseKeepAlive") { RenewalStream($0, of: self) },
            method(path + "LeaseTimeToLive", timeToLive), method(path + "LeaseLeases", leases),
        ]
    }

    @Sendable private func grant(_ call: Call, _ request: Etcd_LeaseGrantRequest) {
        let command = KeyCommand.grant(request.id, seconds: UInt64(clamping: request.ttl))
        answer(call, after: .command(command)) {
            [self] ruling throws(EtcdFailure) -> Etcd_LeaseGrantResponse in
            var response = Etcd_LeaseGrantResponse()
            (response.id, response.ttl) = try ruling.lease()
            response.header = header(ruling.revision)
            return response
        }
    }

    @Sendable private func revoke(_ call: Call, _ request: Etcd_LeaseRevokeRequest) {
        answer(call, after: .command(.revoke(request.id))) {
            [self] ruling throws(EtcdFailure) -> Etcd_LeaseRevokeResponse in
            _ = try ruling.answer()
            return .with { $0.header = header(ruling.revision) }
        }
    }

    @Sendable private func timeToLive(_ call: Call, _ request: Etcd_LeaseTimeToLiveRequest) {
        answer(call, after: .read(.timeToLive(request.id, listsKeys: request.keys))) {
            [self] ruling throws(EtcdFailure) -> Etcd_LeaseTimeToLiveResponse in
            var response = Etcd_LeaseTimeToLiveResponse()
            response.header = header(ruling.revision)
            response.id = request.id
            response.ttl = -1
            if ruling.failure == .refused(.leaseNotFound) { return response }
            guard case .timeToLive(let remaining, let granted, let keys) = try ruling.answer()
            else {
                throw .misfit
            }
            response.ttl = Int64(clamping: remaining)
            response.grantedTtl = Int64(clamping: granted)
            response.keys = keys.map(\.data)
            return response
        }
    }

    @Sendable private func leases(_ call: Call, _ request: Etcd_LeaseLeasesRequest) {
        answer(call, after: .read(.leases)) {
            [self] ruling throws(EtcdFailure) -> Etcd_LeaseLeasesResponse in
            guard case .leases(let ids) = try ruling.answer() else { throw .misfit }
            return .with {
                $0.header = header(ruling.revision)
                $0.leases = ids.map { id in .with { $0.id = id } }
            }
        }
    }
}

/// One LeaseKeepAlive call. It answers each request, in their order.
private final class RenewalStream: Conversation, @unchecked Sendable {
    private var received: Int = 0
    private var sent: Int = 0
    /// The responses that wait for earlier ones, by number.
    private var decided: [Int: Etcd_LeaseKeepAliveResponse] = [:]
    private var isHalfClosed: Bool = false

    /// The stream takes no further requests while so many have no response.
    private static let mostOpen: Int = 4_096

    override func begin() {
        receive { [self] (request: Etcd_LeaseKeepAliveRequest) in renew(request.id) }
        call.onHalfClose = { [self] in
            isHalfClosed = true
            respond()
        }
    }

    private func renew(_ id: KeyLeaseID) {
        let number = received
        received += 1
        if received - sent >= Self.mostOpen { call.hold() }
        ask(.renew(id)) { [self] ruling throws(EtcdFailure) in
            // TTL 0 makes the client give the lease up. A failure for a missing right would end
            // the stream, which the client's other leases share.
            let isOver =
                ruling.failure == .refused(.leaseNotFound) || ruling.failure?.isDenial == true
            var response = Etcd_LeaseKeepAliveResponse()
            response.id = id
            response.ttl = isOver ? 0 : try ruling.lease().seconds
            response.header = service.header(max(ruling.revision, service.node.beacon.revision))
            decided[number] = response
            respond()
        }
    }

    private func respond() {
        while let response = decided.removeValue(forKey: sent) {
            sent += 1
            call.send(response)
        }
        if isHalfClosed, sent == received { return succeed() }
        if received - sent < Self.mostOpen { call.release() }
    }
}
