import DequeModule

/// A latch with its ledgers, as one machine has applied it. A view takes constant time.
package struct LatchView: Sendable {
    package let name: PrimitiveName
    /// The index of the last entry applied when the view was taken.
    package let index: UInt64
    /// The log time at that entry.
    package let logTimeMilliseconds: UInt64
    let primitive: Boxed<Primitive>
    let endedLeases: SortedTable<LeaseID, TermEnd>
    let groups: Groups

    /// The queue, with the grant of the lowest slot that is held. Takes linear time.
    package var state: LatchState {
        var state = head
        state.participants = primitive.value.queue.map(\.name)
        return state
    }

    /// The same without the participants.
    package var head: LatchState {
        let (latch, holder) = (primitive.value, primitive.value.queue.firstHolder)
        let slot = holder.flatMap { latch.queue.ticket(of: $0.key) }.flatMap(Queue.slot(of:))
        let grants = slot.flatMap { latch[slot: $0] } ?? latch.firstSlot
        return LatchState(
            term: grants.term, holder: holder?.name, fencingToken: grants.fencingToken,
            value: holder?.value ?? "")
    }

    /// The session of each participant, in the order of `state.participants`.
    package var participantSessions: [SessionID] { primitive.value.queue.map(\.session) }
    /// The number of participants that may hold the latch at once.
    package var slotCount: Int { primitive.value.slotCount }

    /// The holders, by slot. They are the first participants.
    package var holders: [Holder] {
        primitive.value.queue.holders.compactMap { primitive.value.holder(of: $0.slot) }
    }

    /// The ledger of each slot that has one: the terms, oldest first, without a gap. The last one
    /// is open if the slot is held.
    package var ledgers: [[TermRecord]] {
        (0..<ledgerCount).map(ledger(of:))
    }

    /// The ledger of slot 0, and those of the other slots whose newest term began or ended later.
    package func ledgers(changedAfter index: UInt64) -> [[TermRecord]] {
        let slots = primitive.value.extras?.value.slots.filter { _, slot in
            max(Self.index(ofToken: slot.fencingToken), slot.ledger.closed.last?.ended?.index ?? 0)
                > index
        }
        return ([0] + (slots ?? []).map(\.key)).map(ledger(of:))
    }

    /// The number of slots that have a ledger.
    package var ledgerCount: Int { primitive.value.ledgerCount }

    package func ledger(of slot: Int) -> [TermRecord] { primitive.value.terms(of: slot) }

    /// The terms of all slots, in the order of their beginning.
    package var ledger: [TermRecord] { ledgers.merged() }

    /// The log time until which a holder that an operator forced out may still act; 0 if none.
    /// Only these terms know of those before level 5: see ``ForcedHolders``.
    /// - Parameter terms: The view's ``ledger``.
    package func overlapUntilMilliseconds(in terms: [TermRecord]) -> UInt64 {
        let latch: Primitive = primitive.value
        let ended: [UInt64] = (0..<ledgerCount).compactMap {
            latch[slot: $0]?.ledger.believedUntilMilliseconds
        }
        // A slot forgets that time when its next term ends, but that term has it as a bound.
        let followed: [UInt64] = terms.filter { $0.overlapBoundMilliseconds > 0 }.map {
            $0.began.logTimeMilliseconds.addingSaturated($0.overlapBoundMilliseconds)
        }
        let readers: UInt64 = latch.extras?.value.readers.readersBelievedUntilMilliseconds ?? 0
        return (ended + followed).reduce(readers, max)
    }

    /// The last record of a slot's ledger, in constant time.
    package func newestTerm(of slot: Int) -> TermRecord? {
        primitive.value.openTerm(of: slot) ?? primitive.value[slot: slot]?.ledger.closed.last
    }

    /// The same for slot 0.
    package var newestTerm: TermRecord? { newestTerm(of: 0) }

    /// The owner of a slot's holder; nil if the slot is free.
    package func owner(of slot: Int) -> ParticipantKey? {
        primitive.value.queue.holder(of: slot)?.key
    }

    /// Whether a slot has a holder whose session or lease lives. The term of a large lease may stay
    /// open for a moment after the end of the lease.
    package func hasLiveHolder(in slot: Int) -> Bool {
        owner(of: slot).map { endedLeases[$0.owner] == nil } ?? false
    }

    /// Whether participants wait, and the newest term began at this log time or later.
    package func hasQueueThatMoved(since milliseconds: UInt64) -> Bool {
        primitive.value.queue.hasWaiters
            && primitive.value.newestBeginningMilliseconds ?? 0 >= milliseconds
    }

    /// The token and term under which the session holds the latch; nil if it does not.
    package func grant(of session: SessionID) -> (token: UInt64, term: UInt64)? {
        guard primitive.value.queue.holder?.session == session else { return nil }
        return (primitive.value.firstSlot.fencingToken, primitive.value.firstSlot.term)
    }

    /// The end of the session's last term, if the ledger has it.
    package func lastEnd(of session: SessionID) -> TermEdge? {
        primitive.value.firstSlot.ledger.closed.last { $0.session == session }?.ended
    }

    /// Whether the session was open when the view was taken. Takes O(log n).
    package func isOpen(session: SessionID) -> Bool { primitive.value.sessions.contains(session) }

    /// The index of the entry that gave out a token.
    package static func index(ofToken token: UInt64) -> UInt64 {
        ReplicatedState.index(ofEntryNumber: token)
    }
}

extension [[TermRecord]] {
    /// The terms of these ledgers in the order of their beginning, and then of their slots.
    package func merged() -> [TermRecord] {
        guard count > 1 else { return first ?? [] }
        return joined().sorted { ($0.fencingToken, $0.slot) < ($1.fencingToken, $1.slot) }
    }
}
