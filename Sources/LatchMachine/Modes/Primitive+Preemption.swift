/// The recent failures of a latch's preferred participants.
///
/// A program that crashes in a loop would preempt again and again, or always have a dead
/// participant at the head of the queue. So from the second failure on, priorities pause.
struct Failures: Sendable {
    /// A holder that shows signs of life for this long has done work.
    static let provenMilliseconds: UInt64 = 60_000
    static let shortestPauseMilliseconds: UInt64 = 10_000
    /// The time after a pause from which a failure counts as the first again.
    static let memoryMilliseconds: UInt64 = 600_000
    /// Up to this count, each failure doubles the pause.
    static let mostCounted: UInt8 = 8

    var count: UInt8 = 1
    /// The lowest priority that has failed. During a pause, waiters below it go first.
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
    /// Nil unless priorities are paused.
    var pause: Failures? { extras?.value.failures.flatMap { $0.isPausing ? $0 : nil } }

    /// Whether the participant has kept another one from the latch.
    private func isHarmful(_ failure: Failure) -> Bool {
        failure.hasDisplaced || queue.lowestPriority.map { $0 < failure.mode.priority } == true
    }

    /// Notes a term that is about to end without a drain, if it looks like a crash. A library
    /// reports no exit status, so its release counts only if it has preempted the holder before.
    func noteFailure(of mode: Mode, in slot: Int, _ end: TermEnd, _ turnover: inout Turnover) {
        let hasDisplaced =
            mode.preempts && self[slot: slot]?.ledger.closed.last?.drain?.isPreemption == true
        let hasFailed = end.cause == .closed && end.exitStatus.map { $0 != 0 } ?? hasDisplaced
        guard hasFailed || end.cause == .expired, !mode.isShared,
            let began = self[slot: slot]?.ledger.newestBeginningMilliseconds,
            end.idleSinceMilliseconds.subtractingToZero(began) < Failures.provenMilliseconds
        else { return }
        let failure = Failure(mode: mode, beganMilliseconds: began, hasDisplaced: hasDisplaced)
        if isHarmful(failure) { turnover.failures.append(failure) }
    }

    /// Ends a pause whose time is over, and counts one failed term of this change: the longest of
    /// the lowest priority.
    mutating func updatePause(_ turnover: inout Turnover) {
        if var over = pause, over.endMilliseconds < turnover.moment.logTimeMilliseconds {
            over.isPausing = false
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

    private mutating func count(_ failure: Failure, _ turnover: inout Turnover) {
        let (now, began) = (turnover.moment.logTimeMilliseconds, failure.beganMilliseconds)
        guard var failures = extras?.value.failures,
            began <= failures.endMilliseconds.addingSaturated(Failures.memoryMilliseconds)
        else {
            let first = Failures(priority: failure.mode.priority, endMilliseconds: now)
            return setFailures(first, &turnover)
        }
        failures.count = min(failures.count + 1, Failures.mostCounted)
        failures.priority = min(failures.priority, failure.mode.priority)
        // A dead holder wastes its whole TTL, so a pause is never shorter than its term.
        let base = max(Failures.shortestPauseMilliseconds, now.subtractingToZero(began))
        let length = min(base, .max >> Failures.mostCounted) << (failures.count - 2)
        failures.endMilliseconds = max(failures.endMilliseconds, now.addingSaturated(length))
        failures.isPausing = true
        setFailures(failures, &turnover)
    }

    private mutating func setFailures(_ failures: Failures, _ turnover: inout Turnover) {
        let old = pause?.endMilliseconds
        changeExtras { $0.failures = failures }
        turnover.alarms.append((Alarm.pause, old, pause?.endMilliseconds))
    }

    /// The waiter whose turn it is; nil if the first one must go on waiting. A pause passes the
    /// priorities that have failed. It keeps the order within each, and so that of groups.
    var nextInTurn: Queue.Ticket? {
        guard let (ticket, first) = queue.next, seat(for: first.mode, among: slotCount) != nil
        else { return nil }
        guard let pause, !first.mode.isShared, first.mode.priority >= pause.priority else {
            return ticket
        }
        return queue.firstWaiter(below: pause.priority) ?? ticket
    }

    /// Asks the holders that stand in the way of a preemptor to drain, and no others.
    mutating func updatePreemptions(_ turnover: inout Turnover) {
        let wanted = preemptorsBySlot()
        for (slot, drain) in drains
        where drain.kind == .preemption && !drain.isForced && wanted[slot] == nil {
            setDrain(nil, in: slot, &turnover)
            // The holder has heard the request, and may have given up its work for nothing.
            if let lost = turnover.lostPreemptor.take() { count(lost, &turnover) }
        }
        guard pause == nil else { return }
        for (slot, preemptor) in wanted where drains[slot] == nil {
            guard let holder = queue.holder(of: slot), let time = preemptor.mode.preemptMilliseconds
            else { continue }
            let drain = Drain(
                kind: .preemption, holder: holder.key, successor: (preemptor.key, preemptor.name),
                deadlineMilliseconds: turnover.moment.logTimeMilliseconds.addingSaturated(time))
            setDrain(drain, in: slot, &turnover)
        }
    }

    /// Pairs the highest preemptors with the lowest holders. A writer needs all readers to go.
    private func preemptorsBySlot() -> SortedTable<Int, Participant> {
        var pairs = SortedTable<Int, Participant>()
        let (preemptors, isShared) = (queue.preemptors(limit: slotCount), queue.isShared)
        guard !preemptors.isEmpty else { return pairs }
        let holders: [(priority: Int32, unasked: Int, slot: Int)] = queue.holders
            .filter { $0.participant.mode.hearsDrain }
            .map { ($0.participant.mode.priority, drains[$0.slot] == nil ? 1 : 0, $0.slot) }
        for (rank, holder) in holders.sorted(by: { $0 < $1 }).enumerated() {
            let position = isShared ? 0 : rank
            guard position < preemptors.count, holder.priority < preemptors[position].mode.priority
            else { break }
            pairs.insert(preemptors[position], for: holder.slot)
        }
        return pairs
    }
}
