import CLatchSQLite

/// Copies the write-ahead log into the database between batches, and limits the size of both (D19).
///
/// After a complete checkpoint, SQLite starts the log from its beginning at the next commit. With
/// one connection every checkpoint is complete. The log file is never emptied while the database is
/// open, because an empty one would look like a lost one (D10).
final class Checkpointer {
    private let database: Database
    private let options: StorageOptions
    private let pages: UnsafeMutablePointer<CInt>
    private var shrinksAtNextCommit = false

    init(_ database: Database, options: StorageOptions) {
        self.database = database
        self.options = options
        pages = .allocate(capacity: 1)
        pages.initialize(to: 0)
        _ = sqlite3_wal_hook(
            database.handle,
            { context, _, _, pages in
                context?.assumingMemoryBound(to: CInt.self).pointee = pages
                return SQLITE_OK
            }, pages)
    }

    /// The connection outlives this object, so the hook is removed first.
    deinit {
        _ = sqlite3_wal_hook(database.handle, nil, nil)
        pages.deallocate()
    }

    /// Call this before each commit.
    func commitWillBegin() throws {
        guard shrinksAtNextCommit else { return }
        try database.execute("PRAGMA journal_size_limit = \(options.maximumWALBytes)")
    }

    /// Call this after each commit. If other steps wait, the log may first grow to twice its usual
    /// size.
    func commitDidEnd(othersWait: Bool) throws {
        if shrinksAtNextCommit {
            // Removes the limit again. At a close, SQLite would empty a log with a limit.
            try database.execute("PRAGMA journal_size_limit = -1")
            shrinksAtNextCommit = false
        }
        let limit = othersWait ? 2 * options.checkpointPages : options.checkpointPages
        guard Int(pages.pointee) >= limit else { return }
        let bytes = Int(pages.pointee) * 4_096
        try database.checkpoint()
        pages.pointee = 0
        shrinksAtNextCommit = bytes > options.maximumWALBytes
    }
}
