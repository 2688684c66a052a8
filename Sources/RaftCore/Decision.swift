/// A decision of a server, with its reason, for traces and logs. The host prints it.
package enum Decision: Sendable, Equatable {
    // Terms and roles
    case adoptedTerm(Term, from: ServerID)
    case followed(leader: ServerID, term: Term)
    case startedPreVote(term: Term, reason: CampaignReason)
    case startedElection(term: Term, isLeadershipTransfer: Bool)
    case becameLeader(term: Term, noOpIndex: LogIndex)
    case steppedDown(term: Term, reason: StepDownReason)
    case lostElection(term: Term, isPreVote: Bool)
    case countedVote(from: ServerID, term: Term, isPreVote: Bool, granted: Bool)

    // Votes for others
    case grantedVote(to: ServerID, term: Term, isPreVote: Bool)
    case refusedVote(to: ServerID, term: Term, isPreVote: Bool, reason: VoteRefusal)

    // Evidence
    case hastenedCampaign(leader: ServerID, delayMilliseconds: UInt64)
    case clearedEvidence(about: ServerID)

    // The log
    case appended(first: LogIndex, last: LogIndex, term: Term)
    case truncated(from: LogIndex)
    case refusedAppend(from: ServerID, reason: AppendRefusal)
    case committed(LogIndex)
    case probing(ServerID, nextIndex: LogIndex)
    case replicating(ServerID, nextIndex: LogIndex)
    /// A follower denies entries that it had acknowledged (D16).
    case lostMatch(ServerID, matchIndex: LogIndex, now: LogIndex)
    case refusedProposals(count: Int, reason: Refusal)

    // Members
    case adoptedConfiguration(ClusterConfiguration, at: LogIndex)
    case refusedConfiguration(ConfigurationObjection)
    /// A server without a vote no longer hears its leader.
    case missedLeader(ServerID)

    // Reads
    case heldRead(ReadID)
    case beganReadRound(UInt64, readIndex: LogIndex)

    // Snapshots
    case sendingSnapshot(to: ServerID, lastIncludedIndex: LogIndex, offset: UInt64)
    case installedSnapshot(lastIncludedIndex: LogIndex, keptSuffix: Bool)
    case discardedSnapshot(lastIncludedIndex: LogIndex, reason: SnapshotRefusal)
    case tookSnapshot(lastIncludedIndex: LogIndex)
    case compactedLog(through: LogIndex)

    // Leadership transfer
    case startedTransfer(to: ServerID)
    case sentTimeoutNow(to: ServerID)
    case abortedTransfer(to: ServerID)
    case ignoredTransfer(reason: TransferRefusal)

    // Input that changes nothing
    case ignored(IgnoredReason)
    case ignoredMessage(from: ServerID, reason: IgnoredReason)

    /// Whether an operator should look: a disk may have lost acknowledged data, or the log grows
    /// without end.
    package var isAlarming: Bool {
        if case .lostMatch = self { return true }
        if case .discardedSnapshot(_, .tooLarge) = self { return true }
        return false
    }
}

extension Decision: CustomStringConvertible {
    /// The decision in words, without the name of the server that took it.
    package var description: String {
        switch self {
        case .adoptedTerm(let term, let from): "adopts term \(term) from \(from)"
        case .followed(let leader, let term): "follows \(leader) in term \(term)"
        case .startedPreVote(let term, let reason):
            "asks for pre-votes in term \(term): \(reason.rawValue)"
        case .startedElection(let term, let isTransfer):
            "campaigns in term \(term)\(isTransfer ? ": the leader hands over" : "")"
        case .becameLeader(let term, let index):
            "leads term \(term), opens it with a no-op at \(index)"
        case .steppedDown(let term, let reason): "steps down in term \(term): \(reason.rawValue)"
        case .lostElection(let term, let isPreVote):
            "cannot win the \(isPreVote ? "pre-vote" : "election") of term \(term)"
        case .countedVote(let from, let term, let isPreVote, let granted):
            "counts a \(granted ? "granted" : "refused") \(isPreVote ? "pre-vote" : "vote") "
                + "of \(from) in term \(term)"
        case .grantedVote(let to, let term, let isPreVote):
            "grants its \(isPreVote ? "pre-vote" : "vote") in term \(term) to \(to)"
        case .refusedVote(let to, let term, let isPreVote, let reason):
            "refuses \(to) its \(isPreVote ? "pre-vote" : "vote") in term \(term): \(reason)"
        case .hastenedCampaign(let leader, let delay):
            "believes that leader \(leader) is gone, campaigns in \(delay) ms"
        case .clearedEvidence(let about): "hears from \(about) again"
        case .appended(let first, let last, let term):
            first == last
                ? "appends \(first)@\(term)" : "appends \(first)…\(last), the last of term \(term)"
        case .truncated(let from): "truncates its log from \(from)"
        case .refusedAppend(let from, let reason): "refuses entries of \(from): \(reason)"
        case .committed(let index): "commits \(index)"
        case .probing(let server, let nextIndex): "probes \(server) at \(nextIndex)"
        case .replicating(let server, let nextIndex):
            "replicates to \(server) from \(nextIndex)"
        case .lostMatch(let server, let matchIndex, let now):
            "finds that \(server) has entries only to \(now), no longer to \(matchIndex): "
                + "did it lose its disk?"
        case .refusedProposals(let count, let reason):
            "refuses \(count) proposal\(count == 1 ? "" : "s"): \(reason)"
        case .adoptedConfiguration(let configuration, let index):
            "counts the members of \(index): \(configuration)"
        case .refusedConfiguration(let objection): "does not change the members: \(objection)"
        case .missedLeader(let leader): "no longer hears leader \(leader), and has no vote"
        case .heldRead(let read): "holds read \(read.rawValue) until its term has a commit"
        case .beganReadRound(let round, let index):
            "confirms its leadership in round \(round) for reads at \(index)"
        case .sendingSnapshot(let to, let index, let offset):
            "sends \(to) its snapshot at \(index), from byte \(offset)"
        case .installedSnapshot(let index, let keptSuffix):
            "installs the snapshot at \(index)\(keptSuffix ? ", keeps the entries after it" : "")"
        case .discardedSnapshot(let index, let reason):
            "does not use the snapshot at \(index): \(reason.rawValue)"
        case .tookSnapshot(let index): "takes a snapshot at \(index)"
        case .compactedLog(let index): "forgets its log through \(index)"
        case .startedTransfer(let to): "hands leadership to \(to)"
        case .sentTimeoutNow(let to): "tells \(to) to campaign now"
        case .abortedTransfer(let to): "gives up handing leadership to \(to)"
        case .ignoredTransfer(let reason): "does not hand over: \(reason.rawValue)"
        case .ignored(let reason): "ignores its input: \(reason.rawValue)"
        case .ignoredMessage(let from, let reason):
            "ignores a message of \(from): \(reason.rawValue)"
        }
    }
}

