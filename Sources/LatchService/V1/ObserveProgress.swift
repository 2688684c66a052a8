import LatchAPI
import LatchMachine

/// An observer's position in the ledger: the terms that it already knows.
struct ObserveProgress: Hashable {
    /// The token of the newest term that the observer knows. 0 if it knows none.
    private(set) var newestToken: UInt64
    /// The same token while the observer does not know the end of that term, otherwise 0.
    private var openToken: UInt64
    /// The index of the newest end that the observer knows. It matters only for several slots,
    /// where terms end in any order.
    private var knownEndIndex: UInt64
    /// Whether the observer has received nothing yet.
    private var isFresh = true
    /// The log index that the observer had reached before this stream. It may already know the end
    /// of its newest term.
    private let sinceIndex: UInt64

    init(afterToken: UInt64, afterIndex: UInt64) {
        newestToken = afterToken
        openToken = afterToken
        sinceIndex = afterIndex
        knownEndIndex = max(afterIndex, LatchView.index(ofToken: afterToken))
    }

    /// Returns the terms that began or ended since the last call. `isReset`: some are missing.
    mutating func advance(to view: LatchView?) -> (terms: [Latchd_V1_Term], isReset: Bool) {
        let known = isFresh ? 0 : max(knownEndIndex, LatchView.index(ofToken: newestToken))
        let ledgers = view?.ledgers(changedAfter: known) ?? []
        let hasSlots = view?.ledgerCount ?? 0 > 1
        let ledger = ledgers.merged()
        let isFirst = isFresh
        isFresh = false
        if isFirst, newestToken == 0, sinceIndex == 0 {
            // A new observer gets only later changes, not the past.
            note(ledger)
            return ([], false)
        }
        // An observer that names only an index knows everything up to that index.
        let knownIndex = isFirst && newestToken == 0 ? sinceIndex : 0
        let isReset = ledgers.compactMap(\.first).contains { first in
            first.isFar(from: newestToken) && first.began.index > knownIndex
                && !((newestToken == 0 || first.slot > 0) && first.beginsLedger)
        }
        let news = ledger.filter { record in
            if knownIndex > 0, record.began.index <= knownIndex {
                return record.ended.map { $0.index > knownIndex } ?? false
            }
            if record.fencingToken > newestToken { return true }
            if hasSlots { return record.ended?.index ?? 0 > knownEndIndex }
            guard record.fencingToken == openToken, let ended = record.ended else { return false }
            return !isFirst || ended.index > sinceIndex
        }
        note(ledger)
        return (news.map(Latchd_V1_Term.init), isReset)
    }

    private mutating func note(_ ledger: [TermRecord]) {
        knownEndIndex = ledger.reduce(knownEndIndex) { max($0, $1.ended?.index ?? 0) }
        guard let last = ledger.last, last.fencingToken >= newestToken else { return }
        newestToken = last.fencingToken
        openToken = last.ended == nil ? last.fencingToken : 0
    }
}

extension TermRecord {
    /// Returns whether there may be other terms between the one with this token and this record.
    ///
    /// With adjacent numbers there are none. So an observer that asks for the terms after `token -
    /// 1`, to get this term again, has missed nothing.
    func isFar(from token: UInt64) -> Bool {
        fencingToken > token && fencingToken - token > 1
    }
}
