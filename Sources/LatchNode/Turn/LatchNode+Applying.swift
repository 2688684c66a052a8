import DequeModule
import LatchCoding
import LatchMachine
import NIOCore
import RaftCore

/// The committed part of the log: how far this node has applied it, and what still waits.
struct CommittedLog {
    /// The index of the snapshot that will replace the machine; nil if there is none.
    var restoring: LogIndex?
    /// The last entry that went to another thread, and its result once that is there.
    var aside: (index: LogIndex, record: LogRecord, result: AppliedEntry?)?
    /// The entries that wait, also for that snapshot.
    private(set) var entries: Deque<Entry> = []
    /// Their payload bytes.
    private(set) var waitingBytes: Int = 0
    /// The payload bytes of the applied entries after the newest snapshot.
    var bytesSinceSnapshot: Int = 0
    var lastAppliedTerm: Term
    var freshness = Freshness()
    /// The last index of the newest snapshot.
    var snapshotIndex: LogIndex
    var isSnapshotInProgress = false
    /// This node's position among the members.
    var rank: Int = 0
    var elections: Elections
    /// The last entry that the node had at its start.
    let lastOldIndex: UInt64

    init(after recovered: PersistentState) {
        let snapshot: Snapshot? = recovered.snapshot
        elections = Elections(behind: recovered)
        lastOldIndex = (recovered.entries.last?.index ?? snapshot?.lastIncludedIndex)?.rawValue ?? 0
        lastAppliedTerm = snapshot?.lastIncludedTerm ?? .zero
        snapshotIndex = snapshot?.lastIncludedIndex ?? .zero
    }

    var isApplied: Bool { restoring == nil && entries.isEmpty }

    /// Whether another thread is at work on the machine's next state.
    var awaitsThread: Bool { restoring != nil || aside.map { $0.result == nil } == true }

    mutating func append(_ new: [Entry]) {
        entries.append(contentsOf: new)
        for entry in new { waitingBytes += entry.payload.count }
    }

    /// Removes the next entry to apply.
    mutating func removeNext() {
        let bytes: Int = entries.removeFirst().payload.count
        waitingBytes -= bytes
        bytesSinceSnapshot += bytes
    }

    /// Notes that the snapshot at `index` replaces the entries that wait.
    mutating func awaitSnapshot(at index: LogIndex) {
        (restoring, entries, waitingBytes, bytesSinceSnapshot) = (index, [], 0, 0)
    }

    /// Whether a snapshot must wait, although `count` entries were applied since the last one, and
    /// `least` are enough. Both may be bytes instead.
    ///
    /// A snapshot of 1 MiB or more waits until the log has a third, a half or two thirds of its
    /// bytes, by the node's `rank` among the members. So it costs little beside the entries, and
    /// the nodes seldom write theirs at once. While a follower receives a snapshot, the next one
    /// waits for ten times as many entries. Otherwise a slow follower would begin again each time.
    static func delaysSnapshot(
        after count: UInt64, least: UInt64, snapshotBytes: Int, logBytes: Int, rank: Int,
        isSending: Bool, thresholds: Thresholds = Thresholds()
    ) -> Bool {
        snapshotBytes >= thresholds.largeSnapshotBytes
            && logBytes < snapshotBytes / 6 * (2 + rank % 3)
            || isSending && count < 10 * least
    }
}

/// A snapshot that was decoded in the background.
struct RestoredMachine {
    let index: LogIndex
    let term: Term
    let bytes: Int
    let machine: Result<LatchMachine, DecodingFailure>
}

/// An entry that another thread has applied to a copy of the machine.
final class AppliedEntry: Sendable {
    let machine: LatchMachine
    let outcomes: [Outcome]
    let deleted: [DeletedLatch]

    init(machine: LatchMachine, outcomes: [Outcome], deleted: [DeletedLatch]) {
        (self.machine, self.outcomes, self.deleted) = (machine, outcomes, deleted)
    }
}

// Committed entries are applied in slices. Neither a long log nor a large snapshot may delay a
// heartbeat.
extension LatchNode {
    /// The deadline of the Raft server's timer; nil while this node is behind. It then votes and
    /// follows, but does not campaign. As leader it would make every client wait. It does not
    /// campaign during its look-out for rivals either.
    var timerDeadline: Instant? {
        let mayCampaign: Bool = committed.isApplied && peers.rivalWatch.lookoutEnd == nil
        return mayCampaign || raft.role == .leader ? askRaft { $0.deadline } : nil
    }

    /// Whether an entry of the current term is applied. The fate of all entries of earlier terms is
    /// then known. This does not say that the node is up to date: ``Freshness`` does.
    var hasAppliedInTerm: Bool { committed.lastAppliedTerm == raft.currentTerm }

