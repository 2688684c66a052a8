import DequeModule

/// The newest terms of one slot: the holders, with the beginning and the end of their terms.
///
/// Invariant: terms follow each other without a gap. The open term follows the last closed one.
struct Ledger: Sendable {
    /// The largest number of records kept for each slot.
    static let kept = 64

    /// The terms that have ended, oldest first.
    private(set) var closed: Deque<TermRecord> = []
    /// Nil while the slot has no holder.
    private(set) var open: OpenTerm?
    /// The log time from which the next term's gap counts: the end of the newest term, or the last
    /// sign of life of a holder that expired.
    private(set) var idleSinceMilliseconds: UInt64 = 0
    /// The log time until which a holder that was thrown out may still believe that it holds.
    private(set) var believedUntilMilliseconds: UInt64 = 0

    /// The part of the open term's record that the latch does not have itself. Most latches of a
    /// crowd have no other term, so they need no array.
    struct OpenTerm {
        let raftTerm: UInt64
        let logTimeMilliseconds: UInt64
        let wallTimeMilliseconds: UInt64
        let gapMilliseconds: UInt64
        let overlapBoundMilliseconds: UInt64
        let cause: Cause

        init(_ began: TermEdge, gap: UInt64, overlapBound: UInt64) {
            raftTerm = began.raftTerm
            logTimeMilliseconds = began.logTimeMilliseconds
            wallTimeMilliseconds = began.wallTimeMilliseconds
            gapMilliseconds = gap
            overlapBoundMilliseconds = overlapBound
            cause = began.cause
        }

        func edge(token: UInt64) -> TermEdge {
            TermEdge(
                cause: cause, index: ReplicatedState.index(ofEntryNumber: token),
                raftTerm: raftTerm,
                logTimeMilliseconds: logTimeMilliseconds, wallTimeMilliseconds: wallTimeMilliseconds
            )
        }
    }

    init() {}

    /// Restores a ledger from records that are checked. The last one may be open.
    init(records: [TermRecord], idleSince: UInt64, believedUntil: UInt64) {
        closed = Deque(records.filter { $0.ended != nil })
        if let last = records.last, last.ended == nil {
            open = OpenTerm(
                last.began, gap: last.gapMilliseconds, overlapBound: last.overlapBoundMilliseconds)
        }
        idleSinceMilliseconds = idleSince
        believedUntilMilliseconds = believedUntil
    }

    /// The log time at which the newest term began; nil before the first.
    var newestBeginningMilliseconds: UInt64? {
        open?.logTimeMilliseconds ?? closed.last?.began.logTimeMilliseconds
    }

    /// The log times from which a new term's gap and overlap bound count.
    struct Past {
        /// Nil if the term has no gap.
        var idleSinceMilliseconds: UInt64?
        var believedUntilMilliseconds: UInt64 = 0
    }

    var past: Past {
        Past(
            idleSinceMilliseconds: closed.isEmpty ? nil : idleSinceMilliseconds,
            believedUntilMilliseconds: believedUntilMilliseconds)
    }

    /// Begins a term, and keeps `kept` records with it. The term before has ended.
    mutating func begin(_ cause: Cause, after past: Past, at moment: Moment, keeping kept: Int) {
        let now = moment.logTimeMilliseconds
        open = OpenTerm(
            moment.edge(cause),
            gap: now.subtractingToZero(past.idleSinceMilliseconds ?? now),
            overlapBound: past.believedUntilMilliseconds.subtractingToZero(now))
        let excess = closed.count + 1 - kept
        if excess > 0 { closed.removeFirst(excess) }
    }

    /// Ends the open term.
    mutating func end(
        of holder: Participant, in slot: Int, term: UInt64, token: UInt64, _ end: TermEnd,
        at moment: Moment
    ) {
        guard var record = unchained(holder, in: slot, term: term, token: token) else { return }
        (record.ended, record.endedBy, record.drains) = (moment.edge(end.cause), end.by, end.drains)
        (record.exitStatus, record.drain) = (end.exitStatus, end.drain)
        if end.isAbandoned, end.cause == .closed, moment.isRevised { record.shortfall = .abandoned }
        if end.isIncomplete { record.shortfall = .incomplete }
        if end.isCrash { record.shortfall = end.isIncomplete ? .crashedIncomplete : .crashed }
        chain(&record)
        closed.append(record)
        open = nil
        idleSinceMilliseconds = end.idleSinceMilliseconds
        believedUntilMilliseconds = end.believedUntilMilliseconds
    }

