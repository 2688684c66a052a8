import Foundation

/// The data directory of one server. Checks the permissions of its files, but reads none of them.
struct DataDirectory: Sendable {
    let path: String
    let calls: any SystemCalls
    /// The paths that a group could write to, until this start removed that permission.
    private(set) var narrowed: [String] = []

    var database: String { path + "/latchd.sqlite" }
    var writeAheadLog: String { database + "-wal" }
    var watermark: String { path + "/latchd.watermark" }
    var lock: String { path + "/latchd.lock" }

    /// Checks the directory and its files, and reports all problems at once. With `bootstrap`,
    /// creates a missing directory (mode 0700).
    static func prepare(
        path: String, bootstrap: Bool, calls: any SystemCalls
    ) throws(StorageFailure) -> DataDirectory {
        var directory = DataDirectory(path: path, calls: calls)
        var status = stat()
        if calls.status(of: path, followsLinks: true, &status) != 0 {
            let code = errno
            guard code == ENOENT else { throw .posix(code, at: path) }
            guard bootstrap else { throw .directoryMissing(path: path) }
            try directory.create()
            guard calls.status(of: path, followsLinks: true, &status) == 0 else {
                throw .posix(errno, at: path)
            }
        }
        guard status.st_mode & S_IFMT == S_IFDIR else { throw .notADirectory(path: path) }
        try directory.makePrivate(status)
        return directory
    }

    /// Restricts the permissions, first of the directory. Afterwards no other user can replace a
    /// file between its check and its change.
    private mutating func makePrivate(_ status: stat) throws(StorageFailure) {
        var failures: [StorageFailure] = []
        do throws(StorageFailure) {
            if try narrow(path, status, to: 0o7755) { narrowed.append(path) }
            try checkAccess()
        } catch {
            failures.append(error)
        }
        // If this process cannot enter the directory, it cannot check the files.
        for file in [database, writeAheadLog, watermark, lock] where calls.access(path, X_OK) == 0 {
            do throws(StorageFailure) {
                guard let status = try statusOfPlainFile(at: file) else { continue }
                if try narrow(file, status, to: 0o600) { narrowed.append(file) }
            } catch {
                failures.append(error)
            }
        }
        if let failure = StorageFailure.all(failures) { throw failure }
    }

    /// Removes the permissions of other users from a file (S10). Returns its size in bytes; nil if
    /// there is no file.
    @discardableResult
    func makeFilePrivate(at path: String) throws(StorageFailure) -> Int? {
        guard let status = try statusOfPlainFile(at: path) else { return nil }
        _ = try narrow(path, status, to: 0o600)
        return Int(status.st_size)
    }

    private func statusOfPlainFile(at path: String) throws(StorageFailure) -> stat? {
        var status = stat()
        guard calls.status(of: path, followsLinks: false, &status) == 0 else {
            let code = errno
            guard code == ENOENT else { throw .posix(code, at: path) }
            return nil
        }
        let kind = status.st_mode & S_IFMT
        guard kind != S_IFLNK else { throw .symbolicLink(path: path) }
        guard kind == S_IFREG else { throw .notAFile(path: path) }
        return status
    }

    /// Creates an empty file with mode 0600, unless it exists.
    func createPrivateFile(at path: String) throws(StorageFailure) {
        let flags = O_CREAT | O_WRONLY | O_NOFOLLOW | O_CLOEXEC
        let descriptor = calls.open(path, flags, 0o600)
        guard descriptor >= 0 else { throw .posix(errno, at: path) }
        calls.close(descriptor)
    }

    /// Makes the names of new files durable.
    func synchronize() throws(StorageFailure) {
        try synchronize(path)
    }

    func synchronize(_ path: String) throws(StorageFailure) {
        let descriptor = calls.open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0)
        guard descriptor >= 0 else { throw .posix(errno, at: path) }
        defer { calls.close(descriptor) }
        guard calls.synchronize(descriptor) == 0 else { throw .failedSync(errno, at: path) }
    }

    private func create() throws(StorageFailure) {
        var parents: [String] = []
        var url = URL(fileURLWithPath: path)
        repeat {
            url = url.deletingLastPathComponent()
            parents.append(url.path)
        } while calls.access(url.path, F_OK) != 0 && url.path != "/"
        do {
            try calls.makeDirectories(path)
        } catch {
            throw .directoryNotAccessible(path: path, reason: error.localizedDescription)
        }
        guard calls.changeMode(of: path, to: 0o700) == 0 else { throw .posix(errno, at: path) }
        // The name of each new directory is stored in its parent.
        for parent in parents { try synchronize(parent) }
    }

    private func checkAccess() throws(StorageFailure) {
        var isReadOnly = false
        guard calls.isReadOnly(path, &isReadOnly) == 0 else { throw .posix(errno, at: path) }
        guard !isReadOnly else { throw .readOnlyFileSystem(path: path) }
        guard calls.access(path, R_OK | W_OK | X_OK) == 0 else { throw .posix(errno, at: path) }
    }

    /// Removes the permissions of other users beyond `most`. Returns whether a group could write.
    ///
    /// A volume that is mounted for a group gives it all permissions at each start, as Kubernetes
    /// does for `fsGroup`. Write permission for every user has no such reason, so an operator must
    /// look first. Root may use the files of other users, who trust root anyway.
    private func narrow(
        _ path: String, _ status: stat, to most: mode_t
    ) throws(StorageFailure) -> Bool {
        let user = geteuid()
        guard status.st_uid == user || user == 0 else {
            throw .foreignOwner(paths: [path], owner: status.st_uid, user: user)
        }
        let mode = status.st_mode & 0o7777
        guard mode & 0o002 == 0 else { throw .writableByOthers(paths: [path]) }
        guard mode & 0o077 & ~most != 0 else { return false }
        guard calls.changeMode(of: path, to: mode & most | 0o600) == 0 else {
            throw .posix(errno, at: path)
        }
        return mode & 0o020 != 0
    }
}

extension StorageFailure {
    /// Any failed fsync is a failure of the disk, after which no service manager tries again (D1).
    static func failedSync(_ code: CInt, at path: String) -> StorageFailure {
        code == ENOSPC || code == EDQUOT
            ? posix(code, at: path)
            : .inputOutput(path: path, detail: String(cString: strerror(code)))
    }

    /// The failure for the error code of a system call.
    static func posix(_ code: CInt, at path: String) -> StorageFailure {
        let reason = String(cString: strerror(code))
        return switch code {
        case EROFS: .readOnlyFileSystem(path: path)
        case ELOOP: .symbolicLink(path: path)
        case ENOTDIR: .notADirectory(path: path)
        case ENOSPC, EDQUOT: .diskFull(path: path, detail: reason)
        case EIO: .inputOutput(path: path, detail: reason)
        default: .directoryNotAccessible(path: path, reason: reason)  // default: open set of errno
        }
    }
}
