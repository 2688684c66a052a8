import GRPCEdge
import LatchNode
import NIOCore
import SwiftProtobuf

/// Shows one client a state, at once and after every change. Only the call's event loop may touch
/// it.
///
/// While the client has not read the last message, a newer state replaces a waiting one.
class ViewStream: @unchecked Sendable {
    let call: Call
    let node: LatchNode
    private let heartbeatMilliseconds: Int64
    /// Nil before the first message that another one follows.
    private var pulse: Pulse?

    init(_ call: Call, node: LatchNode, heartbeatMilliseconds: Int64 = 5_000) {
        self.call = call
        self.node = node
        self.heartbeatMilliseconds = heartbeatMilliseconds
    }

    var loop: any EventLoop { call.loop }

    /// The sign of life, which repeats the last state. Nil before the first state.
    var heartbeat: (any SwiftProtobuf.Message)? { nil }

    /// The request that makes the node forget this stream.
    var farewell: NodeRequest? { nil }

    /// Runs `tell` once the client has read all earlier messages, unless a newer state comes first.
    /// `tell` sends the state, and then calls ``noteSent()``.
    final func whenRead(_ tell: @escaping () -> Void) {
        guard call.isOpen else { return }
        call.onDrained = nil
        guard call.bufferedBytes > 0 else { return tell() }
        call.onDrained = { [self] in
            call.onDrained = nil
            tell()
        }
    }

    func end(_ failure: NodeFailure) {
        call.fail(Failure(failure))
    }

    final func noteSent() {
        if pulse == nil { pulse = Pulse(milliseconds: heartbeatMilliseconds) }
        pulse?.sent(on: loop) { [weak self] in self?.beat() }
    }

    private func beat() {
        guard call.isOpen else { return }
        // Send no heartbeat to a client that does not read. Send none from a node that is not ready
        // either: it may not know yet that the latch has changed.
        if call.bufferedBytes == 0, node.status.readiness == .ready, let heartbeat {
            call.send(heartbeat)
        }
        noteSent()
    }

    /// Stops the signs of life, after the last state.
    final func fallSilent() { pulse?.stop() }

    final func stop() {
        fallSilent()
        if let farewell { node.submit(farewell, from: call.caller) }
    }
}
