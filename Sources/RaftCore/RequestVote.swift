/// RequestVote (Figure 2). With `isPreVote`, it is the question of thesis §9.6 and changes no
/// state.
package struct RequestVote: Hashable, Sendable {
    package let lastLogIndex: LogIndex
    package let lastLogTerm: Term
    package let isPreVote: Bool
    /// The number of this vote round. A late reply to an earlier round does not count.
    package let round: UInt64
    /// True after TimeoutNow: leader stickiness does not apply (thesis §4.2.3).
    package let isLeadershipTransfer: Bool

    package init(
        lastLogIndex: LogIndex, lastLogTerm: Term, isPreVote: Bool, round: UInt64,
        isLeadershipTransfer: Bool
    ) {
        self.lastLogIndex = lastLogIndex
        self.lastLogTerm = lastLogTerm
        self.isPreVote = isPreVote
        self.round = round
        self.isLeadershipTransfer = isLeadershipTransfer
    }
}

/// The answer to ``RequestVote``. `Message.term` is the voter's `currentTerm`, or the requested
/// term for a granted pre-vote.
package struct RequestVoteReply: Hashable, Sendable {
    package let voteGranted: Bool
    package let isPreVote: Bool
    package let round: UInt64
    /// Whether the voter refuses because it hears a leader (``Raft/isLeftOut``).
    package let hearsLeader: Bool

    package init(voteGranted: Bool, isPreVote: Bool, round: UInt64, hearsLeader: Bool = false) {
        self.voteGranted = voteGranted
        self.isPreVote = isPreVote
        self.round = round
        self.hearsLeader = hearsLeader
    }
}

/// The answers to one round of votes or pre-votes.
struct Ballot: Sendable {
    let round: UInt64
    let isPreVote: Bool
    let openedAt: Instant
    private(set) var granted: [ServerID] = []
    private(set) var refused: [ServerID] = []
    /// Whether a server refused because it hears a leader.
    var othersHearLeader = false

    /// Counts the answer of `server`. Only its first answer counts.
    mutating func note(_ server: ServerID, isGranted: Bool) {
        guard !granted.contains(server), !refused.contains(server) else { return }
        if isGranted { granted.append(server) } else { refused.append(server) }
    }
}

extension Raft {
    // MARK: The candidate asks

    /// Asks the other servers whether this one could win an election, before it raises its term
    /// (thesis §9.6).
    mutating func startPreVote(into effects: inout Effects) {
        guard currentTerm.rawValue < Raft.largestPlausible else {
            election.deadline = electionTimeout()
            return
        }
        let term = currentTerm.next()
        let reason: CampaignReason = isSuspectGone ? .evidence : .electionTimeout
        effects.decisions.append(.startedPreVote(term: term, reason: reason))
        keepBallotOpen()
        role = .preCandidate
        leader = nil
        openBallot()
        election.ballot.note(id, isGranted: true)
        for server in others {
            let message = Message(
                from: id, term: term, body: .requestVote(ballotPaper(isPreVote: true)))
            effects.sendNow.append(Envelope(to: server, message: message))
        }
        countBallot(into: &effects)
    }

    /// Starts an election in the next term (§5.2).
    mutating func startElection(isLeadershipTransfer: Bool, into effects: inout Effects) {
        guard currentTerm.rawValue < Raft.largestPlausible else { return }
        currentTerm = currentTerm.next()
        votedFor = id
        leader = nil
        role = .candidate
        effects.decisions.append(
            .startedElection(term: currentTerm, isLeadershipTransfer: isLeadershipTransfer))
        openBallot()
        persistVote(into: &effects)
        let paper = ballotPaper(isPreVote: false, isLeadershipTransfer: isLeadershipTransfer)
        for server in others {
            sendAfterPersist(.requestVote(paper), to: server, into: &effects)
        }
    }

