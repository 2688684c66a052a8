import Dispatch
import FaultyDisk
import Foundation
import RaftCore
import RaftStorage
import SeededRandom
import Synchronization
import Testing

/// Runs stories in a real process on the real file system, and kills the process at one operation
/// after another.
@Suite("A process killed at its Nth disk operation", .serialized)
struct KillTests {
    /// The files of a process that was killed during its last transaction, an installed snapshot.
    enum Remains: String, CaseIterable, Sendable, CustomTestStringConvertible {
        /// The write-ahead log has the whole transaction, but it was not acknowledged.
        case unacknowledged
        /// The page that commits the transaction is incomplete.
        case torn

        var testDescription: String { rawValue }
    }

    /// The result of a complete story.
    private struct Told {
        /// The state found at the start.
        var found: PersistentState
        /// For each burst, the number of operations until it was acknowledged. The last of them
        /// writes the watermark.
        var untilAcknowledged: [Int] = []
        var operations = 0
    }

    /// On an empty directory: vote, append, truncation, snapshot, install. After a recovery: vote,
    /// append. There the recovery itself is the subject.
    private static func bursts(from state: PersistentState, beginsEmpty: Bool) -> [[Persist]] {
        var random = SeededGenerator(seed: 31)
        var work = Workload(from: state)
        let vote = work.vote(for: 1)
        let append = work.append(8, bytes: 300, random: &random)
        guard beginsEmpty else { return [[vote], [append]] }
        let replace = work.replace(2, bytes: 300, random: &random)
        let snapshot = work.snapshot(bytes: 5_000, kept: 1, random: &random)
        let install = work.install(bytes: 5_000, random: &random)
        return [[vote], [append], [replace], [snapshot], [install], [work.vote(for: nil)]]
    }

    /// Returns the state at the start, and the state after each burst.
    private static func states(
        from start: PersistentState, beginsEmpty: Bool
    ) -> [PersistentState] {
        var work = Workload(from: start)
        var states = [start]
        for persist in bursts(from: start, beginsEmpty: beginsEmpty).joined() {
            _ = work.step { $0 = persist }
            states.append(work.state)
        }
        return states
    }

    /// Runs a story until `operation`, or to its end if that is 0. Records that the storage is
    /// open, and each acknowledgement, before the next step.
    private static func tell(
        in path: String, beginsEmpty: Bool, killedAt operation: Int = 0
    ) throws -> Told {
        let disk = KillingDisk(killsAt: operation)
        DiskVFS.mount(disk, at: path)
        defer { DiskVFS.unmount(path) }
        var options = StorageOptions(bootstrap: beginsEmpty)
        options.checkpointPages = 6
        options.systemCalls = disk
        let (storage, recovered) = try RaftStorage.open(
            directory: path + "/data", identity: Life.identity, options: options)
        let notes = open(path + "/acknowledged", O_WRONLY | O_APPEND | O_CREAT, 0o600)
        let bursts = Mutex(Self.bursts(from: recovered, beginsEmpty: beginsEmpty)[...])
        let told = Mutex(Told(found: recovered))
        let failure = Mutex<StorageFailure?>(nil)
        let isTold = DispatchSemaphore(value: 0)
        // Queue the next burst on the writer's thread, when it reports the last one. So the
        // operations of a story are always the same, and every kill happens.
        @Sendable func queueNext() {
            guard let burst = bursts.withLock({ $0.popFirst() }) else {
                isTold.signal()
                return
            }
            for persist in burst { storage.persist(persist) }
        }
        queueNext()
        storage.start(
            onPersisted: { id in
                let line = Array("\(id.rawValue)\n".utf8)
                _ = write(notes, line, line.count)
                told.withLock { $0.untilAcknowledged.append(disk.operations) }
                queueNext()
            },
            onFailure: { reported in
                failure.withLock { $0 = reported }
                isTold.signal()
            })
        guard isTold.wait(timeout: .now() + 60) == .success else { throw Stuck() }
        if let failure = failure.withLock({ $0 }) { throw failure }
        storage.close()
        close(notes)
        told.withLock { $0.operations = disk.operations }
        return told.withLock { $0 }
    }