    package var lastOldIndex: UInt64 { committed.lastOldIndex }

    /// Whether so many entries wait for the machine that this node takes no more. A leader then
    /// holds its proposals back, and a follower hears only heartbeats.
    var isBacklogFull: Bool { committed.waitingBytes >= settings.thresholds.unappliedBytes }

    /// Tells the Raft server whether this node needs to know of each commit at once. An idle
    /// follower does not, which saves two wake-ups for each write.
    func updateAwaitsCommit() {
        let isAwaited = !hasAppliedInTerm || requests.awaitsCommit || !watchers.isEmpty
        guard isAwaited != raft.awaitsCommit else { return }
        raft.step(.awaitsCommit(isAwaited), at: now, into: &effects)
    }

    /// Applies committed entries in order, up to one slice. Returns false if the node had to halt.
    func applyCommitted() -> Bool {
        guard !committed.awaitsThread, !committed.entries.isEmpty,
            !watchers.subscribers.isResuming, schedule.isSliceDue(at: loop.now)
        else { return true }
        var moment: NIODeadline = loop.now
        let end: NIODeadline = endOfSlice
        let wasFull: Bool = isBacklogFull
        var count = 0
        var outcomes: [Outcome] = []
        outcomes.reserveCapacity(4)
        while count < settings.maximumEntriesPerTurn, let entry = committed.entries.first {
            do {
                guard try applyNext(entry, &outcomes) else { break }
            } catch {
                halt(.invariant("the committed entry \(entry.index) does not decode: \(error)"))
                return false
            }
            guard
                !entry.index.rawValue.isMultiple(of: settings.digestEveryEntries)
                    || compareDigest(at: entry.index)
            else { return false }
            count += 1
            let began: NIODeadline = moment
            moment = loop.now
            slowTurns.applied(entry, in: moment - began)
            if moment >= end { break }
        }
        meters.applied &+= UInt64(count)
        if wasFull || !committed.entries.isEmpty { schedule.leaveWork() }
        return true
    }

    /// Returns false if the entry has gone to another thread.
    private func applyNext(_ entry: Entry, _ outcomes: inout [Outcome]) throws(DecodingFailure)
        -> Bool
    {
        func begin() {
            committed.removeNext()
            if entry.term > committed.lastAppliedTerm { enterTerm(entry.term) }
        }
        guard entry.hasRecord else {
            begin()
            machine.skip(to: entry.index.rawValue)
            return true
        }
        let record: LogRecord =
            if let aside = committed.aside { aside.record } else {
                try LogRecord(decoding: entry.payload)
            }
        if isLong(record.envelope.command) {
            applyAside(entry, record)
            return false
        }
        begin()
        apply(entry, record, &outcomes)
        return true
    }

    /// A transaction is one revision, so it has no portions.
    private func isLong(_ command: Command) -> Bool {
        guard case .keyed(.transact(let transaction)) = command, committed.aside == nil else {
            return false
        }
        return ask { $0.effort(of: transaction) } > settings.thresholds.keyEffortOnLoop
    }

    /// Lets another thread apply an entry to a copy of the machine. The entry stays the next one.
    @inline(never)
    private func applyAside(_ entry: Entry, _ record: LogRecord) {
        committed.aside = (entry.index, record, nil)
        runners.background { [weak self, machine] in
            var (copy, outcomes): (LatchMachine, [Outcome]) = (machine, [])
            let deleted: [DeletedLatch] = copy.apply(entry, record, into: &outcomes)
            let result = AppliedEntry(machine: copy, outcomes: outcomes, deleted: deleted)
            guard let self else { return }
            if self.inbox.complete({ $0.applied.append(result) }) { self.wake() }
        }
    }

    /// Keeps the result for the entry's turn, unless a snapshot has replaced the entry.
    func note(_ result: AppliedEntry) {
        guard committed.aside?.index.rawValue == result.machine.lastApplied else {
            return discard(result)
        }
        committed.aside?.result = result
    }

    // MARK: Snapshots of the leader

    /// Starts to replace the machine with the leader's snapshot, which is decoded in the
    /// background. Entries that wait are dropped, and none is applied until the decoding ends.
    func beginRestoring(_ snapshot: Snapshot) {
        discard(entries: committed.entries)
        if let result = committed.aside.take()?.result { discard(result) }
        committed.awaitSnapshot(at: snapshot.lastIncludedIndex)
        requests.failReplaced(into: &outbox)
        runners.snapshots { [weak self, limits = settings.limits] in
            let machine = Result { () throws(DecodingFailure) in
                try LatchMachine(restoring: snapshot, limits: limits)
            }
            let restored = RestoredMachine(
                index: snapshot.lastIncludedIndex, term: snapshot.lastIncludedTerm,
                bytes: snapshot.data.count, machine: machine)
            guard let self else { return }
            if self.inbox.complete({ $0.restored.append(restored) }) { self.wake() }
        }
    }

