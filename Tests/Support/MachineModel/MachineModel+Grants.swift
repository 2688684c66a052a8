import LatchMachine

// The model's terms: how they end, and who holds next.
extension MachineModel {
    /// The effects of one command's removals in one latch.
    struct Change: Sendable {
        var cause = Cause.joined
        var heirs: [(slot: Int, heir: Participant)] = []
        /// The short terms that have ended in a crash, and whether each began by a preemption.
        var crashes: [(priority: Int32, began: UInt64, hasDisplaced: Bool)] = []
        /// The priorities of the removed waiters that preempt.
        var preemptors: [Int32] = []
        var verdicts: [Verdict] = []
    }

    func edge(_ cause: Cause) -> Edge {
        Edge(cause: cause, index: index, raftTerm: raftTerm, logTime: logTime, wallTime: wallTime)
    }

    /// The log time from a moment until now, or 0 if it is still to come.
    private func since(_ moment: UInt64) -> UInt64 { logTime - min(moment, logTime) }

    func remaining(until moment: UInt64) -> UInt64 { max(moment, logTime) - logTime }

    /// Ends the term of a slot's holder.
    ///
    /// - Parameters:
    ///   - idleSince: The last sign of life of a holder that has expired.
    ///   - loss: The cause that an operator's victim is told, if it is not that of the term.
    mutating func vacate(
        _ number: Int, of name: PrimitiveName, _ cause: Cause, byOperator: Bool = false,
        idleSince: UInt64? = nil, exitStatus: UInt8? = nil, loss: Cause? = nil
    ) {
        guard var latch = latches[name], let former = latch.slots[number].holder else { return }
        var slot = latch.slots[number]
        let (last, drain) = (slot.ledger.count - 1, slot.drain)
        if let heir = slot.order?.heir { turnover.heirs.append((number, heir)) }
        (slot.holder, slot.asked) = (nil, [:])
        if isRevised, let group = former.group.flatMap({ groups[$0] }),
            group.grants < group.latches.count
        {
            slot.ledger[last].isIncomplete = true
            marks.append(.groupNeverWorked)
        }
        slot.ledger[last].isCrashed =
            cause == .expired && former.key.isOfLease && crashedLeases.contains(former.key.owner)
        slot.ledger[last].ended = edge(cause)
        slot.ledger[last].endedBy = byOperator ? caller : ""
        slot.ledger[last].exitStatus = exitStatus
        slot.idleSince = idleSince ?? logTime
        slot.believedUntil = (byOperator ? sessions[former.key.owner] : nil).map(lastMoment) ?? 0
        noteForced(outOf: name, until: slot.believedUntil)
        if let drain {
            noteDrainNews(for: former.key)
            if drain.isForced || !byOperator {
                slot.ledger[last].drain = DrainEnd(
                    isForced: drain.isForced, isPreemption: drain.kind == .preemption)
                if slot.ledger[last].endedBy.isEmpty { slot.ledger[last].endedBy = drain.author }
                marks.append(drain.isForced ? .drainedByForce : .drainedInTime)
            }
        }
        let began = slot.ledger[last].began.logTime
        if former.mode.isShared {
            latch.readersBelieveUntil = max(latch.readersBelieveUntil, slot.believedUntil)
            latch.readersIdleSince = max(latch.readersIdleSince, slot.idleSince)
            slot.believedUntil = 0
        } else if drain == nil, slot.idleSince < began + 60_000 {
            var before = slot.ledger.dropLast().last
            if isRevised, before?.isShared == true, latch.slotCount == 1 {
                before = latch.slots.compactMap { $0.ledger.last { $0.ended != nil } }
                    .max { $0.ended?.index ?? 0 < $1.ended?.index ?? 0 }
            }
            let hasDisplaced = former.mode.preempts && before?.drain?.isPreemption == true
            let isFailure = exitStatus.map { $0 != 0 } ?? hasDisplaced
            if cause == .expired || cause == .closed && isFailure, hasDisplaced || !isRevised {
                turnover.crashes.append((former.mode.priority, began, hasDisplaced))
            }
        }
        (latch.slots[number], turnover.cause) = (slot, cause)
        latches[name] = latch
        judgeTerm(of: former, in: number, of: name)
        endedGrants.append((former.key, slot.token, byOperator))
        if number > 0 { outcomes.append(.slotChanged(name, number)) }
        if byOperator { noteLoss(of: former.key, token: slot.token, loss ?? cause) }
    }

    mutating func removeWaiters(from name: PrimitiveName, where matches: (Participant) -> Bool) {
        for waiter in latches[name]?.waiters ?? [] where matches(waiter) {
            if waiter.mode.preempts { turnover.preemptors.append(waiter.mode.priority) }
        }
        latches[name]?.waiters.removeAll(where: matches)
    }

    /// Gives the free slots away after the removals of a command, and then places its newcomer. A
    /// command that changes nothing may still end a pause in this way.
    mutating func settle(_ name: PrimitiveName, newcomer: Participant? = nil) {
        let done = turnover
        turnover = Change()
        if let failures = latches[name]?.failures, failures.isPaused, failures.end < logTime {
            latches[name]?.failures?.isPaused = false
            outcomes.append(.changed(name))
            marks.append(.pauseEnded)
        }
        let hasFailed = countFailure(among: done, in: name)
        for (slot, heir) in done.heirs {
            guard let latch = latches[name], latch.slots[slot].holder == nil,
                let position = latch.waiters.firstIndex(where: heir.isSame),
                mayHold(latch.waiters[position], in: latch)
            else { continue }
            if position > 0 { marks.append(.heirPassedQueue) }
            latches[name]?.waiters.remove(at: position)
            grant(slot, of: name, to: latch.waiters[position], done.cause)
        }
        serveWaiters(of: name, done.cause)
        if let newcomer, let latch = latches[name] {
            if let slot = latch.slot(forNew: newcomer.mode, among: latch.slotCount) {
                if newcomer.key.isOfLease { marks.append(.acquiredAtOnce) }
                grant(slot, of: name, to: newcomer, .joined)
            } else {
                if newcomer.mode.isShared, latch.isRead { marks.append(.readerBehindWriter) }
                if latch.pause != nil, newcomer.group != nil { marks.append(.groupInPause) }
                enqueue(newcomer, in: name)
            }
        }
        callOffHandOvers(in: name)
        preempt(in: name, blaming: hasFailed ? nil : done.preemptors.min())
        tellJob(of: name, done.verdicts)
    }

