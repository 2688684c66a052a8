import LatchNode
import RaftCore

/// The events from which the timers of one Raft server count, on the clock of its process.
struct RaftTimers {
    /// The term of each server's newest message in this turn, and the newest term of a leader's.
    var arrived: [(from: ServerID, term: Term)] = []
    var leaderTerm: Term?
    /// The last turn with a message of the current term, for each server.
    var heardAt: [ServerID: UInt64] = [:]
    /// The last turn with a message of the current leader.
    var contactAt: UInt64 = 0
    /// The last evidence that each process is gone, and the last leader that the server followed.
    var evidenceAt: [ServerID: UInt64] = [:]
    var leader: ServerID?
    /// The highest term that a message has stated as its sender's, and that of an offer to lead.
    var statedTerm: Term = .zero
    var offeredTerm: Term = .zero
    /// The election timeout counts from no earlier and no later than these times.
    var reset: (earliest: UInt64, latest: UInt64) = (0, 0)
    var wasVotingFollower = false
    var electedAt: UInt64 = 0
    /// The last message with entries or a heartbeat, for each server.
    var sentAt: [ServerID: UInt64] = [:]
    /// The rounds of pre-votes in this campaign, oldest first, and the servers that granted each.
    var preVotes: [(round: UInt64, openedAt: UInt64, voters: Set<ServerID>)] = []
    /// The longest time that the pre-votes for its last election can have taken.
    var canvass: UInt64 = 0
    /// The start of its open election, and the moment two of its syncs after its own vote.
    var candidateSince: UInt64?
    var votesDue: UInt64 = 0
    /// The last term in which it refused a rival, because it had voted for itself.
    var splitTerm: Term?
    /// The first request for a pre-vote in each term, and the last turn with a vote under way.
    var askedAt: [Term: UInt64] = [:]
    var votedAt: UInt64 = 0
    /// Whether its term or vote waited for the disk after its last turn.
    var wasVoteUnderWay: Bool = false
    /// The servers that have answered it as leader.
    var answered: Set<ServerID> = []
    var transfer: (since: UInt64, lastIndex: LogIndex) = (0, .zero)
    /// The time by which the next turn is due. Nil while the node is behind.
    var wakeUp: UInt64?

    /// Whether there is evidence against the leader. Only that may make a campaign early.
    var suspectsLeader: Bool { leader.flatMap { evidenceAt[$0] }.map { $0 >= contactAt } == true }
}

// I49: votes follow the rules of `Docs/Internals/Raft.md`, and no timer of Raft is early or late.
extension Simulation {
    private var timeouts: ClosedRange<UInt64> { options.settings.electionTimeoutMilliseconds }

    /// Notes a message that the next turn takes.
    func noteArrival(of message: Message, at process: SimulatedProcess) throws(Violation) {
        let record = process.record
        record.timers.arrived.append((message.from, message.term))
        if message.statesTerm {
            record.timers.statedTerm = max(record.timers.statedTerm, message.term)
        }
        switch message.body {
        case .appendEntries, .installSnapshot:
            guard let term = process.node?.raft.currentTerm, message.term >= term else { return }
            record.timers.leaderTerm = max(record.timers.leaderTerm ?? .zero, message.term)
            guard case .appendEntries(let append) = message.body else { return }
            record.reported = min(record.reported ?? .max, append.leaderCommit.rawValue)
            let newest = record.newestReport
            record.newestReport = (
                max(newest.term, message.term), max(newest.committed, append.leaderCommit)
            )
        case .requestVote(let request):
            if request.isPreVote, record.timers.askedAt[message.term] == nil {
                record.timers.askedAt[message.term] = process.clock
            }
            if process.framesOfTurn == 0 { try checkVote(request, of: message, at: process) }
        case .requestVoteReply(let reply):
            if reply.isPreVote, reply.voteGranted,
                let place = record.timers.preVotes.firstIndex(where: { $0.round == reply.round })
            {
                record.timers.preVotes[place].voters.insert(message.from)
            }
            guard reply.round == process.node?.raft.openRound else {
                if reply.voteGranted, !record.timers.preVotes.isEmpty { mark(.lateVote) }
                return
            }
            let (round, streak) = record.hearsay
            guard reply.hearsLeader, reply.round != round else { return }
            record.hearsay = (reply.round, reply.round == round &+ 1 ? streak + 1 : 1)
        case .timeoutNow:
            record.timers.offeredTerm = max(record.timers.offeredTerm, message.term)
        case .appendEntriesReply, .installSnapshotReply:
            if message.term == process.ledTerm { record.timers.answered.insert(message.from) }
        }
    }

