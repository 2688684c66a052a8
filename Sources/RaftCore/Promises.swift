/// A server's knowledge of the commands that a leader has answered before their commit
/// (Docs/Internals/Decisions/0022-late-renewals.md). It is only in memory.
///
/// Invariant: each later leader knows a position at or after such a command.
struct Promises: Sendable {
    /// The highest position that this server has promised or heard of; zero if there is none.
    var newest: LogPosition = .zero
    /// The stored term at the start, until a leader's message replaces the lost memory.
    var forgottenTerm: Term

    /// The position that counts in an election.
    var possible: LogPosition {
        guard forgottenTerm > .zero else { return newest }
        return max(newest, LogPosition(index: LogIndex(Raft.largestPlausible), term: forgottenTerm))
    }

    /// Takes the position from a vote, or from a message of the leader.
    mutating func note(_ message: Message) {
        newest = max(newest, message.promised)
        // A chunk of a snapshot may have waited for its connection, so it can be older.
        if case .appendEntries = message.body { forgottenTerm = .zero }
    }
}

extension Raft {
    /// Whether this leader's log may lack a command that an earlier leader has promised. The host
    /// must make up for that with its first command.
    package var lacksPromisedCommand: Bool { leadership.lacksPromisedCommand }

    mutating func promise(through index: LogIndex) {
        guard role == .leader, log.term(at: index) == currentTerm else { return }
        promises.newest = max(promises.newest, LogPosition(index: index, term: currentTerm))
    }

    /// A command of a later term settles a promise as well, because its leader has made up for it.
    /// A no-op or a configuration does not.
    mutating func inheritPromises() {
        promises = Promises(newest: promises.possible, forgottenTerm: .zero)
        var last: Entry? = log.entry(at: log.lastIndex)
        while let entry = last, entry.payload.isEmpty || entry.isConfiguration {
            last = log.entry(at: entry.index.previous())
        }
        let command: LogPosition = last.map { LogPosition(index: $0.index, term: $0.term) } ?? .zero
        leadership.lacksPromisedCommand = command < promises.newest
    }

    /// A message of this server in its current term.
    func message(_ body: Message.Body) -> Message {
        let promised: LogPosition =
            switch body {
            case .appendEntries, .installSnapshot: promises.newest
            case .requestVoteReply(let reply): reply.voteGranted ? promises.possible : .zero
            case .requestVote, .appendEntriesReply, .installSnapshotReply, .timeoutNow: .zero
            }
        return Message(from: id, term: currentTerm, body: body, promised: promised)
    }
}
