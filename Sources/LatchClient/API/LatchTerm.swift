import LatchAPI

/// One term of a latch: the time in which one participant held it. The ledger consists of these.
public struct LatchTerm: Sendable, Hashable {
    /// The number of this grant, counted from 1.
    public let term: UInt64
    /// The token of the grant.
    public let fencingToken: UInt64
    /// The participant that held the latch.
    public let holder: String
    /// The session of the holder.
    public let sessionID: UInt64
    /// When and why the term began.
    public let began: Edge
    /// When and why the term ended. Nil while it is open.
    public let ended: Edge?
    /// The operator that ended the term, by the name in its certificate. Nil if it was none, or if
    /// the cluster has no certificates.
    public let endedBy: String?
    /// The log time before this term without a certain holder. It counts from the end of the term
    /// before, or from the last sign of life of a holder that expired. Zero for the first term.
    public let gap: Duration
    /// The longest time for which the holder before may have continued to act. Zero unless an
    /// operator evicted it or handed the latch over.
    public let overlapBound: Duration
    /// A checksum over all terms of the latch up to this one. It reveals damage.
    public let chain: UInt64
    /// The slot that was held; 0 on an ordinary latch. Terms, tokens, gaps and the chain count
    /// within a slot, so only slot and token together identify a term.
    public let slot: Int
    /// How the holder's work ended: see ``Grant/report(exitStatus:)``. Nil if it reported nothing.
    public let exitStatus: UInt8?
    /// Whether the holder was a reader.
    public let isShared: Bool
    /// How the term ended while its holder was asked to drain. Nil if it was not asked then.
    public let drainEnd: DrainEnd?
    /// Whether a waiter of higher priority had asked for that drain, and not an operator.
    public let isPreempted: Bool
    /// The requests to drain that the holder got: the first one, and up to three more.
    public let drains: [DrainRecord]
    /// Whether the term has ended without work, because its group never had all its latches.
    public let isIncomplete: Bool
    /// Whether the latch was released after work that had failed or was cut short.
    public let isAbandoned: Bool
    /// Whether a guard has reported the death of the holder. The term has then expired early.
    public let isCrashed: Bool

    /// A request to drain, as the ledger keeps it from cluster version 4 on.
    public struct DrainRecord: Sendable, Hashable {
        /// The origin of the request.
        public let kind: Drain.Kind
        /// The preemptor, or the successor of a hand-over.
        public let participant: String?
        /// The caller that asked, by the name in its certificate. Nil without certificates.
        public let by: String?
        /// The cluster's log time at the request.
        public let logTime: Duration
        /// The leader's wall clock, as the time since 1970. Nil if it is not known.
        public let wallTime: Duration?
        /// Whether the request ended before the term did.
        public let isCalledOff: Bool
        /// Whether the latch was paused at the request.
        public let isInPause: Bool

        init(_ record: Latchd_V1_DrainRecord) {
            kind = Drain.Kind(record.kind)
            (isCalledOff, isInPause) = (record.calledOff, record.inPause)
            participant = record.participant.isEmpty ? nil : record.participant
            by = record.by.isEmpty ? nil : record.by
            logTime = .milliseconds(record.logTimeMs)
            wallTime = record.wallTimeMs == 0 ? nil : .milliseconds(record.wallTimeMs)
        }

        /// Compares texts by their bytes, as the nodes do.
        public static func == (left: Self, right: Self) -> Bool {
            (left.kind, left.logTime, left.wallTime) == (right.kind, right.logTime, right.wallTime)
                && (left.isCalledOff, left.isInPause) == (right.isCalledOff, right.isInPause)
                && haveSameBytes([left.participant, left.by], [right.participant, right.by])
        }
    }

    /// The end of a ``Drain``.
    public enum DrainEnd: String, Sendable, Hashable {
        /// The cluster did not have to end the grant. The cause says how the term ended.
        case inTime
        /// The time was over, and the cluster ended the grant.
        case forced
        /// An end that this version does not know.
        case unknown
    }

    /// Compares texts by their bytes, as the nodes do.
    public static func == (left: Self, right: Self) -> Bool {
        (left.term, left.fencingToken, left.sessionID, left.chain)
            == (right.term, right.fencingToken, right.sessionID, right.chain)
            && (left.began, left.ended, left.gap, left.overlapBound)
                == (right.began, right.ended, right.gap, right.overlapBound)
            && (left.slot, left.exitStatus) == (right.slot, right.exitStatus)
            && haveSameBytes([left.holder, left.endedBy], [right.holder, right.endedBy])
            && left.hasModes(of: right)
    }

    private func hasModes(of other: Self) -> Bool {
        isShared == other.isShared && drainEnd == other.drainEnd && isPreempted == other.isPreempted
            && drains == other.drains && isIncomplete == other.isIncomplete
            && isAbandoned == other.isAbandoned && isCrashed == other.isCrashed
    }

    /// The beginning or the end of a term.
    public struct Edge: Sendable, Hashable {
        /// The reason for the beginning or end.
        public let cause: Cause
        /// The index of the log entry that caused it.
        public let index: UInt64
        /// The Raft term of the leader that wrote the entry.
        public let raftTerm: UInt64
        /// The cluster's log time. It stands still while there is no leader.
        public let logTime: Duration
        /// The leader's wall clock, as the time since 1970. It is only for people. Nil if it is not
        /// known.
        public let wallTime: Duration?