    /// Gives a request for a vote to a copy of the server, which must decide as the rules say.
    private func checkVote(
        _ request: RequestVote, of message: Message, at process: SimulatedProcess
    ) throws(Violation) {
        let timers = process.record.timers
        guard let raft = process.node?.raft, message.from != raft.id,
            raft.leader == nil || raft.role == .leader || !timers.suspectsLeader
        else { return }
        let hearsLeader =
            raft.leader != nil && raft.leader != message.from
            && (raft.role == .leader || process.clock - timers.contactAt < timeouts.lowerBound)
        let isNewTerm =
            message.term > raft.currentTerm && (!hearsLeader || request.isLeadershipTransfer)
        let isFree =
            !request.isPreVote && message.term == raft.currentTerm
            && raft.votedFor ?? message.from == message.from
        let isUpToDate =
            (request.lastLogTerm, request.lastLogIndex) >= (raft.log.lastTerm, raft.log.lastIndex)
        var (copy, effects) = (raft, Effects())
        copy.step(.received(message), at: Instant(milliseconds: process.clock), into: &effects)
        let reply = (effects.sendNow + effects.sendAfterPersist).compactMap {
            envelope -> RequestVoteReply? in
            if case .requestVoteReply(let reply) = envelope.message.body { reply } else { nil }
        }.first
        if request.isPreVote, timers.wasVoteUnderWay {
            return try require(
                reply == nil && copy.currentTerm == raft.currentTerm, "I49 elections",
                "\(process.id) answers a pre-vote while its vote waits for the disk")
        }
        // The reply is dropped behind a full queue of writes.
        if reply == nil, options.settings.maximumQueuedBatches < 100 { return }
        let isGranted = reply?.voteGranted == true
        let term = isNewTerm && !request.isPreVote ? message.term : raft.currentTerm
        try require(
            isGranted == ((isNewTerm || isFree) && isUpToDate) && copy.currentTerm == term
                && (hearsLeader || reply?.hearsLeader != true),
            "I49 elections",
            "\(process.id) decides \(effects.decisions) about \(message.summary) of "
                + "\(message.from) as \(raft.status.summary)")
    }