    /// The record of the open term; nil if there is none.
    func record(
        of holder: Participant, in slot: Int, term: UInt64, token: UInt64,
        drains: [DrainRecord]
    ) -> TermRecord? {
        guard var record = unchained(holder, in: slot, term: term, token: token) else { return nil }
        record.drains = drains
        chain(&record)
        return record
    }

    private func chain(_ record: inout TermRecord) {
        record.chain = record.chained(after: closed.chain(before: closed.endIndex))
    }

    private func unchained(
        _ holder: Participant, in slot: Int, term: UInt64, token: UInt64
    ) -> TermRecord? {
        guard let open else { return nil }
        return TermRecord(
            holder: holder.name, term: term, fencingToken: token, session: holder.session,
            began: open.edge(token: token), gapMilliseconds: open.gapMilliseconds,
            overlapBoundMilliseconds: open.overlapBoundMilliseconds, slotNumber: UInt16(slot),
            isShared: holder.mode.isShared)
    }
}

extension RandomAccessCollection<TermRecord> where Index == Int {
    /// The chain value that the record at `position` continues.
    func chain(before position: Int) -> UInt64 {
        position > 0 ? self[position - 1].chain : RollingDigest().value
    }
}

/// The end of a term, with its cause and the state of its holder.
struct TermEnd {
    let cause: Cause
    /// The log time of the holder's last sign of life.
    let idleSinceMilliseconds: UInt64
    /// The log time until which the holder may still believe that it holds. 0 if it knows about the
    /// end, or if its session is over.
    var believedUntilMilliseconds: UInt64 = 0
    /// Whether an operator has ended it, without the holder's consent.
    var isThrownOut = false
    /// The operator that ended it.
    var by = ""
    /// See ``TermRecord/exitStatus``.
    var exitStatus: UInt8?
    var drain: DrainEnd?
    var isIncomplete: Bool = false
    var isCrash: Bool = false
    /// Whether the holder has said so, or its lease or grant ended before a release.
    var isAbandoned: Bool = false
    var drains: [DrainRecord] = []
}

/// The moment at which an entry is applied, for the ledger.
struct Moment {
    let index: UInt64
    let raftTerm: UInt64
    let logTimeMilliseconds: UInt64
    let wallTimeMilliseconds: UInt64
    /// The fencing token of a grant by this entry.
    let token: UInt64
    /// The number of records that a ledger keeps when a term begins now.
    let keptTerms: Int
    /// See ``ReplicatedState/isRevised``.
    let isRevised: Bool
    var groups: Groups

    func edge(_ cause: Cause) -> TermEdge {
        TermEdge(
            cause: cause, index: index, raftTerm: raftTerm,
            logTimeMilliseconds: logTimeMilliseconds, wallTimeMilliseconds: wallTimeMilliseconds)
    }
}

extension TermRecord {
    /// Whether the record is the first one ever of its ledger, so that none before it was dropped.
    package var beginsLedger: Bool { chain == chained(after: RollingDigest().value) }

    /// The chain value of this record, which continues `previous`, that of the record before.
    func chained(after previous: UInt64) -> UInt64 {
        var digest = RollingDigest(previous)
        digest.write(holder)
        digest.write(self)
        if let exitStatus { digest.write(exitStatus) }
        if marks != 0 { digest.write(UInt16(marks) << 8) }
        if ended != nil, !drains.isEmpty { digest.write(drains) }
        return digest.value
    }
}

extension FieldSink {
    /// Writes a record without its holder, its slot, its exit status, its marks and its chain.
    mutating func write(_ record: TermRecord) {
        write(record.term)
        write(record.fencingToken)
        write(record.session)
        write(record.began)
        write(record.ended != nil)
        if let ended = record.ended { write(ended) }
        write(record.endedBy)
        write(record.gapMilliseconds)
        write(record.overlapBoundMilliseconds)
    }

    private mutating func write(_ edge: TermEdge) {
        write(edge.cause.rawValue)
        write(edge.index)
        write(edge.raftTerm)
        write(edge.logTimeMilliseconds)
        write(edge.wallTimeMilliseconds)
    }
}