        init(_ edge: Latchd_V1_TermEdge) {
            cause = Cause(edge.cause)
            index = edge.index
            raftTerm = edge.raftTerm
            logTime = .milliseconds(edge.logTimeMs)
            wallTime = edge.wallTimeMs == 0 ? nil : .milliseconds(edge.wallTimeMs)
        }
    }

    /// The reason why a term began or ended.
    public enum Cause: String, Sendable, Hashable {
        /// A participant joined the empty latch.
        case joined
        /// The holder left.
        case resigned
        /// The holder's session was closed.
        case closed
        /// The holder's session expired, or a guard has reported its crash.
        case expired
        /// An operator took the holder out of the latch.
        case evicted
        /// The latch was handed over to another participant.
        case handedOver
        /// The latch was deleted.
        case deleted
        /// The cluster was restored from a backup.
        case restored
        /// A cause that this version does not know.
        case unknown

        init(_ cause: Latchd_V1_Cause) {
            self =
                switch cause {
                case .joined: .joined
                case .resigned: .resigned
                case .closed: .closed
                case .expired: .expired
                case .evicted: .evicted
                case .handedOver: .handedOver
                case .deleted: .deleted
                case .restored: .restored
                case .unspecified, .UNRECOGNIZED: .unknown
                }
        }
    }

    init(_ term: Latchd_V1_Term) {
        self.term = term.term
        fencingToken = term.fencingToken
        holder = term.holder
        sessionID = term.sessionID
        began = Edge(term.began)
        ended = term.hasEnded ? Edge(term.ended) : nil
        endedBy = term.endedBy.isEmpty ? nil : term.endedBy
        gap = .milliseconds(term.gapMs)
        overlapBound = .milliseconds(term.overlapBoundMs)
        chain = term.chain
        slot = Int(term.slot)
        exitStatus = term.hasExitStatus ? UInt8(clamping: term.exitStatus) : nil
        (isShared, isPreempted) = (term.shared, term.preempted)
        (drains, isIncomplete) = (term.drains.map(DrainRecord.init), term.incomplete)
        (isAbandoned, isCrashed) = (term.abandoned, term.crashed)
        drainEnd =
            switch term.drainEnd {
            case .unspecified: nil
            case .inTime: .inTime
            case .forced: .forced
            case .UNRECOGNIZED: .unknown
            }
    }
}

/// The ledger of one latch.
///
/// ```swift
/// for term in try await cluster.history("payments/primary").terms {
///     print(term.holder, "held token", term.fencingToken)
/// }
/// ```
public struct LatchHistory: Sendable, Hashable {
    /// The terms, oldest first. The last one of each slot may still be open.
    public let terms: [LatchTerm]
    /// Whether older terms are missing. The servers keep the newest 64, or fewer if there are more
    /// than 15,000 latches. With more than 16 slots, each slot keeps fewer.
    public let isTruncated: Bool
    /// The log index of the state that the ledger shows.
    public let index: UInt64
    /// The cluster's log time at ``index``. The length of the open term counts up to here.
    public let logTime: Duration
    /// The operator who last deleted a latch of this name. Nil if none is known: the servers keep
    /// the newest 1,000 deletions, and none without certificates.
    public internal(set) var deletedBy: String?
    /// Whether a holder of any slot that an operator forced out may still act at ``logTime``.
    package internal(set) var mayOverlap: Bool = false
    /// The newest changes of its pause, oldest first.
    package internal(set) var pauses: [LatchPause.Change] = []

    /// Returns the length of a term, up to now if it is still open. It is in log time, because the
    /// wall clocks of two nodes may differ.
    public func length(of term: LatchTerm) -> Duration {
        max(.zero, (term.ended?.logTime ?? logTime) - term.began.logTime)
    }

    /// Returns a copy with only the terms of one slot.
    package func only(slot: Int) -> LatchHistory {
        LatchHistory(
            terms: terms.filter { $0.slot == slot }, isTruncated: isTruncated, index: index,
            logTime: logTime, deletedBy: slot == 0 ? deletedBy : nil, mayOverlap: mayOverlap)
    }

    /// Returns a copy with only the newest terms.
    package func newest(_ count: Int) -> LatchHistory {
        LatchHistory(
            terms: Array(terms.suffix(count)), isTruncated: isTruncated || terms.count > count,
            index: index, logTime: logTime, deletedBy: deletedBy, mayOverlap: mayOverlap,
            pauses: Array(pauses.suffix(count)))
    }
}

/// The cluster's answer about a fencing token.
public struct TokenCheck: Sendable, Hashable {
    /// The state of a fencing token.
    public enum Verdict: String, Sendable, Hashable {
        /// The latch is held under this token.
        case current
        /// There was a later grant, or the holder is out of the latch.
        case outdated
        /// The latch never granted this token.
        case unknown
    }

    /// The state of the token.
    public let verdict: Verdict
    /// The token of the last grant. 0 if there was none.
    public let currentToken: UInt64
    /// The log index of the state that the answer shows.
    public let index: UInt64
}

extension Duration {
    /// Saturates if the count does not fit.
    static func milliseconds(_ count: UInt64) -> Duration {
        .milliseconds(Int64(clamping: count))
    }
}
