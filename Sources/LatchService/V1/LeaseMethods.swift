import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import NIOCore
import SwiftProtobuf

// `latchd.v1.LatchService`: leases.
extension LatchService {
    @Sendable func grantLease(_ call: Call, _ request: Latchd_V1_GrantLeaseRequest) throws(Failure)
    {
        let timeout = LatchRequest.timeout(request.ttlMs)
        let sink = call.sink { result in
            guard case .answer(.leaseGranted(let lease), _) = result else { return nil }
            return Latchd_V1_GrantLeaseResponse.with {
                $0.leaseID = lease
                $0.validForMs = Latchd_V1_SessionLife.certainLife(ofTimeout: timeout)
            }
        }
        node.submit(.command(.grantLease(timeoutMilliseconds: timeout), sink), from: call.caller)
    }

    @Sendable func revokeLease(
        _ call: Call, _ request: Latchd_V1_RevokeLeaseRequest
    ) throws(Failure) {
        let lease = try LatchRequest.lease(request.leaseID)
        let sink = call.sink { result in
            guard case .answer(.closed, _) = result else { return nil }
            return Latchd_V1_RevokeLeaseResponse()
        }
        node.submit(.command(.revokeLease(lease), sink), from: call.caller)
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
