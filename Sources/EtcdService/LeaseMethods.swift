import Foundation
import GRPCEdge
import LatchMachine
import LatchNode
import NIOCore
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
        let seconds = max(UInt64(clamping: request.ttl), KeyCommand.seconds.lowerBound)
        let isLong = !KeyCommand.seconds.contains(seconds) && seconds <= KeyCommand.longestSeconds
        ask(.command(.grant(request.id, seconds: seconds, isLong: isLong)), for: call) {
            [self] result in
            guard call.isOpen else { return }
            let ruling = Ruling(result)
            if ruling.failure == .undecided(.shuttingDown) { return call.turnAway() }
            if isLong, ruling.failure == .undecided(.notUnderstood) { return call.fail(.longTTL) }
            if let failure = ruling.failure { return fail(call, failure) }
            guard let lease = try? ruling.lease() else { return call.fail(.misfit) }
            if lease.seconds == seconds { return call.reply(granted(lease, at: ruling.revision)) }
            // The answer is late. Many clients keep its TTL for good, so a renewal fills it up.
            let start: NIODeadline = call.loop.now
            ask(.renew(lease.id), for: call) { [self] result in
                guard call.isOpen else { return }
                let renewal = Ruling(result)
                // The grant stands, even if its renewal is not decided.
                let left: Int64 =
                    (try? renewal.lease().seconds)
                    ?? call.secondsLeft(of: lease.seconds, since: start)
                guard left > 0, renewal.failure != .refused(.leaseNotFound) else {
                    return call.fail(.undecided(.outcomeUnknown))
                }
                call.reply(granted((lease.id, left), at: ruling.revision))
            }
        }
    }

    private func granted(
        _ lease: (id: KeyLeaseID, seconds: Int64), at revision: Revision
    ) -> Etcd_LeaseGrantResponse {
        .with { ($0.header, $0.id, $0.ttl) = (header(revision), lease.id, lease.seconds) }
    }

    @Sendable private func revoke(_ call: Call, _ request: Etcd_LeaseRevokeRequest) {
        answer(call, after: .command(.revoke(request.id))) {
            [self] ruling throws(EtcdFailure) -> Etcd_LeaseRevokeResponse in
            _ = try ruling.answer()
            return .with { $0.header = header(ruling.revision) }
        }
    }

    @Sendable private func timeToLive(_ call: Call, _ request: Etcd_LeaseTimeToLiveRequest) {
        let start: NIODeadline = call.loop.now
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
            response.ttl = call.secondsLeft(of: Int64(clamping: remaining), since: start)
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

extension Call {
    /// The rest of some seconds that began at `start`. A delay below 100 ms does not count.
    fileprivate func secondsLeft(of seconds: Int64, since start: NIODeadline) -> Int64 {
        max(0, seconds - ((loop.now - start).nanoseconds + 900_000_000) / 1_000_000_000)
    }
}

/// One LeaseKeepAlive call. It answers each request, in their order.
private final class RenewalStream: Conversation, @unchecked Sendable {
    private struct Decision {
        let id: KeyLeaseID
        /// Nil: the lease is over.
        let seconds: Int64?
        let revision: Revision
        let moment: NIODeadline
        /// Whether nothing was left of an earlier renewal for the same request.
        let isSecond: Bool
    }

    private var received: Int = 0
    private var sent: Int = 0
    /// The decisions that wait for earlier ones, by number.
    private var decided: [Int: Decision] = [:]
    private var isHalfClosed: Bool = false

    /// The stream takes no further requests while so many have no response.
    private static let mostOpen: Int = 4_096

    override func begin() {
        receive { [self] (request: Etcd_LeaseKeepAliveRequest) in
            received += 1
            if received - sent >= Self.mostOpen { call.hold() }
            renew(request.id, number: received - 1)
        }
        call.onHalfClose = { [self] in
            isHalfClosed = true
            attempt(respond)
        }
    }

    private func renew(_ id: KeyLeaseID, number: Int, isSecond: Bool = false) {
        ask(.renew(id)) { [self] ruling throws(EtcdFailure) in
            // TTL 0 makes the client give the lease up. A failure for a missing right would end
            // the stream, which the client's other leases share.
            let isOver =
                ruling.failure == .refused(.leaseNotFound) || ruling.failure?.isDenial == true
            let seconds: Int64? = isOver ? nil : try ruling.lease().seconds
            if seconds == 0, !isSecond { return renew(id, number: number, isSecond: true) }
            decided[number] = Decision(
                id: id, seconds: seconds,
                revision: max(ruling.revision, service.node.beacon.revision),
                moment: call.loop.now, isSecond: isSecond)
            try respond()
        }
    }

    private func secondsLeft(of decision: Decision) -> Int64? {
        decision.seconds.map { call.secondsLeft(of: $0, since: decision.moment) }
    }

    /// Repeats all renewals of which nothing is left. Together they share an entry.
    private func renewSpent() {
        for (number, old) in decided.sorted(by: { $0.key < $1.key })
        where !old.isSecond && secondsLeft(of: old) == 0 {
            decided[number] = nil
            renew(old.id, number: number, isSecond: true)
        }
    }

    private func respond() throws(EtcdFailure) {
        while let next = decided[sent] {
            let left: Int64? = secondsLeft(of: next)
            // The lease may still live, so the client must not hear TTL 0.
            guard left != 0 else {
                guard !next.isSecond else { throw .undecided(.outcomeUnknown) }
                renewSpent()
                break
            }
            decided[sent] = nil
            var response = Etcd_LeaseKeepAliveResponse()
            (response.id, response.ttl) = (next.id, left ?? 0)
            response.header = service.header(next.revision)
            sent += 1
            call.send(response)
        }
        if isHalfClosed, sent == received { return succeed() }
        if received - sent < Self.mostOpen { call.release() }
    }
}
