import DequeModule

/// The commands that have failed on their way, and whose callers must take them back if they
/// are applied after all. See ``ReplySink/lateSink``.
struct LateAnswers {
    /// Oldest first. A command that was lost stays until newer ones push it out.
    private var awaited: Deque<(number: UInt64, sink: any ReplySink)> = []
    private static let kept: Int = 4_096

    mutating func note(failed call: PendingCall) {
        guard call.state != .waiting, case .reply(let sink) = call.waiter, let late = sink.lateSink
        else { return }
        if awaited.count == Self.kept { awaited.removeFirst() }
        awaited.append((call.number, late))
    }

    mutating func take(_ number: UInt64) -> (any ReplySink)? {
        guard let position = awaited.firstIndex(where: { $0.number == number }) else { return nil }
        return awaited.remove(at: position).sink
    }
}
