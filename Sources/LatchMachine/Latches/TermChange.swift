import DequeModule

/// The beginning of a term, or an end after which its slot is free. Every node makes one for each
/// grant and each release, so it has only what counters and the timeline need.
package struct TermChange: Sendable {
    package let name: PrimitiveName
    package let slot: Int
    package let holder: String
    package let fencingToken: UInt64
    package let edge: TermEdge
    package let isEnd: Bool
    /// As in the ``TermRecord`` of a term that begins.
    package var gapMilliseconds: UInt64 = 0
    package var overlapBoundMilliseconds: UInt64 = 0
    /// The term that the entry has ended, unless its holder left unasked and reported no failure.
    package let unusualEnds: [TermRecord]

    package var isByCrash: Bool { unusualEnds.contains { $0.isCrashed } }
}

extension LatchMachine {
    /// Returns what the last entry has done to the terms of a slot. It changes nothing, but reads
    /// the latch in its place, where that entry has left it.
    package mutating func termChange(of name: PrimitiveName, in slot: Int) -> TermChange? {
        let index: UInt64 = lastApplied
        var change: TermChange?
        state.primitives.update(name) { change = $0.value.termChange(name, slot, at: index) }
        return change
    }
}

extension Primitive {
    fileprivate mutating func termChange(_ name: PrimitiveName, _ slot: Int, at index: UInt64)
        -> TermChange?
    {
        guard slot > 0 else {
            return firstSlot.change(name, slot, holder: queue.holderName, at: index)
        }
        return self[slot: slot]?.change(name, slot, holder: queue.holder(of: slot)?.name, at: index)
    }
}

extension Slot {
    fileprivate func change(_ name: PrimitiveName, _ slot: Int, holder: String?, at index: UInt64)
        -> TermChange?
    {
        let last: Int = ledger.closed.count - 1
        let end: TermEdge? = last >= 0 ? ledger.closed[last].ended : nil
        let hasEnded: Bool = end?.index == index
        let unusual: [TermRecord] =
            hasEnded && !ledger.closed[last].hasUsualEnd ? [ledger.closed[last]] : []
        if let holder, let open = ledger.open {
            let began: TermEdge = open.edge(token: fencingToken)
            guard began.index == index else { return nil }
            return TermChange(
                name: name, slot: slot, holder: holder, fencingToken: fencingToken, edge: began,
                isEnd: false,
                gapMilliseconds: open.gapMilliseconds,
                overlapBoundMilliseconds: open.overlapBoundMilliseconds, unusualEnds: unusual)
        }
        guard hasEnded, let end else { return nil }
        return TermChange(
            name: name, slot: slot, holder: ledger.closed[last].holder, fencingToken: fencingToken,
            edge: end, isEnd: true, unusualEnds: unusual)
    }
}

extension TermRecord {
    @inline(__always)
    var hasUsualEnd: Bool {
        (ended?.cause == .closed || ended?.cause == .resigned) && drain == nil
            && exitStatus ?? 0 == 0
    }
}
