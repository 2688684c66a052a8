import Dispatch
import RaftCore
import Synchronization
import Testing

@testable import RaftStorage

@Suite("Snapshots in portions")
struct PreparedSnapshotTests {
    private let directory: TemporaryDirectory
    private let options = bootstrapping { $0.snapshotChunkBytes = 100 }

    init() throws { directory = try TemporaryDirectory() }

    private func large(_ index: UInt64, level: UInt8 = 3, bytes: Int = 1_000) -> Snapshot {
        Snapshot(
            lastIncludedIndex: LogIndex(index), lastIncludedTerm: Term(1),
            configuration: ClusterConfiguration(members: [Member(id: ServerID(1))], level: level),
            data: snapshot(index, bytes: bytes).data)
    }

    private func image(_ snapshot: Snapshot) -> MachineImage {
        MachineImage(
            after: LogPosition(index: snapshot.lastIncludedIndex, term: Term(1)),
            data: snapshot.data)
    }

    /// Stores the entries 1 to 9 and a snapshot at 1.
    private func begin(level: UInt8 = 3) throws {
        let first = firstStep(vote(1), entries(1...9))
        try write(
            [first, persist(2) { $0.snapshot = large(1, level: level) }], to: directory,
            options: options)
    }

    /// Prepares a snapshot in one life of the storage, and then stores `adopted`.
    private func prepare(_ prepared: Snapshot, adopting adopted: Snapshot?) throws {
        let (storage, reports) = try startStorage(directory, options)
        let done = DispatchSemaphore(value: 0)
        storage.prepare(image(prepared)) { done.signal() }
        try #require(done.wait(timeout: .now() + 60) == .success)
        storage.persist(persist(1) { $0.snapshot = adopted })
        try reports.wait(for: 1)
        storage.close()
    }

    @Test(
        "a step is acknowledged with each chunk, from cluster version 3 on",
        arguments: [(UInt8(3), 10), (2, 1)])
    func stepsPass(level: UInt8, steps: Int) throws {
        try begin(level: level)
        let (storage, reports) = (try openStorage(directory, options), Reports())
        let done = DispatchSemaphore(value: 0)
        let passed = Mutex(0)
        storage.prepare(image(large(5, level: level))) {
            passed.withLock { $0 = reports.persisted.count }
            done.signal()
        }
        storage.persist(persist(1) { $0.append = [entry(10)] })
        reports.start(storage) { id in
            guard id.rawValue < 20 else { return }
            storage.persist(persist(id.rawValue + 1) { $0.append = [entry(id.rawValue + 10)] })
        }
        try #require(done.wait(timeout: .now() + 60) == .success)
        try reports.wait(for: 20)
        storage.close()
        #expect(passed.withLock { $0 } == steps)
        #expect(try read(directory).snapshot == large(1, level: level))
    }

    @Test("the step that adopts the chunks writes none, and the table keeps two snapshots")
    func adoption() throws {
        try begin()
        for index: UInt64 in 2...4 {
            try prepare(large(index), adopting: large(index))
            #expect(try read(directory).snapshot == large(index))
            #expect(try chunkIndexes() == [10: [index - 1, index]])
        }
    }

    @Test("chunks that were never adopted do not mix with later ones of their index")
    func interrupted() throws {
        try begin()
        try prepare(large(5, bytes: 2_000), adopting: nil)
        #expect(try read(directory).snapshot == large(1))
        try prepare(large(5), adopting: large(5))
        #expect(try read(directory).snapshot == large(5))
    }

    @Test("another snapshot than the prepared one is written whole", arguments: [UInt64(5), 6])
    func other(index: UInt64) throws {
        try begin()
        try prepare(large(5, bytes: 700), adopting: large(index))
        #expect(try read(directory).snapshot == large(index))
        #expect(try chunkIndexes() == [10: [index]])
    }

    @Test("an outdated snapshot is not prepared")
    func outdated() throws {
        try begin()
        try prepare(large(1, bytes: 700), adopting: nil)
        #expect(try read(directory).snapshot == large(1))
    }

    /// The indexes in the table of chunks, by their number of rows.
    private func chunkIndexes() throws -> [Int64: [UInt64]] {
        let database = try Database(path: directory.database)
        defer { try? database.close() }
        try database.keepFilesAtClose()
        var found: [Int64: [UInt64]] = [:]
        for row in try database.rows(
            "SELECT count(*), last_included_index FROM snapshot_chunk GROUP BY 2 ORDER BY 2")
        {
            guard case (.integer(let count), .integer(let index)) = (row[0], row[1]) else {
                continue
            }
            found[count, default: []].append(UInt64(index))
        }
        return found
    }
}
