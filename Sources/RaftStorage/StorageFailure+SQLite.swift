import CLatchSQLite

extension StorageFailure {
    /// The failure for an error that was thrown during work on the database at `path`.
    init(_ error: any Error, path: String) {
        if let failure = error as? StorageFailure {
            self = failure
        } else if let error = error as? SQLiteError {
            self.init(error, path: path)
        } else {
            self = .unexpected(path: path, detail: "\(error)")
        }
    }

    private init(_ error: SQLiteError, path: String) {
        let detail = "\(error.message) (SQLite code \(error.code))"
        switch error.primaryCode {
        case SQLITE_BUSY, SQLITE_LOCKED: self = .databaseLocked(path: path)
        case SQLITE_NOTADB: self = .notADatabase(path: path, detail: detail)
        case SQLITE_CORRUPT, SQLITE_MISMATCH, SQLITE_FORMAT, SQLITE_TOOBIG:
            self = .corrupt(path: path, detail: detail)
        case SQLITE_FULL: self = .diskFull(path: path, detail: detail)
        case SQLITE_IOERR: self = .inputOutput(path: path, detail: detail)
        case SQLITE_READONLY, SQLITE_CANTOPEN, SQLITE_PERM:
            self = .directoryNotAccessible(path: path, reason: detail)
        default:  // default: open set, SQLite's result codes
            self = .unexpected(path: path, detail: detail)
        }
    }

    /// Whether the files themselves may be damaged. Nothing is written to such a database again,
    /// not even by the checkpoint that SQLite runs at a close.
    var isDamage: Bool {
        switch self {
        case .databaseVanished, .notADatabase, .corrupt, .damagedRow, .stateRowMissing,
            .identityRowMissing, .logGap, .inconsistent, .snapshotIncomplete, .writeAheadLogLost,
            .acknowledgedStateLost, .watermarkDamaged, .inputOutput, .diskFull, .unexpected,
            .invalidPersist:
            true
        case .directoryMissing, .databaseMissing, .bootstrapUnfinished, .notADirectory,
            .directoryNotAccessible, .readOnlyFileSystem, .writableByOthers, .foreignOwner,
            .symbolicLink, .notAFile, .several, .directoryLocked, .databaseLocked, .libraryTooOld,
            .foreignCluster, .foreignServer, .newerLevel, .foreignDatabase:
            false
        }
    }
}
