/// The leader's knowledge about one follower (Figure 2, "Volatile state on leaders").
struct Follower: Sendable {
    /// One AppendEntries with entries that the follower has not yet acknowledged.
    struct InFlight: Sendable {
        let lastIndex: LogIndex
        let bytes: Int
    }

    let id: ServerID
    /// Only voters count for majorities. The others get committed entries only.
    var isVoter: Bool
    var mode = FollowerStatus.Mode.probe
    /// The durable log of the follower equals the leader's up to this index. It falls only if the
    /// follower denies an entry that it acknowledged (D16).
    var matchIndex = LogIndex.zero
    /// The next entry to send. Invariant: greater than `matchIndex`.
    var nextIndex: LogIndex
    /// The moment of the follower's last message in this term, for CheckQuorum (thesis §6.2).
    var lastHeard: Instant
    /// Whether there was such a message. Before it, `lastHeard` is the beginning of the term.
    var isHeard = false
    /// The newest ReadIndex round that the follower confirmed (thesis §6.4).
    var confirmedRound: UInt64 = 0
    /// The highest `leaderCommit` sent.
    var sentCommitIndex = LogIndex.zero
    /// Whether the follower wants to know of each commit at once (``Input/awaitsCommit(_:)``).
    var awaitsCommit = true
    /// The last index when the follower forwarded a command. Answers up to it may be older.
    var forwardedAfter: LogIndex?
    /// Whether the next probe with entries must wait for an answer.
    var isPaused = false
    var catchUp: CatchUp
    /// Ascending by index. Invariant: empty unless the mode is `.replicate`.
    private(set) var inFlight: [InFlight] = []
    private(set) var inFlightBytes = 0
    var transfer: SnapshotTransfer?
    /// Whether it has got a snapshot, and the later entries are not all on their way yet.
    var lagsAfterSnapshot: Bool = false

    mutating func noteSent(through lastIndex: LogIndex, bytes: Int) {
        inFlight.append(InFlight(lastIndex: lastIndex, bytes: bytes))
        inFlightBytes += bytes
    }

    /// Removes the messages whose entries have all arrived.
    mutating func noteArrived(through index: LogIndex) {
        var count = 0
        while count < inFlight.count, inFlight[count].lastIndex <= index {
            inFlightBytes -= inFlight[count].bytes
            count += 1
        }
        inFlight.removeFirst(count)
    }

    /// Enters `mode` and forgets the messages in flight.
    mutating func enter(_ mode: FollowerStatus.Mode, nextIndex: LogIndex) {
        self.mode = mode
        self.nextIndex = max(nextIndex, matchIndex.next())
        isPaused = false
        inFlight.removeAll(keepingCapacity: true)
        inFlightBytes = 0
        sentCommitIndex = .zero
        transfer = nil
    }
}

extension Raft {
    /// The position of `server` in `followers`; nil unless this server leads.
    func position(of server: ServerID) -> Int? { followers.firstIndex { $0.id == server } }

    // MARK: The leader sends

    /// Sends every follower the entries that it lacks.
    mutating func broadcastEntries(into effects: inout Effects) {
        for position in followers.indices { sendEntries(to: position, into: &effects) }
    }

    /// Sends a follower the entries that it lacks, as far as the window allows (§5.3). Returns
    /// whether it sent anything.
    @discardableResult
    mutating func sendEntries(to position: Int, into effects: inout Effects) -> Bool {
        var isAnythingSent = false
        while canSend(to: position) {
            let nextIndex = followers[position].nextIndex
            guard let prevLogTerm = log.term(at: nextIndex.previous()),
                nextIndex >= log.firstIndex
            else {
                // C10: the log no longer holds the entries that the follower needs. It gets the
                // snapshot.
                startSnapshot(to: position, into: &effects)
                return true
            }
            let isProbe = followers[position].mode == .probe
            let (entries, bytes) = log.batch(
                from: nextIndex, through: lastIndex(for: position),
                maximumEntries: settings.maximumEntriesPerAppend,
                maximumBytes: settings.maximumBytesPerAppend)
            if entries.isEmpty, !isProbe { return isAnythingSent }
            let previous = LogPosition(index: nextIndex.previous(), term: prevLogTerm)
            emitAppend(
                to: position, after: previous, entries: entries, expectsReply: true,
                into: &effects)
            isAnythingSent = true
            if isProbe {
                followers[position].isPaused = true
            } else {
                let lastIndex = previous.index.advanced(by: entries.count)
                followers[position].nextIndex = lastIndex.next()
                followers[position].noteSent(through: lastIndex, bytes: bytes)
            }
        }
        return isAnythingSent
    }

