import CLatchSQLite
import Synchronization

/// The only connection to the database file.
///
/// It uses a write-ahead log, an exclusive lock and no shared memory. Each commit has an fsync, and
/// checkpoints run only on request.
final class Connection: Sendable {
    let path: String
    /// Only one thread at a time uses it, within `turn`.
    private nonisolated(unsafe) let database: Database
    private let turn = Mutex(())
    private let calls: any SystemCalls
    /// False after ``close()`` or ``abandon()``.
    private let isOpen = Atomic(true)

    /// Version 3.37.0 (November 2021) is the first with STRICT tables, which the schema uses.
    static let minimumLibraryVersion: Int32 = 3_037_000

    init(path: String, options: StorageOptions) throws(StorageFailure) {
        try Self.checkLibrary(version: sqlite3_libversion_number())
        self.path = path
        calls = options.systemCalls
        do {
            database = try Database(path: path)
            try Self.keepWriteAheadLogFile(of: database)
            try Self.setUp(database, options: options)
        } catch {
            throw StorageFailure(error, path: path)
        }
    }

    /// - Parameter version: The number from `sqlite3_libversion_number`: 3037002 is 3.37.2.
    static func checkLibrary(version: Int32) throws(StorageFailure) {
        guard version < minimumLibraryVersion else { return }
        func text(_ version: Int32) -> String {
            "\(version / 1_000_000).\(version / 1_000 % 1_000).\(version % 1_000)"
        }
        throw .libraryTooOld(found: text(version), minimum: text(minimumLibraryVersion))
    }

    /// Runs `body` with the database, on this thread.
    func use<Result>(_ body: (Database) throws -> Result) throws(StorageFailure) -> Result {
        do {
            return try turn.withLock { _ in try body(database) }
        } catch {
            throw StorageFailure(error, path: path)
        }
    }

    /// Closes the file. SQLite runs a last checkpoint and leaves the write-ahead log file in place.
    ///
    /// - Returns: False if the connection was closed or given up before.
    @discardableResult
    func close() throws(StorageFailure) -> Bool {
        guard isOpen.exchange(false, ordering: .sequentiallyConsistent) else { return false }
        try use { try $0.close() }
        return true
    }

    /// Gives up the connection without closing the file. A close would run a checkpoint: one more
    /// write to a database that failed (D1) or is damaged. The process is about to end, and the
    /// kernel then closes the file.
    func abandon() {
        if isOpen.exchange(false, ordering: .sequentiallyConsistent) {
            calls.keepUntilExit(database)
        }
    }

    /// Keeps the write-ahead log file at a close. SQLite would delete it, and then a missing file
    /// could not mean a loss (D10).
    private static func keepWriteAheadLogFile(of database: Database) throws {
        var keeps: CInt = 1
        try database.check(
            sqlite3_file_control(database.handle, "main", SQLITE_FCNTL_PERSIST_WAL, &keeps))
    }

    /// Configures the connection. The exclusive mode must come before the first access, so that
    /// SQLite needs no shared memory file.
    private static func setUp(_ database: Database, options: StorageOptions) throws {
        try require("locking_mode", "EXCLUSIVE", gives: "exclusive", of: database)
        try require("journal_mode", "WAL", gives: "wal", of: database)
        try database.execute("PRAGMA synchronous = FULL")
        try require("synchronous", nil, gives: "2", of: database)
        try require("wal_autocheckpoint", "0", gives: "0", of: database)
        try require("mmap_size", "0", gives: "0", of: database)
        // Debian's library would else write all pages of deleted entries once more, full of zeros.
        try database.execute(
            """
            PRAGMA secure_delete = OFF;
            PRAGMA cache_size = -4096;
            PRAGMA temp_store = MEMORY;
            PRAGMA trusted_schema = OFF;
            """)
        #if canImport(Darwin)
        try database.execute("PRAGMA fullfsync = ON; PRAGMA checkpoint_fullfsync = ON")
        #endif
        if let pages = options.maximumDatabasePages {
            try database.execute("PRAGMA max_page_count = \(pages)")
        }
    }

    /// Sets a pragma, or only reads it, and checks SQLite's answer.
    private static func require(
        _ pragma: String, _ value: String?, gives expected: String, of database: Database
    ) throws {
        let sql = "PRAGMA \(pragma)" + (value.map { " = \($0)" } ?? "")
        // All rows are read, because SQLite commits a change of the journal mode only after the
        // first one.
        let text =
            switch try database.rows(sql).first?.first {
            case .text(let text): text
            case .integer(let number): "\(number)"
            case .null, .real, .blob, nil: "nothing"
            }
        guard text == expected else {
            throw SQLiteError(
                code: SQLITE_ERROR, message: "\(sql) gives \(text) instead of \(expected)")
        }
    }
}