    /// Whether a waiter's lease lives, and its interval is over.
    func mayHold(_ waiter: Participant, in latch: Latch) -> Bool {
        remains[waiter.key.owner] == nil && latch.tooSoon(for: waiter.interval, at: logTime) == nil
    }

    /// Puts a waiter behind all of its own or a higher priority.
    mutating func enqueue(_ waiter: Participant, in name: PrimitiveName) {
        let waiters = latches[name]?.waiters ?? []
        let position = waiters.count { $0.mode.priority >= waiter.mode.priority }
        if position < waiters.count { marks.append(.passedLowerPriority) }
        latches[name]?.waiters.insert(waiter, at: position)
    }

    private mutating func serveWaiters(of name: PrimitiveName, _ cause: Cause) {
        while let latch = latches[name], let first = latch.waiters.first,
            let slot = latch.seat(for: first.mode, among: latch.slotCount)
        {
            var position = 0
            if let failures = latch.failures, failures.isPaused, !first.mode.isShared, !isRevised {
                position = latch.waiters.firstIndex { $0.mode.priority < failures.priority } ?? 0
            }
            if position > 0 { marks.append(.passedFailingWaiter) }
            let next = latch.waiters[position]
            latches[name]?.waiters.remove(at: position)
            if let cause = remains[next.key.owner]?.cause {
                marks.append(.passedEndedWaiter)
                depart(next.key, .out(cause))
            } else if let since = latch.tooSoon(for: next.interval, at: logTime) {
                marks.append(.skippedAtTurn)
                latches[name]?.start(interval: next.interval)
                depart(next.key, .skipped(sinceMilliseconds: since))
            } else {
                if next.key.isOfLease { marks.append(.acquiredAfterWait) }
                grant(slot, of: name, to: next, cause)
            }
        }
    }

    mutating func grant(
        _ number: Int, of name: PrimitiveName, to holder: Participant, _ cause: Cause
    ) {
        guard var latch = latches[name] else { return }
        var slot = latch.slots[number]
        noteMarks(ofGrant: number, in: latch, to: holder)
        let isReader = holder.mode.isShared
        if isReader {
            latch.writerBelievesUntil = max(latch.writerBelievesUntil, latch.slots[0].believedUntil)
        }
        let believed =
            isReader
            ? latch.writerBelievesUntil : max(slot.believedUntil, latch.readersBelieveUntil)
        let idle = max(slot.idleSince, latch.slotCount == 1 ? latch.readersIdleSince : 0)
        (slot.holder, slot.term, slot.token) = (holder, slot.term + 1, self.number)
        slot.ledger.append(
            Record(
                holder: holder.name, slot: number, term: slot.term, token: slot.token,
                session: holder.id, began: edge(cause),
                gap: slot.ledger.isEmpty || latch.isRead ? 0 : since(idle),
                overlap: remaining(until: believed), isShared: isReader))
        let sharers = isReader && number > 0 ? latch.slots.count : latch.slotCount
        let kept = max(2, min(64, limits.termsInAllLedgers / slotTotal, 1_024 / sharers))
        if slot.ledger.count > kept {
            slot.ledger.removeFirst(slot.ledger.count - kept)
            slot.hasDroppedRecords = true
        }
        latch.slots[number] = slot
        if holder.group == nil || !isRevised, !holder.mode.isExtra {
            latch.newestBeginning = logTime
        }
        latch.start(interval: holder.interval)
        latches[name] = latch
        if number > 0 { outcomes.append(.slotChanged(name, number)) }
        if let first = holder.group { noteGrant(inGroup: first, isExtra: holder.mode.isExtra) }
    }

    private mutating func noteMarks(ofGrant slot: Int, in latch: Latch, to holder: Participant) {
        if slot > 0 { marks.append(holder.mode.isShared ? .readTogether : .grantedFurtherSlot) }
        if latch.slots.contains(where: { $0.token == number }) {
            marks.append(holder.mode.isShared ? .wokeSeveralReaders : .filledSeveralSlots)
        }
        if !holder.mode.isShared, latch.readersBelieveUntil > logTime {
            marks.append(.writerAfterEvictedReader)
        }
        if holder.mode.isShared, endedGrants.isEmpty, holder.id != number {
            marks.append(.readerAfterDepartedWriter)
        }
        if holder.mode.isExtra { marks.append(.extraRun) }
        if holder.interval > 0, latch.newestBeginning != nil { marks.append(.ranAfterInterval) }
        guard let former = endedGrants.last?.key, former.isOfLease != holder.key.isOfLease else {
            return
        }
        marks.append(former.isOfLease ? .passedFromLeaseToSession : .passedFromSessionToLease)
    }
}

extension Mode {
    package var preempts: Bool { preemptMilliseconds != nil }
    package var mayBeAsked: Bool { hearsDrain || keepsGrant }
}