    /// Whether the log was compacted past the next entry of a follower with entries in flight
    /// (C10).
    ///
    /// If those are lost, no message reveals it: a full window stops new entries, and a heartbeat
    /// cannot name the entry before the next one. Only the snapshot helps.
    private func needsSnapshot(_ position: Int) -> Bool {
        followers[position].mode == .replicate
            && log.term(at: followers[position].nextIndex.previous()) == nil
    }

    /// The last entry that a follower may get now.
    ///
    /// A learner gets committed entries only. So its log is never newer than that of a majority of
    /// the voters, and losing a leader's disk cannot leave a learner alone with the newest entry.
    private func lastIndex(for position: Int) -> LogIndex {
        followers[position].isVoter ? log.lastIndex : commitIndex
    }

    private func canSend(to position: Int) -> Bool {
        let follower = followers[position]
        switch follower.mode {
        case .probe:
            return !follower.isPaused
        case .replicate:
            return follower.nextIndex <= lastIndex(for: position)
                && follower.inFlight.count < settings.maximumInFlightAppends
                && (follower.inFlight.isEmpty
                    || follower.inFlightBytes < settings.maximumInFlightBytes)
        case .snapshot:
            return false
        }
    }

    /// Sends a message without entries: a heartbeat, a ReadIndex round, or a notice of
    /// `commitIndex`.
    ///
    /// It follows the last entry sent, so a follower that missed an entry says so at once. During a
    /// snapshot it follows index 0, which says nothing about the log.
    mutating func sendEmpty(to position: Int, expectsReply: Bool, into effects: inout Effects) {
        var previous = LogPosition(index: .zero, term: .zero)
        let index = followers[position].nextIndex.previous()
        if followers[position].mode != .snapshot, let term = log.term(at: index) {
            previous = LogPosition(index: index, term: term)
        }
        emitAppend(
            to: position, after: previous, entries: [], expectsReply: expectsReply, into: &effects)
    }

    /// Adds one AppendEntries, or extends one that the host has not sent yet.
    private mutating func emitAppend(
        to position: Int, after previous: LogPosition, entries: [Entry], expectsReply: Bool,
        into effects: inout Effects
    ) {
        let append = AppendEntries(
            prevLogIndex: previous.index, prevLogTerm: previous.term, entries: entries,
            leaderCommit: commitIndex, readRound: reads.round, expectsReply: expectsReply)
        followers[position].sentCommitIndex = commitIndex
        let server = followers[position].id
        if merge(append, to: server, into: &effects) { return }
        send(.appendEntries(append), to: server, into: &effects)
    }

    /// Merges `append` into an unsent message to the same server, if possible.
    private func merge(
        _ append: AppendEntries, to server: ServerID, into effects: inout Effects
    ) -> Bool {
        let recent = effects.sendNow.indices.suffix(2 * (followers.count + 1))
        for position in recent.reversed() where effects.sendNow[position].to == server {
            let message = effects.sendNow[position].message
            guard case .appendEntries(let earlier) = message.body, message.term == currentTerm
            else { continue }
            guard let merged = earlier.followed(by: append, within: settings) else { return false }
            effects.sendNow[position] = Envelope(
                to: server, message: self.message(.appendEntries(merged)))
            return true
        }
        return false
    }

