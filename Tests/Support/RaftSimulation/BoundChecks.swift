import LatchMachine
import LatchNode
import RaftCore

// I19: neither clients nor silent servers can make a node keep more than its limits.

extension Simulation {
    /// Checks the numbers in a node's status, and its readiness.
    func checkStatus(_ status: NodeStatus, of process: SimulatedProcess) throws(Violation) {
        try checkBounds(status, of: process)
        let (record, timeouts) = (process.record, options.settings.electionTimeoutMilliseconds)
        let isFresh = record.freshAt.map { process.clock - $0 <= 2 * timeouts.upperBound } == true
        try require(
            status.readiness != .ready
                || !record.isStopping && (isFresh || status.raft.role == .leader),
            "I18 no stale answer", "\(process.id) says that it is ready")
        guard process.turns.isMultiple(of: 64) else { return }
        let counts = [
            status.sessions, status.leases, status.acquisitions, status.primitives,
            status.renewalsPerSecond, status.holders,
        ]
        try require(
            process.hasDiverged || counts == truth.models[status.lastApplied].counts, "I42 model",
            "the status of \(process.id) at \(status.lastApplied) counts \(counts)")
    }

    /// Checks the number of calls and streams that a node keeps.
    ///
    /// A node counts reads apart from calls. Opening streams count as calls. Keep-alives and
    /// withdrawals have as much room again, and new links add a few probes. For each held call the
    /// node proposes to close the gap again and again, until one of these proposals is decided.
    private func checkBounds(_ status: NodeStatus, of process: SimulatedProcess) throws(Violation) {
        let calls = process.maximumPendingCalls
        let hasHeld = truth.models.lastEarly[process.id.number] ?? 0 > process.record.firstApplied
        let asked = 1 + options.requestTimeoutMilliseconds / options.gapTimeoutMilliseconds
        try require(
            status.pendingCalls <= calls * (3 + (hasHeld ? Int(asked) : 0)) + 2, "I19 bounds",
            "\(process.id) keeps \(status.pendingCalls) calls and reads for a limit of \(calls)")
        try require(
            status.keyWatches <= options.maximumKeyWatches, "I19 bounds",
            "\(process.id) serves \(status.keyWatches) watches of keys")
        let streams = options.maximumSubscribers
        try require(
            status.subscribers <= streams + calls, "I19 bounds",
            "\(process.id) serves \(status.subscribers) streams, at most \(streams)")
    }

    /// At rest, a node has taken its snapshot, and has deleted the log before it.
    func checkLogLength(of process: SimulatedProcess) throws(Violation) {
        let last = truth.commitTime(of: observer.commitIndex.rawValue) ?? now
        guard now - last >= options.settings.electionTimeoutMilliseconds.upperBound else { return }
        let image = process.disk.image
        let snapshot = image.snapshot?.lastIncludedIndex ?? .zero
        let after = image.entries.count { $0.index > snapshot }
        // A leader waits longer while it sends a snapshot, perhaps to a member that is gone.
        let patience: UInt64 = process.node?.raft.isSendingSnapshot == true ? 10 : 1
        // A large snapshot waits until the log has at most two thirds of its bytes.
        let (size, bytes) = (image.snapshot?.data.count ?? 0, process.node?.raft.log.payloadBytes)
        let isDelayed = size >= options.thresholds.largeSnapshotBytes && bytes ?? 0 < size / 6 * 4
        if isDelayed, after >= options.snapshotEveryEntries { mark(.delayedSnapshot) }
        try require(
            (isDelayed || after < patience * options.snapshotEveryEntries)
                && image.entries.count - after <= options.settings.entriesKeptBehindSnapshot,
            "I19 bounds",
            "\(process.id) keeps \(image.entries.count) entries, \(after) after its snapshot")
        let all: Int = image.entries.reduce(0) { $0 + $1.payload.count }
        let kept: Int = image.entries.prefix { $0.index <= snapshot }
            .reduce(0) { $0 + $1.payload.count }
        try require(
            (isDelayed || all - kept < Int(patience) * options.snapshotEveryBytes)
                && kept <= options.settings.bytesKeptBehindSnapshot,
            "I19 bounds", "\(process.id) keeps \(all) bytes of entries, \(kept) before its snapshot"
        )
    }

