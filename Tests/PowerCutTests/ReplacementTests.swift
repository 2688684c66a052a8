import FaultyDisk
import RaftCore
import RaftStorage
import Synchronization
import Testing

@Suite("Power cuts while a restore or a join replaces the state of a server", .serialized)
struct ReplacementTests {
    private static let lives = Atomic<Int>(0)

    private static let snapshot = Snapshot(
        lastIncludedIndex: LogIndex(1 << 40), lastIncludedTerm: Term(90),
        configuration: ClusterConfiguration(voters: [ServerID(1)]),
        data: (0..<9_000).map { UInt8(truncatingIfNeeded: $0 * 7) })
    private static let new = PersistentState(currentTerm: Term(90), snapshot: snapshot)

    private struct Run<Value> {
        let value: Result<Value, StorageFailure>
        let image: DiskImage
        /// The disk in the middle of every operation.
        let moments: [DiskImage]
    }

    /// Runs one process on a disk.
    private static func run<Value>(
        on image: DiskImage,
        _ body: (_ directory: String, _ disk: SimulatedDisk) throws(StorageFailure) -> Value
    ) -> Run<Value> {
        let path = "/replacement\(lives.add(1, ordering: .relaxed).newValue)"
        let moments = Mutex<[DiskImage]>([])
        let disk = SimulatedDisk(
            image, mount: path, observer: { _, image in moments.withLock { $0.append(image) } })
        DiskVFS.mount(disk, at: path)
        defer {
            disk.switchOff()
            DiskVFS.unmount(path)
        }
        let value = Result { () throws(StorageFailure) in try body(path + "/data", disk) }
        return Run(value: value, image: disk.image, moments: moments.withLock { $0 })
    }

    private static func read(_ image: DiskImage) -> Run<PersistentState> {
        run(on: image) { directory, disk throws(StorageFailure) in
            try RaftStorage.read(directory: directory, calls: disk).state
        }
    }

    private static func replace(_ image: DiskImage, with snapshot: Snapshot? = snapshot) -> Run<
        String?
    > {
        run(on: image) { directory, disk throws(StorageFailure) in
            try RaftStorage.replaceState(
                in: directory, with: snapshot,
                identity: StorageIdentity(
                    clusterName: "cuts", restoring: ServerID(1), at: "a:1", from: LogIndex(1 << 40),
                    after: [7]),
                settingAside: "set-aside-1", calls: disk)
        }
    }

    @Test("a server has its old state or the new one, and the old files stay")
    func replacement() throws {
        let old = Life.run(
            on: DiskImage(), hasOpened: false, seed: 1, script: Stories.append.script)
        let before = try Self.read(old.image).value.get()
        #expect(!before.entries.isEmpty)
        let life = Self.replace(old.image)
        #expect(try life.value.get()?.hasSuffix("/data/set-aside-1") == true)
        #expect(try Self.read(life.image).value.get() == Self.new)
        #expect(life.image.size(of: "/data/set-aside-1/latchd.sqlite") ?? 0 > 0)
        try checkCuts(of: life.moments, allowed: [before, Self.new], kept: old.image)
        // A second restore sets the first one aside.
        #expect(try Self.read(Self.replace(life.image).image).value.get() == Self.new)
    }

    @Test("a node that joins anew has its old state or an empty one, and the old files stay")
    func joinAnew() throws {
        let old = Life.run(
            on: DiskImage(), hasOpened: false, seed: 1, script: Stories.append.script)
        let states = [try Self.read(old.image).value.get(), PersistentState()]
        let life = Self.replace(old.image, with: nil)
        #expect(try Self.read(life.image).value.get() == PersistentState())
        try checkCuts(of: life.moments, allowed: states, kept: old.image)
    }

    private func checkCuts(
        of moments: [DiskImage], allowed: [PersistentState], kept: DiskImage, depth: Int = 0
    ) throws {
        var random = SeededGenerator(seed: UInt64(moments.count))
        for (number, moment) in moments.enumerated() where isTried(number) {
            for (kind, survival) in Survival.allCases.enumerated()
            where depth == 0 || (number + kind).isMultiple(of: 3) {
                let survivors = moment.survivors(of: survival, random: &random)
                let opening = Self.read(survivors)
                let state = try opening.value.get()
                guard allowed.contains(state) else {
                    Issue.record("operation \(number + 1), \(survival): another state")
                    return
                }
                // Once the new state is there, no further cut brings the old one back.
                guard depth == 0, number.isMultiple(of: 6), kind == number / 6 % 6,
                    state == allowed.last
                else { continue }
                #expect(
                    opening.image.content(of: "/data/set-aside-1/latchd.sqlite")
                        == kept.content(of: "/data/latchd.sqlite"))
                try checkCuts(
                    of: opening.moments, allowed: [state], kept: kept, depth: 1)
            }
        }
    }

    @Test("without an earlier state, a cut leaves nothing or the new state")
    func empty() throws {
        let life = Self.replace(DiskImage())
        #expect(try life.value.get() == nil)
        var random = SeededGenerator(seed: 1)
        for (number, moment) in life.moments.enumerated() where isTried(number) {
            for (kind, survival) in Survival.allCases.enumerated()
            where (number + kind).isMultiple(of: 3) {
                let survivors = moment.survivors(of: survival, random: &random)
                switch Self.read(survivors).value {
                case .success(let state): #expect(state == Self.new)
                case .failure(.directoryMissing), .failure(.databaseMissing): break
                case .failure(let failure): Issue.record("\(survival): \(failure)")
                }
                // The command can be repeated after any cut.
                let again = Self.replace(survivors)
                #expect(try Self.read(again.image).value.get() == Self.new)
            }
        }
    }
}
