extension Raft {
    /// Appends commands to the leader's log and sends them to the followers (Figure 2, "If command
    /// received from client: append entry to local log").
    mutating func propose(_ proposals: [Proposal], into effects: inout Effects) {
        guard !proposals.isEmpty else { return }
        if let refusal = refusalOfRequests(into: &effects) {
            return refuse(proposals[...], because: refusal, into: &effects)
        }
        var entries: [Entry] = []
        entries.reserveCapacity(proposals.count)
        var index = log.lastIndex
        var unwrittenBytes = persistence.unwrittenBytes
        for (position, proposal) in proposals.enumerated() {
            let bytes = proposal.payload.count
            if bytes > Entry.maximumPayloadBytes {
                let refusal = Refusal.payloadTooLong(bytes: bytes, limit: Entry.maximumPayloadBytes)
                refuse(proposals[position...position], because: refusal, into: &effects)
                continue
            }
            // D20: followers may commit entries that this server's slow disk has not written yet.
            let waitingBytes = max(leadership.uncommittedBytes, unwrittenBytes)
            // If nothing waits, the leader accepts a proposal of any size. Otherwise a large one
            // could never get in.
            if waitingBytes > 0, waitingBytes + bytes > settings.maximumUncommittedBytes {
                refuse(proposals[position...], because: .overloaded, into: &effects)
                break
            }
            leadership.uncommittedBytes += bytes
            unwrittenBytes += bytes
            index = index.next()
            entries.append(Entry(index: index, term: currentTerm, payload: proposal.payload))
            effects.proposals.append(
                ProposalFate(id: proposal.id, result: .appended(index, currentTerm)))
        }
        guard let first = entries.first else { return }
        appendToLog(entries, into: &effects)
        effects.decisions.append(.appended(first: first.index, last: index, term: currentTerm))
        broadcastEntries(into: &effects)
    }

    /// Why this server takes no requests now, or nil if it does.
    mutating func refusalOfRequests(into effects: inout Effects) -> Refusal? {
        guard role == .leader, confirmQuorum(into: &effects) else {
            return .notLeader(leader: leader)
        }
        // Thesis §3.10: "the prior leader stops accepting new client requests".
        return leadership.transfer.map { .transferringLeadership(to: $0.target) }
    }

    private func refuse(
        _ proposals: ArraySlice<Proposal>, because refusal: Refusal, into effects: inout Effects
    ) {
        effects.decisions.append(.refusedProposals(count: proposals.count, reason: refusal))
        for proposal in proposals {
            effects.proposals.append(ProposalFate(id: proposal.id, result: .refused(refusal)))
        }
    }

    /// Commits the entries that a majority has on disk (Figure 2, last rule for leaders; §5.3,
    /// §5.4.2).
    mutating func advanceCommitIndex(into effects: inout Effects) {
        let index = LogIndex(
            majorityValue(own: persistence.durableIndex.rawValue) { $0.matchIndex.rawValue })
        // §5.4.2: a leader counts copies only of entries of its own term. Earlier entries commit
        // with them.
        guard index > commitIndex, log.term(at: index) == currentTerm else { return }
        commit(through: index, into: &effects)
        sendCommitNotices(into: &effects)
        if commitIndex >= leadership.noOpIndex { releaseHeldReads(into: &effects) }
    }

    /// Whether enough followers have new entries that this server's own disk decides their commit.
    package var awaitsOwnDisk: Bool {
        majorityValue(own: log.lastIndex.rawValue) { $0.matchIndex.rawValue } > commitIndex.rawValue
    }

    /// Whether the entries that wait for this server's disk take half of their limit.
    package var isHalfFull: Bool {
        persistence.unwrittenBytes >= settings.maximumUncommittedBytes / 2
    }

    /// The largest value that a majority of the voters has reached, including this server.
    func majorityValue(own: UInt64, _ value: (Follower) -> UInt64) -> UInt64 {
        var best: UInt64 = 0
        func consider(_ candidate: UInt64) {
            guard candidate > best else { return }
            var supporters = own >= candidate ? 1 : 0
            for follower in followers where follower.isVoter && value(follower) >= candidate {
                supporters += 1
            }
            if supporters >= configuration.majority { best = candidate }
        }
        consider(own)
        for follower in followers { consider(value(follower)) }
        return best
    }

    /// Hands the newly committed entries to the host, in order (Figure 2, "If commitIndex >
    /// lastApplied").
    mutating func commit(through index: LogIndex, into effects: inout Effects) {
        guard index > commitIndex else { return }
        precondition(index <= log.lastIndex, "only entries that are here can be committed here")
        let entries = log.slice(from: commitIndex.next(), through: index)
        if role == .leader {
            for entry in entries { leadership.uncommittedBytes -= entry.payload.count }
        }
        effects.apply.append(contentsOf: entries)
        commitIndex = index
        // D24: the same entries have arrived through the log, so the incomplete snapshot is
        // useless.
        if let incoming = incomingSnapshot, incoming.lastIncludedIndex <= index {
            incomingSnapshot = nil
        }
        effects.decisions.append(.committed(index))
    }
}

/// Measures the time from the arrival of an entry to its commit, for one entry at a time.
struct CommitPace: Sendable {
    private var probe: (index: LogIndex, since: Instant)?
    private var samples: (older: UInt64, newer: UInt64) = (0, 0)

    /// The shorter of the last two times. So a lasting slowness counts, and one stall does not.
    var milliseconds: UInt64 { min(samples.older, samples.newer) }

    /// By how much the awaited commit has outlasted two usual ones.
    func overdue(at moment: Instant) -> UInt64 {
        guard let since = probe?.since else { return 0 }
        return moment.milliseconds(since: since.advanced(byMilliseconds: 2 &* milliseconds))
    }

    mutating func appended(_ index: LogIndex, at now: Instant) {
        if probe == nil { probe = (index, now) }
    }

    mutating func committed(_ index: LogIndex, at now: Instant) {
        guard let (awaited, since) = probe, index >= awaited else { return }
        (probe, samples) = (nil, (samples.newer, now.milliseconds(since: since)))
    }

    /// An election says nothing about the speed of a commit.
    mutating func interrupt() { probe = nil }
}

extension Raft {
    /// The time that commits have taken lately. Limits that wait for a write grow with it.
    package var commitMilliseconds: UInt64 { pace.milliseconds }
}