    /// Withdrawals share the room of keep-alives. The check counts only those that cannot have
    /// timed out: the node was ready to hand them on at once, and did so a moment ago.
    func checkRoom(forWithdrawal number: UInt64, of process: SimulatedProcess) throws(Violation) {
        let (record, clock) = (process.record, process.clock)
        guard record.readyTerm != nil, process.stops == 0, record.installs == 0,
            clock - record.causes.leaderless > 30
        else { return record.withdrawals = [:] }
        record.withdrawals = record.withdrawals.filter {
            clock - $0.value < 80 && $0.value > record.causes.leaderless
        }
        record.withdrawals[number] = clock
        try require(
            record.withdrawals.count <= 2 * process.maximumPendingCalls, "I19 bounds",
            "\(process.id) has \(record.withdrawals.count) withdrawals under way")
    }

    /// A message that only waits for earlier writes gets no batch of its own behind a full queue.
    func checkQueue(before persist: Persist, of process: SimulatedProcess) throws(Violation) {
        guard process.record.writes.count >= options.settings.maximumQueuedBatches else { return }
        mark(.fullDiskQueue)
        try require(
            persist.summary != Persist(id: persist.id).summary, "I19 bounds",
            "\(process.id) queues an empty write behind \(process.record.writes.count) others")
    }

    /// Checks the bytes that a leader has taken but not committed or written, and the bytes on
    /// their way to each follower.
    ///
    /// One entry may exceed the limit if nothing else waits. Entries of earlier terms do not count:
    /// earlier leaders took them, and this leader may not know yet that they are committed.
    func checkBytes(of process: SimulatedProcess, _ raft: Raft) throws(Violation) {
        guard raft.role == .leader else { return }
        let limit = options.settings.maximumUncommittedBytes
        let uncommitted = raft.log.slice(
            from: raft.commitIndex.next(), through: raft.log.lastIndex)
        for (waiting, place) in [
            (uncommitted.bytes(of: raft.currentTerm), "past its commitIndex"),
            (process.disk.queuedBytes(of: raft.currentTerm), "before its disk"),
        ] {
            try require(
                waiting.sum <= limit || waiting.sum == waiting.largest, "I19 bounds",
                "\(process.id) has \(waiting.sum) bytes \(place) for a limit of \(limit)")
        }
        for follower in raft.status.followers where follower.mode == .replicate {
            try checkWindow(to: follower, of: process, raft)
        }
    }

    /// Checks the entries on their way to one follower. All messages except the last fit into the
    /// window of bytes. The last one fits its own limit, or is a single entry.
    private func checkWindow(
        to follower: FollowerStatus, of process: SimulatedProcess, _ raft: Raft
    ) throws(Violation) {
        let settings = options.settings
        let first = max(follower.matchIndex.next(), raft.log.firstIndex)
        let sent = raft.log.slice(from: first, through: follower.nextIndex.previous())
        let bytes = sent.dropLast().reduce(0) { $0 + $1.payload.count }
        try require(
            bytes < settings.maximumInFlightBytes + settings.maximumBytesPerAppend
                && sent.count <= settings.maximumInFlightAppends * settings.maximumEntriesPerAppend,
            "I19 bounds",
            "\(process.id) has \(sent.count) entries on their way to \(follower.id), "
                + "\(bytes) bytes before the last")
    }
}

extension Sequence<Entry> {
    /// Returns the payload bytes of all commands of `term`, and of the largest one.
    fileprivate func bytes(of term: Term) -> (sum: Int, largest: Int) {
        reduce(into: (sum: 0, largest: 0)) { result, entry in
            guard entry.term == term, !entry.isConfiguration else { return }
            result.sum += entry.payload.count
            result.largest = Swift.max(result.largest, entry.payload.count)
        }
    }
}

extension SimulatedDisk {
    fileprivate func queuedBytes(of term: Term) -> (sum: Int, largest: Int) {
        queue.lazy.flatMap(\.append).bytes(of: term)
    }
}
