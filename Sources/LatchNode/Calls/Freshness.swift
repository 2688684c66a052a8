import RaftCore

/// The age of this node's state: everything that was committed at ``moment`` is applied here.
///
/// An applied entry of the current term does not prove this. A term may last for months, and a
/// restarted node begins with its last snapshot, or far behind.
struct Freshness {
    /// The commit index that a leader reported, and the moment at which it was heard.
    private struct Report {
        let committed: UInt64
        let heardAt: Instant
    }

    /// Nil until this node is up to date for the first time.
    private(set) var moment: Instant?
    /// The oldest report that is not reached, and the newest one. Two are enough: even if entries
    /// come faster than they are applied, the node reaches the older one.
    private var next: Report?
    private var newest: Report?
    /// Reports that are heard before this moment may be old.
    private(set) var deafUntil = Instant(milliseconds: 0)

    /// Notes that the process was paused until now. Messages in its sockets are as old as the
    /// pause, and are read within moments.
    mutating func pauseEnded(at now: Instant) {
        (next, newest) = (nil, nil)
        deafUntil = now.advanced(byMilliseconds: 100)
    }

    /// Notes the commit index that the leader of the current term reports.
    mutating func leaderReported(committed: UInt64, at now: Instant) {
        guard now >= deafUntil else { return }
        let report = Report(committed: committed, heardAt: now)
        if next == nil { next = report }
        newest = report
    }

    /// Notes the last applied index. An entry of the current term must already be applied: before
    /// that, the leader itself may not know what is committed (§5.4.2).
    mutating func settle(lastApplied: UInt64) {
        if let newest, newest.committed <= lastApplied {
            moment = newest.heardAt
            next = nil
            self.newest = nil
        } else if let next, next.committed <= lastApplied {
            moment = next.heardAt
            self.next = newest
        }
    }
}
