import LatchCoding

/// The state of the state machine after `lastIncludedIndex` (Figure 13), as bytes.
package struct Snapshot: Hashable, Sendable {
    package let lastIncludedIndex: LogIndex
    package let lastIncludedTerm: Term
    /// The configuration in force after `lastIncludedIndex`, never a later one (§7).
    package let configuration: ClusterConfiguration
    package let data: [UInt8]
    /// CRC32C over `data`.
    package let checksum: UInt32

    /// - Parameter checksum: Nil: it is computed, which takes time in proportion to the bytes. A
    ///   server that leads must know it already.
    package init(
        lastIncludedIndex: LogIndex, lastIncludedTerm: Term, configuration: ClusterConfiguration,
        data: [UInt8], checksum: UInt32? = nil
    ) {
        self.lastIncludedIndex = lastIncludedIndex
        self.lastIncludedTerm = lastIncludedTerm
        self.configuration = configuration
        self.data = data
        self.checksum = checksum ?? CRC32C.checksum(data)
    }

    /// The largest snapshot that a server accepts from a peer, in bytes.
    package static let maximumBytes = 1 << 30
}

/// One chunk of a snapshot (Figure 13, InstallSnapshot).
package struct InstallSnapshot: Hashable, Sendable {
    package let lastIncludedIndex: LogIndex
    package let lastIncludedTerm: Term
    /// The configuration in force after `lastIncludedIndex`.
    package let configuration: ClusterConfiguration
    /// The size of the whole snapshot, in bytes.
    package let totalBytes: UInt64
    /// CRC32C over the whole snapshot.
    package let checksum: UInt32
    /// The offset of `chunk` in the snapshot, in bytes.
    package let offset: UInt64
    package let chunk: [UInt8]

    package init(
        lastIncludedIndex: LogIndex, lastIncludedTerm: Term, configuration: ClusterConfiguration,
        totalBytes: UInt64, checksum: UInt32, offset: UInt64, chunk: [UInt8]
    ) {
        self.lastIncludedIndex = lastIncludedIndex
        self.lastIncludedTerm = lastIncludedTerm
        self.configuration = configuration
        self.totalBytes = totalBytes
        self.checksum = checksum
        self.offset = offset
        self.chunk = chunk
    }
}

/// The answer to ``InstallSnapshot``.
package struct InstallSnapshotReply: Hashable, Sendable {
    package let lastIncludedIndex: LogIndex
    package enum Result: Hashable, Sendable {
        /// The follower has all bytes before this offset, and expects the next ones.
        case expecting(offset: UInt64)
        /// The snapshot is durable or no longer needed. The durable log matches up to this index.
        case installed(matchIndex: LogIndex)
    }
    package let result: Result

    package init(lastIncludedIndex: LogIndex, result: Result) {
        self.lastIncludedIndex = lastIncludedIndex
        self.result = result
    }
}

/// A snapshot on its way to one follower. One chunk is in flight at a time, always of the same
/// snapshot.
struct SnapshotTransfer: Sendable {
    let snapshot: Snapshot
    /// The follower has all bytes before this offset.
    var offset: Int
    /// The moment at which the chunk at `offset` was last sent.
    var sentAt: Instant
    /// How often that chunk was sent again, counted up to 6.
    var resends: UInt64 = 0
}

/// A snapshot that arrives in chunks (Figure 13, steps 2 to 4). It is used only when complete.
struct IncomingSnapshot: Sendable {
    let lastIncludedIndex: LogIndex
    let lastIncludedTerm: Term
    let configuration: ClusterConfiguration
    let totalBytes: UInt64
    let checksum: UInt32
    private(set) var data: [UInt8] = []
    /// The checksum of `data`, updated with each chunk. One computation at the end would block the
    /// server.
    private var checksumSoFar = CRC32C()

    init(firstChunkOf chunk: InstallSnapshot) {
        lastIncludedIndex = chunk.lastIncludedIndex
        lastIncludedTerm = chunk.lastIncludedTerm
        configuration = chunk.configuration
        totalBytes = chunk.totalBytes
        checksum = chunk.checksum
    }

