/// The scans for pauses: nothing is granted within a certain pause, and a latch without a holder
/// keeps others out only within a possible one.
struct PauseScans {
    private let facts: Leases
    /// For each latch, the pauses and resumes that may have taken effect.
    private var orders: [String: [Int]] = [:]
    private var history: [ClientOperation] { facts.history }

    init(_ facts: Leases) {
        self.facts = facts
        for (position, operation) in facts.history.enumerated() where operation.mayHaveEffect {
            guard operation.isPause || operation.isResume else { continue }
            orders[operation.call.latch, default: []].append(position)
        }
    }

    func run() -> Report? {
        for (position, operation) in history.enumerated() {
            let latch: String = operation.call.latch
            guard facts.shared.contains(latch) else { continue }
            let orders: [Int] = orders[latch, default: []]
            func fail(_ claim: String, _ positions: [Int]) -> Report {
                HistoryChecker.report(
                    .scan, "\(claim): latch \(HistoryText.quote(latch))", positions, of: history)
            }
            if let pause: Int = certainPause(atGrantOf: operation, orders) {
                return fail("nothing is granted in a pause", [pause, position])
            }
            if operation.showsVacancy, !mayBePaused(for: operation, orders) {
                return fail("only a pause keeps a participant from a vacant latch", [position])
            }
        }
        return nil
    }

    /// The pause that nothing can have ended before the grant that the answer shows.
    private func certainPause(atGrantOf answer: ClientOperation, _ orders: [Int]) -> Int? {
        guard let token: UInt64 = answer.shownHead?.token, let seen: UInt64 = answer.returned
        else { return nil }
        let entry: UInt64 = token & 0xFFFF_FFFF_FFFF
        let earlier: [Int] = orders.filter { history[$0].index ?? 0 <= entry }
        guard let last: Int = earlier.max(by: { history[$0].index ?? 0 < history[$1].index ?? 0 }),
            history[last].isPause, history[last].index ?? 0 > 0
        else { return nil }
        let mayBeOver: Bool = earlier.contains {
            ($0 == last || history[$0].index ?? 0 == 0) && end(by: history[$0]) <= seen
        }
        return mayBeOver ? nil : last
    }

    /// The earliest time at which the order lets the latch go on.
    private func end(by order: ClientOperation) -> UInt64 {
        guard case .pause(_, let length) = order.call else { return order.invoked }
        return length.map { order.invoked.later(byMilliseconds: $0, tolerance: facts.tolerance) }
            ?? .max
    }

    /// Log time stands still without a leader, so only a resume ends a pause for certain.
    private func mayBePaused(for answer: ClientOperation, _ orders: [Int]) -> Bool {
        // A frame and a repeated command may be older than their call.
        var asked: UInt64 = answer.call.requestID ?? 0 == 0 ? answer.invoked : 0
        if case .frame = answer.call { asked = 0 }
        let calls: [ClientOperation] = orders.map { history[$0] }
        let resumed: UInt64 =
            calls.filter { $0.isResume && $0.returned ?? .max < asked }.map(\.invoked).max() ?? 0
        return calls.contains {
            $0.isPause && $0.invoked <= answer.returned ?? .max && $0.returned ?? .max >= resumed
        }
    }
}

extension ClientOperation {
    fileprivate var isPause: Bool { if case .pause = call { true } else { false } }
    fileprivate var isResume: Bool { if case .resume = call { true } else { false } }

    /// Whether the answer shows a waiter or a failed try, and no holder.
    fileprivate var showsVacancy: Bool {
        if case .state(let view) = outcome {
            return view.holder == nil && !view.participants.isEmpty
        }
        // The answer to a group may describe another of its latches.
        guard case .acquire(_, _, _, _, _, let wait, let sharing) = call, sharing.group == nil
        else { return false }
        if case .queued(_, _, let holder) = acquireAnswer { return holder == "" }
        return wait == 0 && acquireAnswer == .busy(holder: "")
    }
}
