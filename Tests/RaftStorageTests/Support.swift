import Foundation
import RaftCore
import RaftStorage
import Synchronization
import Testing

/// A directory for one test. It is removed with this object.
final class TemporaryDirectory: Sendable {
    let path: String

    init() throws {
        path = NSTemporaryDirectory() + "latchd-storage-" + UUID().uuidString
        try FileManager.default.createDirectory(
            atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    /// The path of the server's data directory, which does not exist yet.
    var data: String { path + "/data" }
    var database: String { data + "/latchd.sqlite" }
    var writeAheadLog: String { database + "-wal" }
    var watermark: String { data + "/latchd.watermark" }

    /// Copies the files that a process would leave if it were killed now.
    func copyOfData() throws -> TemporaryDirectory {
        let copy = try TemporaryDirectory()
        try FileManager.default.copyItem(atPath: data, toPath: copy.data)
        return copy
    }
}

let identity = StorageIdentity(
    clusterName: "test", serverID: ServerID(1), members: ["1=a:7400", "2=b:7400", "3=c:7400"])

func bootstrapping(_ change: (inout StorageOptions) -> Void = { _ in }) -> StorageOptions {
    var options = StorageOptions(bootstrap: true)
    change(&options)
    return options
}

/// Returns bytes that count upwards from `first`. Their period of 251 fits into no page or chunk.
private func pattern(_ first: UInt64, count: Int) -> [UInt8] {
    var bytes = (0..<min(count, 251)).map { UInt8(truncatingIfNeeded: first &+ UInt64($0)) }
    while bytes.count < count { bytes += bytes.prefix(count - bytes.count) }
    return bytes
}

func entry(_ index: UInt64, term: UInt64 = 1, bytes: Int = 8) -> Entry {
    Entry(index: LogIndex(index), term: Term(term), payload: pattern(index &* 31, count: bytes))
}

func entries(_ range: ClosedRange<UInt64>, term: UInt64 = 1, bytes: Int = 8) -> [Entry] {
    range.map { entry($0, term: term, bytes: bytes) }
}

func snapshot(_ index: UInt64, term: UInt64 = 1, bytes: Int = 100) -> Snapshot {
    Snapshot(
        lastIncludedIndex: LogIndex(index), lastIncludedTerm: Term(term),
        configuration: ClusterConfiguration(voters: [ServerID(1), ServerID(2)]),
        data: pattern(index, count: bytes))
}

func persist(_ id: UInt64, _ change: (inout Persist) -> Void) -> Persist {
    var persist = Persist(id: PersistID(id))
    change(&persist)
    return persist
}

/// Returns a first step, with a vote and entries.
func firstStep(_ vote: Persist.Vote, _ entries: [Entry]) -> Persist {
    persist(1) { ($0.vote, $0.append) = (vote, entries) }
}

func vote(_ term: UInt64, for server: UInt16? = nil) -> Persist.Vote {
    Persist.Vote(currentTerm: Term(term), votedFor: server.map { ServerID($0) })
}

/// The reports of a storage, with a way to wait for them.
final class Reports: Sendable {
    private struct State {
        var persisted: [PersistID] = []
        var failures: [StorageFailure] = []
    }
    private let state = Mutex(State())
    private let news = DispatchSemaphore(value: 0)

    var persisted: [PersistID] { state.withLock { $0.persisted } }
    var failures: [StorageFailure] { state.withLock { $0.failures } }

    func start(
        _ storage: RaftStorage, alsoOnPersisted: @escaping @Sendable (PersistID) -> Void = { _ in }
    ) {
        storage.start(
            onPersisted: { id in
                alsoOnPersisted(id)
                self.state.withLock { $0.persisted.append(id) }
                self.news.signal()
            },
            onFailure: { failure in
                self.state.withLock { $0.failures.append(failure) }
                self.news.signal()
            })
    }

    /// Waits until this id is durable or a failure is reported.
    func wait(for id: UInt64) throws {
        try wait(until: { !failures.isEmpty || (persisted.last?.rawValue ?? 0) >= id })
        try #require(failures.isEmpty)
    }

    func waitForFailure() throws -> StorageFailure {
        try wait(until: { !failures.isEmpty })
        return try #require(failures.first)
    }

    private func wait(until condition: () -> Bool) throws {
        while !condition() {
            try #require(news.wait(timeout: .now() + 60) == .success, "the storage hangs")
        }
    }
}

/// Opens the storage, and does not start it.
func openStorage(
    _ directory: TemporaryDirectory, _ options: StorageOptions = bootstrapping()
) throws -> RaftStorage {
    try RaftStorage.open(directory: directory.data, identity: identity, options: options).0
}

func startStorage(
    _ directory: TemporaryDirectory, _ options: StorageOptions = bootstrapping()
) throws -> (RaftStorage, Reports) {
    let (storage, reports) = (try openStorage(directory, options), Reports())
    reports.start(storage)
    return (storage, reports)
}

/// Opens the storage, writes the steps, and closes it.
func write(
    _ steps: [Persist], to directory: TemporaryDirectory, options: StorageOptions = bootstrapping()
) throws {
    let (storage, reports) = try startStorage(directory, options)
    for step in steps { storage.persist(step) }
    storage.close()
    try #require(reports.failures.isEmpty)
    if let last = steps.last { #expect(reports.persisted.last == last.id) }
}

/// Opens an existing database, reads it, and closes it again.
func read(
    _ directory: TemporaryDirectory, options: StorageOptions = StorageOptions(),
    as identity: StorageIdentity = identity
) throws -> PersistentState {
    let (storage, recovered) = try RaftStorage.open(
        directory: directory.data, identity: identity, options: options)
    storage.close()
    return recovered
}

/// Returns the refusal of an opening. Records an issue if it is not refused.
func refusal(
    _ directory: TemporaryDirectory, options: StorageOptions = StorageOptions(),
    as identity: StorageIdentity = identity
) -> StorageFailure? {
    do {
        _ = try read(directory, options: options, as: identity)
        Issue.record("opening was not refused")
        return nil
    } catch let failure as StorageFailure {
        return failure
    } catch {
        Issue.record("\(error)")
        return nil
    }
}