    /// Whether `chunk` belongs to this snapshot. It may come from another leader.
    func holds(_ chunk: InstallSnapshot) -> Bool {
        lastIncludedIndex == chunk.lastIncludedIndex && lastIncludedTerm == chunk.lastIncludedTerm
            && configuration == chunk.configuration && totalBytes == chunk.totalBytes
            && checksum == chunk.checksum
    }

    mutating func append(_ chunk: [UInt8]) {
        // A growing array would copy all earlier chunks in one step.
        if data.isEmpty { data.reserveCapacity(Int(totalBytes)) }
        data.append(contentsOf: chunk)
        checksumSoFar.update(chunk)
    }

    var isComplete: Bool { UInt64(data.count) == totalBytes }
    var isSound: Bool { checksumSoFar.value == checksum }
}

extension Raft {
    // MARK: Log compaction (§7)

    /// Stores a snapshot of the host's machine (§7). Once it is durable, the log before it can go.
    mutating func handleSnapshotTaken(_ image: MachineImage, into effects: inout Effects) {
        let index = image.position.index
        if let reason = reasonNotToUse(image) {
            effects.decisions.append(.discardedSnapshot(lastIncludedIndex: index, reason: reason))
            return
        }
        let taken = Snapshot(
            lastIncludedIndex: index, lastIncludedTerm: image.position.term,
            configuration: log.configuration(at: index), data: image.data,
            checksum: image.checksum)
        openPersist(into: &effects)
        effects.persist?.snapshot = taken
        log.noteSnapshot(index: index, term: taken.lastIncludedTerm)
        replaceSnapshot(with: taken, into: &effects)
        schedulePurge(behind: index, into: &effects)
        effects.decisions.append(.tookSnapshot(lastIncludedIndex: index))
    }

    private mutating func replaceSnapshot(with new: Snapshot, into effects: inout Effects) {
        if let snapshot { effects.oldSnapshots.append(snapshot) }
        snapshot = new
    }

    private func reasonNotToUse(_ image: MachineImage) -> SnapshotRefusal? {
        if image.position.index > commitIndex { return .notCommitted }
        if image.position.index <= log.snapshotIndex { return .notNewer }
        if log.term(at: image.position.index) != image.position.term { return .otherTerm }
        return image.data.count > Snapshot.maximumBytes ? .tooLarge : nil
    }

    /// Plans the deletion of old entries, in the snapshot's transaction (B33). Some remain for
    /// followers that are a little behind.
    private mutating func schedulePurge(behind index: LogIndex, into effects: inout Effects) {
        let purge = log.indexBeforeTail(
            endingAt: index, maximumEntries: settings.entriesKeptBehindSnapshot,
            maximumBytes: settings.bytesKeptBehindSnapshot)
        guard purge > log.baseIndex else { return }
        effects.persist?.purgeThrough = purge
        persistence.updateNewest { $0.compactThrough = purge }
    }

    mutating func compactLog(through index: LogIndex, into effects: inout Effects) {
        guard index > log.baseIndex else { return }
        effects.oldLogs.append(log.compact(through: index))
        effects.decisions.append(.compactedLog(through: index))
    }

    // MARK: The leader sends its snapshot

    /// Starts to send the snapshot to a follower that lags behind the log (§7).
    mutating func startSnapshot(to position: Int, into effects: inout Effects) {
        guard let snapshot else {
            preconditionFailure("a log that was compacted has a snapshot of what is gone (§7)")
        }
        followers[position].enter(.snapshot, nextIndex: snapshot.lastIncludedIndex.next())
        followers[position].lagsAfterSnapshot = true
        followers[position].transfer = SnapshotTransfer(
            snapshot: snapshot, offset: 0, sentAt: now)
        sendSnapshotChunk(to: position, into: &effects)
    }

