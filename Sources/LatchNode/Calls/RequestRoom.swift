import LatchMachine
import Synchronization

/// Limits the bytes of the requests on a node, wherever they wait. Any thread may use it.
///
/// The tables limit only the number of their requests. That is enough for small ones. A larger one
/// takes a place here, from its arrival until its answer.
final class RequestRoom: Sendable {
    let capacity: Int
    private let smallBytes: Int
    private let used: Atomic<Int> = Atomic(0)

    init(_ thresholds: Thresholds) {
        (capacity, smallBytes) = (thresholds.pendingBytes, thresholds.smallRequestBytes)
    }

    var isEmpty: Bool { used.load(ordering: .relaxed) == 0 }

    /// Returns the request with a sink that frees its place. Returns nil if there is no room.
    func admit(_ request: NodeRequest) -> NodeRequest? {
        if case .command(let command, let slot, let sink) = request {
            return place(command.byteCount, for: sink).map { .command(command, slot: slot, $0) }
        }
        if case .read(.keyed(let query), let sink) = request {
            return place(query.byteCount, for: sink).map { .read(.keyed(query), $0) }
        }
        if case .keyed(.readLocally(let query, let sink)) = request {
            return place(query.byteCount, for: sink).map { .keyed(.readLocally(query, $0)) }
        }
        if case .join(let command, let sink) = request, sink.interest.groupSize > 1,
            case let bytes = command.byteCount, bytes > smallBytes
        {
            return take(bytes, for: sink).map { .join(command, PlaceRelay(of: sink, $0)) }
        }
        // The limits on names keep all other requests small.
        return request
    }

    private func place(_ bytes: Int, for sink: any ReplySink) -> (any ReplySink)? {
        guard bytes > smallBytes else { return sink }
        return take(bytes, for: sink).map { Relay(for: sink, $0) }
    }

    /// Takes a place. Returns the function that frees it and completes the sink.
    private func take(_ bytes: Int, for sink: any ReplySink) -> (@Sendable (NodeResult) -> Void)? {
        guard used.load(ordering: .relaxed) < capacity else { return nil }
        used.add(bytes, ordering: .relaxed)
        return { [self] result in
            used.subtract(bytes, ordering: .relaxed)
            sink.complete(result)
        }
    }
}

extension Command {
    fileprivate var byteCount: Int {
        // The most frequent command is not encoded twice.
        if case .release = self { return 0 }
        guard case .keyed(.transact(let transaction)) = self else { return encoded().count }
        return transaction.bytesInMemory
    }
}

extension KeyQuery {
    fileprivate var byteCount: Int {
        if case .read(let transaction) = self { transaction.bytesInMemory } else { 0 }
    }
}

extension Transaction {
    /// Each part takes memory even if its key is short.
    fileprivate var bytesInMemory: Int {
        byteCount + 128 * (comparisons.count + success.count + failure.count)
    }
}
