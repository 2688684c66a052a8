import DequeModule
import HashTreeCollections

/// The session or lease under which a slot is held.
package struct Tenure: Hashable, Sendable {
    package let timeoutMilliseconds: UInt64
    /// The log time since its last renewal.
    package let silentMilliseconds: UInt64
    /// The name in the certificate of its client. Empty without certificates.
    package let identity: String
}

/// A latch as it was just before an entry deleted it. The machine keeps nothing of it.
package struct DeletedLatch: Sendable {
    package let latch: LatchView
    package let edge: TermEdge
    /// The caller that deleted it. Empty without certificates.
    package let author: String

    /// The terms of a slot. The deletion has ended the open one.
    package func ledger(of slot: Int) -> [TermRecord] {
        var records = latch.ledger(of: slot)
        if let last = records.indices.last, records[last].ended == nil {
            (records[last].ended, records[last].endedBy) = (edge, author)
        }
        return records
    }
}

/// Reads for people: the status page and the log. No grant depends on them.
extension LatchMachine {
    /// Visits all latches in the order of their names. Use a copy of the machine on another thread.
    package func forEachLatch(_ visit: (LatchView) -> Void) {
        let (index, time) = (lastApplied, logTimeMilliseconds)
        for row in state.primitives {
            visit(
                LatchView(
                    name: row.key, index: index, logTimeMilliseconds: time, primitive: row.value,
                    endedLeases: state.endedLeases, groups: state.groups))
        }
    }

    func tenures(in latch: LatchView) -> [Tenure] {
        latch.primitive.value.queue.holders.compactMap { tenure(of: $0.slot, in: latch) }
    }

    /// Nil if the slot is free.
    package func tenure(of slot: Int, in latch: LatchView) -> Tenure? {
        var owner = latch.owner(of: slot)?.owner
        var margin: UInt64 = 0
        if owner != nil, latch.primitive.value.showsKeys {
            let keys = state.keySpace.value
            let row = keys.lines[latch.name]?.first.flatMap { keys.rows[$0.key] }
            owner = row.flatMap { keys.leases[$0.pair.lease]?.lease }
            margin = KeyCommand.marginMilliseconds
        }
        guard let session = owner.flatMap({ state.sessions[$0] }) else { return nil }
        return Tenure(
            timeoutMilliseconds: session.timeoutMilliseconds.subtractingToZero(margin),
            silentMilliseconds: logTimeMilliseconds.subtractingToZero(session.lastSignMilliseconds),
            identity: session.owner)
    }
}

extension LatchView {
    /// The index of the entry that last changed the holders, the waiters or a value.
    package var changedAt: UInt64 { primitive.value.changedAt }
    package var holderCount: Int { primitive.value.queue.holderCount }
    package var waiterCount: Int { primitive.value.queue.count - holderCount }

    /// The log time until a minimum interval that a participant asked for is over.
    package var intervalLeftMilliseconds: UInt64 {
        (primitive.value.extras?.value.intervalEndMilliseconds ?? 0)
            .subtractingToZero(logTimeMilliseconds)
    }

    /// The names of the first waiters.
    package func waiters(limit: Int) -> [String] {
        primitive.value.queue.waiters(limit: limit).map(\.name)
    }

    package func holder(of slot: Int) -> Holder? { primitive.value.holder(of: slot) }

    /// The newest term of the slot that has ended.
    package func lastClosedTerm(of slot: Int) -> TermRecord? {
        primitive.value[slot: slot]?.ledger.closed.last
    }

    /// The log time from which the gap before the slot's next term counts.
    package func idleSinceMilliseconds(of slot: Int) -> UInt64 {
        primitive.value[slot: slot]?.ledger.idleSinceMilliseconds ?? 0
    }

    /// Whether the holder of any term in the ledgers has such a name. It builds no record.
    package func hasHolder(where matches: (String) -> Bool) -> Bool {
        (0..<ledgerCount).contains { slot in
            primitive.value.queue.holder(of: slot).map { matches($0.name) } == true
                || primitive.value[slot: slot]?.ledger.closed.contains { matches($0.holder) }
                    == true
        }
    }
}