    /// Sends the chunk that the follower expects (Figure 13).
    mutating func sendSnapshotChunk(to position: Int, into effects: inout Effects) {
        guard let transfer = followers[position].transfer else { return }
        let data = transfer.snapshot.data
        let end = min(data.count, transfer.offset + max(1, settings.snapshotChunkBytes))
        let chunk = InstallSnapshot(
            lastIncludedIndex: transfer.snapshot.lastIncludedIndex,
            lastIncludedTerm: transfer.snapshot.lastIncludedTerm,
            configuration: transfer.snapshot.configuration,
            totalBytes: UInt64(data.count), checksum: transfer.snapshot.checksum,
            offset: UInt64(transfer.offset), chunk: Array(data[transfer.offset..<end]))
        followers[position].transfer?.sentAt = now
        let server = followers[position].id
        effects.decisions.append(
            .sendingSnapshot(
                to: server, lastIncludedIndex: transfer.snapshot.lastIncludedIndex,
                offset: UInt64(transfer.offset)))
        send(.installSnapshot(chunk), to: server, into: &effects)
    }

    /// Sends a chunk again if no answer came for two heartbeats. The wait doubles each time.
    ///
    /// More copies on a slow link would only delay the answer (N20). A server whose process is gone
    /// gets none.
    mutating func resendSnapshotChunk(to position: Int, into effects: inout Effects) {
        guard let transfer = followers[position].transfer,
            !election.unreachable.contains(followers[position].id),
            now.milliseconds(since: transfer.sentAt)
                >= settings.heartbeatIntervalMilliseconds &* (2 << transfer.resends)
        else { return }
        followers[position].transfer?.resends = min(transfer.resends + 1, 6)
        sendSnapshotChunk(to: position, into: &effects)
    }

    mutating func handleInstallSnapshotReply(
        _ reply: InstallSnapshotReply, from server: ServerID, into effects: inout Effects
    ) {
        guard let position = position(of: server) else { return }
        switch reply.result {
        case .installed(let matchIndex):
            noteInstalled(matchIndex, at: position, into: &effects)
        case .expecting(let offset):
            guard let transfer = followers[position].transfer,
                transfer.snapshot.lastIncludedIndex == reply.lastIncludedIndex,
                offset <= UInt64(transfer.snapshot.data.count)
            else {
                effects.decisions.append(.ignoredMessage(from: server, reason: .staleReply))
                return
            }
            // A late answer must not start a second stream of chunks.
            guard Int(offset) != transfer.offset || offset == 0 else { return }
            followers[position].transfer?.offset = Int(offset)
            // The next chunk waits at least twice as long as this answer took.
            let beats: UInt64 =
                now.milliseconds(since: transfer.sentAt) / settings.heartbeatIntervalMilliseconds
            followers[position].transfer?.resends = .init(min(64 - beats.leadingZeroBitCount, 6))
            sendSnapshotChunk(to: position, into: &effects)
        }
    }

    /// Continues with entries, because the follower's durable log matches up to `matchIndex`.
    ///
    /// `matchIndex` can be lower than the snapshot's index if the follower's disk is behind. The
    /// next repeated chunk then asks again.
    private mutating func noteInstalled(
        _ matchIndex: LogIndex, at position: Int, into effects: inout Effects
    ) {
        noteMatch(matchIndex, at: position, into: &effects)
        guard role == .leader, matchIndex <= log.lastIndex,
            let transfer = followers[position].transfer,
            matchIndex >= transfer.snapshot.lastIncludedIndex
        else { return }
        if log.term(at: followers[position].matchIndex) != nil {
            startReplicating(to: position, into: &effects)
        } else {
            // The log was compacted further in the meantime. The follower needs the newer snapshot
            // too.
            startSnapshot(to: position, into: &effects)
        }
    }

    // MARK: The follower installs it

