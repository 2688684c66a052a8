import LatchMachine

/// A small model of the life of sessions and leases. It uses only the commands in the log and
/// their answers.
struct SessionTimes: Sendable {
    private struct Session {
        let timeoutMilliseconds: UInt64
        /// The log time at which the session was opened or last renewed.
        var lastSign: UInt64
    }

    private var sessions: [SessionID: Session] = [:]
    /// The log time and the grace of each election, and the Raft term of the newest one.
    private var elections: [(at: UInt64, grace: UInt64)] = []
    private var electedIn: UInt64 = 0

    /// Checks an entry of `term` that was applied for the first time.
    mutating func note(
        _ command: Command, _ outcomes: [Outcome], at logTime: UInt64, in term: UInt64
    ) throws(Violation) {
        switch (command, outcomes.last) {
        case (.leaderElected(let grace, _), _):
            // A grace never cuts the one before it short.
            let end: UInt64 = elections.last.map { $0.at + $0.grace } ?? 0
            elections.append((logTime, max(end, logTime + grace) - logTime))
            electedIn = term
        case (.expire, _):
            for case .sessionEnded(let id) in outcomes { try checkExpiry(of: id, logTime, term) }
        case (.openSession(_, let timeout), .answer(.sessionOpened(let id))?),
            (.grantLease(let timeout), .answer(.leaseGranted(let id))?):
            let allowed = Limits.minimumTimeoutMilliseconds...Limits.maximumTimeoutMilliseconds
            sessions[id] = Session(
                timeoutMilliseconds: min(max(timeout, allowed.lowerBound), allowed.upperBound),
                lastSign: logTime)
        case (.renew(let renewals), .answer(.renewed(let alive))?):
            for (renewal, isAlive) in zip(renewals, alive) where isAlive {
                sessions[renewal.session]?.lastSign = logTime
            }
        // default: open set (only these commands are about the life of sessions)
        default:
            break
        }
    }

    /// I16: a session expires only after its TTL. After each election it also lives for the grace,
    /// or for its TTL if that is shorter. No leader may end a session before its own election has
    /// its grace.
    private func checkExpiry(
        of id: SessionID, _ logTime: UInt64, _ term: UInt64
    ) throws(Violation) {
        guard let session = sessions[id] else { return }
        let timeout = session.timeoutMilliseconds
        try require(
            electedIn == term && session.lastSign + timeout < logTime
                && elections.allSatisfy { $0.at + min($0.grace, timeout) < logTime },
            "I16 never early",
            "the leader of term \(term) ends session \(id) at log time \(logTime). Its TTL of "
                + "\(timeout) ms began at \(session.lastSign), the last grace is "
                + "\(elections.suffix(1)) in term \(electedIn)")
    }

    func timeoutMilliseconds(of session: SessionID) -> UInt64? {
        sessions[session]?.timeoutMilliseconds
    }

    /// The log time before which a session that is not renewed any more must not end.
    func deadline(of id: SessionID) -> UInt64 {
        guard let session = sessions[id] else { return 0 }
        let timeout = session.timeoutMilliseconds
        return max(
            session.lastSign + timeout, elections.last.map { $0.at + min($0.grace, timeout) } ?? 0)
    }

    func lastSign(of session: SessionID) -> UInt64? { sessions[session]?.lastSign }
}