    /// Keeps the round that has timed out, unless its campaign is over.
    private mutating func keepBallotOpen() {
        if role != .preCandidate { election.earlierBallots = [] }
        guard role != .follower else { return }
        // The first round stays, so that no delay is too long. A real election is always the first.
        if election.earlierBallots.count >= 64 { election.earlierBallots.remove(at: 1) }
        election.earlierBallots.append(election.ballot)
    }

    private mutating func openBallot() {
        election.roundsLeftOut =
            election.ballot.othersHearLeader ? election.roundsLeftOut + 1 : 0
        election.round &+= 1
        election.ballot = Ballot(
            round: election.round, isPreVote: role == .preCandidate, openedAt: now)
        election.deadline = campaignTimeout()
        election.hastenedDeadline = nil
    }

    private func ballotPaper(isPreVote: Bool, isLeadershipTransfer: Bool = false) -> RequestVote {
        RequestVote(
            lastLogIndex: log.lastIndex, lastLogTerm: log.lastTerm, isPreVote: isPreVote,
            round: election.round, isLeadershipTransfer: isLeadershipTransfer)
    }

    /// The number of the newest vote round, open or closed.
    package var openRound: UInt64 { election.ballot.round }

    // MARK: The voter answers

    /// Handles a request for a vote (Figure 2, RequestVote) or for a pre-vote (thesis §9.6).
    mutating func handleRequestVote(
        _ request: RequestVote, of message: Message, into effects: inout Effects
    ) {
        if request.isPreVote { return handlePreVote(request, of: message, into: &effects) }
        if message.term > currentTerm {
            if !request.isLeadershipTransfer, let alive = leaderAlive(besides: message.from) {
                // Thesis §4.2.3: the server ignores the whole request, including its term.
                effects.decisions.append(
                    .refusedVote(
                        to: message.from, term: message.term, isPreVote: false,
                        reason: .leaderAlive(alive)))
                return
            }
            adoptTerm(of: message, into: &effects)
        }
        if let refusal = refusalOfVote(request, of: message) {
            let theirs = LogPosition(index: request.lastLogIndex, term: request.lastLogTerm)
            if refusal == .alreadyVoted(for: id) {
                noteRival(isBetter: (theirs, id) > (lastPosition, message.from))
            }
            return refuse(request, of: message, because: refusal, into: &effects)
        }
        grantVote(request, of: message, into: &effects)
    }

    private mutating func grantVote(
        _ request: RequestVote, of message: Message, into effects: inout Effects
    ) {
        effects.decisions.append(
            .grantedVote(to: message.from, term: message.term, isPreVote: false))
        becomeFollower(because: .grantedVote, into: &effects)
        if votedFor != message.from {
            votedFor = message.from
            persistVote(into: &effects)
            // The winner's first heartbeat may be slower than this server's next pre-votes.
            if let asked = election.asked, asked.term == currentTerm {
                election.canvass.began = asked.at
                giveWay()
            }
        }
        // §5.2: a granted vote restarts the election timer.
        election.deadline = electionTimeout()
        election.hastenedDeadline = nil
        let reply = RequestVoteReply(voteGranted: true, isPreVote: false, round: request.round)
        let vote = Persist.Vote(currentTerm: currentTerm, votedFor: message.from)
        if persistence.durableVote == vote {
            send(.requestVoteReply(reply), to: message.from, into: &effects)
        } else {
            sendAfterPersist(.requestVoteReply(reply), to: message.from, into: &effects)
        }
    }

    /// Grants a pre-vote if a real request could be granted now (thesis §9.6). No persistent state
    /// changes, so nothing is written.
    private mutating func handlePreVote(
        _ request: RequestVote, of message: Message, into effects: inout Effects
    ) {
        let refusal: VoteRefusal? = refusalOfPreVote(request, of: message)
        if refusal == nil, message.term > election.asked?.term ?? .zero {
            election.asked = (message.term, now)
        }
        // D20: another election would end the one whose vote is on its way to the disk.
        guard isVoteDurable else {
            effects.decisions.append(.ignoredMessage(from: message.from, reason: .voteUnderWay))
            return
        }
        if let refusal {
            return refuse(request, of: message, because: refusal, into: &effects)
        }
        effects.decisions.append(
            .grantedVote(to: message.from, term: message.term, isPreVote: true))
        postponeHastenedCampaign()
        let reply = RequestVoteReply(voteGranted: true, isPreVote: true, round: request.round)
        effects.sendNow.append(
            Envelope(
                to: message.from,
                message: Message(from: id, term: message.term, body: .requestVoteReply(reply))))
    }

