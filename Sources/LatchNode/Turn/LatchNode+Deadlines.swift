import LatchMachine
import RaftCore

// The deadlines of waiting calls, and the next wake-up.
extension LatchNode {
    /// Answers the calls that have waited too long, and closes old gaps in request ids.
    func endOverdueCalls(at now: Instant) {
        if let failure = reasonToAskElsewhere(at: now) {
            // The other nodes still work. A caller that can ask them need not wait for a broken
            // link or disk.
            requests.sendElsewhere(with: failure, into: &outbox)
        }
        if now >= requests.nextLook { adaptPatience(at: now) }
        requests.expire(at: timeOfCalls(at: now), into: &outbox)
        closeOverdueGaps(at: now)
    }

    /// Gives each call the time of four commits, unless its timeout is shorter than the usual one.
    /// A node that is out of touch gives renewals up early.
    private func adaptPatience(at now: Instant) {
        requests.nextLook = now.advanced(byMilliseconds: 20)
        let needed: UInt64 = 4 * askRaft { $0.commitMilliseconds }
        let timeout: UInt64 = settings.requestTimeoutMilliseconds
        let isStrict: Bool = timeout < NodeSettings.usualRequestTimeoutMilliseconds
        requests.extraMilliseconds = isStrict ? 0 : needed - min(needed, timeout)
        guard !leadership.isInTouch else { return }
        // A process that stood still has had no chance to hear its leader meanwhile.
        let awake: UInt64 = now.milliseconds(since: committed.freshness.deafUntil)
        let newest: Instant = now.advanced(byMilliseconds: timeout)
        requests.giveUpRenewals(
            of: machine, waited: { min(awake, newest.milliseconds(since: $0)) }, into: &outbox)
    }

    /// The moment to compare with the deadlines of calls. It lags while a leader commits slowly.
    func timeOfCalls(at now: Instant) -> Instant {
        let extra: UInt64 = requests.extraMilliseconds
        guard extra > 0, raft.leader != nil else { return now }
        return Instant(milliseconds: now.milliseconds - min(now.milliseconds, extra))
    }

    /// The moment at which a call that begins to wait for missing request ids gives them up. That
    /// must happen before the call's own time is over, or the gap would stay open for ever.
    var endOfGap: Instant {
        let half = settings.requestTimeoutMilliseconds / 2
        return now.advanced(byMilliseconds: min(settings.gapTimeoutMilliseconds, half))
    }

    /// Makes the request ids void that a command or a Get has awaited for too long (AQ7).
    private func closeOverdueGaps(at now: Instant) {
        // Until an entry of this term is applied, the missing id may still come in an earlier
        // leader's entry.
        guard !requests.calls.early.isEmpty || requests.reads.hasParked, raft.leader != nil,
            hasAppliedInTerm
        else {
            return
        }
        let retry = settings.gapTimeoutMilliseconds
        let deadline = now.advanced(byMilliseconds: settings.requestTimeoutMilliseconds)
        let room = max(0, tuning.maximumPendingCalls - requests.calls.count)
        let gaps =
            requests.calls.early.overdue(at: now, retryAfterMilliseconds: retry)
            + requests.reads.overdue(at: now, retryAfterMilliseconds: retry).prefix(room)
        for gap in gaps {
            requests.calls.add(
                .closeGap(gap.session, requestID: gap.requestID), waiter: .nobody,
                deadline: deadline)
        }
    }

    /// The next moment at which a turn has work.
    func nextDeadline(at now: Instant) -> Instant {
        let soon = now.advanced(byMilliseconds: 20)
        // A node that is behind still checks its deadlines.
        var next = timerDeadline ?? soon
        next = min(next, requests.nextDeadline(soon: soon))
        let leadership: Leadership = leadership
        if !leadership.isInTouch, requests.calls.urgentBytes > 0 { next = min(next, soon) }
        next = min(next, proposals.deadline(after: now))
        if !watchers.isCutShort, let pass = watchers.contenders.nextPass { next = min(next, pass) }
        if leadership.isServing {
            // A leader without followers sends no heartbeats, and log time takes a longer sleep for
            // a pause of the process.
            let step = settings.raft.electionTimeoutMilliseconds.lowerBound / 2
            next = min(next, now.advanced(byMilliseconds: step))
            if let work = nextDuty(at: now) { next = min(next, work) }
        }
        return next
    }
}
