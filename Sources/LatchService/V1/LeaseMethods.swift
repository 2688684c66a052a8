import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import NIOCore
import RaftCore
import SwiftProtobuf

// `latchd.v1.LatchService`: leases.
extension LatchService {
    @Sendable func grantLease(_ call: Call, _ request: Latchd_V1_GrantLeaseRequest) throws(Failure)
    {
        let timeout = LatchRequest.timeout(request.ttlMs)
        let sink = call.sink { result in
            guard case .answer(.leaseGranted(let lease), _) = result else { return nil }
            return Latchd_V1_GrantLeaseResponse.with {
                $0.ticket = ticketText(of: lease)
                $0.leaseID = lease
                $0.validForMs = Latchd_V1_SessionLife.certainLife(ofTimeout: timeout)
            }
        }
        node.submit(.command(.grantLease(timeoutMilliseconds: timeout), sink), from: call.caller)
    }

    /// Empty while the log cannot take a crash.
    private func ticketText(of lease: LeaseID) -> String {
        let status: NodeStatus = node.status
        let crash: Command = .revokeLease(lease, isCrash: true)
        guard status.raft.configuration.level >= crash.level else { return "" }
        return LeaseTicket.text(
            of: lease, in: identity(status), by: node.settings.introduction.id.rawValue)
    }

    @Sendable func revokeLease(
        _ call: Call, _ request: Latchd_V1_RevokeLeaseRequest
    ) throws(Failure) {
        let command: Command = try revocation(request)
        let sink = call.sink { result in
            guard case .answer(.closed, _) = result else { return nil }
            return Latchd_V1_RevokeLeaseResponse()
        }
        node.submit(.command(command, sink), from: call.caller)
    }

    /// A running node never changes its log. So a ticket that fits now also fits at its entry.
    private func revocation(_ request: Latchd_V1_RevokeLeaseRequest) throws(Failure) -> Command {
        guard !request.crashTicket.isEmpty else {
            return .revokeLease(try LatchRequest.lease(request.leaseID))
        }
        guard request.leaseID == 0 else {
            throw .invalid("send lease_id or crash_ticket, not both")
        }
        guard let ticket: LeaseTicket = LeaseTicket(request.crashTicket) else {
            throw .invalid("crash_ticket is damaged: send the ticket that GrantLease returned")
        }
        let status: NodeStatus = node.status
        guard ticket.fits(identity(status)) else {
            throw Failure(
                .otherCluster,
                "this node of cluster \(cluster) does not know the nodes that gave the ticket; nothing was done",
                mayPass: status.readiness != .ready)
        }
        return .revokeLease(ticket.lease, isCrash: true)
    }

    @Sendable func release(_ call: Call, _ request: Latchd_V1_ReleaseRequest) throws(Failure) {
        let key = try LatchRequest.acquisition(lease: request.leaseID, requestID: request.requestID)
        try LatchRequest.check(request.exitStatus, "exit_status", upTo: UInt8.max)
        let status = request.hasExitStatus ? UInt8(request.exitStatus) : nil
        let sink = call.sink { result in
            guard case .answer(.closed, let index) = result else { return nil }
            return Latchd_V1_ReleaseResponse.with { $0.index = index }
        }
        node.submit(
            .command(.release(key, exitStatus: status, isAbandoned: request.abandoned), sink),
            from: call.caller)
    }

    @Sendable func watchLease(_ call: Call, _ request: Latchd_V1_WatchLeaseRequest) throws(Failure)
    {
        let lease = try LatchRequest.lease(request.leaseID)
        let stream = LeaseStream(call, node: node, lease, knownLosses: request.knownLosses)
        node.submit(.read(.lease(lease, stream), stream), from: call.caller)
    }
}

/// One WatchLease call.
private final class LeaseStream: ViewStream, ReplySink, LeaseSink, @unchecked Sendable {
    private let lease: LeaseID
    private var knownLosses: UInt64
    private var last: LeaseReport?
    private var newest: LeaseReport?
    private var pager: DrainPager = DrainPager()
    private var isPaging: Bool = false

    init(_ call: Call, node: LatchNode, _ lease: LeaseID, knownLosses: UInt64) {
        self.lease = lease
        self.knownLosses = knownLosses
        super.init(call, node: node)
    }

    var canAskElsewhere: Bool { true }

    override var farewell: NodeRequest? { .cancel(.lease(lease, self)) }

    func complete(_ result: NodeResult) {
        guard case .lease(let report) = result else { return call.fail(Subject().failure(result)) }
        guard call.isOpen else { return stop() }
        call.onCancel = { [self] in stop() }
        show(report)
    }

    func show(_ report: LeaseReport) {
        newest = report
        whenRead { [self] in
            var page: LeaseReport = report
            page.drains += pager.step(in: report)
            if report.index != last?.index || page.drains.count > report.drains.count {
                call.send(Latchd_V1_LeaseState(lease, page, after: knownLosses))
            }
            guard let losses = report.losses else {
                fallSilent()
                return call.finish()
            }
            (knownLosses, last) = (max(knownLosses, losses.count), report)
            // This would keep an old state of the whole machine alive.
            last?.furtherDrains = nil
            noteSent()
            if pager.hasMore { turnPage() } else { newest = nil }
        }
    }

    private func turnPage() {
        guard !isPaging else { return }
        isPaging = true
        loop.scheduleTask(in: .milliseconds(1)) { [self] in
            isPaging = false
            if call.isOpen, let newest { show(newest) }
        }
    }

    override var heartbeat: (any SwiftProtobuf.Message)? {
        last.map { Latchd_V1_LeaseState(lease, $0, after: knownLosses) }
    }
}
