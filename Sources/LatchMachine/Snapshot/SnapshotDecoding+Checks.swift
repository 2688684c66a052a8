import DequeModule
import LatchCoding

// Checks of everything in a state that the machine relies on. They run when a snapshot is decoded,
// and in `brokenInvariants`.

extension EventRing {
    /// Checks that the events lead to `latch`, and that the newest one is its state. Indexes, terms
    /// and tokens must not go back or be ahead of the log. So a later grant has a higher token
    /// (I14).
    func check(
        against latch: LatchState, upTo state: ReplicatedState
    ) throws(DecodingFailure) {
        // Before its first event, a latch is in its initial state. From level 2 on, a latch without
        // streams needs no events.
        let isNew =
            latch == LatchState(term: latch.term) && latch.term <= state.highestForgottenTerm
        guard newest.map({ latch == $0.state }) ?? (isNew || state.level > 1) else {
            throw .invalid(field: "events", reason: "the newest is not the state of the latch")
        }
        guard latch.fencingToken <= state.entryNumber(at: state.lastApplied) else {
            throw .invalid(field: "token", reason: "it is ahead of the log")
        }
        guard (newest?.index ?? 0) <= state.lastApplied else {
            throw .invalid(field: "event index", reason: "it is in the future")
        }
        for (event, next) in zip(events, events.dropFirst()) {
            guard event.index <= next.index, event.state.term <= next.state.term,
                event.state.fencingToken <= next.state.fencingToken
            else { throw .invalid(field: "events", reason: "they are not in order") }
        }
    }
}

extension Session {
    /// Checks the order and the limits in a session.
    func check(
        _ id: SessionID, in state: ReplicatedState, _ limits: Limits
    ) throws(DecodingFailure) {
        try checkOrder()
        try checkVoids()
        guard answers.count <= limits.answersPerSession,
            early.count <= limits.earlyCommandsPerSession,
            streams.count <= limits.streamsPerSession
        else { throw .invalid(field: "session", reason: "\(id) is past a limit") }
        // `LatchMachine.deadlines` relies on this: a renewal never moves a deadline back.
        let margin = isLease && state.layout >= 8 ? KeyCommand.marginMilliseconds : 0
        let longest =
            isLease && state.layout >= 9
            ? KeyCommand.longestSeconds * 1_000 : Limits.maximumTimeoutMilliseconds
        let timeouts = Limits.minimumTimeoutMilliseconds...longest + margin
        guard timeouts.contains(timeoutMilliseconds),
            deadlineMilliseconds <= state.time.deadline(timeout: timeoutMilliseconds)
        else { throw .invalid(field: "deadline", reason: "it is past a full timeout from now") }
        let opened = ReplicatedState.index(ofEntryNumber: id)
        for index in streams.map(\.openIndex) where index <= opened || index > state.lastApplied {
            throw .invalid(field: "open index", reason: "it is not in the session's life")
        }
    }

    private func checkOrder() throws(DecodingFailure) {
        guard ascends(answers.map(\.requestID), from: 1, through: lastRequestID) else {
            throw .invalid(field: "answers", reason: "they are not in order")
        }
        let firstEarly = lastRequestID.addingSaturated(2)
        guard ascends(early.map(\.requestID), from: firstEarly, through: .max) else {
            throw .invalid(field: "early commands", reason: "they are not in order")
        }
        guard ascends(streams.map(\.id), from: 1, through: lastRequestID) else {
            throw .invalid(field: "streams", reason: "they are not in order")
        }
        guard acknowledgedRequestID <= lastRequestID else {
            throw .invalid(field: "acknowledged request id", reason: "it is ahead of the last")
        }
    }

    private func checkVoids() throws(DecodingFailure) {
        guard voids.count <= Self.voidRangesKept, voids.areApart(upTo: lastRequestID) else {
            throw .invalid(field: "voids", reason: "they are not in order")
        }
    }

    private func ascends(_ ids: [UInt64], from first: UInt64, through last: UInt64) -> Bool {
        guard let lowest = ids.first, let highest = ids.last else { return true }
        return lowest >= first && highest <= last && zip(ids, ids.dropFirst()).allSatisfy(<)
    }
}

