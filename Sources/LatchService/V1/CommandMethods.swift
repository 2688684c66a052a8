import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import SwiftProtobuf

// `latchd.v1.LatchService`: sessions, and the changes that participants and operators make.
extension LatchService {
    @Sendable func openSession(
        _ call: Call, _ request: Latchd_V1_OpenSessionRequest
    ) throws(Failure) {
        let name = try LatchRequest.name(request.latch, isPresent: request.hasLatch)
        let timeout = LatchRequest.timeout(request.ttlMs)
        let sink = call.sink(about: Subject(name: name)) { result in
            guard case .answer(.sessionOpened(let session), _) = result else { return nil }
            return Latchd_V1_OpenSessionResponse.with {
                $0.session.latch = request.latch
                $0.session.id = session
                $0.life = .alive(session, timeout: timeout)
            }
        }
        node.submit(
            .command(.openSession(name, timeoutMilliseconds: timeout), sink), from: call.caller)
    }

    @Sendable func closeSession(
        _ call: Call, _ request: Latchd_V1_CloseSessionRequest
    ) throws(Failure) {
        let (name, session) = try request.checkedSession()
        let sink = call.sink(about: Subject(name: name, session: session)) { result in
            guard case .answer(.closed, _) = result else { return nil }
            return Latchd_V1_CloseSessionResponse()
        }
        node.submit(.command(.closeSession(name, session), sink), from: call.caller)
    }

    @Sendable func leave(_ call: Call, _ request: Latchd_V1_LeaveRequest) throws(Failure) {
        let (name, session) = try request.checkedSession()
        let participant = try LatchRequest.participant(request.participant)
        call.isRepeatable = request.requestID != 0
        let command = Command.leave(
            name, session, requestID: request.requestID, participant: participant)
        change(
            call, command, Subject(name: name, session: session, participant: participant),
            Latchd_V1_LeaveResponse.self, showsLatch: !request.omitState)
    }

    @Sendable func handOver(_ call: Call, _ request: Latchd_V1_HandOverRequest) throws(Failure) {
        let (name, session) = try Self.handOverParty(request)
        let token = try LatchRequest.token(request.fencingToken)
        let to = try LatchRequest.participant(request.to, field: "to")
        let slot = try LatchRequest.slot(request.slot, isOfSession: request.hasSession)
        let command: Command =
            session != 0
            ? .handOver(name, session, requestID: request.requestID, fencingToken: token, to: to)
            : .handOverByOperator(name, fencingToken: token, to: to)
        change(
            call, command, slot: slot,
            Subject(
                name: name, session: session, isLease: request.leaseID != 0, participant: to,
                token: token),
            Latchd_V1_HandOverResponse.self)
    }

    /// Returns the latch and the session or lease of its holder. The session is 0 for an operator.
    private static func handOverParty(
        _ request: Latchd_V1_HandOverRequest
    ) throws(Failure) -> (name: PrimitiveName, id: SessionID) {
        guard request.hasSession, request.leaseID == 0 else { return try request.withoutSession() }
        let (name, session) = try request.checkedSession()
        guard request.hasLatch else { return (name, session) }
        guard try LatchRequest.name(request.latch, isPresent: true) == name else {
            throw .invalid("latch and session.latch differ: a session belongs to one latch")
        }
        return (name, session)
    }

    @Sendable func publish(_ call: Call, _ request: Latchd_V1_PublishRequest) throws(Failure) {
        let isLease = request.leaseID != 0
        let (name, session) = isLease ? try request.withoutSession() : try request.checkedSession()
        let token = try LatchRequest.token(request.fencingToken)
        try LatchRequest.check(request.value, "value")
        let slot = try LatchRequest.slot(request.slot, isOfSession: !isLease)
        let subject = Subject(name: name, session: session, isLease: isLease, token: token)
        let sink = call.sink(about: subject) { result in
            guard case .answer(let answer, _) = result, let index = answer.appliedAt else {
                return nil
            }
            return Latchd_V1_PublishResponse.with { $0.index = index }
        }
        let command = Command.publish(
            name, session, requestID: request.requestID, fencingToken: token, value: request.value)
        node.submit(.command(command.briefly, slot: slot, sink), from: call.caller)
    }

    @Sendable func evict(_ call: Call, _ request: Latchd_V1_EvictRequest) throws(Failure) {
        let name = try LatchRequest.name(request.latch, isPresent: request.hasLatch)
        let participant = try LatchRequest.participant(request.participant)
        // Without a guard, a repetition may evict a later participant of that name.
        call.isRepeatable = request.sessionID != 0 || request.fencingToken != 0
        let command = Command.evict(
            name, participant: participant, session: request.sessionID,
            fencingToken: request.fencingToken)
        change(
            call, command,
            Subject(name: name, participant: participant, token: request.fencingToken),
            Latchd_V1_EvictResponse.self)
    }

    @Sendable func drain(_ call: Call, _ request: Latchd_V1_DrainRequest) throws(Failure) {
        let order = try LatchRequest.drain(request)
        change(
            call, .drain(order),
            Subject(name: order.latch, participant: request.to, token: order.fencingToken),
            Latchd_V1_DrainResponse.self)
    }

    @Sendable func delete(_ call: Call, _ request: Latchd_V1_DeleteRequest) throws(Failure) {
        let most = LatchRequest.maximumLatchesOfDeletion
        guard (1...most).contains(request.latches.count) else {
            throw .invalid(
                "latches has \(request.latches.count) names; a call needs 1 to \(most)")
        }
        var names: [PrimitiveName] = []
        for latch in request.latches {
            names.append(try LatchRequest.name(latch, isPresent: true, field: "latches"))
        }
        let sink = call.sink { result in
            guard case .answer(.deleted(let deletions), _) = result else { return nil }
            return Latchd_V1_DeleteResponse.with {
                $0.deletions = deletions.map(Latchd_V1_Deletion.init)
            }
        }
        node.submit(
            .command(.delete(names, evenIfHeld: request.evenIfHeld), sink), from: call.caller)
    }

    /// Submits a command and replies with the latch right after it.
    private func change<Response: ChangeResponse>(
        _ call: Call, _ command: Command, slot: Int = 0, _ subject: Subject, _ type: Response.Type,
        showsLatch: Bool = true
    ) {
        let sink = call.sink(about: subject, showing: showsLatch ? subject.name : nil) { result in
            if case .answer(let answer, let index) = result, answer.appliedAt != nil {
                return Response.with { $0.index = index }
            }
            guard case .view(let view?, let index) = result else { return nil }
            return Response.with {
                $0.state = Latchd_V1_LatchState(view)
                $0.index = index
            }
        }
        node.submit(.command(command.briefly, slot: slot, sink), from: call.caller)
    }
}

/// A request about a grant. It comes from a session, from a lease, or from an operator.
private protocol GrantRequest: NumberedRequest {
    var leaseID: UInt64 { get }
    var latch: Latchd_V1_LatchName { get }
    var hasLatch: Bool { get }
}

extension GrantRequest {
    /// Returns the latch and the lease. The lease is 0 for an operator.
    fileprivate func withoutSession() throws(Failure) -> (name: PrimitiveName, id: SessionID) {
        guard !hasSession else { throw .invalid("send either session or lease_id, not both") }
        guard requestID == 0 else {
            throw .invalid("request_id is \(requestID), but without a session it must be 0")
        }
        return (try LatchRequest.name(latch, isPresent: hasLatch), leaseID)
    }
}

extension Latchd_V1_HandOverRequest: GrantRequest {}
extension Latchd_V1_PublishRequest: GrantRequest {}