    /// The writer thread no longer reports anything.
    private struct Stuck: Error {}

    private static func directory() throws -> String {
        let path = NSTemporaryDirectory() + "latchd-kill-" + UUID().uuidString
        try FileManager.default.createDirectory(
            atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        return path
    }

    private static func copyData(from path: String, to newPath: String) throws {
        try FileManager.default.copyItem(atPath: path + "/data", toPath: newPath + "/data")
    }

    @Test("it loses nothing that was acknowledged (P1)")
    func killed() async throws {
        let path = try Self.directory()
        defer { try? FileManager.default.removeItem(atPath: path) }
        try await killEach(of: Self.tell(in: path, beginsEmpty: true), on: nil)
    }

    @Test(
        "it loses nothing when it recovers after another kill (P1, P3, D21)",
        arguments: Remains.allCases)
    func killedInRecovery(of remains: Remains) async throws {
        let paths = try (0..<3).map { _ in try Self.directory() }
        defer { for path in paths { try? FileManager.default.removeItem(atPath: path) } }
        let (whole, left, rehearsal) = (paths[0], paths[1], paths[2])
        let install = 5
        let written = try Self.tell(in: whole, beginsEmpty: true).untilAcknowledged[install - 1]
        // The last operations are: the joined write, sync, and watermark.
        let last = remains == .torn ? written - 2 : written
        await end(in: left, beginsEmpty: true, at: last)
        #expect(Self.acknowledged(in: left) == install - 1)
        try Self.copyData(from: left, to: rehearsal)
        let told = try Self.tell(in: rehearsal, beginsEmpty: false)
        let states = Self.states(from: PersistentState(), beginsEmpty: true)
        let expected = states[remains == .torn ? install - 1 : install]
        try #require(told.found == expected, "the process has left something else")
        try await killEach(of: told, on: left)
    }

    /// Kills a process at each operation of a story. Each kill needs a new process.
    ///
    /// `LATCH_KILLS=12` kills at that many operations, evenly spread.
    ///
    /// - Parameter remains: The files with which the story begins. Nil: none.
    private func killEach(of told: Told, on remains: String?) async throws {
        let count = told.operations
        let wanted = min(count, setting("LATCH_KILLS") ?? effort(short: 8, long: count))
        let states = Self.states(from: told.found, beginsEmpty: remains == nil)
        for number in 0..<wanted {
            try await kill(at: 1 + number * count / wanted, on: remains, states: states)
        }
        print("\(wanted) kills over \(count) operations")
    }

    private func kill(
        at operation: Int, on remains: String?, states: [PersistentState]
    ) async throws {
        let path = try Self.directory()
        defer { try? FileManager.default.removeItem(atPath: path) }
        if let remains { try Self.copyData(from: remains, to: path) }
        await end(in: path, beginsEmpty: remains == nil, at: operation)
        let acknowledged = Self.acknowledged(in: path)
        let (storage, found) = try RaftStorage.open(
            directory: path + "/data", identity: Life.identity,
            options: StorageOptions(bootstrap: remains == nil && acknowledged == nil))
        storage.close()
        // Only one burst is queued at a time.
        let first = acknowledged ?? 0
        let allowed = states[first...min(first + 1, states.count - 1)]
        #expect(allowed.contains(found), "killed at operation \(operation)")
    }

    /// Runs a story in a new process that is killed at this operation.
    private func end(in path: String, beginsEmpty: Bool, at operation: Int) async {
        await #expect(processExitsWith: .signal(SIGKILL)) {
            [path = path as String, beginsEmpty = beginsEmpty as Bool, operation = operation as Int]
            in
            _ = try KillTests.tell(in: path, beginsEmpty: beginsEmpty, killedAt: operation)
        }
    }

    /// Returns the number of the last acknowledged burst, or 0 if there is none. Nil if the storage
    /// was never open.
    private static func acknowledged(in path: String) -> Int? {
        let notes = try? String(contentsOfFile: path + "/acknowledged", encoding: .utf8)
        return notes.map { $0.split(separator: "\n").compactMap { Int($0) }.max() ?? 0 }
    }
}
