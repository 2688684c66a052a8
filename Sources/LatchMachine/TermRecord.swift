/// One term of a latch, as a record of the latch's ledger.
package struct TermRecord: Hashable, Sendable {
    /// The participant that held the latch.
    package let holder: String
    /// The number of the term, as in ``LatchState/term``.
    package let term: UInt64
    /// The token of the grant.
    package let fencingToken: UInt64
    package let session: SessionID
    package let began: TermEdge
    /// Nil while the term lasts.
    package internal(set) var ended: TermEdge?
    /// The operator that ended the term. Empty if it was none, or if the cluster has no
    /// certificates.
    package internal(set) var endedBy = ""
    /// The log time in which no participant certainly held: from the previous holder's last sign of
    /// life, or from the end of its term, to this grant. 0 for the first term.
    package let gapMilliseconds: UInt64
    /// The longest log time for which the previous holder may still have believed that it holds. 0
    /// unless it was thrown out.
    package let overlapBoundMilliseconds: UInt64
    /// A digest of this record and all before it. It reveals damage, but does not prevent forgery.
    package internal(set) var chain: UInt64 = 0
}

/// The beginning or the end of a term.
package struct TermEdge: Hashable, Sendable {
    package let cause: Cause
    /// The index and the Raft term of the entry that caused it.
    package let index: UInt64
    package let raftTerm: UInt64
    /// The log time of the entry.
    package let logTimeMilliseconds: UInt64
    /// The leader's wall clock, in milliseconds since 1970, for people; 0 if unknown.
    package let wallTimeMilliseconds: UInt64
}

/// Why a term began or ended. The numbers never change, because snapshots and the wire contain
/// them.
package enum Cause: UInt8, Hashable, Sendable, CaseIterable {
    /// A participant joined the empty latch.
    case joined = 1
    /// The holder left.
    case resigned = 2
    /// The holder's session or lease was closed, or it released the latch.
    case closed = 3
    /// The holder's session or lease was not renewed in time.
    case expired = 4
    /// An operator took the participant out.
    case evicted = 5
    /// The latch was handed over.
    case handedOver = 6
    /// The latch was deleted. No ledger contains this cause, because the ledger goes with its
    /// latch.
    case deleted = 7
    /// A backup was restored, which ended all earlier sessions.
    case restored = 8
}

/// A latch with its ledger, as one machine has applied it. A view takes constant time.
package struct LatchView: Sendable {
    package let name: PrimitiveName
    /// The index of the last entry applied when the view was taken.
    package let index: UInt64
    /// The log time at that entry.
    package let logTimeMilliseconds: UInt64
    let primitive: Boxed<Primitive>

    /// Takes time in proportion to the queue.
    package var state: LatchState { primitive.value.latch }
    /// The session of each participant, in the order of `state.participants`.
    package var participantSessions: [SessionID] { primitive.value.queue.map(\.session) }
    /// The terms, oldest first, without a gap. The last one is open if the latch is held.
    package var ledger: [TermRecord] { primitive.value.terms }
    /// The last record of ``ledger``, in constant time.
    package var newestTerm: TermRecord? {
        primitive.value.openTerm ?? primitive.value.ledger.closed.last
    }

    /// Whether participants wait, and the holder's term began at this log time or later.
    package func hasQueueThatMoved(since milliseconds: UInt64) -> Bool {
        primitive.value.queue.count > 1
            && newestTerm?.began.logTimeMilliseconds ?? 0 >= milliseconds
    }

    /// The token and term under which the session holds the latch; nil if it does not.
    package func grant(of session: SessionID) -> (token: UInt64, term: UInt64)? {
        guard primitive.value.queue.holder?.session == session else { return nil }
        return (primitive.value.fencingToken, primitive.value.term)
    }

    /// The end of the session's last term, if the ledger has it.
    package func lastEnd(of session: SessionID) -> TermEdge? {
        primitive.value.ledger.closed.last { $0.session == session }?.ended
    }

    /// Whether the session was open when the view was taken. Takes O(log n).
    package func isOpen(session: SessionID) -> Bool { primitive.value.sessions.contains(session) }
}
