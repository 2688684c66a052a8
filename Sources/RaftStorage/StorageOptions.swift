import RaftCore

/// The settings of the storage. Sizes are in bytes or in SQLite pages of 4,096 bytes.
package struct StorageOptions: Sendable {
    /// Whether to create a missing database. Otherwise a missing or empty directory is refused,
    /// because a member that lost its disk must not vote as if it were new (D14).
    package var bootstrap = false
    /// The number of a new database, by which the cluster knows the disk. Never 0.
    package var newDisk = UInt64.random(in: 1 ... .max)
    /// The newest level that this version knows. A database with a newer one is refused.
    package var level = ClusterConfiguration.newestLevel
    /// The number of pages in the write-ahead log at which a checkpoint runs, once no commit waits.
    /// At twice as many, it runs even if commits wait. So a checkpoint copies a limited number
    /// of pages, unless one transaction alone is larger.
    package var checkpointPages = 1_000
    /// The size to which the write-ahead log file is cut after a larger transaction, in bytes.
    package var maximumWALBytes = 16 << 20
    /// The largest number of entry bytes in one row of the log. A longer entry has its own row.
    package var maximumRunBytes = 1 << 20
    /// The number of snapshot bytes in one row.
    package var snapshotChunkBytes = 1 << 20
    /// The largest database, in bytes, that `PRAGMA quick_check` checks at the opening. The
    /// checksum of every row that is read is always verified.
    package var structureCheckMaximumBytes = 256 << 20
    /// The largest number of pages in the database; nil if only the disk limits it.
    package var maximumDatabasePages: Int?
    /// Whether the storage gets a ``FileWatch``. The files must then be real, and keep their names.
    package var watchesFiles: Bool = false
    /// The system calls for the files beside the database. Tests replace them.
    package var systemCalls: any SystemCalls = PosixCalls()

    package init(bootstrap: Bool = false) {
        self.bootstrap = bootstrap
    }
}
