import DequeModule

/// The grants of one slot. An ordinary latch has only slot 0, and a semaphore has several.
///
/// Each slot counts for itself. So one entry can grant many slots, and the token of a new holder
/// does not fence off the living holders of other slots.
struct Slot: Sendable {
    /// See ``LatchState/term``.
    var term: UInt64 = 0
    /// See ``LatchState/fencingToken``.
    var fencingToken: UInt64 = 0
    var ledger = Ledger()
}

/// The part of a latch that only slots, minimum intervals, modes and pauses need.
struct Extras: Sendable {
    /// The number of participants that may hold the latch at once.
    var slotCount = 1
    /// The slots from 1 on, without a gap, as far as they were needed. They keep their ledgers when
    /// `slotCount` falls.
    var slots = SortedTable<Int, Slot>()
    /// The log time at which the newest term of these slots began. It follows from their ledgers.
    var newestBeginningMilliseconds: UInt64?
    /// The log time at which the last minimum interval ends. The latch is not forgotten before.
    var intervalEndMilliseconds: UInt64 = 0
    var readers = ReaderMarks()
    /// The drains, by the slot of their holder.
    var drains = SortedTable<Int, Drain>()
    /// The requests to drain that the holder of each slot has got.
    var drainRecords: SortedTable<Int, [DrainRecord]> = SortedTable()
    /// The slots whose drain has a hand-over.
    var handOvers: SortedChunks<Int> = SortedChunks()
    var failures: Failures?
    var work: Work?
    /// It follows from the job.
    var pause: Pause?
    /// Whether the preemptions were last worked out by the rules of level 4.
    var isRevised: Bool = false
}

/// The holder of one slot.
package struct Holder: Hashable, Sendable {
    package let slot: Int
    package let name: String
    package let session: SessionID
    package let fencingToken: UInt64
    package let term: UInt64
    /// The text that it has published.
    package let value: String
}

extension Primitive {
    var slotCount: Int { extras?.value.slotCount ?? 1 }

    /// The number of slots that have a ledger.
    var ledgerCount: Int { 1 + (extras?.value.slots.count ?? 0) }

    /// Nil if the slot has no ledger.
    subscript(slot number: Int) -> Slot? { number == 0 ? firstSlot : extras?.value.slots[number] }

    func holder(of slot: Int) -> Holder? {
        guard let grants = self[slot: slot], let participant = queue.holder(of: slot) else {
            return nil
        }
        return Holder(
            slot: slot, name: participant.name, session: participant.session,
            fencingToken: grants.fencingToken, term: grants.term, value: participant.value)
    }

    /// The record of the holder's term; nil if the slot is free.
    func openTerm(of slot: Int) -> TermRecord? {
        guard let grants = self[slot: slot], let participant = queue.holder(of: slot) else {
            return nil
        }
        return grants.ledger.record(
            of: participant, in: slot, term: grants.term, token: grants.fencingToken,
            drains: extras?.value.drainRecords[slot] ?? [])
    }

    /// The terms of a slot, oldest first, with the open one.
    func terms(of slot: Int) -> [TermRecord] {
        Array(self[slot: slot]?.ledger.closed ?? []) + (openTerm(of: slot).map { [$0] } ?? [])
    }

    /// Whether the slot is held under this token.
    func isCurrent(token: UInt64, in slot: Int) -> Bool {
        self[slot: slot]?.fencingToken == token && queue.holder(of: slot) != nil
    }

    /// The log time at which the newest term of any slot began; nil before the first.
    var newestBeginningMilliseconds: UInt64? {
        let first = firstSlot.ledger.newestBeginningMilliseconds
        return extras?.value.newestBeginningMilliseconds.map { max($0, first ?? 0) } ?? first
    }

    /// The log time since the newest work began, if that is less than `interval`.
    func tooSoon(for interval: UInt64, at moment: Moment) -> UInt64? {
        guard interval > 0, let began = newestWorkMilliseconds(at: moment) else { return nil }
        let since = moment.logTimeMilliseconds.subtractingToZero(began)
        return since < interval ? since : nil
    }

    /// Whether the request only tries, and would have to wait.
    func isBusy(for request: Acquisition) -> Bool {
        request.waitMilliseconds == 0
            && slotForNewcomer(in: request.mode, among: request.slots) == nil
    }

    /// The refusal of one more participant if the latch has `limit` of them.
    func objection(toMoreThan limit: Int) -> Rejection? {
        guard queue.count >= limit else { return nil }
        return .limit(
            "participants: the latch has \(limit), which is the "
                + "limit; wait until one leaves, or use several latches")
    }

    /// The refusal of a participant that asks for another number of slots than the others have.
    func objection(toSlots asked: Int) -> Rejection? {
        guard asked != slotCount, !queue.isEmpty else { return nil }
        let present = slotCount == 1 ? "1 slot" : "\(slotCount) slots"
        return .slotsMismatch("it has \(present), and the request asks for \(asked)")
    }
}
