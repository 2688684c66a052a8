import GRPCEdge
import LatchNode
import NIOCore
import ServiceSupport
import SwiftProtobuf
import Synchronization

/// A call that stays open for long. Only the call's event loop may touch it.
class Conversation: @unchecked Sendable {
    let call: Call
    let service: EtcdService

    init(_ call: Call, of service: EtcdService) {
        self.call = call
        self.service = service
    }

    /// Begins the work.
    func begin() {}

    /// Stops the work. Runs once, however the call ends.
    func end() {}

    final func open() {
        service.conversations.add(call)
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
        service.conversations.remove(call)
        end()
    }

    /// Runs `step` if the call is open. Ends the call with the failure that it throws.
    final func attempt(_ step: () throws(EtcdFailure) -> Void) {
        guard call.isOpen else { return }
        do throws(EtcdFailure) {
            try step()
        } catch {
            call.fail(error)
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

/// The open conversations of a node. They end when it stops, or when the others go on without it.
/// Those that need a leader also end when it has none for long.
final class Conversations: Sendable {
    private struct State {
        var isReady: Bool = false
        var isLooking: Bool = false
    }

    private let node: LatchNode
    private let calls: OpenCalls = OpenCalls()
    private let state: Mutex<State> = Mutex(State())

    init(_ node: LatchNode) {
        self.node = node
        node.observeReadiness { [weak self] readiness in
            guard let self else { return }
            state.withLock { $0.isReady = readiness == .ready }
            if readiness == .stopping { fail(.undecided(.shuttingDown)) } else { keepLooking() }
        }
    }

    func add(_ call: Call) {
        calls.add(call)
        keepLooking()
    }

    func remove(_ call: Call) { calls.remove(call) }

    /// Looks for a leader four times a second, while the node is not ready and has conversations.
    private func keepLooking() {
        let begins = state.withLock { state in
            guard !state.isReady, !state.isLooking, !calls.isEmpty else { return false }
            state.isLooking = true
            return true
        }
        guard begins else { return }
        node.loop.scheduleTask(in: .milliseconds(250)) { [self] in
            if node.beacon.isLeftBehind {
                // A waiter would sleep through its turn, while another node renews its lease.
                fail(.useAnotherNode)
            } else if node.isLeaderless(times: 2) {
                // Go's waiters give up after this failure, so it comes later than for new calls.
                fail(.undecided(.noLeader)) { $0.needsLeader }
            }
            state.withLock { $0.isLooking = false }
            keepLooking()
        }
    }

    private func fail(_ failure: EtcdFailure, where isConcerned: (Call) -> Bool = { _ in true }) {
        calls.tell(where: isConcerned) { $0.fail(failure) }
    }
}