/// Why a server asks for pre-votes.
package enum CampaignReason: String, Sendable {
    /// §5.2: the server heard no leader for an election timeout.
    case electionTimeout = "no leader was heard"
    /// The leader's process is known to be gone.
    case evidence = "the leader's process is gone"
}

/// Why a leader or candidate became a follower.
package enum StepDownReason: String, Sendable {
    /// §5.1: a message carried a higher term.
    case higherTerm = "there is a newer term"
    /// Thesis §6.2: the leader heard no majority for an election timeout.
    case quorumLost = "no majority was heard"
    /// §5.2: another server won the election of this term.
    case otherLeader = "another server leads"
    /// §5.2: this server votes for another server in its term.
    case grantedVote = "it votes for another server"
}

/// Why a vote or pre-vote was refused.
package enum VoteRefusal: Sendable, Equatable {
    /// The requested term is not newer than this server's term.
    case staleTerm(ours: Term)
    /// §5.2: a server has one vote in each term, and this one is given.
    case alreadyVoted(for: ServerID)
    /// §5.4.1: this server's log is more up to date.
    case logBehind(mine: LogPosition, theirs: LogPosition)
    /// Thesis §4.2.3: this server heard from that leader a moment ago.
    case leaderAlive(ServerID)
}

extension VoteRefusal: CustomStringConvertible {
    package var description: String {
        switch self {
        case .staleTerm(let ours): "it is in term \(ours) already"
        case .alreadyVoted(let other): "it has voted for \(other)"
        case .logBehind(let mine, let theirs): "log \(mine) is ahead of \(theirs)"
        case .leaderAlive(let leader): "leader \(leader) was heard a moment ago"
        }
    }
}

/// Why a server refused AppendEntries.
package enum AppendRefusal: Sendable, Equatable {
    case staleTerm(theirs: Term)
    /// §5.3: the log has no entry at `prevLogIndex`.
    case gap(prevLogIndex: LogIndex, lastLogIndex: LogIndex)
    /// §5.3: the entry at `prevLogIndex` has another term.
    case conflict(prevLogIndex: LogIndex, theirs: Term, mine: Term)
}

extension AppendRefusal: CustomStringConvertible {
    package var description: String {
        switch self {
        case .staleTerm(let theirs): "term \(theirs) is over"
        case .gap(let prev, let last): "they follow \(prev), the log ends at \(last)"
        case .conflict(let prev, let theirs, let mine):
            "entry \(prev) is of term \(mine), not \(theirs)"
        }
    }
}

/// Why a server did not use a snapshot that it received or took.
package enum SnapshotRefusal: String, Sendable {
    case notNewer = "it is not newer than this server's state"
    case notCommitted = "it covers entries that are not committed here"
    case otherTerm = "its last entry is of another term"
    case checksumMismatch = "its checksum is wrong"
    case tooLarge =
        "it is larger than 1 GiB, so the log grows until latches are deleted (latchctl delete)"
    /// §5.1: the sender leads an earlier term.
    case staleTerm = "its leader's term is over"
}

/// Why a server did not start to hand leadership over.
package enum TransferRefusal: String, Sendable {
    case notLeader = "it does not lead"
    case noSuchTarget = "there is no such other server"
    case alreadyUnderWay = "it is handing over already"
}

/// Why an input changed nothing.
package enum IgnoredReason: String, Sendable {
    case claimsToBeUs = "the sender claims to be this server"
    case absurdValue = "a term, index or size is absurd"
    case malformedEntries = "the entries do not follow each other"
    case staleTerm = "its term is over"
    case notOurLeader = "this server does not follow the sender"
    case staleReply = "it answers an earlier question"
    case voteUnderWay = "this server's term or vote waits for the disk"
    case answersNothing = "it answers something that was never sent"
    case unknownPersist = "there was no such write"
}
