import LatchMachine

/// Follows the latches that are forgotten (I26). The model says which ones, and when.
struct UseChecks: Sendable {
    private var existing: Set<PrimitiveName> = []
    /// The names of forgotten latches that were not created again.
    private var forgotten: Set<PrimitiveName> = []
    /// The highest term of each latch since it was last deleted.
    private var highestTerms: [PrimitiveName: UInt64] = [:]
    private(set) var marks: [Mark] = []
    /// The true time until which clients can explain the state of a latch. At that time the latch
    /// was forgotten, or was created with the terms of a forgotten one.
    private(set) var explicableUntil: [PrimitiveName: UInt64] = [:]

    /// The number of existing latches.
    var count: Int { existing.count }

    /// Checks an entry that was applied for the first time.
    mutating func note(_ applied: Applied) throws(Violation) {
        marks = []
        for case .changed(let name) in applied.outcomes {
            guard let state = applied.machine.latchState(name) else {
                noteEnd(of: name, applied)
                continue
            }
            if existing.insert(name).inserted, state.term > (state.holder == nil ? 0 : 1) {
                explicableUntil[name] = explicableUntil[name] ?? applied.now
            }
            if forgotten.remove(name) != nil { marks.append(.forgottenLatchReturned) }
            // Atomix clients use terms as fencing tokens, so only a deletion may reset them.
            let highest = highestTerms.updateValue(state.term, forKey: name) ?? 0
            try require(
                state.term >= highest, "I26 forgotten latches",
                "\(name) at \(applied.index): term \(state.term) after \(highest)")
        }
    }

    private mutating func noteEnd(of name: PrimitiveName, _ applied: Applied) {
        existing.remove(name)
        if case .delete = applied.record.command { return highestTerms[name] = nil }
        if case .sweep = applied.record.command { return highestTerms[name] = nil }
        if case .expire = applied.record.command {
            marks.append(.forgotLatch)
        } else {
            marks.append(.replacedLatch)
        }
        forgotten.insert(name)
        explicableUntil[name] = explicableUntil[name] ?? applied.now
    }
}
