/// The "persistent state on all servers" of Figure 2, and the newest snapshot.
package struct PersistentState: Equatable, Sendable {
    package var currentTerm: Term
    package var votedFor: ServerID?
    package var snapshot: Snapshot?
    /// Entries without a gap. The first index is at most one past the snapshot's. Some entries that
    /// the snapshot covers remain for slow followers.
    package var entries: [Entry]

    package init(
        currentTerm: Term = .zero, votedFor: ServerID? = nil, snapshot: Snapshot? = nil,
        entries: [Entry] = []
    ) {
        self.currentTerm = currentTerm
        self.votedFor = votedFor
        self.snapshot = snapshot
        self.entries = entries
    }
}

/// Why a server cannot start with the state on its disk.
package enum RestoreFailure: Error, Equatable, Sendable, CustomStringConvertible {
    /// The entries have gaps, falling terms, a damaged configuration, or do not join the snapshot.
    case brokenLog
    /// The last entry has a higher term than `currentTerm`. A correct server always writes the term
    /// first.
    case termBehindLog
    /// A term or an index is larger than any cluster can reach.
    case absurdValue

    package var description: String {
        switch self {
        case .brokenLog:
            "the stored log is broken: it has a gap, a falling term or a damaged configuration, or "
                + "does not join the snapshot"
        case .termBehindLog: "the stored term is lower than that of the last stored entry"
        case .absurdValue: "a stored term or index is absurdly large"
        }
    }

    /// Throws `absurdValue` if arithmetic on the numbers of `state` could overflow.
    static func check(_ state: PersistentState) throws(RestoreFailure) {
        var numbers: [UInt64] = [state.currentTerm.rawValue]
        for entry in [state.entries.first, state.entries.last] {
            guard let entry else { continue }
            numbers += [entry.index.rawValue, entry.term.rawValue]
        }
        if let snapshot = state.snapshot {
            numbers += [snapshot.lastIncludedIndex.rawValue, snapshot.lastIncludedTerm.rawValue]
        }
        guard numbers.allSatisfy({ $0 <= Raft.largestPlausible }) else { throw .absurdValue }
    }
}

/// The durable part of the persistent state, and the part on its way to the disk.
///
/// The host writes batches in the order of their ids. So an acknowledged id also covers all earlier
/// ones.
struct Persistence: Sendable {
    /// One batch that the host received and that is not yet durable.
    struct Queued: Sendable {
        let id: PersistID
        /// Once this batch is durable, the durable log equals ours up to this index. A later
        /// truncation lowers it, so that a late acknowledgement does not count for replaced
        /// entries.
        var lastIndex: LogIndex
        var vote: Persist.Vote?
        /// The payload bytes of the entries in this batch.
        var bytes = 0
        /// The last entry that the log in memory can drop once this batch's snapshot is durable.
        var compactThrough: LogIndex?
    }

    var lastID = PersistID(0)
    /// Ascending by id.
    var queued: [Queued] = []
    var durableVote: Persist.Vote
    /// The payload bytes of the entries in `queued`.
    private(set) var unwrittenBytes = 0
    /// The durable log equals `Raft.log` up to this index. Invariant: at most `log.lastIndex`.
    var durableIndex: LogIndex
    /// The last moment at which the disk finished a write, or had none.
    var busySince: Instant = Instant(milliseconds: 0)
    /// The time that the last write took.
    var syncMilliseconds: UInt64 = 0

    /// Lowers all positions to `index`, because the log changed after it.
    mutating func lower(to index: LogIndex) {
        durableIndex = min(durableIndex, index)
        for position in queued.indices {
            queued[position].lastIndex = min(queued[position].lastIndex, index)
        }
    }

    /// Counts entries that joined the newest batch. `bytes` is the size of their payloads.
    mutating func noteAppended(bytes: Int, lastIndex: LogIndex) {
        unwrittenBytes += bytes
        updateNewest {
            $0.lastIndex = lastIndex
            $0.bytes += bytes
        }
    }

    /// Removes the oldest batches, which are now durable. Thousands may have waited for a stall.
    mutating func removeOldest(_ count: Int) {
        for place in 0..<count { unwrittenBytes -= queued[place].bytes }
        queued.removeFirst(count)
    }

    /// Changes the newest batch, which is still in the host's `Effects`.
    mutating func updateNewest(_ change: (inout Queued) -> Void) {
        precondition(!queued.isEmpty, "a batch is opened before it is changed")
        change(&queued[queued.count - 1])
    }
}

extension Raft {
    /// Whether `currentTerm` is on disk. Only then may a message state it.
    var isTermDurable: Bool { persistence.durableVote.currentTerm == currentTerm }

    /// Whether `votedFor` is on disk too.
    var isVoteDurable: Bool { isTermDurable && persistence.durableVote.votedFor == votedFor }

    /// Opens a batch in `effects` if there is none. It carries a change, or only holds messages
    /// back.
    mutating func openPersist(into effects: inout Effects) {
        if let open = effects.persist {
            precondition(
                open.id == persistence.queued.last?.id, "one Effects value belongs to one server")
            return
        }
        let id = PersistID(persistence.lastID.rawValue + 1)
        persistence.lastID = id
        if persistence.queued.isEmpty { persistence.busySince = now }
        persistence.queued.append(
            Persistence.Queued(id: id, lastIndex: log.lastIndex, vote: nil, compactThrough: nil))
        effects.persist = Persist(id: id)
    }

