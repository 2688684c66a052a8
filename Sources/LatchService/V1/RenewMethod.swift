import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import NIOCore
import SwiftProtobuf

extension LatchService {
    @Sendable func renew(_ call: Call, _ request: Latchd_V1_RenewRequest) throws(Failure) {
        let lease: LeaseID = try LatchRequest.lease(request.leaseID)
        let (count, most): (Int, Int) = (request.grants.count, LatchRequest.maximumSessionsOfBeat)
        guard count <= most else {
            throw .invalid("\(count) grants in one request, at most \(most): send several")
        }
        guard request.grants.allSatisfy({ $0.requestID != 0 && $0.fencingToken != 0 }) else {
            throw .invalid("each grant needs the request_id and the fencing_token of its HOLDING")
        }
        let claims: [GrantClaim] = request.grants.map {
            GrantClaim(requestID: $0.requestID, fencingToken: $0.fencingToken)
        }
        let sink: RenewalSink = RenewalSink(call, of: self, lease, claims)
        node.submit(.renew(Renewal(lease: lease), sink), from: call.caller)
    }
}

/// One Renew call. Only the call's event loop may touch it.
private final class RenewalSink: ReplySink, @unchecked Sendable {
    private let call: Call
    private let service: LatchService
    private let subject: Subject
    let claims: [GrantClaim]

    init(_ call: Call, of service: LatchService, _ lease: LeaseID, _ claims: [GrantClaim]) {
        self.call = call
        self.service = service
        self.claims = claims
        subject = Subject(session: lease, isLease: true)
    }

    var loop: any EventLoop { call.loop }
    var canAskElsewhere: Bool { true }
    var renewsElsewhere: Bool { true }

    func complete(_ result: NodeResult) {
        guard call.isOpen else { return }
        if case .failed(.outcomeUnknown) = result, service.node.status.readiness != .ready {
            let advice: String = "this node is not ready; renew at another one"
            return call.fail(Failure(.outcomeUnknown, advice))
        }
        guard case .lease(let report) = result else { return call.fail(subject.failure(result)) }
        guard report.losses != nil else { return call.fail(subject.unknownSession) }
        var response: Latchd_V1_RenewResponse = Latchd_V1_RenewResponse()
        response.validForMs = Latchd_V1_SessionLife.certainLife(
            ofTimeout: report.timeoutMilliseconds)
        response.grants = zip(claims, report.verdicts).map { Latchd_V1_GrantVerdict($1, on: $0) }
        response.identity = service.identity(service.node.status).text
        call.reply(response)
    }
}

extension Latchd_V1_GrantVerdict {
    fileprivate init(_ verdict: GrantVerdict, on claim: GrantClaim) {
        self.init()
        requestID = claim.requestID
        // An operator who takes a holder out wants another one to get the latch.
        let (short, long): (UInt32, UInt32) = (100, 2_500)
        switch verdict {
        case .valid: state = .valid
        case .draining(let asked):
            (state, rejoinAfterMs) = (.draining, asked.kind == .eviction ? long : short)
            drain = Latchd_V1_DrainState(asked, requestID: asked.requestID)
        case .gone(let cause):
            (state, rejoinAfterMs) = (.gone, cause == .evicted ? long : short)
            reason = cause.rawValue
        }
    }
}
