import LatchCoding
import RaftCore

// Some messages are dangerous only in a state that they seldom meet. So copies of servers get them
// in whatever state these are, and must react as Figures 2 and 13 say.
extension Raft {
    /// A copy after these messages, and its effects.
    private func after(_ messages: [Message]) -> (raft: Raft, effects: Effects) {
        var (copy, effects) = (self, Effects())
        for message in messages {
            copy.step(.received(message), at: Instant(milliseconds: 0), into: &effects)
        }
        return (copy, effects)
    }

    private func expect(
        _ condition: Bool, _ invariant: String, _ text: String
    ) throws(Violation) {
        try require(condition, invariant, "\(id) would \(text), as \(status.summary)")
    }

    /// - Parameter firstRound: The oldest round of this campaign that asks for the same votes.
    func checkProbes(firstRound: UInt64) throws(Violation) {
        switch role {
        case .leader:
            try probeLeader()
            try probeTransfer()
            try probeRoom()
        case .candidate, .preCandidate: try probeCandidate(firstRound)
        case .follower: try probeFollower()
        }
    }

    /// A leader of the next term meets the entries that are not committed here.
    private func probeFollower() throws(Violation) {
        let (first, term) = (commitIndex.next(), currentTerm.next())
        guard let entry = log.entry(at: first), let before = log.term(at: commitIndex) else {
            return
        }
        let leader = ServerID(99, admittedAt: first)
        func append(_ entries: [Entry]) -> (raft: Raft, effects: Effects) {
            let append = AppendEntries(
                prevLogIndex: commitIndex, prevLogTerm: before, entries: entries,
                leaderCommit: log.lastIndex, readRound: 0)
            return after([Message(from: leader, term: term, body: .appendEntries(append))])
        }
        func install(of lastTerm: Term) -> (raft: Raft, effects: Effects) {
            let chunk = InstallSnapshot(
                lastIncludedIndex: first, lastIncludedTerm: lastTerm,
                configuration: log.configuration(at: first), totalBytes: 1,
                checksum: CRC32C.checksum([1] as [UInt8]), offset: 0, chunk: [1])
            return after([Message(from: leader, term: term, body: .installSnapshot(chunk))])
        }
        let heartbeat = append([])
        try expect(
            heartbeat.raft.commitIndex == commitIndex && heartbeat.effects.matched <= commitIndex,
            "I6 committed is for ever", "commit or acknowledge entries that no message has matched")
        for (raft, effects) in [append([entry]), install(of: entry.term)] {
            try expect(
                raft.log.lastIndex == log.lastIndex && raft.commitIndex == first
                    && effects.matched <= first,
                "I4 log matching", "lose, commit or acknowledge the entries after one that matches")
        }
        let other = Entry(index: first, term: term, payload: [])
        for (raft, effects) in [append([other]), install(of: term)] {
            let isCut = effects.persist?.truncateFrom == first || effects.persist?.resetsLog == true
            try expect(
                raft.log.lastIndex == first && raft.log.lastTerm == term && isCut
                    && raft.status.durableIndex < first && effects.sendNow.isEmpty,
                "I4 log matching", "keep entries that conflict, or vouch for their replacement")
        }
    }

    /// Votes count only from voters, once, and for an open round of this kind and term.
    private func probeCandidate(_ firstRound: UInt64) throws(Violation) {
        let isPreVote = role == .preCandidate
        let term = isPreVote ? currentTerm.next() : currentTerm
        func votes(
            of voters: [ServerID], round: UInt64, isPreVote: Bool, in term: Term
        ) -> [Message] {
            let reply = RequestVoteReply(voteGranted: true, isPreVote: isPreVote, round: round)
            return voters.map { Message(from: $0, term: term, body: .requestVoteReply(reply)) }
        }
        let others = configuration.voters.filter { $0 != id }
        let strangers = (90..<97).map { ServerID($0, admittedAt: log.lastIndex.next()) }
        let void =
            votes(of: others, round: firstRound &- 1, isPreVote: isPreVote, in: term)
            + votes(of: others, round: openRound, isPreVote: !isPreVote, in: currentTerm)
            + votes(of: strangers, round: openRound, isPreVote: isPreVote, in: term)
        // Any reply may start the election for which a majority of pre-votes has waited.
        let refusal = RequestVoteReply(voteGranted: false, isPreVote: true, round: openRound)
        let idle = Message(from: strangers[0], term: currentTerm, body: .requestVoteReply(refusal))
        let expected = isPreVote && after([idle, idle]).raft.role == .candidate ? .candidate : role
        // A void vote is still a sign of life, so the server may wait for that voter's real one.
        try expect(
            [role, expected].contains(after(void).raft.role), "I1 election safety",
            "count void votes")
        let one = votes(
            of: Array(others.prefix(1)), round: openRound, isPreVote: isPreVote, in: term)
        try expect(
            after(one + one + one).raft.role == after(one + [idle]).raft.role, "I1 election safety",
            "count a vote twice")
    }