    /// Writes the term and the vote, always together (B02).
    mutating func persistVote(into effects: inout Effects) {
        openPersist(into: &effects)
        let vote = Persist.Vote(currentTerm: currentTerm, votedFor: votedFor)
        if let earlier = effects.persist?.vote, earlier.currentTerm < currentTerm {
            Raft.withdrawVotes(before: currentTerm, from: &effects)
        }
        effects.persist?.vote = vote
        persistence.updateNewest { $0.vote = vote }
        (election.givesWayUntil, election.rivalMayLead) = (nil, false)
        pace.interrupt()
    }

    /// Removes the messages that promise a vote of an earlier term. That vote never reaches the
    /// disk.
    private static func withdrawVotes(before term: Term, from effects: inout Effects) {
        effects.sendAfterPersist.removeAll { envelope in
            guard envelope.message.term < term else { return false }
            switch envelope.message.body {
            case .requestVote: return true
            case .requestVoteReply(let reply): return reply.voteGranted
            case .appendEntries, .appendEntriesReply, .installSnapshot, .installSnapshotReply,
                .timeoutNow:
                return false
            }
        }
    }

    /// Appends entries to the log, and to the batch for the disk.
    mutating func appendToLog(_ entries: some Collection<Entry>, into effects: inout Effects) {
        guard !entries.isEmpty else { return }
        openPersist(into: &effects)
        for entry in entries {
            log.append(entry)
            if entry.isConfiguration {
                effects.decisions.append(.adoptedConfiguration(configuration, at: entry.index))
            }
        }
        effects.persist?.append.append(contentsOf: entries)
        persistence.noteAppended(
            bytes: entries.reduce(0) { $0 + $1.payload.count }, lastIndex: log.lastIndex)
        pace.appended(log.lastIndex, at: now)
    }

    /// Deletes the entry at `index` and all that follow it (§5.3).
    mutating func truncateLog(from index: LogIndex, into effects: inout Effects) {
        precondition(role != .leader, "Leader Append-Only (Figure 3)")
        precondition(index > commitIndex, "State Machine Safety (Figure 3): \(index) is committed")
        openPersist(into: &effects)
        log.truncate(from: index)
        persistence.lower(to: index.previous())
        Raft.mergeTruncation(from: index, into: &effects)
        // Acknowledgements of deleted entries may still wait in this batch. They must not be sent.
        effects.sendAfterPersist.removeAll { envelope in
            guard case .appendEntriesReply(let reply) = envelope.message.body,
                case .matched(let matchIndex) = reply.result
            else { return false }
            return matchIndex >= index
        }
        effects.decisions.append(.truncated(from: index))
    }

    /// Adds a truncation to the batch. Entries of the batch that are now deleted never reach the
    /// disk.
    private static func mergeTruncation(from index: LogIndex, into effects: inout Effects) {
        guard var persist = effects.persist else { return }
        effects.persist = nil
        defer { effects.persist = persist }
        guard let first = persist.append.first?.index, index >= first else {
            persist.append = []
            persist.truncateFrom = min(persist.truncateFrom ?? index, index)
            return
        }
        persist.append.removeSubrange(Int(index.rawValue - first.rawValue)...)
    }

    /// Sends `body` once everything decided so far is durable. Behind a disk that hangs it may be
    /// dropped instead, as by the network. The answers to heartbeats would else pile up for ever.
    mutating func sendAfterPersist(
        _ body: Message.Body, to server: ServerID, into effects: inout Effects
    ) {
        let isFull: Bool = persistence.queued.count >= settings.maximumQueuedBatches
        if effects.persist == nil, isFull { return }
        openPersist(into: &effects)
        effects.sendAfterPersist.append(Envelope(to: server, message: message(body)))
    }

    /// Sends `body` once `currentTerm` is durable. Everything else that it promises must be durable
    /// already.
    mutating func send(_ body: Message.Body, to server: ServerID, into effects: inout Effects) {
        guard isTermDurable else { return sendAfterPersist(body, to: server, into: &effects) }
        effects.sendNow.append(Envelope(to: server, message: message(body)))
    }

    /// Notes that the batch `id` and all earlier ones are durable. Only now does this server count
    /// itself toward a majority (thesis §10.2.1).
    mutating func handlePersisted(_ id: PersistID, into effects: inout Effects) {
        guard id <= persistence.lastID, id != effects.persist?.id else {
            effects.decisions.append(.ignored(.unknownPersist))
            return
        }
        persistence.syncMilliseconds = now.milliseconds(since: persistence.busySince)
        persistence.busySince = now
        if election.givesWayUntil != nil, !isVoteDurable { giveWay() }
        var compactThrough: LogIndex?
        let count: Int = persistence.queued.firstIndex { $0.id > id } ?? persistence.queued.count
        for place in 0..<count {
            let batch = persistence.queued[place]
            persistence.durableIndex = max(persistence.durableIndex, batch.lastIndex)
            if let vote = batch.vote { persistence.durableVote = vote }
            compactThrough = batch.compactThrough ?? compactThrough
        }
        persistence.removeOldest(count)
        if let compactThrough { compactLog(through: compactThrough, into: &effects) }
        switch role {
        case .leader: advanceCommitIndex(into: &effects)
        case .candidate: countOwnVote(into: &effects)
        case .follower, .preCandidate: break
        }
    }
}
