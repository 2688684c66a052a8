import RaftCore

/// Writes merged batches, each as one transaction with one fsync. It stays on the thread that owns
/// the connection, and keeps its statements prepared.
struct BatchWriter {
    private(set) var state: StateRow
    /// `PRAGMA user_version`: no entry in the database is newer.
    private var level: Int64
    private let database: Database
    private let options: StorageOptions
    private let watermark: Watermark
    private let transaction: Transaction
    private let insertRun: Insertion
    private let replaceState: Insertion
    private let deleteFrom: Statement
    private let deleteBefore: Statement
    private var prepared: PreparedSnapshot?

    /// Whether the next transaction writes a portion of a snapshot, even without a step.
    var isPreparing: Bool { prepared?.isComplete == false }

    init(
        _ database: Database, state: StateRow, watermark: Watermark, options: StorageOptions
    ) throws {
        self.database = database
        self.state = state
        self.watermark = watermark
        self.options = options
        level = try database.integer("PRAGMA user_version") ?? 0
        transaction = try Transaction(database)
        insertRun = try Insertion(into: .log, of: database)
        replaceState = try Insertion(into: .state, of: database, replaces: true)
        deleteFrom = try Statement(database, "DELETE FROM log WHERE first_index >= ?")
        deleteBefore = try Statement(
            database, "DELETE FROM log WHERE first_index < ? AND last_index < ?")
    }

    /// Writes one transaction, then the watermark. Afterwards everything in the batch is durable
    /// and may be acknowledged.
    mutating func commit(_ batch: MergedBatch) throws {
        try transaction.run { try write(batch) }
        try watermark.record(batch.state.sequence)
        state = batch.state
        level = max(level, Int64(batch.level))
        if batch.snapshot != nil { prepared = nil }
    }

    /// Begins to write a snapshot in portions, unless it is outdated or the level is too low.
    mutating func prepare(_ image: MachineImage) throws {
        guard level >= PreparedSnapshot.level, image.position.index > state.snapshotIndex else {
            return
        }
        prepared = try PreparedSnapshot(image, in: database)
    }

    /// Marks the database as open or as cleanly closed.
    ///
    /// `isOpen` must be in the database file itself: then an empty write-ahead log at the next
    /// start means that it was lost (D10). So only a clean close truncates the write-ahead log.
    mutating func mark(isOpen: Bool) throws {
        var batch = MergedBatch(after: state)
        batch.state.isOpen = isOpen
        try commit(batch)
        try database.checkpoint(truncates: !isOpen)
        try watermark.synchronize()
    }

    /// Writes the batch. A snapshot and its changes to the log are in the same transaction (B13,
    /// B33).
    private func write(_ batch: MergedBatch) throws {
        let chunkBytes = options.snapshotChunkBytes
        if let snapshot = batch.snapshot, let prepared, prepared.isWhole(of: snapshot) {
            try SnapshotTable.adopt(snapshot, chunks: prepared.chunks, in: database)
        } else if let snapshot = batch.snapshot {
            try SnapshotTable.replace(with: snapshot, chunkBytes: chunkBytes, in: database)
        } else if isPreparing, batch.state.isOpen {
            try prepared?.writePortion(
                beside: state.snapshotIndex, chunkBytes: chunkBytes, in: database)
        }
        if batch.dropsLog {
            try database.execute("DELETE FROM log")
        } else if let index = batch.truncateFrom {
            try truncate(from: index)
        }
        try insert(batch.entries[...])
        if batch.purges {
            let first = SQLValue(batch.state.firstIndex)
            try deleteBefore.run([first, first])
        }
        if batch.level > level {
            try database.execute("PRAGMA user_version = \(batch.level)")
        }
        try replaceState.run(batch.state.values)
    }

    /// Deletes all entries from `index` on. If a run contains earlier entries too, these are
    /// written again.
    private func truncate(from index: LogIndex) throws {
        let cut = try LogTable.entries(around: index, in: database)
        try deleteFrom.run([SQLValue(index)])
        guard let first = cut.first?.index, first < index else { return }
        try deleteFrom.run([SQLValue(first)])
        try insert(cut.prefix { $0.index < index })
    }

    private func insert(_ entries: ArraySlice<Entry>) throws {
        for run in LogRun.runs(of: entries, maximumBytes: options.maximumRunBytes) {
            try insertRun.run([
                SQLValue(run.firstIndex), SQLValue(run.lastIndex), .blob(run.bytes),
            ])
        }
    }
}
