/// A summary of the events that the history has dropped. It can show that a range had none of them.
///
/// It is in no snapshot and no digest, and no command reads it. So a node knows only what it has
/// dropped itself.
struct DroppedEvents: Sendable {
    /// Neighbouring keys, and the newest revision that changed one of them.
    private struct Span {
        let first: ByteString
        var last: ByteString
        var revision: Revision

        mutating func absorb(_ later: Span) {
            (last, revision) = (max(last, later.last), max(revision, later.revision))
        }
    }

    /// Nothing is known of the events up to this revision.
    private let unknownThrough: Revision
    private var spans: [Span] = []

    init(unknownThrough: Revision) { self.unknownThrough = unknownThrough }

    /// False only if no dropped event from `start` on was in the range.
    func mayConcern(_ range: KeyRange, from start: Revision) -> Bool {
        guard start > unknownThrough else { return true }
        let bound: ByteString? = range.upperBound
        return spans.contains { span in
            span.revision >= start && range.key <= span.last
                && bound.map { span.first < $0 } != false
        }
    }

    mutating func note(_ event: KeyEvent, _ limits: Limits) {
        spans.append(Span(first: event.key, last: event.key, revision: event.revision))
        let kept: Int = max(4, limits.keyEvents / 10)
        if spans.count >= 2 * kept { shrink(to: kept) }
    }

    /// Joins the neighbours with the longest common prefix. Clients watch prefixes, so the gaps
    /// between unlike names are worth the most.
    private mutating func shrink(to count: Int) {
        var apart: [Span] = []
        for span in spans.sorted(by: { $0.first < $1.first }) {
            if let before = apart.last, span.first <= before.last {
                apart[apart.count - 1].absorb(span)
            } else {
                apart.append(span)
            }
        }
        spans = apart
        guard apart.count > count else { return }
        let shared: [Int] = zip(apart, apart.dropFirst()).map { before, after in
            let (left, right) = (before.last.bytes, after.first.bytes)
            let most: Int = min(left.count, right.count)
            return (0..<most).first { left[$0] != right[$0] } ?? most
        }
        let least: Int = shared.sorted()[count - 1]
        spans = [apart[0]]
        for (span, length) in zip(apart.dropFirst(), shared) {
            if length >= least { spans[spans.count - 1].absorb(span) } else { spans.append(span) }
        }
    }
}

extension LatchMachine {
    /// The newest revision whose events the history lacks; 0 if it has all.
    package var droppedKeyRevision: Revision { state.keySpace.value.history.droppedThrough }

    /// Like ``replay(_:from:)``, but a range is not compacted for the events of other keys.
    package func resume(_ range: KeyRange, from start: Revision) -> KeyReplay {
        let (past, history) = (replay(range, from: start), state.keySpace.value.history)
        guard case .compacted = past, !lacksKeyHistory,
            !history.dropped.mayConcern(range, from: start)
        else { return past }
        return .events(history.events(in: range, from: start))
    }
}