    /// Sends heartbeats, which prevent elections (§5.2). Repeats chunks that may be lost.
    mutating func sendHeartbeats(into effects: inout Effects) {
        for position in followers.indices {
            // The heartbeat repeats a probe without its entries, if the log still has that place.
            followers[position].isPaused =
                election.unreachable.contains(followers[position].id)
                || followers[position].isPaused && followers[position].nextIndex >= log.firstIndex
            if needsSnapshot(position) { startSnapshot(to: position, into: &effects) }
            resendSnapshotChunk(to: position, into: &effects)
            if !sendEntries(to: position, into: &effects) || followers[position].mode == .snapshot {
                sendEmpty(to: position, expectsReply: true, into: &effects)
            }
        }
        continueTransfer(into: &effects)
        leadership.heartbeatDeadline = now.advanced(
            byMilliseconds: followers.isEmpty
                ? settings.electionTimeoutMilliseconds.upperBound
                : settings.heartbeatIntervalMilliseconds)
    }

    /// Announces a commit at once, so that followers can apply the entries and answer their
    /// clients. Learners get the entries only now.
    mutating func sendCommitNotices(into effects: inout Effects) {
        for position in followers.indices {
            if !followers[position].isVoter { sendEntries(to: position, into: &effects) }
            sendCommitNotice(to: position, into: &effects)
        }
    }

    /// Announces `commitIndex`, if the follower waits for it and does not know it yet.
    mutating func sendCommitNotice(to position: Int, into effects: inout Effects) {
        let follower = followers[position]
        guard follower.mode == .replicate, follower.awaitsCommit,
            min(commitIndex, follower.nextIndex.previous()) > follower.sentCommitIndex
        else { return }
        sendEmpty(to: position, expectsReply: false, into: &effects)
    }

    // MARK: The leader hears

    /// Handles a follower's answer to AppendEntries (Figure 2, "Rules for Leaders").
    ///
    /// The caller has checked that the answer is of this term. Within one term, the match of a
    /// follower never shrinks unless its disk loses data. So late and repeated answers do no harm
    /// (C7).
    mutating func handleAppendEntriesReply(
        _ reply: AppendEntriesReply, from server: ServerID, into effects: inout Effects
    ) {
        guard let position = position(of: server) else { return }
        guard reply.readRound <= reads.round else {
            effects.decisions.append(.ignoredMessage(from: server, reason: .answersNothing))
            return
        }
        if case .matched(let index) = reply.result, let last = followers[position].forwardedAfter,
            index > last
        {
            followers[position].forwardedAfter = nil
        }
        followers[position].awaitsCommit =
            reply.awaitsCommit || followers[position].forwardedAfter != nil
        let confirmed = followers[position].confirmedRound
        if reply.readRound > confirmed {
            followers[position].confirmedRound = reply.readRound
            grantConfirmedReads(into: &effects)
        }
        switch reply.result {
        case .matched(let index):
            noteMatch(index, at: position, into: &effects)
        case .mismatch(let rejected, let hintIndex, let hintTerm):
            noteMismatch(
                rejected, hint: LogPosition(index: hintIndex, term: hintTerm), at: position,
                into: &effects)
        }
    }

