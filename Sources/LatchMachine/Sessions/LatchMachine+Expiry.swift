import HashTreeCollections

/// The expiry of sessions. The leader looks for them, and the log decides (AS5, AS6, L1, L2).
extension LatchMachine {
    /// Whether the session still has this deadline, and the deadline has passed at this entry.
    func isDue(_ expiry: Expiry) -> Bool {
        guard let session = state.sessions[expiry.session],
            session.deadlineMilliseconds == expiry.deadlineMilliseconds
        else { return false }
        return state.time.nowMilliseconds > state.time.effectiveDeadline(of: session)
    }

    /// The sessions whose deadline and grace have passed, ascending, at most
    /// `limits.sessionsPerExpiry`. Each counts with its ``size(of:)``, and few of their latches are
    /// crowded.
    ///
    /// They stay in the queue until an entry ends them, because the leader's proposal may be lost.
    /// One call looks at a limited number of sessions. If more remain, ``nextExpiryMilliseconds``
    /// stays in the past.
    package mutating func expiredSessions(at logTimeMilliseconds: UInt64) -> [Expiry] {
        var expired: [Expiry] = []
        var due: [Expiry] = []
        var weight = 0
        var portion = Portion(size: limits.sessionsPerExpiry)
        for _ in 0..<limits.sessionsPerExpiry * 8 {
            guard weight < limits.sessionsPerExpiry, let first = deadlines.first,
                first.deadlineMilliseconds < logTimeMilliseconds
            else { break }
            deadlines.remove(first)
            guard let session = state.sessions[first.session] else { continue }
            let deadline = state.time.effectiveDeadline(of: session)
            if deadline < logTimeMilliseconds {
                due.append(first)
                let fits = admit(endOf: first.session, to: &portion)
                weight += fits ? size(of: first.session) : limits.sessionsPerExpiry
                expired.append(
                    Expiry(
                        session: first.session,
                        deadlineMilliseconds: session.deadlineMilliseconds))
            } else {
                deadlines.insert(Expiry(session: first.session, deadlineMilliseconds: deadline))
                state.change(session: first.session) { $0.queuedDeadlineMilliseconds = deadline }
            }
        }
        for expiry in due { deadlines.insert(expiry) }
        return expired.sorted { $0.session < $1.session }
    }
}
