import DequeModule

/// The recent failures of a latch's preemptors.
///
/// A program that crashes in a loop would preempt again and again. So from the second failure on,
/// preemption pauses. At level 3 any preferred participant can fail, and priorities pause too.
struct Failures: Sendable {
    /// A holder that shows signs of life for this long has done work.
    static let provenMilliseconds: UInt64 = 60_000
    static let shortestPauseMilliseconds: UInt64 = 10_000
    /// The time after a pause from which a failure counts as the first again.
    static let memoryMilliseconds: UInt64 = 600_000
    /// Up to this count, each failure doubles the pause.
    static let mostCounted: UInt8 = 8

    var count: UInt8 = 1
    /// The highest priority that has begun or prolonged the pause: a preemptor above it goes on.
    /// At level 3 it is the lowest that has failed, and waiters below it go first.
    var priority: Int32
    /// The log time of the first failure, or that at which the pause ends.
    var endMilliseconds: UInt64
    var isPausing = false
}

/// A term or a preemption that may count as a failure.
struct Failure {
    let mode: Mode
    let beganMilliseconds: UInt64
    /// Whether it preempts, and a preemption has ended the term before its own.
    var hasDisplaced = false
}

extension Primitive {
    /// Nil unless preemption is paused.
    var preemptionPause: Failures? { extras?.value.failures.flatMap { $0.isPausing ? $0 : nil } }

    /// Whether the participant has kept another one from the latch.
    private func isHarmful(_ failure: Failure) -> Bool {
        failure.hasDisplaced || queue.lowestPriority.map { $0 < failure.mode.priority } == true
    }

    /// The term that has made room for a holder. The last reader may have had another slot.
    private func term(before slot: Int, at moment: Moment) -> TermRecord? {
        let own: TermRecord? = self[slot: slot]?.ledger.closed.last
        guard moment.isRevised, own?.isShared == true, slotCount == 1 else { return own }
        return (0..<ledgerCount).lazy.compactMap { self[slot: $0]?.ledger.closed.last }
            .max { $0.ended?.index ?? 0 < $1.ended?.index ?? 0 }
    }

    /// Notes a term that is about to end without a drain, if it looks like a crash. A library
    /// reports no exit status, so its release counts only if it has preempted the holder before.
    func noteFailure(of mode: Mode, in slot: Int, _ end: TermEnd, _ turnover: inout Turnover) {
        let hasDisplaced =
            mode.preempts
            && term(before: slot, at: turnover.moment)?.drain?.isPreemption == true
        let hasFailed = end.cause == .closed && end.exitStatus.map { $0 != 0 } ?? hasDisplaced
        guard hasFailed || end.cause == .expired, !mode.isShared,
            hasDisplaced || !turnover.moment.isRevised,
            let began = self[slot: slot]?.ledger.newestBeginningMilliseconds,
            end.idleSinceMilliseconds.subtractingToZero(began) < Failures.provenMilliseconds
        else { return }
        let failure = Failure(mode: mode, beganMilliseconds: began, hasDisplaced: hasDisplaced)
        if isHarmful(failure) { turnover.failures.append(failure) }
    }

    /// Ends a pause whose time is over, and counts one failed term of this change: the longest of
    /// the lowest priority.
    mutating func updatePause(_ turnover: inout Turnover) {
        if var over = preemptionPause, over.endMilliseconds < turnover.moment.logTimeMilliseconds {
            over.isPausing = false
            turnover.concernsPreemption = true
            setFailures(over, &turnover)
        }
        let failed = turnover.failures.filter(isHarmful)
        let lowest = failed.min {
            ($0.mode.priority, $0.beganMilliseconds) < ($1.mode.priority, $1.beganMilliseconds)
        }
        guard let lowest else { return }
        count(lowest, &turnover)
        turnover.lostPreemptor = nil
    }

    mutating func count(_ failure: Failure, _ turnover: inout Turnover) {
        let (now, began) = (turnover.moment.logTimeMilliseconds, failure.beganMilliseconds)
        guard var failures = extras?.value.failures,
            began <= failures.endMilliseconds.addingSaturated(Failures.memoryMilliseconds)
        else {
            let first = Failures(priority: failure.mode.priority, endMilliseconds: now)
            return setFailures(first, &turnover)
        }
        failures.count = min(failures.count + 1, Failures.mostCounted)
        let (old, new): (Int32, Int32) = (failures.priority, failure.mode.priority)
        let highest: Int32 = failures.isPausing ? max(old, new) : new
        failures.priority = turnover.moment.isRevised ? highest : min(old, new)
        // A dead holder wastes its whole TTL, so a pause is never shorter than its term.
        let base = max(Failures.shortestPauseMilliseconds, now.subtractingToZero(began))
        let length = min(base, .max >> Failures.mostCounted) << (failures.count - 2)
        failures.endMilliseconds = max(failures.endMilliseconds, now.addingSaturated(length))
        failures.isPausing = true
        setFailures(failures, &turnover)
    }

    private mutating func setFailures(_ failures: Failures, _ turnover: inout Turnover) {
        let old = preemptionPause?.endMilliseconds
        changeExtras { $0.failures = failures }
        turnover.alarms.append((Alarm.pause, old, preemptionPause?.endMilliseconds))
    }

    /// The waiter whose turn it is; nil if the first one must go on waiting. At level 3 a pause
    /// passes the priorities that have failed. It keeps the order within each, and so of groups.
    func nextInTurn(isRevised: Bool) -> Queue.Ticket? {
        guard let (ticket, first) = queue.next, seat(for: first.mode, among: slotCount) != nil
        else { return nil }
        guard !isRevised, let pause = preemptionPause, !first.mode.isShared,
            first.mode.priority >= pause.priority
        else {
            return ticket
        }
        return queue.firstWaiter(below: pause.priority) ?? ticket
    }
}