    /// Notes a match (Figure 2, "If successful: update nextIndex and matchIndex for follower").
    mutating func noteMatch(_ index: LogIndex, at position: Int, into effects: inout Effects) {
        let server = followers[position].id
        guard index <= log.lastIndex else {
            effects.decisions.append(.ignoredMessage(from: server, reason: .answersNothing))
            return
        }
        let isProgress = index > followers[position].matchIndex
        if isProgress { followers[position].matchIndex = index }
        followers[position].catchUp.note(index, committed: commitIndex, at: now)
        switch followers[position].mode {
        case .replicate:
            followers[position].noteArrived(through: index)
            let least = followers[position].matchIndex.next()
            if followers[position].nextIndex < least { followers[position].nextIndex = least }
        case .probe:
            if isProgress || index.next() >= followers[position].nextIndex {
                startReplicating(to: position, into: &effects)
            }
        case .snapshot:
            let matchIndex = followers[position].matchIndex
            if isProgress, log.term(at: matchIndex) != nil {
                startReplicating(to: position, into: &effects)
            } else {
                let next = max(followers[position].nextIndex, matchIndex.next())
                followers[position].nextIndex = next
            }
        }
        if isProgress { advanceCommitIndex(into: &effects) }
        guard role == .leader else { return }
        sendEntries(to: position, into: &effects)
        if followers[position].mode == .replicate,
            followers[position].nextIndex > lastIndex(for: position)
        {
            followers[position].lagsAfterSnapshot = false
        }
        sendCommitNotice(to: position, into: &effects)
        if isProgress { continueTransfer(into: &effects) }
    }

    mutating func startReplicating(to position: Int, into effects: inout Effects) {
        let nextIndex = followers[position].matchIndex.next()
        followers[position].enter(.replicate, nextIndex: nextIndex)
        effects.decisions.append(
            .replicating(followers[position].id, nextIndex: nextIndex))
        // Otherwise a commit would wait for the next entry or heartbeat.
        sendEntries(to: position, into: &effects)
        sendCommitNotice(to: position, into: &effects)
    }

    /// Moves `nextIndex` back after a mismatch, a whole term at a time (§5.3).
    private mutating func noteMismatch(
        _ rejected: LogIndex, hint: LogPosition, at position: Int, into effects: inout Effects
    ) {
        let follower = followers[position]
        let isStale: Bool
        switch follower.mode {
        case .probe: isStale = rejected != follower.nextIndex.previous()
        case .replicate:
            isStale = rejected >= follower.nextIndex || rejected <= follower.matchIndex
        case .snapshot: isStale = true
        }
        guard !isStale else {
            // B21: a late answer says nothing about the follower's current log.
            effects.decisions.append(
                .ignoredMessage(from: followers[position].id, reason: .staleReply))
            return
        }
        let upperBound = min(hint.index, rejected.previous())
        let match = log.lastIndex(atOrBefore: upperBound, withTermAtMost: hint.term)
        if rejected == follower.matchIndex, match < rejected {
            // D16: the follower denies the last entry that it acknowledged, so it lost its disk.
            // Another answer with a lower hint may be late, and then proves nothing. The next probe
            // follows `matchIndex` and tells.
            effects.decisions.append(
                .lostMatch(
                    followers[position].id, matchIndex: follower.matchIndex, now: match))
            followers[position].matchIndex = match
        }
        probe(position, nextIndex: match.next(), into: &effects)
        sendEntries(to: position, into: &effects)
    }

    private mutating func probe(_ position: Int, nextIndex: LogIndex, into effects: inout Effects) {
        followers[position].enter(.probe, nextIndex: nextIndex)
        effects.decisions.append(
            .probing(followers[position].id, nextIndex: followers[position].nextIndex))
    }

    /// Pauses sending to a follower whose process is gone. All messages in flight are lost.
    mutating func loseLink(to server: ServerID, into effects: inout Effects) {
        guard let position = position(of: server) else { return }
        if followers[position].mode == .replicate {
            probe(position, nextIndex: followers[position].matchIndex.next(), into: &effects)
        }
        followers[position].isPaused = true
    }

    /// Resumes sending on a new link. The messages in flight on the old link may be lost.
    mutating func resumeLink(to server: ServerID, into effects: inout Effects) {
        guard let position = position(of: server) else { return }
        switch followers[position].mode {
        case .replicate:
            probe(position, nextIndex: followers[position].matchIndex.next(), into: &effects)
        case .probe:
            followers[position].isPaused = false
        case .snapshot:
            sendSnapshotChunk(to: position, into: &effects)
        }
        sendEntries(to: position, into: &effects)
    }
}
