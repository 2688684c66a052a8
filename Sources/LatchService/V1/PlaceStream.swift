import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import SwiftProtobuf

extension LatchService {
    @Sendable func join(_ call: Call, _ request: Latchd_V1_JoinRequest) throws(Failure) {
        let (name, session) = try request.checkedSession()
        let participant = try LatchRequest.participant(request.participant)
        call.isRepeatable = request.requestID != 0
        let command = Command.join(
            name, session, requestID: request.requestID, participant: participant)
        let interest = Interest(
            name, ParticipantKey(session: session), participant: participant, isOnce: request.noWait
        )
        let stream = PlaceStream(call, node: node, interest)
        node.submit(.join(command.briefly, stream), from: call.caller)
    }

    @Sendable func acquire(_ call: Call, _ request: Latchd_V1_AcquireRequest) throws(Failure) {
        // A client that came this way would get a plain lock from an older node.
        guard !request.shared, request.priority == 0, !request.hasPreemptDrainMs,
            request.also.isEmpty
        else {
            throw .invalid(
                "Acquire takes no shared, priority, preempt_drain_ms or also: call AcquireInMode")
        }
        try acquireInMode(call, request)
    }

    @Sendable func acquireInMode(
        _ call: Call, _ request: Latchd_V1_AcquireRequest
    ) throws(Failure) {
        try acquire(call, request, isExtra: false)
    }

    @Sendable func acquireExtra(_ call: Call, _ request: Latchd_V1_AcquireRequest) throws(Failure) {
        try acquire(call, request, isExtra: true)
    }

    private func acquire(
        _ call: Call, _ request: Latchd_V1_AcquireRequest, isExtra: Bool
    ) throws(Failure) {
        let acquisition = try LatchRequest.acquisition(request, isExtra: isExtra)
        let stream = PlaceStream(call, node: node, Interest(acquisition, request))
        node.submit(.join(.acquire(acquisition), stream), from: call.caller)
    }
}

extension Interest {
    init(_ acquisition: Acquisition, _ request: Latchd_V1_AcquireRequest) {
        self.init(
            acquisition.latch, acquisition.key, participant: acquisition.participant,
            reportsPosition: request.reportPosition, groupSize: 1 + acquisition.also.count)
    }
}

extension Subject {
    init(_ interest: Interest) {
        self.init(
            name: interest.latch, session: interest.key.owner, isLease: interest.key.isOfLease,
            participant: interest.participant)
    }
}

extension Failure {
    /// The participant has joined, so the node's own text, "nothing was done", would be wrong.
    static func unfollowed(call method: String) -> Failure {
        Failure(
            .outcomeUnknown,
            "the participant has joined, but this node no longer reports its place; "
                + "call \(method) again with the same request id, on any node")
    }
}

/// One Join or Acquire call. It gets the answer to its command, and then reports the participant's
/// place as this node applies it.
final class PlaceStream: ViewStream, PlaceSink, @unchecked Sendable {
    let interest: Interest
    private var last: (place: Place, index: UInt64)?

    init(_ call: Call, node: LatchNode, _ interest: Interest) {
        self.interest = interest
        super.init(call, node: node)
    }

    var canAskElsewhere: Bool { true }

    override var farewell: NodeRequest? { .cancel(.participant(self)) }

    private var subject: Subject { Subject(interest) }

    /// The command is decided. If it is applied, the node shows the place next.
    func complete(_ result: NodeResult) {
        if case .answer(.placed, _) = result { return }
        if case .answer(let answer, _) = result, answer.appliedAt != nil { return }
        call.fail(subject.failure(result))
    }

    func show(_ place: Place, index: UInt64) {
        guard interest.isLast(place) else {
            guard call.isOpen else { return stop() }
            if last == nil { call.onCancel = { [self] in stop() } }
            last = (place, index)
            return whenRead { [self] in
                call.send(response(place, index))
                noteSent()
            }
        }
        fallSilent()
        call.send(response(place, index))
        place.isOwnerOver ? call.fail(subject.unknownSession) : call.finish()
    }

    override func end(_ failure: NodeFailure) {
        call.fail(.unfollowed(call: interest.key.isOfLease ? "Acquire" : "Join"))
    }

    override var heartbeat: (any SwiftProtobuf.Message)? {
        last.map { response($0.place, $0.index, isHeartbeat: true) }
    }

    private func response(
        _ place: Place, _ index: UInt64, isHeartbeat: Bool = false
    ) -> any SwiftProtobuf.Message {
        guard interest.key.isOfLease else {
            var response = Latchd_V1_JoinResponse(place, index: index)
            response.heartbeat = isHeartbeat
            return response
        }
        var response = Latchd_V1_AcquireResponse(place, index: index)
        response.heartbeat = isHeartbeat
        return response
    }
}
