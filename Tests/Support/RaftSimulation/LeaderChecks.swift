import LatchNode
import RaftCore

// Checks the conditions on which a leader relies: its votes, its knowledge of the followers, and
// its contact with a majority.

extension Simulation {
    /// I1: a majority of disks must hold the votes for a new leader.
    func checkVotes(for process: SimulatedProcess, in term: Term) throws(Violation) {
        guard let configuration = process.node?.raft.configuration else { return }
        let votes = servers(configuration.voters).count { $0.disk.votes[term] == process.id }
        try require(
            votes >= configuration.majority, "I1 election safety",
            "\(process.id) leads term \(term) with \(votes) votes on disks, of \(configuration)")
    }

    /// Runs all checks after each turn of a leader.
    func checkLeader(_ process: SimulatedProcess, _ raft: Raft) throws(Violation) {
        guard raft.role == .leader, processes.count > 1 else { return }
        try checkBeliefs(of: process, raft)
        try checkQuorum(of: process, raft)
    }

    /// I7: the entries that a leader counts for a follower must be on that follower's disk. This
    /// does not apply to a follower that is already in a later term.
    private func checkBeliefs(of process: SimulatedProcess, _ raft: Raft) throws(Violation) {
        let term = raft.currentTerm
        for follower in processes where follower !== process && !follower.isImpostor {
            let index = raft.matchIndex(of: follower.id)
            guard index > .zero, follower.disk.image.currentTerm <= term else { continue }
            try require(
                follower.disk.holds(index, term: raft.log.term(at: index)),
                "I7 what a leader believes",
                "\(process.id) counts \(index) for \(follower.id), whose disk does not hold it")
        }
    }

    /// C7: a reply of an earlier term must not change the leader's knowledge or cause a message.
    /// The check gives the reply to a copy of the server first.
    func checkLateReply(_ message: Message, to process: SimulatedProcess) throws(Violation) {
        guard let node = process.node, node.raft.role == .leader,
            message.term < node.raft.currentTerm, message.isReplyToLeader
        else { return }
        let raft = node.raft
        var copy = raft
        var effects = Effects()
        copy.step(.received(message), at: Instant(milliseconds: 0), into: &effects)
        let (before, after) = (raft.status.followers, copy.status.followers)
        let isSame = zip(before, after).allSatisfy { one, other in
            one.matchIndex == other.matchIndex && one.nextIndex == other.nextIndex
                && one.mode == other.mode
        }
        mark(.lateReply)
        if case .appendEntriesReply(let reply) = message.body,
            case .matched(let index) = reply.result,
            let known = before.first(where: { $0.id == message.from }), index > known.matchIndex
        {
            mark(.lateReplyBeyondMatch)
        }
        try require(
            isSame && copy.commitIndex == raft.commitIndex && effects.reads.isEmpty
                && effects.sendNow.isEmpty && effects.sendAfterPersist.isEmpty,
            "C7 late reply",
            "\(process.id), leader of term \(raft.currentTerm), counts a reply of "
                + "\(message.from) of term \(message.term)")
    }

    /// C3: a leader must step down if it hears no majority for the longest election timeout. The
    /// bound allows for a clock that is 5 % slow and for late turns. A first answer has two
    /// rounds of pre-votes more, and so have all on slow links. An overdue commit adds its time.
    private func checkQuorum(of process: SimulatedProcess, _ raft: Raft) throws(Violation) {
        let bound = options.settings.electionTimeoutMilliseconds.upperBound * 106 / 100 + 50
        let hasMajority = configurations(of: process, raft).contains { configuration in
            let recent = servers(configuration.voters).count { voter in
                let timers: RaftTimers = process.record.timers
                let roundTrip: UInt64 = min(timers.canvass, process.record.slowestCommit)
                let isSlow: Bool =
                    roundTrip > options.settings.electionTimeoutMilliseconds.lowerBound
                let slack: UInt64 =
                    process.record.allowance.milliseconds + (isSlow ? 2 * roundTrip : 0)
                    + (timers.answered.contains(voter.id) ? 0 : 2 * timers.canvass)
                let heardAt: UInt64 = max(process.heard[voter.position], process.ledSince)
                return voter === process || now <= heardAt + bound + slack * 106 / 100
            }
            return recent >= configuration.majority
        }
        try require(
            hasMajority, "C3 leads without a majority",
            "\(process.id) has heard no majority for \(bound) ms")
    }
}

extension Message {
    var isReplyToLeader: Bool {
        switch body {
        case .appendEntriesReply, .installSnapshotReply: true
        case .requestVote, .requestVoteReply, .appendEntries, .installSnapshot, .timeoutNow: false
        }
    }
}