    /// Refuses a vote. The reply carries our term, so that a server with an older term catches up
    /// (C5, B24).
    private mutating func refuse(
        _ request: RequestVote, of message: Message, because reason: VoteRefusal,
        into effects: inout Effects
    ) {
        effects.decisions.append(
            .refusedVote(
                to: message.from, term: message.term, isPreVote: request.isPreVote, reason: reason))
        let hearsLeader = if case .leaderAlive = reason { true } else { false }
        let reply = RequestVoteReply(
            voteGranted: false, isPreVote: request.isPreVote, round: request.round,
            hearsLeader: hearsLeader)
        send(.requestVoteReply(reply), to: message.from, into: &effects)
    }

    private func refusalOfVote(_ request: RequestVote, of message: Message) -> VoteRefusal? {
        if message.term < currentTerm { return .staleTerm(ours: currentTerm) }
        if let votedFor, votedFor != message.from { return .alreadyVoted(for: votedFor) }
        return refusalOfLog(request)
    }

    private func refusalOfPreVote(_ request: RequestVote, of message: Message) -> VoteRefusal? {
        if message.term <= currentTerm { return .staleTerm(ours: currentTerm) }
        if let alive = leaderAlive(besides: message.from) { return .leaderAlive(alive) }
        return refusalOfLog(request)
    }

    /// Checks that the candidate's log is at least as up to date as this server's (§5.4.1).
    private func refusalOfLog(_ request: RequestVote) -> VoteRefusal? {
        let theirs = LogPosition(index: request.lastLogIndex, term: request.lastLogTerm)
        return theirs < lastPosition ? .logBehind(mine: lastPosition, theirs: theirs) : nil
    }

    /// The position of this server's last entry, for the comparison of §5.4.1.
    private var lastPosition: LogPosition { LogPosition(index: log.lastIndex, term: log.lastTerm) }

    /// The leader that this server heard within the smallest election timeout (leader stickiness,
    /// thesis §4.2.3).
    ///
    /// Nil if that leader itself campaigns, because it has lost its office. Also nil if its process
    /// is gone. The rule protects only availability, so these exceptions never harm safety.
    private func leaderAlive(besides candidate: ServerID) -> ServerID? {
        guard let leader, leader != candidate else { return nil }
        if role == .leader { return id }
        let silence = now.milliseconds(since: election.lastLeaderContact)
        guard silence < settings.electionTimeoutMilliseconds.lowerBound else { return nil }
        return election.unreachable.contains(leader) ? nil : leader
    }

    // MARK: The candidate counts

    /// Counts a vote, if it answers an open round (Figure 2, RequestVote; C6).
    mutating func handleRequestVoteReply(
        _ reply: RequestVoteReply, of message: Message, into effects: inout Effects
    ) {
        let isGrantedPreVote = reply.isPreVote && reply.voteGranted
        if message.term > currentTerm, !isGrantedPreVote {
            // B23: this server adopts a higher term in a reply, and never counts that reply as a
            // vote.
            return adoptTerm(of: message, into: &effects)
        }
        if !reply.isPreVote { promises.note(message) }
        if role == .preCandidate, reply.voteGranted,
            message.term == (reply.isPreVote ? currentTerm.next() : currentTerm),
            let place = election.earlierBallots.firstIndex(where: {
                $0.round == reply.round && $0.isPreVote == reply.isPreVote
            })
        {
            return countLateVote(of: message, at: place, into: &effects)
        }
        let isOpen: Bool
        switch role {
        case .preCandidate:
            isOpen = reply.isPreVote && (!reply.voteGranted || message.term == currentTerm.next())
        case .candidate:
            isOpen = !reply.isPreVote && message.term == currentTerm
        case .follower, .leader:
            isOpen = false
        }
        guard isOpen, reply.round == election.ballot.round else {
            effects.decisions.append(.ignoredMessage(from: message.from, reason: .staleReply))
            return
        }
        effects.decisions.append(
            .countedVote(
                from: message.from, term: ballotTerm, isPreVote: reply.isPreVote,
                granted: reply.voteGranted))
        if configuration.voters.contains(message.from) {
            election.ballot.note(message.from, isGranted: reply.voteGranted)
        }
        if reply.hearsLeader { election.ballot.othersHearLeader = true }
        countBallot(into: &effects)
    }