    /// Checks the decisions of a turn, before they are executed.
    func checkTimers(
        _ effects: borrowing Effects, of process: SimulatedProcess, _ raft: Raft
    ) throws(Violation) {
        let (record, clock) = (process.record, process.clock)
        func expect(_ condition: Bool, _ text: @autoclosure () -> String) throws(Violation) {
            try require(condition, "I49 elections", "\(process.id) \(text())")
        }
        if let due = record.timers.wakeUp, record.stops == process.stops {
            try expect(clock <= due + Self.deliveryDelay, "wakes up \(clock - due) ms late")
        }
        if record.timers.leaderTerm != nil { record.timers.reset.latest = clock }
        if record.timers.leaderTerm == raft.currentTerm {
            (record.timers.contactAt, record.timers.reset) = (clock, (clock, clock))
        }
        record.noteStall(at: clock, timeout: timeouts.upperBound)
        if record.timers.wasVoteUnderWay { record.timers.votedAt = clock }
        if record.timers.wasVoteUnderWay, let since = record.timers.candidateSince {
            record.timers.votesDue = clock + 2 * (clock - since)
        }
        record.noteLog(
            appended: effects.persist?.append ?? [], committed: raft.commitIndex, at: clock)
        try expect(
            raft.commitMilliseconds <= record.slowestCommit,
            "says that a commit takes \(raft.commitMilliseconds) ms")
        for decision in effects.decisions {
            let timers = record.timers
            if decision.endsPreVotes {
                (record.timers.preVotes, record.timers.candidateSince) = ([], nil)
            }
            if case .startedElection = decision { record.timers.candidateSince = clock }
            switch decision {
            case .grantedVote(_, let term, isPreVote: false):
                record.timers.reset = (clock, clock)
                noteVote(of: process, in: term)
            case .refusedVote(_, let term, _, .alreadyVoted(for: raft.id)):
                record.timers.splitTerm = term
            case .adoptedTerm(let term, _):
                try expect(term <= timers.statedTerm, "adopts term \(term), which nobody has")
            case .steppedDown(let term, .higherTerm):
                try expect(term < timers.statedTerm, "steps down, and knows no higher term")
                record.timers.reset.latest = clock
            case .steppedDown(_, .otherLeader):
                try expect(timers.leaderTerm != nil, "steps down, and hears no leader")
                record.timers.reset.latest = clock
            case .followed(let leader, _):
                record.timers.leader = leader
            case .missedLeader:
                try expect(
                    clock - timers.contactAt >= timeouts.lowerBound || timers.suspectsLeader,
                    "gives its leader up after \(clock - timers.contactAt) ms")
            case .startedElection(let term, isLeadershipTransfer: true):
                try expect(term <= timers.offeredTerm.next(), "campaigns without an offer")
                record.timers.canvass = record.slowestCommit
            case .startedPreVote:
                let silence = clock - timers.reset.earliest
                try expect(
                    silence >= timeouts.lowerBound || timers.suspectsLeader
                        || raft.configuration.voters == [raft.id],
                    "campaigns after \(silence) ms")
                try expect(!record.isVoteUnderWay, "campaigns while its vote waits for the disk")
                record.timers.reset.latest = clock
            case .startedElection(_, isLeadershipTransfer: false):
                let openedAt: UInt64? = timers.preVotes.first {
                    hasMajority(process, raft, among: $0.voters.contains)
                }?.openedAt
                try expect(
                    openedAt != nil || hasMajority(process, raft) { _ in false },
                    "raises its term with the pre-votes \(timers.preVotes)")
                record.timers.canvass = clock - (openedAt ?? clock)
            case .becameLeader(let term, _):
                (record.timers.electedAt, record.timers.answered) = (clock, [])
                noteVote(of: process, in: term)
            case .steppedDown(_, .quorumLost):
                let lacksMajority = configurations(of: process, raft).contains { members in
                    let heard = members.voters.count { id in
                        let last = max(timers.heardAt[id] ?? 0, timers.electedAt)
                        return id == raft.id || clock - last < timeouts.upperBound
                    }
                    return heard < members.majority
                }
                try expect(lacksMajority, "steps down, and hears a majority")
            case .startedTransfer:
                try expect(mayHandOver(process, raft), "hands leadership over without a reason")
                record.timers.transfer = (clock, raft.log.lastIndex)
            case .sentTimeoutNow(let target) where raft.isTransferring:
                try expect(
                    raft.matchIndex(of: target) == raft.log.lastIndex,
                    "offers leadership to \(target), which lacks entries")
            // default: open set (only these decisions concern timers)
            default: break
            }
        }
    }

    /// A leader hands over if it stops or leaves. It also does if its disk hangs, and the other
    /// voters alone are a majority.
    private func mayHandOver(_ process: SimulatedProcess, _ raft: Raft) -> Bool {
        let (timers, clock) = (process.record.timers, process.clock)
        if process.isRetiring || raft.configuration[raft.id]?.departure != .stays { return true }
        mark(.handedOverForDisk)
        let heard = raft.configuration.voters.count { id in
            let last = max(timers.heardAt[id] ?? 0, timers.electedAt)
            let isHeard = clock - last < timeouts.lowerBound
            return id != raft.id && (isHeard || timers.arrived.contains { $0.from == id })
        }
        let patience = max(options.thresholds.handOverMilliseconds, options.stuckMilliseconds)
        return process.record.diskWait(at: clock) > patience && heard >= raft.configuration.majority
            && raft.commitIndex > raft.status.durableIndex
    }

    func hasMajority(
        _ process: SimulatedProcess, _ raft: Raft, among supports: (ServerID) -> Bool
    ) -> Bool {
        configurations(of: process, raft).contains { members in
            members.voters.count { $0 == raft.id || supports($0) } >= members.majority
        }
    }

