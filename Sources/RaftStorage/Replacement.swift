import Foundation
package import RaftCore

/// Replaces the whole state of a stopped server, also if the power fails in between.
///
/// The new database is written in the folder `latchd.new`. A file there decides: once it has its
/// name, every opening finishes the replacement. It contains the name of the folder for the old
/// files, which are never deleted.
struct Replacement {
    private let directory: DataDirectory
    private let calls: any SystemCalls
    private var folder: String { directory.path + "/latchd.new" }
    private var decision: String { folder + "/latchd.decision" }

    init(in directory: DataDirectory) {
        self.directory = directory
        calls = directory.calls
    }

    // MARK: Preparing

    /// Writes the new state beside the old one, and reads it again.
    func prepare(_ state: Persist, of identity: StorageIdentity, disk: UInt64?)
        throws(StorageFailure)
    {
        let new = DataDirectory(path: folder, calls: calls)
        // They are left from an earlier attempt that was not decided.
        for file in [new.database, new.writeAheadLog, new.watermark, decision + ".new"] {
            try remove(file)
        }
        var options = StorageOptions(bootstrap: true)
        options.systemCalls = calls
        if let disk { options.newDisk = disk }
        let (storage, _) = try RaftStorage.open(
            directory: folder, identity: identity, options: options)
        storage.persist(state)
        try storage.writeAndClose()
        let stored = try RaftStorage.read(directory: folder, calls: calls).state
        guard stored.snapshot == state.snapshot, stored.currentTerm == state.vote?.currentTerm
        else {
            throw .inconsistent(
                path: new.database, reason: "it does not contain what was just written")
        }
    }

    /// Decides the replacement.
    ///
    /// - Parameter name: A new name for the folder with the old files.
    func decide(settingAside name: String) throws(StorageFailure) {
        let draft = decision + ".new"
        let file = try PrivateFile(path: draft, create: true, calls: calls)
        try file.write(Array(name.utf8))
        try file.synchronize()
        guard calls.rename(draft, to: decision) == 0 else { throw .posix(errno, at: draft) }
        try directory.synchronize(folder)
    }

    // MARK: Finishing

    /// Whether a replacement was decided and is not finished.
    var isDecided: Bool { exists(decision) }

    /// Finishes a replacement that was decided. Does nothing otherwise.
    ///
    /// It can be repeated after a power cut at any moment. No database is open in between, so a
    /// write-ahead log beside the database is always the old one.
    ///
    /// - Returns: The folder with the old files. Nil if there were none.
    @discardableResult
    func finish() throws(StorageFailure) -> String? {
        guard isDecided else { return nil }
        let name = String(
            decoding: try PrivateFile(path: decision, create: false, calls: calls).read(limit: 100),
            as: UTF8.self)
        let aside = directory.path + "/" + name
        let new = DataDirectory(path: folder, calls: calls)
        let pairs = [(directory.database, new.database), (directory.watermark, new.watermark)]
        var old = [directory.writeAheadLog]
        for (own, next) in pairs where exists(next) { old.append(own) }
        for file in old where exists(file) {
            if !exists(aside) {
                try makeFolder(aside)
                try directory.synchronize()
            }
            try move(file, to: aside + file.dropFirst(directory.path.count))
        }
        try directory.synchronize()
        let hasOld = exists(aside)
        if hasOld { try directory.synchronize(aside) }
        for (own, next) in pairs where exists(next) { try move(next, to: own) }
        try directory.synchronize()
        try directory.synchronize(folder)
        // From here on the database may be opened. So this removal must last.
        try remove(decision)
        try directory.synchronize(folder)
        // These remains do no harm, so an error does not count.
        for path in [new.writeAheadLog, new.lock, folder] { _ = calls.unlink(path) }
        return hasOld ? aside : nil
    }

    private func exists(_ path: String) -> Bool { calls.access(path, F_OK) == 0 }

    private func makeFolder(_ path: String) throws(StorageFailure) {
        do {
            try calls.makeDirectories(path)
        } catch {
            throw .directoryNotAccessible(path: path, reason: "\(error)")
        }
    }

    private func move(_ path: String, to place: String) throws(StorageFailure) {
        guard calls.rename(path, to: place) == 0 else { throw .posix(errno, at: path) }
    }

    private func remove(_ path: String) throws(StorageFailure) {
        guard exists(path) else { return }
        guard calls.unlink(path) == 0 else { throw .posix(errno, at: path) }
    }
}

extension RaftStorage {
    /// Replaces the whole state of a stopped server with a snapshot and an empty log. Creates the
    /// directory if it is missing.
    ///
    /// - Parameters:
    ///   - snapshot: Nil for a server that joins the cluster anew.
    ///   - disk: The number of the new disk, if the cluster already knows it.
    ///   - name: A new name for a folder in the directory. The old files go there.
    /// - Returns: The path of that folder. Nil if there was no state.
    package static func replaceState(
        in path: String, with snapshot: Snapshot?, identity: StorageIdentity, disk: UInt64? = nil,
        settingAside name: String, calls: any SystemCalls = PosixCalls()
    ) throws(StorageFailure) -> String? {
        let directory = try DataDirectory.prepare(path: path, bootstrap: true, calls: calls)
        let lock = try DirectoryLock(directory)
        defer { lock.release() }
        let replacement = Replacement(in: directory)
        try replacement.finish()
        var state = Persist(id: PersistID(1))
        state.vote = Persist.Vote(currentTerm: snapshot?.lastIncludedTerm ?? .zero, votedFor: nil)
        state.snapshot = snapshot
        state.resetsLog = snapshot != nil
        try replacement.prepare(state, of: identity, disk: disk)
        try replacement.decide(settingAside: name)
        return try replacement.finish()
    }
}
