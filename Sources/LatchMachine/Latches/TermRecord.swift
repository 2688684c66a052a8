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
    /// The requests to drain that the holder got, oldest first.
    package internal(set) var drains: [DrainRecord] = []
    /// The slot that was held. Numbers, tokens, gaps and the chain count within it.
    package var slot: Int { Int(slotNumber) }
    /// It shares eight bytes with the fields after it.
    let slotNumber: UInt16
    /// How the holder's job ended, if its release told that.
    package internal(set) var exitStatus: UInt8?
    /// Whether the holder was a reader.
    package internal(set) var isShared = false
    /// Nil unless a drain ran when the term ended.
    package internal(set) var drain: DrainEnd?
    /// Whether the term has ended, and its holder was a group that never had all its latches.
    package var isIncomplete: Bool { shortfall == .incomplete || shortfall == .crashedIncomplete }
    /// Whether it was released although its work had not ended well, or went with its lease.
    package var isAbandoned: Bool { shortfall == .abandoned }
    /// Whether its lease expired early because the holder's process had ended.
    package var isCrashed: Bool { shortfall == .crashed || shortfall == .crashedIncomplete }
    var shortfall: Shortfall?

    /// A shortfall says why a term was no success. The numbers are bits of ``marks``.
    enum Shortfall: UInt8 {
        case incomplete = 16
        case abandoned = 32
        case crashed = 64
        case crashedIncomplete = 80
    }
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
    /// The holder's session or lease was not renewed in time, or its crash was reported.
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

extension Cause {
    /// The word for the cause in labels, JSON and the log.
    package var word: String {
        switch self {
        case .joined: "joined"
        case .resigned: "resigned"
        case .closed: "closed"
        case .expired: "expired"
        case .evicted: "evicted"
        case .handedOver: "handed_over"
        case .deleted: "deleted"
        case .restored: "restored"
        }
    }
}