    private mutating func countLateVote(
        of message: Message, at place: Int, into effects: inout Effects
    ) {
        if configuration.voters.contains(message.from) {
            election.earlierBallots[place].note(message.from, isGranted: true)
        }
        let ballot: Ballot = election.earlierBallots[place]
        effects.decisions.append(
            .countedVote(
                from: message.from, term: message.term, isPreVote: ballot.isPreVote, granted: true))
        if isWon(ballot) { win(ballot, into: &effects) }
    }

    /// Counts this server's vote for itself once it is durable, as for any other vote (B17).
    mutating func countOwnVote(into effects: inout Effects) {
        guard persistence.durableVote == Persist.Vote(currentTerm: currentTerm, votedFor: id)
        else { return }
        if !election.ballot.granted.contains(id) {
            let sync: UInt64 = now.milliseconds(since: election.ballot.openedAt)
            election.votesDue = now.advanced(byMilliseconds: 2 &* sync)
        }
        election.ballot.note(id, isGranted: true)
        countBallot(into: &effects)
    }

    /// Ends the round once its result is certain. A majority of the votes wins (§5.2).
    private mutating func countBallot(into effects: inout Effects) {
        let ballot = election.ballot
        if isWon(ballot) {
            win(ballot, into: &effects)
        } else if ballot.refused.count > configuration.voters.count - configuration.majority {
            // The deadline stays the same. The next attempt starts then.
            effects.decisions.append(.lostElection(term: ballotTerm, isPreVote: ballot.isPreVote))
            role = .follower
        }
    }

    /// This server's own vote must be in the majority, so that a leader's term is always durable.
    private func isWon(_ ballot: Ballot) -> Bool {
        ballot.granted.count >= configuration.majority && ballot.granted.contains(id)
    }

    private mutating func win(_ ballot: Ballot, into effects: inout Effects) {
        if !ballot.isPreVote {
            // Pre-votes change no state, so the server is still a candidate of this term.
            role = .candidate
            becomeLeader(into: &effects)
        } else if now >= election.givesWayUntil ?? now, !awaitsVotes(despite: ballot) {
            let roundTrip: UInt64 = now.milliseconds(since: ballot.openedAt)
            if election.rivalMayLead {
                // These pre-votes can overtake the rival's votes and its first heartbeat.
                election.rivalMayLead = false
                election.givesWayUntil = now.advanced(
                    byMilliseconds: min(roundTrip, election.canvass.milliseconds))
                return
            }
            election.canvass = (ballot.openedAt, roundTrip)
            startElection(isLeadershipTransfer: false, into: &effects)
        } else {
            shortenWaits(after: ballot, into: &effects)
        }
    }

    /// The term that the open round asks for.
    private var ballotTerm: Term { role == .preCandidate ? currentTerm.next() : currentTerm }

    /// Whether the others have a leader that this server does not hear.
    ///
    /// A link between this server and that leader is then broken, perhaps in one direction only.
    /// This server can decide nothing until the link works again. One round is no proof: when a
    /// leader dies, one follower may notice it just before another.
    package var isLeftOut: Bool {
        leader == nil && election.roundsLeftOut + (election.ballot.othersHearLeader ? 1 : 0) >= 2
    }
}
