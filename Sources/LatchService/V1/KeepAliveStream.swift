import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import LatchServiceSupport
import NIOCore

/// One KeepAlive call. It receives beats and answers them in order with the state of their
/// sessions. Only the call's event loop may touch it.
final class KeepAliveStream: @unchecked Sendable {
    private let call: Call
    private let node: LatchNode
    private let others: OpenCalls
    private var beats = KeepAliveBeats()
    private var isHalfClosed = false

    /// The limit on undecided sessions. Above it, the stream takes no further beats. Many clients
    /// send one beat per session, and a node collects beats for a tenth of a second or more. So one
    /// stream can keep about 100,000 sessions of 10 s alive.
    private static let maximumSessions = 4 * LatchRequest.maximumSessionsOfBeat

    init(_ call: Call, node: LatchNode, among others: OpenCalls) {
        self.call = call
        self.node = node
        self.others = others
    }

    func start() {
        call.onMessage = { [self] in take($0) }
        call.onHalfClose = { [self] in
            isHalfClosed = true
            answer()
        }
        call.onCancel = { [self] in others.remove(call) }
        others.add(call)
    }

    private func take(_ bytes: UnsafeRawBufferPointer) {
        guard let request = call.decode(Latchd_V1_KeepAliveRequest.self, from: bytes) else {
            return others.remove(call)
        }
        do throws(Failure) {
            try renew(request)
        } catch {
            others.remove(call)
            call.fail(error)
        }
    }

    private func renew(_ request: Latchd_V1_KeepAliveRequest) throws(Failure) {
        let most = LatchRequest.maximumSessionsOfBeat
        let count = request.sessions.count + request.leases.count
        guard count <= most else {
            let kind = request.leases.isEmpty ? "sessions" : "sessions and leases"
            throw .invalid("\(count) \(kind) in one request, at most \(most): send several")
        }
        let leases = try request.leases.map { renewal throws(Failure) in
            try LatchRequest.lease(renewal.leaseID)
        }
        var sessions: [(name: PrimitiveName, id: SessionID)] = []
        sessions.reserveCapacity(request.sessions.count)
        for session in request.sessions {
            sessions.append(try LatchRequest.session(session, isPresent: true))
        }
        let number = beats.begin(request.sequence, sessions.map(\.id), leases: leases)
        // A new stream may replace one that has failed, so its first beat is urgent.
        let isSteady: Bool = request.steady && number > 0
        for (position, session) in sessions.enumerated() {
            let renewal = Renewal(
                primitive: session.name, session: session.id, acknowledgedRequestID: 0, streams: [])
            let sink = ResultSink(on: call.loop, renewsElsewhere: true, isSteady: isSteady) {
                [self] in
                settle(number, position, $0)
            }
            node.submit(.renew(renewal, sink), from: call.caller)
        }
        for (position, lease) in leases.enumerated() {
            let known = request.leases[position].knownLosses
            let sink = ResultSink(on: call.loop, renewsElsewhere: true, isSteady: isSteady) {
                [self] in
                settle(number, position, $0, knownLosses: known)
            }
            node.submit(.renew(Renewal(lease: lease), sink), from: call.caller)
        }
        if beats.sessions >= Self.maximumSessions { call.hold() }
        answer()
    }

    /// - Parameter knownLosses: Nil for a session.
    private func settle(
        _ number: UInt64, _ position: Int, _ result: NodeResult, knownLosses: UInt64? = nil
    ) {
        guard call.isOpen else { return }
        let decision: KeepAliveBeats.Decision =
            switch result {
            case .renewed(true, let timeout, let view): .renewed(timeout: timeout, view)
            case .renewed(false, _, _): .lost
            case .lease(let report): .lease(report, knownLosses: knownLosses ?? 0)
            case .failed(.denied) where knownLosses == nil: .denied
            case .failed, .unknownSession, .answer, .latch, .view, .history, .latches, .jobs,
                .primitives,
                .access:
                .unknown
            }
        beats.settle(number, position, decision)
        answer()
    }

    /// Sends all complete responses, and takes further beats if the limit allows it.
    private func answer() {
        while let response = beats.takeComplete() { call.send(response) }
        if beats.isEmpty, isHalfClosed {
            others.remove(call)
            call.finish()
        } else if beats.sessions < Self.maximumSessions {
            call.release()
        }
    }
}
