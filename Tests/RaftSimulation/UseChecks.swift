import LatchMachine

/// Checks which latches are unused and when they are forgotten (I26). It uses only the openings and
/// ends of sessions, and the model's acquisitions, independently of the state machine.
struct UseChecks: Sendable {
    private struct Latch {
        var sessions: Set<SessionID> = []
        /// The log time and the true time at which the last session or acquisition ended.
        var unusedSince: (logTime: UInt64, now: UInt64)?
    }

    private let limits: Limits
    private var latches: [PrimitiveName: Latch] = [:]
    private var names: [SessionID: PrimitiveName] = [:]
    /// The highest term of each latch since it was last deleted.
    private var highestTerms: [PrimitiveName: UInt64] = [:]
    /// The names of forgotten latches that were not created again.
    private var forgotten: Set<PrimitiveName> = []
    private(set) var forgottenCount = 0
    private(set) var replacedCount = 0
    private(set) var returnedCount = 0
    /// The true time until which clients can explain the state of a latch. At that time the latch
    /// was forgotten, or was created with the terms of a forgotten one.
    private(set) var explicableUntil: [PrimitiveName: UInt64] = [:]

    init(limits: Limits) {
        self.limits = limits
    }

    /// The number of existing latches.
    var count: Int { latches.count }

    /// Checks an entry that was applied for the first time.
    mutating func note(
        _ applied: Applied, hasAcquisition: (PrimitiveName) -> Bool
    ) throws(Violation) {
        let logTime = applied.machine.logTimeMilliseconds
        let wasFull = latches.count >= limits.primitives
        for case .sessionEnded(let session) in applied.outcomes {
            guard let name = names.removeValue(forKey: session) else { continue }
            latches[name]?.sessions.remove(session)
        }
        for (name, latch) in latches {
            let isUsed = !latch.sessions.isEmpty || hasAcquisition(name)
            latches[name]?.unusedSince = isUsed ? nil : latch.unusedSince ?? (logTime, applied.now)
        }
        let before = forgottenCount
        for case .changed(let name) in applied.outcomes {
            if let state = applied.machine.latchState(name) {
                let ownTerms: UInt64 = state.holder == nil ? 0 : 1
                if latches[name] == nil, state.term > ownTerms {
                    noteInexplicable(name, applied.now)
                }
                try checkTerm(state.term, of: name, at: applied.index)
            } else {
                try noteEnd(of: name, applied, logTime, wasFull: wasFull)
            }
        }
        if case .openSession(let name, _) = applied.record.command,
            case .answer(.sessionOpened(let session)) = applied.outcomes.last
        {
            names[session] = name
            latches[name, default: Latch()].sessions.insert(session)
            latches[name]?.unusedSince = nil
            if forgotten.remove(name) != nil { returnedCount += 1 }
        }
        if case .acquire(let request) = applied.record.command, hasAcquisition(request.latch) {
            latches[request.latch, default: Latch()].unusedSince = nil
            if forgotten.remove(request.latch) != nil { returnedCount += 1 }
        }
        guard case .expire = applied.record.command else { return }
        try require(
            forgottenCount - before == limits.sessionsPerExpiry
                || !latches.values.contains { isDue($0, at: logTime) }, "I26 forgotten latches",
            "entry \(applied.index) leaves latches that were unused for too long")
    }

    private func isDue(_ latch: Latch, at logTime: UInt64) -> Bool {
        latch.unusedSince.map { logTime - $0.logTime > limits.forgetAfterMilliseconds } ?? false
    }

    /// Atomix clients use terms as fencing tokens, so only a deletion may reset them.
    private mutating func checkTerm(
        _ term: UInt64, of name: PrimitiveName, at index: UInt64
    ) throws(Violation) {
        let highest = highestTerms[name] ?? 0
        try require(
            term >= highest, "I26 forgotten latches",
            "\(name) at \(index): term \(term) after \(highest)")
        highestTerms[name] = term
    }

    /// Checks why a latch is gone. It was deleted, it was unused for long enough, or a new latch
    /// needed its place and it was unused for the longest time.
    private mutating func noteEnd(
        of name: PrimitiveName, _ applied: Applied, _ logTime: UInt64, wasFull: Bool
    ) throws(Violation) {
        guard let latch = latches.removeValue(forKey: name) else { return }
        if case .delete(let deleted, _) = applied.record.command, deleted.contains(name) {
            highestTerms[name] = nil
            return
        }
        var isRight = latch.unusedSince != nil
        switch applied.record.command {
        case .expire:
            isRight = isRight && isDue(latch, at: logTime)
        case .openSession, .acquire:
            let longest = latches.values.compactMap(\.unusedSince?.logTime).min() ?? .max
            isRight = isRight && wasFull && (latch.unusedSince?.logTime ?? .max) <= longest
            replacedCount += 1
        case .leaderElected, .restore, .renew, .closeSession, .delete, .sequenced, .closeGap,
            .handOverByOperator, .evict, .changeRules, .by, .brief, .grantLease, .release,
            .withdraw, .inSlot:
            isRight = false
        }
        try require(
            isRight, "I26 forgotten latches",
            "\(name) is gone at \(applied.index) by \(applied.record.command): sessions "
                + "\(latch.sessions.sorted()), unused since \(latch.unusedSince?.logTime ?? 0)")
        forgottenCount += 1
        forgotten.insert(name)
        noteInexplicable(name, applied.now)
    }

    private mutating func noteInexplicable(_ name: PrimitiveName, _ now: UInt64) {
        if explicableUntil[name] == nil { explicableUntil[name] = now }
    }
}
