extension Raft {
    /// Starts to hand leadership to another server (thesis §3.10, step 1).
    ///
    /// The leader refuses new requests, brings the target up to date, and then lets it campaign.
    mutating func transferLeadership(to wish: ServerID?, into effects: inout Effects) {
        guard role == .leader, confirmQuorum(into: &effects) else {
            effects.decisions.append(.ignoredTransfer(reason: .notLeader))
            return
        }
        guard let target = wish ?? mostUpToDateFollower, others.contains(target) else {
            effects.decisions.append(.ignoredTransfer(reason: .noSuchTarget))
            return
        }
        guard leadership.transfer?.target != target else {
            effects.decisions.append(.ignoredTransfer(reason: .alreadyUnderWay))
            return
        }
        if let earlier = leadership.transfer {
            effects.decisions.append(.abortedTransfer(to: earlier.target))
        }
        leadership.transfer = Leadership.Transfer(
            target: target,
            deadline: now.advanced(
                byMilliseconds: settings.electionTimeoutMilliseconds.upperBound
                    &+ 3 &* commitMilliseconds))
        effects.decisions.append(.startedTransfer(to: target))
        continueTransfer(into: &effects)
    }

    /// Whether this leader is handing over. It then refuses proposals and reads.
    package var isTransferring: Bool { leadership.transfer != nil }

    /// Sends TimeoutNow once the target has the whole log (thesis §3.10, step 2).
    mutating func continueTransfer(into effects: inout Effects) {
        guard let transfer = leadership.transfer, let position = position(of: transfer.target),
            followers[position].matchIndex == log.lastIndex
        else { return }
        effects.decisions.append(.sentTimeoutNow(to: transfer.target))
        send(.timeoutNow, to: transfer.target, into: &effects)
    }

    /// Gives up a transfer that takes longer than an election timeout and its writes (thesis §3.10,
    /// C20).
    mutating func abortOverdueTransfer(into effects: inout Effects) {
        guard let transfer = leadership.transfer, now >= transfer.deadline else { return }
        leadership.transfer = nil
        effects.decisions.append(.abortedTransfer(to: transfer.target))
    }

    /// Campaigns at once (thesis §3.10, step 3). The request tells the voters to ignore leader
    /// stickiness.
    mutating func handleTimeoutNow(_ message: Message, into effects: inout Effects) {
        if message.term > currentTerm { adoptTerm(of: message, into: &effects) }
        let isFree = isVoter && (role == .follower || role == .preCandidate)
        guard message.term == currentTerm, isFree, leader == nil || leader == message.from
        else {
            let reason: IgnoredReason = message.term < currentTerm ? .staleTerm : .notOurLeader
            effects.decisions.append(.ignoredMessage(from: message.from, reason: reason))
            return
        }
        // No pre-vote measures the round trip, but a commit includes one.
        election.canvass = (now, commitMilliseconds)
        startElection(isLeadershipTransfer: true, into: &effects)
    }

    /// The voter with the highest match; the lowest id among equals. Skips a server whose process
    /// is gone or that is to be removed, unless there is no other.
    private var mostUpToDateFollower: ServerID? {
        let able = followers.filter { $0.isVoter && !election.unreachable.contains($0.id) }
        let staying = able.filter { configuration[$0.id]?.departure == .stays }
        return (staying.isEmpty ? able : staying)
            .max { ($0.matchIndex, $1.id) < ($1.matchIndex, $0.id) }?.id
    }
}