    /// Replaces the machine with a decoded snapshot, unless a newer one was installed since then.
    /// Returns false if the node had to halt.
    func finishRestoring(_ restored: RestoredMachine) -> Bool {
        guard restored.index == committed.restoring else {
            discard(restored)
            return true
        }
        let old = machine
        switch restored.machine {
        case .success(let new): machine = new
        case .failure(let error):
            halt(.invariant("the installed snapshot of \(restored.index) is not usable: \(error)"))
            return false
        }
        // To free a large machine takes as long as to create one.
        discard(old)
        committed.restoring = nil
        committed.lastAppliedTerm = restored.term
        committed.snapshotIndex = restored.index
        record(.snapshotInstalled(restored.index, bytes: restored.bytes))
        requests.reads.machineRestored()
        if let garbage = watchers.restored(after: old.lastApplied) { discard(garbage) }
        // The calls of this turn meet the new machine, so they need its rules.
        followRules()
        catchUpLaggards()
        return true
    }

    /// Sends some streams the frames that a snapshot has replaced. Later entries wait for that.
    func resumeStreams() {
        guard watchers.subscribers.isResuming, schedule.isSliceDue(at: loop.now) else { return }
        let limit: Int = settings.thresholds.newsPerTurn
        ask { watchers.subscribers.resume(from: $0, limit: limit, into: &outbox) }
        if watchers.subscribers.isResuming { schedule.leaveWork() }
    }

    // MARK: Own snapshots

    /// Takes a snapshot if it is due. The image takes constant time, and the encoding runs in the
    /// background.
    func takeSnapshotIfDue() {
        let (index, term) = (LogIndex(ask { $0.lastApplied }), committed.lastAppliedTerm)
        let count = index.rawValue - committed.snapshotIndex.rawValue
        func isDue(after amount: UInt64, least: UInt64) -> Bool {
            amount >= least
                && !CommittedLog.delaysSnapshot(
                    after: amount, least: least, snapshotBytes: raft.snapshot?.data.count ?? 0,
                    logBytes: raft.log.payloadBytes, rank: committed.rank,
                    isSending: raft.isSendingSnapshot, thresholds: settings.thresholds)
        }
        let bytes = UInt64(committed.bytesSinceSnapshot)
        guard !committed.isSnapshotInProgress, committed.restoring == nil,
            isDue(after: count, least: tuning.snapshotEveryEntries)
                || isDue(after: bytes, least: UInt64(tuning.snapshotEveryBytes))
        else { return }
        committed.isSnapshotInProgress = true
        (committed.snapshotIndex, committed.bytesSinceSnapshot) = (index, 0)
        meters.snapshotBegan = loop.now.uptimeNanoseconds
        let image = machine.snapshotImage()
        runners.snapshots { [weak self] in
            let snapshot = MachineImage(
                after: LogPosition(index: index, term: term), data: image.encoded())
            self?.storage.prepare(snapshot) { [weak self] in
                guard let self else { return }
                if self.inbox.complete({ $0.snapshot = snapshot }) { self.wake() }
            }
        }
    }
}

extension Entry {
    var hasRecord: Bool { !payload.isEmpty && !isConfiguration }

    /// Nil if the entry has nothing for the machine.
    var record: LogRecord? {
        get throws(DecodingFailure) {
            hasRecord ? try LogRecord(decoding: payload) : nil
        }
    }
}

extension LatchMachine {
    /// Applies an entry of the log with its record, and returns the latches that it deletes. Its
    /// outcomes take the place of those in `outcomes`.
    @discardableResult
    mutating func apply(
        _ entry: Entry, _ record: LogRecord?, into outcomes: inout [Outcome]
    ) -> [DeletedLatch] {
        outcomes.removeAll(keepingCapacity: true)
        guard let record else {
            skip(to: entry.index.rawValue)
            return []
        }
        return apply(
            record, at: entry.index.rawValue, raftTerm: entry.term.rawValue, into: &outcomes)
    }

    /// Restores the machine from a Raft snapshot.
    ///
    /// - Throws: `DecodingFailure` if the bytes are no snapshot, or one of another index.
    init(restoring snapshot: Snapshot, limits: Limits) throws(DecodingFailure) {
        try self.init(snapshot: snapshot.data, limits: limits)
        guard lastApplied == snapshot.lastIncludedIndex.rawValue else {
            throw .invalid(
                field: "snapshot.lastApplied",
                reason: "\(lastApplied) is not the snapshot's \(snapshot.lastIncludedIndex)")
        }
    }
}
