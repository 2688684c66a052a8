import RaftCore

/// Checks the reads of one leader in one term (thesis §6.4). It knows which servers have confirmed
/// which round, and which index was committed when the round began.
struct ReadRounds {
    private struct Round {
        let number: UInt64
        var reads: Int
        /// The highest index committed anywhere when the oldest read of the round arrived.
        let committed: LogIndex
    }

    private var term = Term.zero
    private var rounds: [Round] = []
    private var newestRound: UInt64 = 0
    /// The number of reads that wait for the first commit of the term, and the committed index when
    /// the first of them arrived.
    private var heldCount = 0
    private var heldSince = LogIndex.zero
    private var confirmed: [ServerID: UInt64] = [:]

    /// The number of reads that wait.
    var count: Int { rounds.reduce(heldCount) { $0 + $1.reads } }

    /// Notes a reply of the term in which this server leads.
    mutating func noteReply(_ reply: AppendEntriesReply, from server: ServerID, in term: Term) {
        begin(term)
        confirmed[server] = max(confirmed[server] ?? 0, reply.readRound)
    }

    private mutating func begin(_ term: Term) {
        guard term != self.term else { return }
        self = ReadRounds()
        self.term = term
    }

    mutating func note(
        _ decision: Decision, in term: Term, committed: LogIndex
    ) throws(Violation) {
        switch decision {
        case .becameLeader(let term, _): begin(term)
        case .heldRead:
            begin(term)
            if heldCount == 0 { heldSince = committed }
            heldCount += 1
        case .beganReadRound(let number, _):
            begin(term)
            // In an older round, replies to messages sent before the read would confirm it.
            try require(
                number > newestRound, "C16 read without a round",
                "a read joins round \(number), which began before it")
            newestRound = number
            let isOfHeld = heldCount > 0
            rounds.append(
                Round(
                    number: number, reads: isOfHeld ? heldCount : 1,
                    committed: isOfHeld ? heldSince : committed))
            heldCount = 0
        // default: open set (only these decisions are about reads)
        default:
            break
        }
    }

    /// Checks the next read, granted at `index`.
    ///
    /// C16: a majority, including the leader, must have answered a message that was sent after the
    /// read arrived. I18: `index` must not be older than the committed index at the arrival of the
    /// read.
    mutating func checkGrant(
        at index: LogIndex, by id: ServerID, among configurations: [ClusterConfiguration]
    ) throws(Violation) {
        guard let round = rounds.first else {
            throw Violation("C16 read without a round", "\(id) grants a read that has no round")
        }
        let isConfirmed = configurations.contains { configuration in
            let supporters = configuration.voters.count {
                $0 == id || confirmed[$0] ?? 0 >= round.number
            }
            return supporters >= configuration.majority
        }
        try require(
            isConfirmed, "C16 read without a round",
            "\(id) grants a read of round \(round.number), confirmed by \(confirmed.count)")
        try require(
            index >= round.committed, "I18 no stale answer",
            "\(id) grants a read at \(index), \(round.committed) was committed before it")
        rounds[0].reads -= 1
        if rounds[0].reads == 0 { rounds.removeFirst() }
    }
}

extension Simulation {
    /// Checks each read that a leader grants in this turn.
    func checkReads(_ effects: borrowing Effects, of process: SimulatedProcess, _ raft: Raft) {
        let configurations = configurations(of: process, raft)
        for decision in effects.decisions {
            check { () throws(Violation) in
                try process.readRounds.note(
                    decision, in: process.ledTerm, committed: observer.commitIndex)
            }
        }
        let limit = options.settings.maximumWaitingReads
        func expectCount(_ isRight: (Int) -> Bool, _ invariant: String) {
            guard !isRight(process.readRounds.count) else { return }
            let detail = "\(process.readRounds.count) reads wait, and the limit is \(limit)"
            fail(Violation(invariant, "on \(process.id), \(detail)"))
        }
        defer { if raft.role == .leader { expectCount({ $0 <= limit }, "I19 bounds") } }
        for grant in effects.reads {
            if grant.result == .refused(.overloaded) {
                mark(.refusedReadOfLeader)
                expectCount({ $0 >= limit }, "I44 refusals")
            }
            guard case .granted(let index) = grant.result else {
                mark(.refusedRead)
                continue
            }
            mark(.grantedRead)
            check { () throws(Violation) in
                try process.readRounds.checkGrant(at: index, by: process.id, among: configurations)
            }
        }
    }

    /// Notes the round in a leader's message. The server must return it in its reply.
    func noteRound(_ message: Message, at process: SimulatedProcess) {
        guard case .appendEntries(let append) = message.body else { return }
        let heard = process.heardRounds[message.term] ?? 0
        process.heardRounds[message.term] = max(heard, append.readRound)
    }

    /// C16: a reply confirms a round only in the term that it names. A restarted leader counts its
    /// rounds from the beginning, so an old number would confirm a round that never reached this
    /// server.
    func checkEcho(_ message: Message, of process: SimulatedProcess) throws(Violation) {
        guard case .appendEntriesReply(let reply) = message.body, reply.readRound > 0 else {
            return
        }
        let heard = process.heardRounds[message.term] ?? 0
        try require(
            reply.readRound <= heard, "C16 read without a round",
            "\(process.id) confirms round \(reply.readRound) of term \(message.term), in which it "
                + "was asked for \(heard)")
    }

    /// Notes a reply that reaches the leader of its own term, since it may confirm a round.
    func noteConfirmation(_ message: Message, at process: SimulatedProcess) {
        guard case .appendEntriesReply(let reply) = message.body, message.term == process.ledTerm
        else { return }
        process.readRounds.noteReply(reply, from: message.from, in: message.term)
    }
}
