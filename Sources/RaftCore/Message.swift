/// One message between two servers: an RPC of Figure 2, Figure 13 or the thesis, or its reply.
package struct Message: Hashable, Sendable {
    package let from: ServerID
    /// The sender's `currentTerm`. A pre-vote carries the term of the planned election (see
    /// ``RequestVote``).
    package let term: Term
    package let body: Body
    /// In a vote and in a leader's message: see ``Promises``.
    package let promised: LogPosition

    package init(from: ServerID, term: Term, body: Body, promised: LogPosition = .zero) {
        self.from = from
        self.term = term
        self.body = body
        self.promised = promised
    }

    package enum Body: Hashable, Sendable {
        case requestVote(RequestVote)
        case requestVoteReply(RequestVoteReply)
        case appendEntries(AppendEntries)
        case appendEntriesReply(AppendEntriesReply)
        case installSnapshot(InstallSnapshot)
        case installSnapshotReply(InstallSnapshotReply)
        case timeoutNow
    }
}

/// A message and its receiver.
package struct Envelope: Hashable, Sendable {
    package let to: ServerID
    package let message: Message
    package init(to: ServerID, message: Message) {
        self.to = to
        self.message = message
    }
}

extension Raft {
    /// Why `message` cannot come from a correct server of this cluster, or nil if it can.
    ///
    /// The sender need not be a member here: its configuration may be newer than this server's
    /// (thesis §4.1). The transport has checked that it belongs to the cluster.
    ///
    /// After this check, sums of the peer's numbers do not overflow, and the entries are
    /// contiguous.
    func reasonToIgnore(_ message: Message) -> IgnoredReason? {
        if message.from == id { return .claimsToBeUs }
        guard message.term.rawValue < Raft.largestPlausible, Raft.isPlausible(message) else {
            return .absurdValue
        }
        if case .appendEntries(let append) = message.body,
            !Raft.isSlice(append, ofLogIn: message.term)
        {
            return .malformedEntries
        }
        return nil
    }

    private static func isPlausible(_ message: Message) -> Bool {
        let term = message.term
        guard message.promised.term <= term else { return false }
        switch message.body {
        case .requestVote(let request):
            return isPlausible(request.lastLogIndex, request.lastLogTerm, in: term)
                && request.lastLogTerm < term
        case .requestVoteReply:
            return true
        case .appendEntries(let append):
            return isPlausible(append.prevLogIndex, append.prevLogTerm, in: term)
                && isPlausible(append.prevLogIndex.advanced(by: append.entries.count))
                && isPlausible(append.leaderCommit)
        case .appendEntriesReply(let reply):
            switch reply.result {
            case .matched(let index): return isPlausible(index)
            case .mismatch(let rejected, let hint, let hintTerm):
                return isPlausible(rejected) && isPlausible(hint)
                    && hintTerm.rawValue <= largestPlausible
            }
        case .installSnapshot(let chunk):
            return isPlausible(chunk.lastIncludedIndex, chunk.lastIncludedTerm, in: term)
                && chunk.lastIncludedIndex > .zero
                && chunk.totalBytes <= UInt64(Snapshot.maximumBytes)
                && chunk.offset <= chunk.totalBytes
                && UInt64(chunk.chunk.count) <= chunk.totalBytes - chunk.offset
        case .installSnapshotReply(let reply):
            guard case .installed(let index) = reply.result else {
                return isPlausible(reply.lastIncludedIndex)
            }
            return isPlausible(reply.lastIncludedIndex) && isPlausible(index)
        case .timeoutNow:
            return term > .zero
        }
    }

    private static func isPlausible(_ index: LogIndex) -> Bool {
        index.rawValue <= largestPlausible
    }

    /// Checks the index and the term of an entry in a message of `term`. B05: only index 0 has term
    /// 0. A compacted entry must never look like index 0.
    private static func isPlausible(_ index: LogIndex, _ entryTerm: Term, in term: Term) -> Bool {
        isPlausible(index) && entryTerm <= term && term > .zero
            && (index == .zero) == (entryTerm == .zero)
    }

    /// Whether the entries follow each other and the one before them.
    private static func isSlice(_ append: AppendEntries, ofLogIn term: Term) -> Bool {
        var previous = LogPosition(index: append.prevLogIndex, term: append.prevLogTerm)
        for entry in append.entries {
            guard entry.index == previous.index.next(), entry.term >= previous.term,
                entry.term > .zero, entry.term <= term,
                entry.payload.count <= Entry.maximumPayloadBytes,
                !entry.isConfiguration
                    || (try? ClusterConfiguration(decoding: entry.payload)) != nil
            else { return false }
            previous = LogPosition(index: entry.index, term: entry.term)
        }
        return true
    }
}