    /// Handles one chunk of a snapshot (Figure 13, InstallSnapshot). `acceptLeader` has done step
    /// 1.
    mutating func handleInstallSnapshot(
        _ chunk: InstallSnapshot, from leader: ServerID, into effects: inout Effects
    ) {
        if chunk.lastIncludedIndex <= commitIndex {
            // C13: the snapshot is not newer than the commits here, so the server keeps its state.
            checkAgainstCommitted(chunk)
            incomingSnapshot = nil
            let matchIndex = min(commitIndex, persistence.durableIndex)
            effects.decisions.append(
                .discardedSnapshot(lastIncludedIndex: chunk.lastIncludedIndex, reason: .notNewer))
            return replyToChunk(chunk, .installed(matchIndex: matchIndex), to: leader, &effects)
        }
        if incomingSnapshot?.holds(chunk) != true {
            incomingSnapshot = IncomingSnapshot(firstChunkOf: chunk)
        }
        if UInt64(incomingSnapshot?.data.count ?? 0) == chunk.offset {
            incomingSnapshot?.append(chunk.chunk)
        }
        guard let incoming = incomingSnapshot, incoming.isComplete else {
            let offset = UInt64(incomingSnapshot?.data.count ?? 0)
            return replyToChunk(chunk, .expecting(offset: offset), to: leader, &effects)
        }
        incomingSnapshot = nil
        guard incoming.isSound else {
            effects.decisions.append(
                .discardedSnapshot(
                    lastIncludedIndex: incoming.lastIncludedIndex, reason: .checksumMismatch))
            return replyToChunk(chunk, .expecting(offset: 0), to: leader, &effects)
        }
        install(
            Snapshot(
                lastIncludedIndex: incoming.lastIncludedIndex,
                lastIncludedTerm: incoming.lastIncludedTerm, configuration: incoming.configuration,
                data: incoming.data, checksum: incoming.checksum),
            into: &effects)
        let reply = InstallSnapshotReply(
            lastIncludedIndex: chunk.lastIncludedIndex,
            result: .installed(matchIndex: chunk.lastIncludedIndex))
        sendAfterPersist(.installSnapshotReply(reply), to: leader, into: &effects)
    }

    /// Refuses a chunk of an old term. Our term in the reply makes the old leader step down (§5.1).
    mutating func refuseStaleSnapshot(
        _ chunk: InstallSnapshot, of message: Message, into effects: inout Effects
    ) {
        effects.decisions.append(
            .discardedSnapshot(lastIncludedIndex: chunk.lastIncludedIndex, reason: .staleTerm))
        replyToChunk(chunk, .expecting(offset: 0), to: message.from, &effects)
    }

    private mutating func replyToChunk(
        _ chunk: InstallSnapshot, _ result: InstallSnapshotReply.Result, to server: ServerID,
        _ effects: inout Effects
    ) {
        let reply = InstallSnapshotReply(lastIncludedIndex: chunk.lastIncludedIndex, result: result)
        send(.installSnapshotReply(reply), to: server, into: &effects)
    }

    private func checkAgainstCommitted(_ chunk: InstallSnapshot) {
        guard let mine = log.term(at: chunk.lastIncludedIndex) else { return }
        precondition(
            mine == chunk.lastIncludedTerm,
            "State Machine Safety (Figure 3): a snapshot contradicts committed entries (B14)")
    }

    /// Installs a snapshot (Figure 13, steps 5 to 8). One transaction replaces snapshot and log
    /// (C14).
    private mutating func install(_ snapshot: Snapshot, into effects: inout Effects) {
        let index = snapshot.lastIncludedIndex
        let term = snapshot.lastIncludedTerm
        let keepsSuffix = log.term(at: index) == term
        openPersist(into: &effects)
        effects.persist?.snapshot = snapshot
        if keepsSuffix {
            // Step 6: the log has the snapshot's last entry, so later entries stay valid.
            log.noteSnapshot(index: index, term: term)
            schedulePurge(behind: index, into: &effects)
        } else {
            // Step 7: the snapshot replaces the log. Until it is durable, the disk matches the new
            // log only up to `commitIndex`.
            persistence.lower(to: commitIndex)
            effects.oldLogs.append(log.reset(to: snapshot))
            effects.persist?.resetsLog = true
            effects.persist?.truncateFrom = nil
            effects.persist?.append = []
            effects.persist?.purgeThrough = nil
            persistence.updateNewest { $0.lastIndex = index }
        }
        replaceSnapshot(with: snapshot, into: &effects)
        commitIndex = index
        // The restored state already includes the entries that this batch was going to apply.
        effects.apply.removeAll()
        effects.restore = snapshot
        effects.decisions.append(
            .installedSnapshot(lastIncludedIndex: index, keptSuffix: keepsSuffix))
    }
}