    /// A transfer that nobody takes up refuses commands for one election timeout and three commits.
    private func probeTransfer() throws(Violation) {
        guard !isTransferring, let target = configuration.voters.first(where: { $0 != id }) else {
            return
        }
        var (copy, effects) = (self, Effects())
        func step(_ input: Input, after milliseconds: UInt64) {
            let now = Instant(milliseconds: 1 << 40 + milliseconds)
            let reply = AppendEntriesReply(result: .matched(.zero), readRound: 0)
            for voter in configuration.voters where voter != id {
                let message = Message(
                    from: voter, term: currentTerm, body: .appendEntriesReply(reply))
                copy.step(.received(message), at: now, into: &effects)
            }
            copy.step(input, at: now, into: &effects)
        }
        let timeout = settings.electionTimeoutMilliseconds.upperBound + 3 * commitMilliseconds
        step(.transferLeadership(to: target), after: 0)
        step(.timerFired, after: timeout - 1)
        step(.propose([Proposal(id: ProposalID(1), payload: [1])]), after: timeout - 1)
        let hasWaited = copy.isTransferring && copy.log.lastIndex == log.lastIndex
        step(.timerFired, after: timeout)
        try expect(
            hasWaited && !copy.isTransferring, "I49 elections",
            "not keep a transfer up for exactly \(timeout) ms")
    }

    private static let oversized = [UInt8](repeating: 1, count: Entry.maximumPayloadBytes + 1)

    /// A leader refuses a command exactly if it is too long for an entry, or for the rest of a log
    /// that is not empty.
    private func probeRoom() throws(Violation) {
        let waiting = log.slice(from: commitIndex.next(), through: log.lastIndex)
            .reduce(0) { $0 + $1.payload.count }
        let room = min(settings.maximumUncommittedBytes - waiting, 1_000)
        guard room > 0, status.durableIndex == log.lastIndex else { return }
        let payloads = [Self.oversized, [UInt8](repeating: 1, count: room), [1]]
        var (copy, effects) = (self, Effects())
        copy.step(
            .propose(payloads.map { Proposal(id: ProposalID(1), payload: $0) }),
            at: Instant(milliseconds: 0), into: &effects)
        guard copy.role == .leader, !isTransferring else { return }
        let isFull = waiting + room == settings.maximumUncommittedBytes
        try expect(
            copy.log.payloadBytes - log.payloadBytes == room + (isFull ? 0 : 1)
                && effects.proposals.count == 3, "I44 refusals",
            "not take exactly the commands that it has room for")
    }

    /// Only voters commit, and only with an entry of the leader's own term (§5.4.2).
    private func probeLeader() throws(Violation) {
        guard log.lastIndex > commitIndex else { return }
        func matches(_ index: LogIndex, of members: [Member]) -> LogIndex {
            let reply = AppendEntriesReply(result: .matched(index), readRound: 0)
            let messages = members.map {
                Message(from: $0.id, term: currentTerm, body: .appendEntriesReply(reply))
            }
            return after(messages).raft.commitIndex
        }
        let others = configuration.members.filter { $0.id != id }
        // The last change of the members may have made a smaller majority enough.
        guard log.configurationIndex <= commitIndex else { return }
        try expect(
            matches(log.lastIndex, of: others.filter { $0.kind != .voter }) == commitIndex,
            "I7 committed on a durable majority", "count servers without a vote")
        guard log.term(at: commitIndex.next()) != currentTerm else { return }
        try expect(
            matches(commitIndex.next(), of: others) == commitIndex, "§5.4.2 commit rule",
            "commit an entry of an earlier term by counting")
    }
}

extension Effects {
    /// The highest index that the messages acknowledge.
    fileprivate var matched: LogIndex {
        (sendNow + sendAfterPersist).reduce(.zero) { highest, envelope in
            if case .appendEntriesReply(let reply) = envelope.message.body,
                case .matched(let index) = reply.result
            {
                return max(highest, index)
            }
            return highest
        }
    }
}
