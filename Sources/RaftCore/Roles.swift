/// The role of a server in its term (Figure 4). `preCandidate` comes from thesis §9.6.
package enum Role: String, Sendable, CaseIterable, CustomStringConvertible {
    case follower
    /// Asks whether it could win an election, and changes no term.
    case preCandidate = "pre-candidate"
    case candidate
    case leader

    package var description: String { rawValue }
}

/// The leader's state in its current term.
struct Leadership: Sendable {
    struct Transfer: Sendable {
        let target: ServerID
        let deadline: Instant
    }

    /// The index of the no-op that opened the term. Once it is committed, so is everything before
    /// it (§5.4.2, §8).
    var noOpIndex = LogIndex.zero
    var heartbeatDeadline = Instant(milliseconds: 0)
    /// The next moment to check for a majority (CheckQuorum, thesis §6.2).
    var quorumDeadline = Instant(milliseconds: 0)
    /// The payload bytes of the log after `commitIndex`.
    var uncommittedBytes = 0
    var transfer: Transfer?
    /// The change of voters that waits for answers, and the round that asks for them.
    var rollCall: RollCall?
    var lacksPromisedCommand: Bool = false
}

extension Raft {
    /// Adopts the higher term of `message` and becomes a follower (§5.1).
    mutating func adoptTerm(of message: Message, into effects: inout Effects) {
        precondition(message.term > currentTerm, "a term never falls (§5.1)")
        effects.decisions.append(.adoptedTerm(message.term, from: message.from))
        becomeFollower(because: .higherTerm, into: &effects)
        currentTerm = message.term
        votedFor = nil
        leader = nil
        persistVote(into: &effects)
    }

    /// Becomes a follower. The election timer of a server that already follows keeps running
    /// (§5.2).
    mutating func becomeFollower(because reason: StepDownReason, into effects: inout Effects) {
        switch role {
        case .follower:
            return
        case .leader:
            effects.decisions.append(.steppedDown(term: currentTerm, reason: reason))
            leader = nil
            endLeadership(into: &effects)
        case .candidate, .preCandidate:
            effects.decisions.append(.steppedDown(term: currentTerm, reason: reason))
        }
        role = .follower
        election.deadline = electionTimeout()
    }

    /// Follows `server`, the leader of this term, and restarts the election timer (§5.2).
    mutating func follow(_ server: ServerID, into effects: inout Effects) {
        becomeFollower(because: .otherLeader, into: &effects)
        if leader != server {
            leader = server
            effects.decisions.append(.followed(leader: server, term: currentTerm))
        }
        election.lastLeaderContact = now
        election.deadline = electionTimeout().advanced(byMilliseconds: stallAllowance(at: now))
        election.end()
        election.roundsLeftOut = 0
        election.ballot.othersHearLeader = false
    }

    /// Becomes leader after a won election: opens the term with a no-op and informs all servers at
    /// once (§5.2, §8).
    mutating func becomeLeader(into effects: inout Effects) {
        precondition(role == .candidate, "only a candidate wins an election (Figure 4)")
        precondition(
            persistence.durableVote == Persist.Vote(currentTerm: currentTerm, votedFor: id),
            "Election Safety (§5.2): a leader's vote for itself is durable")
        role = .leader
        leader = id
        incomingSnapshot = nil
        election.end()
        let noOp = Entry(index: log.lastIndex.next(), term: currentTerm, payload: [])
        leadership = Leadership()
        leadership.noOpIndex = noOp.index
        inheritPromises()
        leadership.uncommittedBytes = log.payloadBytes(after: commitIndex)
        matchFollowers(nextIndex: noOp.index)
        leadership.quorumDeadline = quorumDeadline
        effects.decisions.append(.becameLeader(term: currentTerm, noOpIndex: noOp.index))
        appendToLog(CollectionOfOne(noOp), into: &effects)
        sendHeartbeats(into: &effects)
    }

    /// Clears the state that only a leader has, and refuses all waiting reads (C17).
    private mutating func endLeadership(into effects: inout Effects) {
        refuseAllReads(.notLeader(leader: leader), into: &effects)
        if let transfer = leadership.transfer {
            effects.decisions.append(.abortedTransfer(to: transfer.target))
        }
        followers = []
        leadership = Leadership()
    }

    /// Steps down if this leader no longer hears a majority (CheckQuorum, thesis §6.2).
    ///
    /// Returns whether it still leads. Each proposal and read checks this first, so a leader whose
    /// process was paused accepts none.
    mutating func confirmQuorum(into effects: inout Effects) -> Bool {
        guard now >= leadership.quorumDeadline else { return true }
        leadership.quorumDeadline = quorumDeadline
        if now < leadership.quorumDeadline { return true }
        becomeFollower(because: .quorumLost, into: &effects)
        return false
    }

    /// One election timeout after the last contact with a majority. The first answers of a term
    /// get two round trips more. See ``stallAllowance(at:)`` for the other addition.
    var quorumDeadline: Instant {
        let heard = majorityValue(own: now.milliseconds) {
            $0.lastHeard.milliseconds &+ ($0.isHeard ? 0 : 2 &* election.canvass.milliseconds)
        }
        let contact: Instant = Instant(milliseconds: heard)
        return contact.advanced(
            byMilliseconds: settings.electionTimeoutMilliseconds.upperBound
                &+ stallAllowance(at: contact))
    }

    /// Whether this leader has heard no majority for the shortest election timeout. Another leader
    /// may commit meanwhile.
    package func isLeadingUnheard(at moment: Instant) -> Bool {
        let timeouts: ClosedRange<UInt64> = settings.electionTimeoutMilliseconds
        // Each turn asks, and this is cheaper than the majority's value.
        let isAnySilent: Bool = followers.indices.contains {
            followers[$0].lastHeard.milliseconds &+ timeouts.lowerBound <= moment.milliseconds
        }
        guard isAnySilent else { return false }
        let heard: UInt64 = majorityValue(own: moment.milliseconds) { $0.lastHeard.milliseconds }
        return heard &+ timeouts.lowerBound <= moment.milliseconds
    }

    mutating func noteHeard(from server: ServerID) {
        guard let position = position(of: server) else { return }
        followers[position].lastHeard = now
        followers[position].isHeard = true
    }

    /// The other voters, ascending.
    var others: [ServerID] { configuration.voters.filter { $0 != id } }
}

/// The next voters, the members that must answer first, and the round that they must confirm.
typealias RollCall = (voters: [ServerID], living: [ServerID], round: UInt64)