    /// A majority in any round begins the election, however late. A candidate gives way only after
    /// a split vote on a slow network. Without streams, a voter may have refused a copy first.
    private func checkPreVotes(of process: SimulatedProcess, _ raft: Raft) throws(Violation) {
        if process.record.timers.preVotes.last?.round != raft.openRound {
            process.record.timers.preVotes.append((raft.openRound, process.clock, []))
        }
        let timers: RaftTimers = process.record.timers
        // Its own election may still be won until its voters have had their time.
        var due: UInt64 = timers.candidateSince == nil ? 0 : timers.votesDue
        // A voter waits for its candidate twice as long as the election has taken.
        if raft.votedFor ?? raft.id != raft.id, timers.contactAt <= timers.votedAt,
            let askedAt = timers.askedAt[raft.currentTerm]
        {
            due = timers.votedAt + 2 * (timers.votedAt - min(askedAt, timers.votedAt))
        }
        let isWon: Bool = timers.preVotes.suffix(64).contains {
            $0.openedAt >= due
                && raft.configuration.voters.count(where: $0.voters.contains) + 1
                    >= raft.configuration.majority
        }
        guard isWon, options.network.isStream else { return }
        mark(.gaveWay)
        try require(
            timers.splitTerm == raft.currentTerm
                && timers.canvass > options.settings.heartbeatIntervalMilliseconds,
            "I49 elections", "\(process.id) does not use the pre-votes \(timers.preVotes)")
    }

    /// Checks the deadlines after a turn.
    func checkDeadlines(of process: SimulatedProcess, _ raft: Raft) throws(Violation) {
        let (record, clock) = (process.record, process.clock)
        func expect(_ condition: Bool, _ text: @autoclosure () -> String) throws(Violation) {
            try require(condition, "I49 elections", "\(process.id) \(text())")
        }
        for (id, term) in record.timers.arrived where term == raft.currentTerm {
            record.timers.heardAt[id] = clock
        }
        record.timers.arrived.removeAll(keepingCapacity: true)
        let isFollower = raft.role == .follower
        let isVotingFollower = isFollower && raft.configuration.voters.contains(raft.id)
        record.timers.wasVoteUnderWay = record.isVoteUnderWay
        if record.appendTerm.take() == raft.currentTerm { record.forgottenTerm = nil }
        if raft.role == .preCandidate { try checkPreVotes(of: process, raft) }
        if !isVotingFollower || !record.timers.wasVotingFollower || record.isVoteUnderWay {
            record.timers.reset.latest = clock
        }
        (record.timers.leaderTerm, record.timers.wasVotingFollower) = (nil, isVotingFollower)
        if isFollower, raft.leader != nil { record.hearsay = (0, 0) }
        let deadline = raft.deadline.milliseconds
        let isBehind = record.applied < raft.commitIndex.rawValue
        record.timers.wakeUp = isBehind ? nil : max(deadline, clock)
        try expect(
            deadline <= record.timers.reset.latest + timeouts.upperBound
                + record.allowance.milliseconds,
            "waits for \(deadline - record.timers.reset.latest) ms as a \(raft.role)")
        guard raft.role == .leader else { return }
        let transfer = record.timers.transfer
        try expect(
            !raft.isTransferring
                || clock - transfer.since < timeouts.upperBound + 3 * record.slowestCommit
                    && raft.log.lastIndex == transfer.lastIndex,
            "has been handing over for \(clock - transfer.since) ms, or takes entries meanwhile")
        guard process.turns.isMultiple(of: 4) else { return }
        for member in raft.configuration.members where member.id != raft.id {
            let silence = clock - (record.timers.sentAt[member.id] ?? 0)
            try expect(
                silence <= options.settings.heartbeatIntervalMilliseconds,
                "has sent \(member.id) nothing for \(silence) ms")
        }
    }
}

extension Message {
    /// Whether the term is the sender's own. A pre-vote asks about a term that nobody has yet.
    fileprivate var statesTerm: Bool {
        if case .requestVote(let request) = body { return !request.isPreVote }
        if case .requestVoteReply(let reply) = body {
            return !reply.isPreVote || !reply.voteGranted
        }
        return true
    }
}

extension Decision {
    fileprivate var endsPreVotes: Bool {
        switch self {
        case .steppedDown, .adoptedTerm, .lostElection, .startedElection, .becameLeader, .followed,
            .grantedVote(_, _, isPreVote: false):
            true
        // default: open set (a pre-candidate stays one)
        default: false
        }
    }
}
