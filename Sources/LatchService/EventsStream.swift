import AtomixAPI
import GRPCEdge
import LatchMachine
import LatchNode
import NIOCore
import RaftCore
import Sockets
import SwiftProtobuf

/// One Events call on this node. It turns the frames of the node into messages. Only the call's
/// event loop may touch it.
final class EventsStream: SubscriberSink, @unchecked Sendable {
    private let call: Call
    private let name: PrimitiveName
    private let indexPrefix: UInt64
    private let key: StreamKey
    private let node: LatchNode

    /// The number of bytes that may wait for a slow client. Above it the stream ends (AE8).
    private static let maximumBufferedBytes = 1 << 20

    init(_ call: Call, _ request: AtomixRequest, key: StreamKey, node: LatchNode) {
        self.call = call
        name = request.primitive
        indexPrefix = request.indexPrefix
        self.key = key
        self.node = node
        call.onCancel = { [self] in unsubscribe() }
    }

    var loop: any EventLoop { call.loop }

    private func unsubscribe() { node.submit(.cancel(.subscriber(key, self)), from: call.caller) }

    func complete(_ result: NodeResult) {
        guard call.isOpen else { return unsubscribe() }
        guard case .answer(.streamOpened(_, let replay), _) = result else {
            var place = node.status.lastApplied
            if case .answer(_, let index) = result { place = index }
            let subject = Subject(name: name, session: key.session)
            return call.refuseStream(key, subject.failure(result), index: place)
        }
        // Replayed frames arrive all at once, so they say nothing about the client's speed.
        for frame in replay { deliver(frame, isReplay: true) }
    }

    func deliver(_ frame: Frame) {
        deliver(frame, isReplay: false)
    }

    private func deliver(_ frame: Frame, isReplay: Bool) {
        guard call.isOpen else { return unsubscribe() }
        switch frame.content {
        case .open:
            send(.openStream, frame, nil)
        case .changed(let state):
            guard isReplay || call.bufferedBytes <= Self.maximumBufferedBytes else {
                return endSlowReader(frame)
            }
            send(.response, frame, state)
        case .close:
            send(.closeStream, frame, nil)
            call.finish()
        }
    }

    /// Ends the stream because the client reads too slowly. The closing message takes the number of
    /// the frame that did not fit.
    private func endSlowReader(_ frame: Frame) {
        unsubscribe()
        send(.closeStream, frame, nil)
        call.finish(trailers: Failure(.overloaded, "events were read too slowly").trailers)
    }

    func abandon(_ reason: AbandonReason) {
        guard call.isOpen else { return }
        switch reason {
        case .takenOver:
            call.finish()
        case .lagged(let last, let index):
            let frame = Frame(responseID: last + 1, index: index, content: .close)
            send(.closeStream, frame, nil)
            call.finish(trailers: Failure(.gap, "events between are no longer kept").trailers)
        case .shuttingDown:
            moveElsewhere()
        }
    }

    /// Sends the client to another node and ends the stream. The stock client opens the stream
    /// again there with the same request id, and no event is lost (AC5). No other redirection works
    /// for an open stream.
    private func moveElsewhere() {
        let status = node.status
        let others = status.members.filter { $0.id != node.settings.server }
        let target =
            others.first { $0.id == status.raft.leader }
            ?? others.first { status.connectedPeers.contains($0.id) }
        if let target {
            var response = Atomix_Leader_EventResponse(
                header: .with {
                    $0.status = .notLeader
                    $0.leader = target.client
                })
            response.latch = Atomix_Leader_Latch()
            call.send(response)
        }
        call.finish()
    }

    private func send(_ type: Atomix_Headers_ResponseType, _ frame: Frame, _ state: LatchState?) {
        var response = Atomix_Leader_EventResponse(
            header: .with {
                $0.sessionID = key.session
                $0.streamID = key.stream
                $0.responseID = frame.responseID
                $0.index = indexPrefix | frame.index
                $0.type = type
            })
        if let state { response.latch = Atomix_Leader_Latch(state) }
        call.send(response)
    }
}

extension Call {
    /// Refuses a stream in the form that the stock client understands: it opens, sends one failed
    /// response, and ends (AS11). With a bare error, the client's Watch would hang for 15 s.
    ///
    /// - Parameter index: the log index for both messages. A node that has applied nothing yet says
    ///   1, since no message of a stream has index 0.
    func refuseStream(_ key: StreamKey, _ failure: Failure, index: UInt64) {
        var header = Atomix_Headers_ResponseHeader.with {
            $0.sessionID = key.session
            $0.streamID = key.stream
            $0.responseID = 1
            $0.index = max(index, 1)
            $0.type = .openStream
        }
        send(Atomix_Leader_EventResponse(header: header))
        header.responseID = 2
        header.type = .response
        header.status = .error
        var response = Atomix_Leader_EventResponse(header: header)
        // AW2: the client panics on an event of type RESPONSE without a latch.
        response.latch = Atomix_Leader_Latch()
        send(response)
        finish(trailers: failure.trailers)
    }
}
