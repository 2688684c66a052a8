import Foundation
package import RaftCore
import Synchronization

/// The persistent state of one server: term, vote, log and snapshot in one SQLite file, and one
/// thread that writes it.
///
/// `Docs/Internals/Storage.md` describes the tables, the transactions and the errors. Only the
/// writer thread waits for the disk. ``persist(_:)`` queues a step, and the thread writes
/// everything that is queued in one transaction with one fsync.
package final class RaftStorage: Sendable {
    private enum Phase {
        case opened
        case running
        case closed
    }

    private let writer: Writer
    private let queue: PersistQueue
    private let lock: DirectoryLock
    /// The owner of the data, as it is stored there.
    package let identity: StorageIdentity
    /// The directory and those of its files that a group could write to, until this start removed
    /// that permission.
    package let narrowed: [String]
    private let phase = Mutex(Phase.opened)
    private let writerThread = Mutex<ObjectIdentifier?>(nil)

    private init(
        writer: Writer, lock: DirectoryLock, identity: StorageIdentity, narrowed: [String]
    ) {
        self.writer = writer
        self.queue = writer.queue
        self.lock = lock
        self.identity = identity
        self.narrowed = narrowed
    }

    /// Opens `latchd.sqlite` in `directory`, verifies everything in it, and reads the persistent
    /// state.
    ///
    /// With `options.bootstrap`, creates a missing directory and database. An existing database is
    /// opened as usual. Only the cluster's name and the node's number must then be those of
    /// `identity`.
    ///
    /// - Throws: A ``StorageFailure`` that says what is wrong, where, and what to do. Nothing is
    ///   written to a damaged database.
    package static func open(
        directory path: String, identity: StorageIdentity, options: StorageOptions
    ) throws(StorageFailure) -> (storage: RaftStorage, recovered: PersistentState) {
        let directory = try DataDirectory.prepare(
            path: path, bootstrap: options.bootstrap, calls: options.systemCalls)
        try finishReplacement(in: directory)
        try requireDatabase(in: directory, options: options)
        let lock = try DirectoryLock(directory)
        let mark = try Watermark.open(in: directory)
        let writeAheadLogBytes = try directory.makeFilePrivate(at: directory.writeAheadLog)
        try prepareDatabaseFile(in: directory, acknowledged: mark?.sequence)
        let recovery = Recovery(
            directory: directory, identity: identity, options: options, mark: mark,
            writeAheadLogBytes: writeAheadLogBytes)
        let connection = try Connection(path: directory.database, options: options)
        do {
            let result = try connection.use { try recovery.run($0) }
            let state = try connection.use { database in
                var writer = try BatchWriter(
                    database, state: result.state, watermark: result.watermark, options: options)
                try writer.mark(isOpen: true)
                return writer.state
            }
            try directory.synchronize()
            var writer = Writer(
                connection: connection, queue: PersistQueue(), watermark: result.watermark,
                options: options, state: state)
            if options.watchesFiles {
                writer.watch = try FileWatch(
                    directory, result.watermark, keptBytes: options.maximumWALBytes)
            }
            let storage = RaftStorage(
                writer: writer, lock: lock, identity: result.identity,
                narrowed: directory.narrowed)
            return (storage, result.persistentState)
        } catch {
            if error.isDamage { connection.abandon() } else { _ = try? connection.close() }
            throw error
        }
    }

    /// Reads and verifies everything in the directory of a stopped server, of whatever cluster.
    /// Changes no content. `starts` is false if only a recovery may take the data.
    package static func read(
        directory path: String, calls: any SystemCalls = PosixCalls()
    ) throws(StorageFailure) -> (identity: StorageIdentity, state: PersistentState, starts: Bool) {
        var options = StorageOptions()
        options.systemCalls = calls
        let directory = try DataDirectory.prepare(path: path, bootstrap: false, calls: calls)
        try finishReplacement(in: directory)
        try requireDatabase(in: directory, options: options)
        let lock = try DirectoryLock(directory)
        defer { lock.release() }
        let mark = try Watermark.open(in: directory)
        let writeAheadLogBytes = try directory.makeFilePrivate(at: directory.writeAheadLog)
        // SQLite would take an empty file for a new database.
        guard try directory.makeFilePrivate(at: directory.database) ?? 0 > 0 else {
            try Watermark.requireNothingAcknowledged(mark?.sequence, in: directory)
            throw .bootstrapUnfinished(path: directory.database)
        }
        let recovery = Recovery(
            directory: directory, identity: nil, options: options, mark: mark,
            writeAheadLogBytes: writeAheadLogBytes)
        let connection = try Connection(path: directory.database, options: options)
        defer { _ = try? connection.close() }
        return try connection.use { database in
            try database.keepFilesAtClose()
            let result = try recovery.run(database)
            return (result.identity, result.persistentState, !recovery.lacksLog(of: result.state))
        }
    }

    /// Finishes what ``replaceState(in:with:term:identity:settingAside:calls:)`` has decided, if a
    /// power cut came in between.
    private static func finishReplacement(in directory: DataDirectory) throws(StorageFailure) {
        let replacement = Replacement(in: directory)
        guard replacement.isDecided else { return }
        let lock = try DirectoryLock(directory)
        defer { lock.release() }
        try replacement.finish()
    }

    /// Checks that there is a database, or that a new one is requested (D14). A new one is never
    /// created where one has been.
    private static func requireDatabase(
        in directory: DataDirectory, options: StorageOptions
    ) throws(StorageFailure) {
        let size = try directory.makeFilePrivate(at: directory.database)
        guard size == nil, !options.bootstrap else { return }
        try Watermark.requireNothingAcknowledged(
            try Watermark.open(in: directory)?.sequence, in: directory)
        throw .databaseMissing(path: directory.database)
    }

    /// Creates the file of a new database, after a check that no state was acknowledged. SQLite
    /// would take an empty file for a new database and delete the write-ahead log beside it.
    private static func prepareDatabaseFile(
        in directory: DataDirectory, acknowledged: UInt64?
    ) throws(StorageFailure) {
        let size = try directory.makeFilePrivate(at: directory.database) ?? 0
        guard size == 0 else { return }
        try Watermark.requireNothingAcknowledged(acknowledged, in: directory)
        try directory.createPrivateFile(at: directory.database)
    }

    /// Starts the writer thread. Later calls do nothing.
    ///
    /// - Parameters:
    ///   - onPersisted: Called on the writer thread after each transaction, with its newest id.
    ///     That step and all before it are durable.
    ///   - onFailure: Called at most once, on the writer thread. Nothing is written or acknowledged
    ///     afterwards, and the process must stop (D1).
    package func start(
        onPersisted: @escaping @Sendable (PersistID) -> Void,
        onFailure: @escaping @Sendable (StorageFailure) -> Void
    ) {
        let starts = phase.withLock { phase in
            guard case .opened = phase else { return false }
            phase = .running
            return true
        }
        guard starts else { return }
        let thread = Thread { [self] in
            writerThread.withLock { $0 = Self.currentThread }
            do throws(StorageFailure) {
                try writer.run(onPersisted: onPersisted)
            } catch {
                writer.connection.abandon()
                onFailure(error)
            }
            writerThread.withLock { $0 = nil }
            queue.finish()
        }
        thread.name = "latchd.storage"
        thread.start()
    }

    /// Queues one step, and never waits for the disk. Ids ascend by one. After ``close()`` or a
    /// failure, the step is dropped and never acknowledged.
    package func persist(_ persist: Persist) {
        queue.add(persist)
    }

    /// Writes the bytes of a large snapshot in portions, between the steps. The step that stores it
    /// afterwards is short. Without that step, nothing changes for the next opening.
    ///
    /// - Parameter done: Called once, on any thread, unless the storage closes or fails before.
    package func prepare(_ image: MachineImage, done: @escaping @Sendable () -> Void) {
        // Raft stores no snapshot above its limit.
        let bytes: Int = image.data.count
        guard bytes > writer.options.snapshotChunkBytes, bytes <= Snapshot.maximumBytes else {
            return done()
        }
        queue.add((image, done))
    }

    package var watch: FileWatch? { writer.watch }

    /// The number of steps that are queued or being written, for metrics.
    package var queuedCount: Int { queue.count }

    /// Writes the queued steps, runs a checkpoint, and closes the files. Blocks until this is done.
    /// Later calls do nothing. A call on the writer thread only begins to close.
    package func close() { try? writeAndClose() }

    /// The same, but throws the failure of a storage that was never started.
    func writeAndClose() throws(StorageFailure) {
        queue.close()
        let before = phase.withLock { phase in
            defer { phase = .closed }
            return phase
        }
        switch before {
        case .opened:
            // There is no writer thread, so this thread writes the rest.
            defer { queue.finish() }
            do throws(StorageFailure) {
                try writer.run(onPersisted: { _ in })
            } catch {
                writer.connection.abandon()
                throw error
            }
        case .running, .closed:
            guard writerThread.withLock({ $0 }) != Self.currentThread else { return }
            queue.waitUntilFinished()
        }
        // After a failure, the connection and the lock stay as they are. The process must stop.
        // Otherwise everything is durable and in the database file, so an error here loses nothing.
        if (try? writer.connection.close()) != false { lock.release() }
    }

    private static var currentThread: ObjectIdentifier { ObjectIdentifier(Thread.current) }
}
