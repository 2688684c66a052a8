import LatchText

extension StorageFailure: CustomStringConvertible {
    /// The message for the log and the operator, in one line: it says what is wrong, where, and
    /// what to do.
    package var description: String {
        printableLine("\(what). \(advice).")
    }

    private var what: String {
        switch self {
        case .directoryMissing(let path): "The data directory \(path) does not exist"
        case .databaseMissing(let path): "There is no database at \(path)"
        case .bootstrapUnfinished(let path):
            "The database \(path) is empty: a bootstrap was interrupted before its first commit"
        case .databaseVanished(let path, let sequence):
            "The database \(path) is gone or empty, but it acknowledged \(sequence) transactions"
        case .notADirectory(let path): "\(path) is not a directory"
        case .directoryNotAccessible(let path, let reason): "\(path) cannot be used: \(reason)"
        case .readOnlyFileSystem(let path): "\(path) is on a read-only file system"
        case .writableByOthers(let paths):
            "Every user of this machine may write to \(paths.joined(separator: " and "))"
        case .foreignOwner(let paths, let owner, let user):
            "User \(owner) owns \(paths.joined(separator: " and ")), but this process runs as user \(user)"
        case .symbolicLink(let path): "\(path) is a symbolic link"
        case .notAFile(let path): "\(path) is not a regular file"
        case .several(let first, let others):
            ([first] + others).map(\.what).joined(separator: "; ")
        case .directoryLocked(let path, let holder): "\(path) is locked by process \(holder)"
        case .databaseLocked(let path): "The database \(path) is open in another program"
        case .libraryTooOld(let found, let minimum):
            "The SQLite library is version \(found), at least \(minimum) is needed"
        case .foreignCluster(let path, let stored, let configured):
            "\(path) belongs to cluster \(quoted(stored)), the configuration says \(quoted(configured))"
        case .foreignServer(let path, let stored, let configured):
            "\(path) belongs to server \(stored), the configuration says server \(configured)"
        case .newerLevel(let path, let stored, let known):
            "\(path) was written by a newer version (cluster version \(stored), this latchd knows \(known))"
        case .foreignDatabase(let path, let reason):
            "\(path) is not a database of latchd: \(reason)"
        case .notADatabase(let path, let detail): "\(path) is not an SQLite database: \(detail)"
        case .corrupt(let path, let detail): "The database \(path) is damaged: \(detail)"
        case .damagedRow(let path, let table, let row, let reason):
            "\(path), table \(table), row \(row) is damaged: \(reason)"
        case .stateRowMissing(let path):
            "\(path), table state: the row with term and vote is missing"
        case .identityRowMissing(let path): "\(path), table identity: the row is missing"
        case .logGap(let path, let expected, let found):
            "\(path), table log: index \(expected) was expected, \(found) was found"
        case .inconsistent(let path, let reason): "\(path) contradicts itself: \(reason)"
        case .snapshotIncomplete(let path, let expected, let found):
            "\(path), table snapshot_chunk: \(found) of the snapshot's \(expected) chunks are there"
        case .writeAheadLogLost(let path):
            "\(path) is missing or empty although the database was not closed"
        case .acknowledgedStateLost(let path, let acknowledged, let found):
            "\(path) ends at transaction \(found), but transaction \(acknowledged) was acknowledged"
        case .watermarkDamaged(let path, let reason): "\(path) cannot be trusted: \(reason)"
        case .inputOutput(let path, let detail): "Reading or writing \(path) failed: \(detail)"
        case .diskFull(let path, let detail): "No space is left for \(path): \(detail)"
        case .unexpected(let path, let detail): "SQLite failed at \(path): \(detail)"
        case .invalidPersist(let id, let reason): "Persist \(id) was refused: \(reason)"
        }
    }

    private var advice: String {
        switch self {
        case .directoryMissing, .databaseMissing:
            "If the cluster is new, start this server once with --bootstrap; "
                + "if the cluster exists, start it with --join. "
                + "The Debian package does that with latchd-bootstrap and latchd-bootstrap --join"
        case .bootstrapUnfinished:
            "Start it again with the same flag as before: --bootstrap or --join"
        case .databaseVanished, .acknowledgedStateLost: Self.lostAdvice
        case .writeAheadLogLost:
            Self.lostAdvice
                + ". If an SQLite tool has only merged that file, latchd recover takes the data"
        case .notADirectory, .notAFile, .symbolicLink:
            "Write the real location into the configuration, or remove this file"
        case .directoryNotAccessible: "Give the user of this process read and write access"
        case .readOnlyFileSystem: "Look in the kernel log for disk errors; then mount it writable"
        case .writableByOthers(let paths):
            "Make sure that nothing was changed, then run: chmod go-w "
                + paths.map(shellWord).joined(separator: " ")
        case .foreignOwner(_, owner: 0, _):
            "Give the directory and its files to this user with chown -R, or name a subdirectory that "
                + "this user can create (a volume's own root often belongs to root)"
        case .foreignOwner:
            "Run as that user, or give the directory and its files to this one with chown -R"
        case .several(let first, let others):
            others.reduce(into: [first.advice]) { all, failure in
                if !all.contains(failure.advice) { all.append(failure.advice) }
            }.joined(separator: ". ")
        case .directoryLocked: "Stop that process, or give each server a directory of its own"
        case .databaseLocked:
            "Close that program; to copy the files, stop the server first"
        case .libraryTooOld: "Install a newer SQLite library"
        case .foreignCluster, .foreignServer:
            "Correct the configuration: its cluster, its node id, or its data directory"
        case .newerLevel: "Install the version that wrote it, or a later one"
        case .foreignDatabase: "Write another data directory into the configuration"
        case .notADatabase, .corrupt, .damagedRow, .stateRowMissing, .identityRowMissing, .logGap,
            .inconsistent, .snapshotIncomplete, .watermarkDamaged:
            Self.damageAdvice
        case .inputOutput:
            "Look in the kernel log and replace the disk if it fails; then start again"
        case .diskFull: "Free some space, then start again: everything acknowledged is kept"
        case .unexpected: "Report this message; nothing acknowledged was lost"
        case .invalidPersist: "This is a defect of latchd: report it with the log"
        }
    }

    private static let joinAdvice: String =
        "move the directory away and start with --join (with the package: latchd-bootstrap --join)"
    private static let damageAdvice =
        "Keep the directory for examination and check the disk; "
        + "this server must not vote with it: \(joinAdvice)"
    private static let lostAdvice =
        "This server may have forgotten a vote or entries and must not vote; put back the missing "
        + "files, or \(joinAdvice)"
}
