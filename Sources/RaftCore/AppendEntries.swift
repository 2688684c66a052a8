/// AppendEntries (Figure 2). Without entries, it is a heartbeat.
package struct AppendEntries: Hashable, Sendable {
    package let prevLogIndex: LogIndex
    package let prevLogTerm: Term
    package let entries: [Entry]
    package let leaderCommit: LogIndex
    /// The newest ReadIndex round that began before this message (thesis §6.4). The reply repeats
    /// it.
    package let readRound: UInt64
    /// False if the message only announces `leaderCommit`. The follower then answers only a
    /// mismatch.
    package let expectsReply: Bool

    package init(
        prevLogIndex: LogIndex, prevLogTerm: Term, entries: [Entry], leaderCommit: LogIndex,
        readRound: UInt64, expectsReply: Bool = true
    ) {
        self.prevLogIndex = prevLogIndex
        self.prevLogTerm = prevLogTerm
        self.entries = entries
        self.leaderCommit = leaderCommit
        self.readRound = readRound
        self.expectsReply = expectsReply
    }
}

extension AppendEntries {
    /// This message and `next` as one, or nil if there is a gap between them or they are too large.
    func followed(by next: AppendEntries, within settings: RaftSettings) -> AppendEntries? {
        guard prevLogIndex.advanced(by: entries.count) == next.prevLogIndex else { return nil }
        let joined: [Entry]
        if next.entries.isEmpty {
            joined = entries
        } else if entries.isEmpty {
            joined = next.entries
        } else {
            guard entries.count + next.entries.count <= settings.maximumEntriesPerAppend
            else { return nil }
            joined = entries + next.entries
            let bytes = joined.reduce(0) { $0 + $1.payload.count }
            guard bytes <= settings.maximumBytesPerAppend else { return nil }
        }
        return AppendEntries(
            prevLogIndex: prevLogIndex, prevLogTerm: prevLogTerm, entries: joined,
            leaderCommit: max(leaderCommit, next.leaderCommit),
            readRound: max(readRound, next.readRound),
            expectsReply: expectsReply || next.expectsReply)
    }
}

/// The answer to ``AppendEntries``.
package struct AppendEntriesReply: Hashable, Sendable {
    package enum Result: Hashable, Sendable {
        /// The follower's durable log matches the leader's up to and including this index.
        case matched(LogIndex)
        /// The entry before the batch does not match. The last match is at or before `hintIndex`,
        /// and the follower's entry there has the term `hintTerm` (§5.3).
        case mismatch(rejectedPrevLogIndex: LogIndex, hintIndex: LogIndex, hintTerm: Term)
    }
    package let result: Result
    package let readRound: UInt64
    /// Whether the follower wants to know of each commit at once (``Input/awaitsCommit(_:)``).
    package let awaitsCommit: Bool

    package init(result: Result, readRound: UInt64, awaitsCommit: Bool = true) {
        self.result = result
        self.readRound = readRound
        self.awaitsCommit = awaitsCommit
    }
}

extension Raft {
    /// Handles AppendEntries (Figure 2, receiver steps 2 to 5). `acceptLeader` has done step 1.
    mutating func handleAppendEntries(
        _ append: AppendEntries, from leader: ServerID, into effects: inout Effects
    ) {
        if let refusal = refusalOfPrevious(append) {
            effects.decisions.append(.refusedAppend(from: leader, reason: refusal))
            return replyMismatch(append, append.readRound, to: leader, into: &effects)
        }
        let lastNewIndex = append.prevLogIndex.advanced(by: append.entries.count)
        storeEntries(append, into: &effects)
        // C9 (Figure 2, step 5): this message confirms entries up to `lastNewIndex` only. Later
        // entries may come from another leader.
        commit(through: min(append.leaderCommit, lastNewIndex), into: &effects)
        // Leader Completeness (Figure 3): the leader has every entry that is committed here.
        replyMatched(append, through: max(lastNewIndex, commitIndex), to: leader, into: &effects)
    }

