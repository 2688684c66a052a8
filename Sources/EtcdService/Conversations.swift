import LatchNode
package import NIOCore
import Synchronization

/// The conversations of a node. They end when it stops, or when the others go on without it. Those
/// that need a leader also end when it has none for long.
final class Conversations: Sendable {
    private struct State: Sendable {
        /// Never iterated over without a sort.
        var byNumber: [UInt64: Conversation] = [:]
        var lastNumber: UInt64 = 0
        /// The commands under way, which may outlast their conversations.
        var commands: Int = 0
        var isReady: Bool = false
        var isLooking: Bool = false
        var isStopping: Bool = false
        /// Nil unless a stop waits for the last conversation or command.
        var stopped: EventLoopPromise<Void>?

        var isIdle: Bool { byNumber.isEmpty && commands == 0 }
    }

    /// The time between two looks at the node, and between two tries.
    static let pause: TimeAmount = .milliseconds(250)

    private let node: LatchNode
    private let state: Mutex<State> = Mutex(State())

    init(_ node: LatchNode) {
        self.node = node
        node.observeReadiness { [weak self] readiness in
            guard let self else { return }
            state.withLock { $0.isReady = readiness == .ready }
            keepLooking()
        }
    }

    var isStopping: Bool { state.withLock { $0.isStopping } }

    /// Returns its number; nil if the node is stopping.
    func add(_ conversation: Conversation) -> UInt64? {
        defer { keepLooking() }
        return state.withLock { state -> UInt64? in
            guard !state.isStopping else { return nil }
            state.lastNumber += 1
            state.byNumber[state.lastNumber] = conversation
            return state.lastNumber
        }
    }

    func remove(_ number: UInt64) { change { $0.byNumber[number] = nil } }

    /// A node that stops waits for the end of the command.
    func beginCommand() { change { $0.commands += 1 } }
    func endCommand() { change { $0.commands -= 1 } }

    private func change(_ step: (inout State) -> Void) {
        let stopped = state.withLock { state -> EventLoopPromise<Void>? in
            step(&state)
            return state.isIdle ? state.stopped.take() : nil
        }
        stopped?.succeed()
    }

    fileprivate func stop(within limit: TimeAmount) -> EventLoopFuture<Void> {
        let promise = node.loop.makePromise(of: Void.self)
        change { ($0.isStopping, $0.stopped) = (true, promise) }
        dismiss(with: .undecided(.shuttingDown))
        node.loop.scheduleTask(in: limit) { [self] in
            let stopped = state.withLock { $0.stopped.take() }
            stopped?.succeed()
        }
        return promise.futureResult
    }

    /// Looks for a leader, while the node is not ready and has conversations.
    private func keepLooking() {
        let begins = state.withLock { state in
            guard !state.isReady, !state.isLooking, !state.byNumber.isEmpty else { return false }
            state.isLooking = true
            return true
        }
        guard begins else { return }
        node.loop.scheduleTask(in: Self.pause) { [self] in
            if node.beacon.isLeftBehind {
                // A waiter would sleep through its turn, while another node renews its lease.
                dismiss(with: .useAnotherNode)
            } else if node.isLeaderless(times: 2) {
                // Go's waiters give up after this failure, so it comes later than for new calls.
                dismiss(with: .undecided(.noLeader)) { $0.needsLeader }
            }
            state.withLock { $0.isLooking = false }
            keepLooking()
        }
    }

    private func dismiss(
        with failure: EtcdFailure, where isConcerned: (Conversation) -> Bool = { _ in true }
    ) {
        let all = state.withLock { $0.byNumber }
        let concerned = all.filter { isConcerned($0.value) }.sorted { $0.key < $1.key }
        for (_, conversation) in concerned {
            conversation.loop.execute { conversation.dismiss(with: failure) }
        }
    }
}

extension EtcdService {
    /// Ends all streams and waits, and takes no new ones. Call it once, before the node retires:
    /// the node must still delete the keys of the waiters.
    ///
    /// The future succeeds when that is done, or after `limit`.
    package func retire(within limit: TimeAmount) -> EventLoopFuture<Void> {
        conversations.stop(within: limit)
    }
}
