import RaftCore

/// The time for which a node has not been ready. The others may go on meanwhile, and its waiters
/// would sleep through their turn.
///
/// A node cannot tell a cut link from a cluster without a quorum, in which waiters should keep
/// their place. So it waits longer if so many peers refuse connections that they can have no
/// leader. It does not wait for ever, because a firewall may refuse too.
struct Absence {
    private var lastLook: Instant?
    private var milliseconds: UInt64 = 0
    /// The last part of that time, in which the others could have had a leader.
    private var doubtfulMilliseconds: UInt64 = 0

    /// Notes that the node is still not ready. Returns whether its waiters should go elsewhere.
    ///
    /// - Parameter unit: The time that an election may take. It is 2 s by default.
    mutating func isTooLong(at now: Instant, othersMayLead: Bool, unit: UInt64) -> Bool {
        // A process that was paused must get the time to catch up.
        let passed: UInt64 = min(now.milliseconds(since: lastLook ?? now), unit)
        lastLook = now
        milliseconds += passed
        doubtfulMilliseconds = othersMayLead ? doubtfulMilliseconds + passed : 0
        // etcd's clients give a lease up after 60 s without a renewal, by default.
        return doubtfulMilliseconds >= 5 * unit || milliseconds >= 35 * unit
    }
}

extension LatchNode {
    /// Whether the others go on without this node, or may have done so for long. Each turn asks.
    func judgeAbsence(at now: Instant) -> Bool {
        // One of two voters cannot go on alone.
        guard leadership.readiness != .ready, raft.role != .leader,
            raft.configuration.voters.count > 2
                || !raft.configuration.voters.contains(settings.server)
        else {
            watchers.absence = Absence()
            return reasonToAskElsewhere(at: now) != nil
        }
        let (othersMayLead, unit) = (raft.othersMayLead, longestCommitWait)
        return watchers.absence.isTooLong(at: now, othersMayLead: othersMayLead, unit: unit)
            || reasonToAskElsewhere(at: now) != nil
    }
}