    /// Refuses AppendEntries of an old term (Figure 2, step 1). Our term in the reply makes the old
    /// leader step down. The reply names read round 0: the old leader may lead again, in our term,
    /// and a restart resets its rounds. A round of the past term must not confirm a new one (thesis
    /// §6.4).
    mutating func refuseStaleAppend(
        _ append: AppendEntries, of message: Message, into effects: inout Effects
    ) {
        effects.decisions.append(
            .refusedAppend(from: message.from, reason: .staleTerm(theirs: message.term)))
        replyMismatch(append, 0, to: message.from, into: &effects)
    }

    /// Checks the entry before the batch (Figure 2, step 2: "reply false if log doesn't contain an
    /// entry at prevLogIndex whose term matches prevLogTerm").
    private func refusalOfPrevious(_ append: AppendEntries) -> AppendRefusal? {
        guard append.prevLogIndex <= log.lastIndex else {
            return .gap(prevLogIndex: append.prevLogIndex, lastLogIndex: log.lastIndex)
        }
        guard let mine = log.term(at: append.prevLogIndex) else {
            // This entry is before the log's base. It is committed, so the leader has the same one
            // (Leader Completeness, Figure 3).
            return nil
        }
        guard mine != append.prevLogTerm else { return nil }
        precondition(
            append.prevLogIndex > commitIndex,
            "Leader Completeness (Figure 3): the leader lacks committed \(append.prevLogIndex)")
        return .conflict(
            prevLogIndex: append.prevLogIndex, theirs: append.prevLogTerm, mine: mine)
    }

    /// Stores the entries (Figure 2, steps 3 and 4). Deletes only from a real conflict on (C8).
    private mutating func storeEntries(_ append: AppendEntries, into effects: inout Effects) {
        var known = 0
        for entry in append.entries {
            if entry.index <= log.baseIndex {
                known += 1
                continue
            }
            guard let mine = log.term(at: entry.index) else { break }
            if mine != entry.term {
                truncateLog(from: entry.index, into: &effects)
                break
            }
            known += 1
        }
        let new = append.entries[known...]
        guard let first = new.first, let last = new.last else { return }
        appendToLog(new, into: &effects)
        effects.decisions.append(
            .appended(first: first.index, last: last.index, term: last.term))
    }

    /// Reports a match. The leader counts it as durable, so the reply waits for the disk or names
    /// only the durable part.
    private mutating func replyMatched(
        _ append: AppendEntries, through matchIndex: LogIndex, to leader: ServerID,
        into effects: inout Effects
    ) {
        guard append.expectsReply else { return }
        func reply(_ index: LogIndex) -> Message.Body {
            .appendEntriesReply(
                AppendEntriesReply(
                    result: .matched(index), readRound: append.readRound,
                    awaitsCommit: awaitsCommit))
        }
        // The answer to a heartbeat never waits.
        let waits = matchIndex > persistence.durableIndex && !append.entries.isEmpty
        // A probe takes the place of a heartbeat. So a slow disk must not silence this server, and
        // a repeated probe must not cost it another sync.
        let isSlow: Bool =
            now.milliseconds(since: persistence.busySince) > settings.heartbeatIntervalMilliseconds
        if !waits || isSlow && isTermDurable {
            send(reply(min(matchIndex, persistence.durableIndex)), to: leader, into: &effects)
        }
        if waits, !isSlow || effects.persist != nil {
            sendAfterPersist(reply(matchIndex), to: leader, into: &effects)
        }
    }

    /// Refuses a batch that does not fit this log. The reply names the last index that can match,
    /// so the leader skips whole terms (§5.3).
    private mutating func replyMismatch(
        _ append: AppendEntries, _ readRound: UInt64, to leader: ServerID,
        into effects: inout Effects
    ) {
        let candidate = log.lastIndex(
            atOrBefore: min(append.prevLogIndex.previous(), log.lastIndex),
            withTermAtMost: append.prevLogTerm)
        // Committed entries match the log of every later leader (Leader Completeness, Figure 3).
        let hint = min(max(candidate, commitIndex), log.lastIndex)
        let reply = AppendEntriesReply(
            result: .mismatch(
                rejectedPrevLogIndex: append.prevLogIndex, hintIndex: hint,
                hintTerm: log.term(at: hint) ?? .zero),
            readRound: readRound, awaitsCommit: awaitsCommit)
        send(.appendEntriesReply(reply), to: leader, into: &effects)
    }
}
