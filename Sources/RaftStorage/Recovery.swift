import RaftCore

/// Reads a database when it is opened, and verifies everything in it.
struct Recovery {
    let directory: DataDirectory
    /// The configured owner. Nil: any, because no server starts on the data.
    let identity: StorageIdentity?
    let options: StorageOptions
    /// The watermark beside the database; nil if there is none.
    let mark: (watermark: Watermark, sequence: UInt64)?
    /// The size of the write-ahead log before the opening, in bytes; nil if there was none.
    let writeAheadLogBytes: Int?

    struct Result {
        let identity: StorageIdentity
        let state: StateRow
        let persistentState: PersistentState
        let watermark: Watermark
    }

    private var path: String { directory.database }

    func run(_ database: Database) throws -> Result {
        guard try !Schema.isAbsent(in: database) else { return try createDatabase(database) }
        try Schema.verify(in: database, knowing: options.level)
        let stored = try IdentityRow.read(from: database)
        if let identity { try stored.verify(against: identity, path: path) }
        let state = try StateRow.read(from: database)
        let watermark = try verifyNothingLost(state, dataID: stored.dataID)
        try checkStructure(database)
        let snapshot = try SnapshotTable.read(from: database, state: state)
        let entries = try LogTable.read(from: database, state: state)
        let persistent = PersistentState(
            currentTerm: state.currentTerm, votedFor: state.votedFor, snapshot: snapshot,
            entries: entries)
        return Result(
            identity: stored.identity, state: state, persistentState: persistent,
            watermark: watermark)
    }

    /// Creates a database, only on request and only if no state was ever acknowledged (D14).
    private func createDatabase(_ database: Database) throws -> Result {
        // The watermark rises only after the transaction that creates the tables is durable.
        try Watermark.requireNothingAcknowledged(mark?.sequence, in: directory)
        guard options.bootstrap, var identity else {
            throw StorageFailure.bootstrapUnfinished(path: path)
        }
        identity.disk = options.newDisk
        let row = IdentityRow(
            identity: identity, dataID: IdentityRow.dataID(of: options.newDisk))
        let watermark = try Watermark.create(in: directory, dataID: row.dataID)
        var state = StateRow()
        state.sequence = 1
        try Transaction(database).run {
            try Schema.create(in: database)
            try row.insert(into: database)
            try Insertion(into: .state, of: database).run(state.values)
        }
        try watermark.record(state.sequence)
        return Result(
            identity: identity, state: state, persistentState: PersistentState(),
            watermark: watermark)
    }

    /// Whether the write-ahead log is gone. It was lost, or an SQLite tool has merged it.
    func lacksLog(of state: StateRow) -> Bool { state.isOpen && writeAheadLogBytes ?? 0 == 0 }

    /// Checks that no acknowledged transaction is missing (D10). The database file alone cannot
    /// show that its end is missing.
    private func verifyNothingLost(_ state: StateRow, dataID: [UInt8]) throws -> Watermark {
        // A power cut can take the watermark back. So its word is enough for a recovery, which
        // begins a new cluster, but not for a vote in the old one.
        if lacksLog(of: state), identity != nil || state.sequence < mark?.sequence ?? .max {
            throw StorageFailure.writeAheadLogLost(path: directory.writeAheadLog)
        }
        guard let mark else {
            throw StorageFailure.watermarkDamaged(
                path: directory.watermark, reason: "the file is missing")
        }
        guard mark.watermark.dataID == dataID else {
            throw StorageFailure.watermarkDamaged(
                path: directory.watermark, reason: "it belongs to another database")
        }
        guard state.sequence >= mark.sequence else {
            throw StorageFailure.acknowledgedStateLost(
                path: path, acknowledged: mark.sequence, found: state.sequence)
        }
        return mark.watermark
    }

    /// Checks the structure of the file. Otherwise damage to pages without rows would show only in
    /// a later write.
    private func checkStructure(_ database: Database) throws {
        let pages = try database.integer("PRAGMA page_count") ?? 0
        guard pages <= options.structureCheckMaximumBytes / 4_096 else { return }
        let findings = try database.rows("PRAGMA quick_check(1)").compactMap(\.first)
        guard findings == [.text("ok")] else {
            let detail = findings.map { "\($0)" }.joined(separator: "; ")
            throw StorageFailure.corrupt(path: path, detail: detail)
        }
    }
}
