/// The work that a step leaves to the host, as data.
///
/// The host carries out the fields from `sendNow` to `reads`, from top to bottom. Several steps may
/// add to one `Effects` before that; the core merges them.
package struct Effects: Sendable, Equatable {
    /// Messages that wait for nothing: everything they promise is already durable. A leader sends
    /// its AppendEntries here while its own disk writes (thesis §10.2.1).
    package var sendNow: [Envelope] = []
    /// One transaction and one fsync, after all earlier ones. The host goes on without waiting, and
    /// steps `.persisted(id)` when it is durable.
    package var persist: Persist?
    /// Messages that promise the content of `persist`. They wait until it is durable. Empty if
    /// `persist` is nil.
    package var sendAfterPersist: [Envelope] = []
    /// The snapshot that replaces the state of the state machine, and all entries that the host has
    /// not applied yet. It need not be durable.
    package var restore: Snapshot?
    /// Committed entries, in order, each exactly once. They follow `restore` and all earlier
    /// entries; the host may apply them later. They need not be durable here.
    package var apply: [Entry] = []
    /// Answers to reads. A granted read waits until the host has applied the entry at its index.
    package var reads: [ReadGrant] = []

    // The rest is no work and has no place in the order. The host may take it after any step.

    /// The fate of each proposal, known when its step returns.
    package var proposals: [ProposalFate] = []
    /// The reasons behind these effects, for traces and logs.
    package var decisions: [Decision] = []
    /// The memory of replaced logs and snapshots. To free it takes time in proportion to its size,
    /// so the host may do that on another thread.
    package var oldLogs: [[Entry]] = []
    package var oldSnapshots: [Snapshot] = []

    package init() {}
}

/// One durable step. The host writes the fields from top to bottom in one transaction.
package struct Persist: Sendable, Equatable {
    package let id: PersistID
    /// The term and the vote, always together in one row (B02).
    package var vote: Vote?
    /// A snapshot from the leader, or one of this server's own state machine.
    package var snapshot: Snapshot?
    /// Whether to delete the whole log first, because an installed snapshot replaces it (§7).
    package var resetsLog: Bool = false
    /// The first entry to delete, with all that follow it (§5.3), before `append`.
    package var truncateFrom: LogIndex?
    /// Entries without a gap. The first one is at `truncateFrom` if that is set.
    package var append: [Entry] = []
    /// The last entry to delete from the start of the log. The snapshot in this or an earlier
    /// persist covers it.
    package var purgeThrough: LogIndex?

    package init(id: PersistID) { self.id = id }

    package struct Vote: Sendable, Equatable {
        package let currentTerm: Term
        package let votedFor: ServerID?
        package init(currentTerm: Term, votedFor: ServerID?) {
            self.currentTerm = currentTerm
            self.votedFor = votedFor
        }
    }
}

/// The answer to one `.read`.
package struct ReadGrant: Sendable, Equatable {
    package enum Result: Sendable, Equatable {
        /// The read is linearizable once the host has applied everything up to this index.
        case granted(LogIndex)
        case refused(Refusal)
    }
    package let id: ReadID
    package let result: Result
}

/// The immediate result of one proposal.
package struct ProposalFate: Sendable, Equatable {
    package enum Result: Sendable, Equatable {
        /// The entry is in the leader's log. It is committed if the host applies an entry with this
        /// index and this term.
        case appended(LogIndex, Term)
        /// The proposal is in no log and never will be.
        case refused(Refusal)
    }
    package let id: ProposalID
    package let result: Result
}

/// Why a server refuses a proposal or a read.
package enum Refusal: Sendable, Equatable {
    case notLeader(leader: ServerID?)
    /// The leader is handing over. The host can ask again shortly.
    case transferringLeadership(to: ServerID)
    /// Too many bytes are uncommitted: the cluster is slower than its clients.
    case overloaded
    case payloadTooLong(bytes: Int, limit: Int)
}

extension Refusal: CustomStringConvertible {
    package var description: String {
        switch self {
        case .notLeader(let leader?): "\(leader) leads"
        case .notLeader(nil): "no leader is known"
        case .transferringLeadership(let target): "leadership goes to \(target)"
        case .overloaded: "too much is uncommitted"
        case .payloadTooLong(let bytes, let limit): "\(bytes) bytes are over the limit of \(limit)"
        }
    }
}