extension [VoidRange] {
    /// Whether the ranges ascend from 1 to `last`, with another id between any two. Neighbours
    /// would be one range.
    func areApart(upTo last: UInt64) -> Bool {
        allSatisfy { 0 < $0.first && $0.first <= $0.last && $0.last <= last }
            && zip(self, dropFirst()).allSatisfy { $0.last < $1.first && $1.first - $0.last > 1 }
    }
}

extension Primitive {
    /// Checks that the holders fit the slots, that nobody waits for a free slot, and the intervals.
    func checkSlots(upTo state: ReplicatedState) throws(DecodingFailure) {
        guard let extras = extras?.value else { return }
        let slots = queue.isShared ? ledgerCount : min(slotCount, ledgerCount)
        guard queue.holders.allSatisfy({ $0.slot < slots }),
            min(slotCount, queue.count) <= ledgerCount,
            nextInTurn(isRevised: state.isRevised) == nil,
            slotCount == 1 || queue.map(\.key).allSatisfy(\.isOfLease)
        else { throw .invalid(field: "slots", reason: "they do not fit the participants") }
        let longest = Limits.maximumIntervalMilliseconds
        guard extras.intervalEndMilliseconds <= state.time.deadline(timeout: longest),
            queue.map(\.intervalMilliseconds).allSatisfy({ $0 <= longest })
        else { throw .invalid(field: "interval", reason: "it is too long") }
    }
}

extension Slot {
    /// Checks that the ledger's `records` follow each other without a gap and lead to this slot. If
    /// it is held, the last term is open and belongs to the current grant.
    func check(
        _ records: [TermRecord], heldBy holder: Participant?, upTo state: ReplicatedState
    ) throws(DecodingFailure) {
        guard ledger.idleSinceMilliseconds <= state.time.nowMilliseconds else {
            throw .invalid(field: "idle since", reason: "it is in the future")
        }
        guard fencingToken <= state.entryNumber(at: state.lastApplied) else {
            throw .invalid(field: "token", reason: "it is ahead of the log")
        }
        guard let last = records.last else {
            guard holder == nil else {
                throw .invalid(field: "term records", reason: "the holder's is missing")
            }
            return
        }
        guard last.term == term, last.fencingToken == fencingToken,
            (last.ended == nil) == (holder != nil), holder.map(last.isHeld(by:)) ?? true
        else { throw .invalid(field: "term records", reason: "the last is not the latch's term") }
        for position in records.indices { try check(records, at: position, upTo: state) }
    }

    private func check(
        _ records: [TermRecord], at position: Int, upTo state: ReplicatedState
    ) throws(DecodingFailure) {
        let record = records[position]
        let end = record.ended ?? record.began
        guard record.began.index == ReplicatedState.index(ofEntryNumber: record.fencingToken),
            record.began.precedes(end), end.index <= state.lastApplied,
            end.logTimeMilliseconds <= state.time.nowMilliseconds
        else { throw .invalid(field: "term record", reason: "\(record.term) is out of its time") }
        // Once old records were dropped, the chain value before the oldest one is unknown.
        guard
            position == 0 && record.term > 1 && records.count > 1
                || record.chain == record.chained(after: records.chain(before: position))
        else { throw .invalid(field: "term record", reason: "\(record.term) breaks the chain") }
        guard position > 0 else { return }
        let before = records[position - 1]
        guard let ended = before.ended, ended.precedes(record.began),
            record.term == before.term &+ 1, record.fencingToken > before.fencingToken,
            // With readers, the term that made room may have been in another slot.
            record.began.cause == .joined || record.isShared || before.isShared
                || record.began.cause == ended.cause && record.began.index == ended.index
        else { throw .invalid(field: "term record", reason: "\(record.term) does not follow") }
    }
}

extension TermRecord {
    /// Whether this record is the open term of the participant.
    fileprivate func isHeld(by current: Participant) -> Bool {
        holder.hasSameBytes(as: current.name) && session == current.session && endedBy.isEmpty
            && exitStatus == nil && drain == nil && isShared == current.mode.isShared
            && shortfall == nil
    }
}

extension TermEdge {
    fileprivate func precedes(_ other: TermEdge) -> Bool {
        index <= other.index && logTimeMilliseconds <= other.logTimeMilliseconds
    }
}
