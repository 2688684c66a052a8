/// Linearizable reads with ReadIndex (thesis §6.4). They do not depend on a clock.
struct Reads: Sendable {
    /// One batch of reads that waits until a majority confirms its round.
    struct Pending: Sendable {
        let id: ReadID
        /// `commitIndex` when the round began.
        let index: LogIndex
        let round: UInt64
    }

    /// The newest round. New reads get a new round, so that no earlier message can confirm them
    /// (C16, B09).
    var round: UInt64 = 0
    /// Reads that came before the term's first commit (C15), in order.
    var held: [ReadID] = []
    /// Ascending by round.
    var pending: [Pending] = []
}

extension Raft {
    /// Starts a read. It is linearizable if this server still leads after the read arrived.
    mutating func read(_ id: ReadID, into effects: inout Effects) {
        if let refusal = refusalOfRead(into: &effects) {
            effects.reads.append(ReadGrant(id: id, result: .refused(refusal)))
            return
        }
        // Thesis §6.4, step 1: before the first commit of its term, a leader does not know which
        // entries are committed (B07).
        guard isReadyToServe else {
            reads.held.append(id)
            effects.decisions.append(.heldRead(id))
            return
        }
        beginReadRound(for: CollectionOfOne(id), into: &effects)
    }

    private mutating func refusalOfRead(into effects: inout Effects) -> Refusal? {
        // B11: while leadership moves, the leader refuses reads as well as proposals.
        if let refusal = refusalOfRequests(into: &effects) { return refusal }
        let waiting: Int = reads.held.count + reads.pending.count
        return waiting >= settings.maximumWaitingReads ? .overloaded : nil
    }

    /// Whether this server leads and has committed an entry of its own term.
    package var isReadyToServe: Bool {
        role == .leader && commitIndex >= leadership.noOpIndex
    }

    /// Notes `commitIndex` and asks a majority whether this server still leads (thesis §6.4, steps
    /// 2 and 3).
    private mutating func beginReadRound(
        for ids: some Collection<ReadID>, into effects: inout Effects
    ) {
        let round = beginRound(into: &effects)
        effects.decisions.append(.beganReadRound(round, readIndex: commitIndex))
        for id in ids {
            reads.pending.append(Reads.Pending(id: id, index: commitIndex, round: round))
        }
        grantConfirmedReads(into: &effects)
    }

    /// Sends every follower a new round, and returns it. No earlier answer can confirm it.
    mutating func beginRound(into effects: inout Effects) -> UInt64 {
        reads.round += 1
        for position in followers.indices {
            sendEmpty(to: position, expectsReply: true, into: &effects)
        }
        return reads.round
    }

    /// Starts the round for the reads that waited for the first commit of the term.
    mutating func releaseHeldReads(into effects: inout Effects) {
        guard !reads.held.isEmpty else { return }
        let held = reads.held
        reads.held = []
        beginReadRound(for: held, into: &effects)
    }

    /// Grants the reads whose round a majority has confirmed. This server counts itself.
    mutating func grantConfirmedReads(into effects: inout Effects) {
        guard !reads.pending.isEmpty else { return }
        let confirmed = majorityValue(own: reads.round) { $0.confirmedRound }
        let count = reads.pending.firstIndex { $0.round > confirmed } ?? reads.pending.count
        for read in reads.pending[..<count] {
            effects.reads.append(ReadGrant(id: read.id, result: .granted(read.index)))
        }
        reads.pending.removeFirst(count)
    }

    /// Refuses all waiting reads, because this server can no longer confirm them.
    mutating func refuseAllReads(_ refusal: Refusal, into effects: inout Effects) {
        for id in reads.held {
            effects.reads.append(ReadGrant(id: id, result: .refused(refusal)))
        }
        for read in reads.pending {
            effects.reads.append(ReadGrant(id: read.id, result: .refused(refusal)))
        }
        reads.held = []
        reads.pending = []
    }
}
