/// One Raft server as a value: inputs in, effects out (Figure 2 and extensions from the thesis).
///
/// It does no I/O and reads no clock. Time is an argument, and the random generator has a given
/// seed. `Docs/Internals/Raft.md` maps each line of Figure 2 to a function.
package struct Raft: Sendable {
    package let id: ServerID
    package private(set) var settings: RaftSettings

    // Persistent state on all servers (Figure 2). `persistence` knows which part is durable.

    /// Invariant: never falls.
    package internal(set) var currentTerm: Term
    /// The candidate that got this server's vote in `currentTerm`.
    package internal(set) var votedFor: ServerID?
    package internal(set) var log: Log
    /// The newest snapshot, for followers whose next entry is no longer in the log.
    package internal(set) var snapshot: Snapshot?
    var persistence: Persistence

    // Volatile state on all servers (Figure 2).

    /// Invariant: `snapshotIndex ≤ commitIndex ≤ log.lastIndex`; never falls.
    ///
    /// The host gets entries as soon as they are committed. It applies them at its own pace, so it
    /// keeps `lastApplied`.
    package internal(set) var commitIndex: LogIndex {
        didSet { pace.committed(commitIndex, at: now) }
    }
    package internal(set) var role = Role.follower
    /// The leader of `currentTerm`, if known.
    package internal(set) var leader: ServerID?
    /// The newest ``Input/awaitsCommit(_:)``.
    package internal(set) var awaitsCommit = true
    var election: Election
    var incomingSnapshot: IncomingSnapshot?
    var pace: CommitPace = CommitPace()
    var promises: Promises

    // Volatile state on leaders (Figure 2), reset by each election.

    /// Invariant: every other member, ascending, while this one leads; otherwise empty.
    var followers: [Follower] = []
    var leadership = Leadership()
    var reads = Reads()

    var generator: SeededGenerator
    /// The latest moment seen. It never goes back, even if the host's clock does.
    var now: Instant

    /// The largest plausible term or index. Larger ones are garbage. Sums below it never overflow.
    static let largestPlausible: UInt64 = 1 << 62

    /// Starts a server as follower, with the state from its disk.
    ///
    /// The host restores its machine from `state.snapshot`. Everything up to that snapshot counts
    /// as applied.
    ///
    /// - Parameter configuration: The one with which the cluster began. It need not contain this
    ///   server, which may have joined later.
    /// - Throws: ``RestoreFailure`` if no correct server can have written `state`.
    package init(
        id: ServerID, configuration: ClusterConfiguration, settings: RaftSettings, seed: UInt64,
        restoring state: PersistentState, at now: Instant
    ) throws(RestoreFailure) {
        try RestoreFailure.check(state)
        guard let log = Log(restoring: state, first: configuration) else { throw .brokenLog }
        guard log.lastTerm <= state.currentTerm else { throw .termBehindLog }
        self.id = id
        self.settings = settings
        self.log = log
        self.now = now
        currentTerm = state.currentTerm
        votedFor = state.votedFor
        snapshot = state.snapshot
        commitIndex = log.snapshotIndex
        promises = Promises(forgottenTerm: state.currentTerm)
        generator = SeededGenerator(seed: seed)
        persistence = Persistence(
            durableVote: Persist.Vote(currentTerm: state.currentTerm, votedFor: state.votedFor),
            durableIndex: log.lastIndex)
        election = Election(deadline: now, lastLeaderContact: now)
        election.round = generator.next() >> 32
        // A single voter has no leader to wait for, so it campaigns at once.
        if self.configuration.voters != [id] { election.deadline = electionTimeout() }
    }

    /// Takes over the limits that servers need not have in common. Timeouts stay.
    package mutating func reload(_ new: RaftSettings) {
        settings.maximumUncommittedBytes = new.maximumUncommittedBytes
        settings.entriesKeptBehindSnapshot = new.entriesKeptBehindSnapshot
        settings.bytesKeptBehindSnapshot = new.bytesKeptBehindSnapshot
    }

    /// Handles `input`, and adds the work for the host to `effects`.
    package mutating func step(_ input: Input, at now: Instant, into effects: inout Effects) {
        self.now = max(self.now, now)
        switch input {
        case .received(let message): receive(message, into: &effects)
        case .timerFired: handleTimer(into: &effects)
        case .persisted(let id): handlePersisted(id, into: &effects)
        case .propose(let proposals): propose(proposals, into: &effects)
        case .read(let id): read(id, into: &effects)
        case .promise(let index): promise(through: index)
        case .snapshotTaken(let image): handleSnapshotTaken(image, into: &effects)
        case .reconfigure(let next): reconfigure(next, into: &effects)
        case .transferLeadership(let target): transferLeadership(to: target, into: &effects)
        case .peerUnreachable(let server): handleUnreachable(server, into: &effects)
        case .peerReachable(let server): handleReachable(server, into: &effects)
        case .awaitsCommit(let isAwaited): awaitsCommit = isAwaited
        case .followerAwaitsCommit(let server):
            guard let position = position(of: server) else { break }
            followers[position].awaitsCommit = true
            followers[position].forwardedAfter = log.lastIndex
        }
        #if DEBUG
        checkInvariants(ofNewest: 64)
        #endif
    }

    /// The moment at which the host must step `.timerFired`. An earlier wake-up does no harm.
    package var deadline: Instant {
        switch role {
        case .leader:
            let next = min(leadership.heartbeatDeadline, leadership.quorumDeadline)
            return min(next, leadership.transfer?.deadline ?? next)
        case .follower, .preCandidate, .candidate:
            return min(election.deadline, election.hastenedDeadline ?? election.deadline)
        }
    }

    private mutating func handleTimer(into effects: inout Effects) {
        switch role {
        case .leader:
            guard confirmQuorum(into: &effects) else { return }
            abortOverdueTransfer(into: &effects)
            if now >= leadership.heartbeatDeadline {
                sendHeartbeats(into: &effects)
                fillPlaces(into: &effects)
            }
        case .follower, .preCandidate, .candidate:
            guard now >= deadline else { return }
            // D20: while a vote waits for a slow disk, its election is not over. A new term would
            // need another such write, and so on without end.
            if isVoter, isVoteDurable {
                startPreVote(into: &effects)
            } else {
                missLeader(into: &effects)
            }
        }
    }

    /// Checks the sender and the term of a message, then handles it (Figure 2, "Rules for
    /// Servers").
    private mutating func receive(_ message: Message, into effects: inout Effects) {
        if let reason = reasonToIgnore(message) {
            effects.decisions.append(.ignoredMessage(from: message.from, reason: reason))
            return
        }
        clearEvidence(about: message.from, into: &effects)
        if role == .leader, message.term == currentTerm { noteHeard(from: message.from) }
        switch message.body {
        case .requestVote(let request):
            handleRequestVote(request, of: message, into: &effects)
        case .requestVoteReply(let reply):
            handleRequestVoteReply(reply, of: message, into: &effects)
        case .appendEntries(let append):
            guard acceptLeader(of: message, into: &effects) else {
                return refuseStaleAppend(append, of: message, into: &effects)
            }
            handleAppendEntries(append, from: message.from, into: &effects)
        case .appendEntriesReply(let reply):
            guard acceptReply(message, into: &effects) else { return }
            handleAppendEntriesReply(reply, from: message.from, into: &effects)
        case .installSnapshot(let chunk):
            guard acceptLeader(of: message, into: &effects) else {
                return refuseStaleSnapshot(chunk, of: message, into: &effects)
            }
            handleInstallSnapshot(chunk, from: message.from, into: &effects)
        case .installSnapshotReply(let reply):
            guard acceptReply(message, into: &effects) else { return }
            handleInstallSnapshotReply(reply, from: message.from, into: &effects)
        case .timeoutNow:
            handleTimeoutNow(message, into: &effects)
        }
    }

    /// Follows the sender as leader. Returns false if its term is over (§5.1).
    mutating func acceptLeader(of message: Message, into effects: inout Effects) -> Bool {
        guard message.term >= currentTerm else { return false }
        if message.term > currentTerm { adoptTerm(of: message, into: &effects) }
        precondition(role != .leader, "Election Safety (§5.2): two leaders in term \(currentTerm)")
        precondition(
            leader == nil || leader == message.from,
            "Election Safety (§5.2): two leaders in term \(currentTerm)")
        follow(message.from, into: &effects)
        promises.note(message)
        return true
    }

    /// Whether a reply counts. Only the leader of the reply's own term may use it (§5.1).
    private mutating func acceptReply(_ message: Message, into effects: inout Effects) -> Bool {
        if message.term > currentTerm {
            adoptTerm(of: message, into: &effects)
            return false
        }
        guard message.term == currentTerm, role == .leader else {
            effects.decisions.append(.ignoredMessage(from: message.from, reason: .staleTerm))
            return false
        }
        return true
    }
}
