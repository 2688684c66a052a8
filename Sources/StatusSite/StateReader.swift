import Dispatch
import LatchNode
import NIOCore
import Synchronization

/// Does long work on copies of the node's state.
///
/// The node's loop only makes the copy, which takes constant time. One other thread reads it, so
/// any number of requests takes at most one core.
final class StateReader: Sendable {
    /// The requests that may wait for the thread. More get no answer.
    private static let mostWaiting: Int = 64

    private let node: LatchNode
    private let terms: TermMeter
    private let patience: TimeAmount
    private let queue: DispatchQueue = DispatchQueue(label: "site", qos: .utility)
    private let waiting: Atomic<Int> = Atomic(0)

    init(_ node: LatchNode, _ terms: TermMeter, patience: TimeAmount) {
        self.node = node
        self.terms = terms
        self.patience = patience
    }

    /// Returns nil if the node did not answer in time.
    func read<Value: Sendable>(
        _ work: @escaping @Sendable (LocalState, TermMeter.Reading) -> Value
    ) async -> Value? {
        let count: Int = waiting.add(1, ordering: .relaxed).newValue
        defer { waiting.subtract(1, ordering: .relaxed) }
        guard count <= Self.mostWaiting else { return nil }
        let copy: (LocalState, TermMeter.Reading)? = await Reading.inTime(patience) { [self] in
            (try await node.localState(), try await terms.read(on: node.loop))
        }
        guard let (state, seen) = copy else { return nil }
        return await withCheckedContinuation { continuation in
            queue.async { continuation.resume(returning: work(state, seen)) }
        }
    }
}
