import GRPCEdge
import LatchNode
import NIOCore
import SwiftProtobuf

/// A call that stays open for long. Only the call's event loop may touch it.
class Conversation: @unchecked Sendable {
    let call: Call
    let service: EtcdService
    /// Its number among the conversations of the node.
    private var number: UInt64 = 0

    init(_ call: Call, of service: EtcdService) {
        self.call = call
        self.service = service
    }

    final var loop: any EventLoop { call.loop }

    /// Whether it ends if the node has no leader for long. Any thread may ask.
    var needsLeader: Bool { call.needsLeader }

    /// Begins the work.
    func begin() {}

    /// Stops the work. Runs once, however the call ends.
    func end() {}

    /// Ends the call, because this node cannot serve it any longer.
    func dismiss(with failure: EtcdFailure) { call.fail(failure) }

    final func open() {
        guard let number = service.conversations.add(self) else {
            // gRPC repeats a call that was turned away, at another node.
            return call.method.kind == .unary
                ? call.turnAway() : call.fail(.undecided(.shuttingDown))
        }
        self.number = number
        call.onCancel = { [self] in close() }
        begin()
    }

    /// Ends the call with OK.
    final func succeed() {
        guard call.isOpen else { return }
        call.finishWithEmptyMessage()
        close()
    }

    private func close() {
        // A node that stops must learn of the last commands first.
        end()
        service.conversations.remove(number)
    }

    /// Runs `step` if the call is open. Ends the call with the failure that it throws.
    final func attempt(_ step: () throws(EtcdFailure) -> Void) {
        guard call.isOpen else { return }
        do throws(EtcdFailure) {
            try step()
        } catch {
            service.fail(call, error)
        }
    }

    /// Runs `step` for each request of the client.
    final func receive<Request: SwiftProtobuf.Message>(_ step: @escaping (Request) -> Void) {
        call.onMessage = { [self] bytes in
            attempt { () throws(EtcdFailure) in
                try bytes.requireSmallRequest()
                step(try Request(request: bytes))
            }
        }
    }

    /// Asks the node, and goes on with `step` if the call is still open then.
    final func ask(_ question: Question, _ step: @escaping (Ruling) throws(EtcdFailure) -> Void) {
        service.ask(question, for: call) { [self] result in
            attempt { () throws(EtcdFailure) in try step(Ruling(result)) }
        }
    }

    /// Throws if the client is too far behind to get more events. After UNAVAILABLE it resumes
    /// where it was.
    final func requireReader() throws(EtcdFailure) {
        guard call.bufferedBytes > 4 << 20 else { return }
        throw .other(.unavailable, "latchd: the client reads too slowly; watch again")
    }
}
