import LatchMachine
import RaftCore

// The deadlines of waiting calls, and the next wake-up.
extension LatchNode {
    /// Answers the calls that have waited too long, and closes old gaps in request ids.
    func endOverdueCalls(at now: Instant) {
        if let failure = reasonToAskElsewhere(at: now) {
            // The other nodes still work. A caller that can ask them need not wait for a broken
            // link or disk.
            for call in calls.removeMovable() { fail(call.waiter, failure) }
            for read in reads.removeMovable() {
                outbox.complete(read.sink, with: .failed(failure))
            }
            for request in gate.removeMovable() { refuse(request, failure) }
        }
        for request in gate.removeExpired(at: now) { refuse(request, .noLeader) }
        for call in calls.removeExpired(at: now) {
            lateAnswers.note(expired: call)
            fail(call.waiter, call.state == .waiting ? .noLeader : .outcomeUnknown)
        }
        if !reads.isEmpty {
            reads.restartOverdue(at: now)
            for (read, wasParked) in reads.removeExpired(at: now) {
                outbox.complete(read.sink, with: .failed(wasParked ? .gap : .noLeader))
            }
        }
        if !calls.early.isEmpty {
            for waiter in calls.early.removeExpired(at: now) { fail(waiter, .outcomeUnknown) }
        }
        closeOverdueGaps(at: now)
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
        guard !calls.early.isEmpty || reads.hasParked, raft.leader != nil, hasAppliedInTerm else {
            return
        }
        let retry = settings.gapTimeoutMilliseconds
        let deadline = now.advanced(byMilliseconds: settings.requestTimeoutMilliseconds)
        let room = max(0, tuning.maximumPendingCalls - calls.count)
        let gaps =
            calls.early.overdue(at: now, retryAfterMilliseconds: retry)
            + reads.overdue(at: now, retryAfterMilliseconds: retry).prefix(room)
        for gap in gaps {
            calls.add(
                .closeGap(gap.session, requestID: gap.requestID), waiter: .nobody,
                deadline: deadline)
        }
    }

    /// The longest time for which keep-alives stay in the inbox while others wait for their entry.
    private static let collectionMilliseconds: UInt64 = 20

    /// The next moment at which a turn has work.
    func nextDeadline(at now: Instant) -> Instant {
        let soon = now.advanced(byMilliseconds: 20)
        // A node that is behind still checks its deadlines.
        var next = timerDeadline ?? soon
        if let due = calls.renewals.due {
            // Keep-alives that came in the meantime may be more urgent.
            next = min(next, due, now.advanced(byMilliseconds: Self.collectionMilliseconds))
        }
        // A call may wait for a full link, which does not tell when it has room again.
        let isBlocked =
            !calls.isEmpty && calls.hasWaiting || reads.canBegin || gate.earlyCount > 0
        // A gap may be overdue and stay open, because there is no leader.
        let deadline = isBlocked ? soon : max(soon, min(calls.nextDeadline, reads.nextDeadline))
        next = min(next, deadline)
        if let large = largeRequests.oldest { next = min(next, max(soon, large.deadline)) }
        next = min(next, proposals.deadline(after: now))
        if !watchers.isCutShort, let pass = watchers.contenders.nextPass { next = min(next, pass) }
        if leadership.isServing {
            // A leader without followers sends no heartbeats, and log time takes a longer sleep for
            // a pause of the process.
            let step = settings.raft.electionTimeoutMilliseconds.lowerBound / 2
            next = min(next, now.advanced(byMilliseconds: step))
        }
        if let work = nextDuty(at: now) { next = min(next, work) }
        return next
    }
}
