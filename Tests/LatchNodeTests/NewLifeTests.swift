import CMalloc
import LatchCoding
import RaftCore
import SeededRandom
import Testing

@testable import LatchMachine
@testable import LatchNode

@Suite("A cluster goes on from a backup (I14, I15)")
struct NewLifeTests {
    /// 23 December 2026, 02:00 UTC.
    private static let today: UInt64 = 1_797_991_200_000
    private static let member = Member(id: ServerID(1), peer: "10.0.0.11:7301")

    /// A machine with one session that holds a latch, and its token.
    private static func holding() -> (machine: LatchMachine, session: SessionID) {
        var machine = LatchMachine()
        var outcomes: [Outcome] = []
        let story: [Command] = [
            .openSession(.demo, timeoutMilliseconds: 60_000),
            .join(.demo, 1, requestID: 1, participant: "a"),
        ]
        for command in story {
            let record = LogRecord(
                origin: 0, number: 0, logTimeMilliseconds: 0, command: command)
            machine.apply(record, at: machine.lastApplied + 1, raftTerm: 1, into: &outcomes)
        }
        return (machine, 1)
    }

    private static func life(
        of machine: LatchMachine, notBefore earliest: UInt64 = 0, at now: UInt64
    ) throws -> NewLife {
        try NewLife(
            of: machine, as: member, former: nil, after: Term(7), notBefore: earliest, at: now)
    }

    /// Starts the cluster, and lets a new participant hold the latch. Returns its token.
    private static func grant(_ life: NewLife, formerSession: SessionID) throws -> UInt64 {
        var recovered = PersistentState()
        recovered.currentTerm = life.snapshot.lastIncludedTerm
        recovered.snapshot = life.snapshot
        let stage = try NodeStage(recovered: recovered)
        stage.node.startOnLoop()
        let old = stage.apply(.join(.demo, formerSession, requestID: 2, participant: "old"))
        #expect(old == .refused(.unknownSession))
        let answer = stage.apply(
            .join(.demo, stage.open(), requestID: 1, participant: "new"))
        guard case .latched(let latch, _)? = answer else {
            Issue.record("no grant: \(String(describing: answer))")
            return 0
        }
        #expect(latch.participants == ["new"])
        return latch.fencingToken
    }

    @Test("old sessions are over, and tokens grow, even if one backup is restored twice")
    func tokens() throws {
        let (machine, session) = Self.holding()
        let first = try Self.life(of: machine, at: Self.today)
        #expect(first.endedSessions == 1)
        #expect(first.snapshot.configuration.voters == [ServerID(1)])
        #expect(first.snapshot.lastIncludedTerm == Term(8))
        let token = try Self.grant(first, formerSession: session)
        let later = try Self.life(of: machine, at: Self.today + 500)
        #expect(try Self.grant(later, formerSession: session) > token)
        // 65,536 entries a second are covered.
        let indexes = [first, later].map(\.snapshot.lastIncludedIndex.rawValue)
        #expect(indexes[1] - indexes[0] == 32_768)
        #expect(token >> 48 == 356)
    }

    @Test("a life that was restored in a later one never goes back")
    func stored() throws {
        let (machine, _) = Self.holding()
        let first = try Self.life(of: machine, at: Self.today)
        let state = try LatchMachine(snapshot: first.snapshot.data)
        let second = try Self.life(of: state, at: Self.today)
        #expect(second.snapshot.lastIncludedIndex > first.snapshot.lastIncludedIndex)
        #expect(second.endedSessions == 0)
    }

    @Test("a clock before the newest time of the data, before 2026 or after 2094 is refused")
    func clock() throws {
        let (machine, _) = Self.holding()
        for (now, earliest) in [
            (Self.today, Self.today + 1), (0, 0), (3_915_000_000_000, 0), (.max, 0),
        ] as [(UInt64, UInt64)] {
            #expect(throws: NewLife.ClockFailure.self) {
                _ = try Self.life(of: machine, notBefore: earliest, at: now)
            }
        }
    }
}

@Suite("The file of a backup")
struct BackupTests {
    private static func backup(latches: Int) -> Backup {
        var machine = LatchMachine()
        var outcomes: [Outcome] = []
        for number in 0..<latches {
            let name = PrimitiveName(namespace: "apps", name: "latch-\(number)")
            let record = LogRecord(
                origin: 0, number: 0, logTimeMilliseconds: 0,
                command: .openSession(name, timeoutMilliseconds: 60_000))
            machine.apply(record, at: machine.lastApplied + 1, raftTerm: 1, into: &outcomes)
        }
        return Backup(
            cluster: "payments", life: 42, version: "1.0", takenAtMilliseconds: 1_797_991_200_000,
            digest: machine.digest,
            snapshot: Snapshot(
                lastIncludedIndex: LogIndex(machine.lastApplied), lastIncludedTerm: Term(3),
                configuration: ClusterConfiguration(voters: [ServerID(1), ServerID(2)]),
                data: machine.encodeSnapshot()))
    }

    @Test("it is read as it was written, also with several blocks", arguments: [0, 3, 9_000])
    func roundTrip(latches: Int) throws {
        let backup = Self.backup(latches: latches)
        let parts = backup.encoded()
        #expect(latches < 9_000 || parts.count > 3)
        let again = try Backup(decoding: Array(parts.joined()))
        #expect(again.snapshot == backup.snapshot)
        #expect(again.cluster == "payments" && again.life == 42 && again.version == "1.0")
        #expect(again.takenAtMilliseconds == backup.takenAtMilliseconds)
        #expect(try again.machine().primitiveCount == latches)
    }

    @Test("every cut and every changed byte is noticed")
    func damage() {
        let file = Array(Self.backup(latches: 2).encoded().joined())
        for place in file.indices {
            #expect(throws: DecodingFailure.self) {
                _ = try Backup(decoding: Array(file[..<place]))
            }
            var damaged = file
            damaged[place] ^= 0x10
            #expect(throws: DecodingFailure.self) { _ = try Backup(decoding: damaged) }
        }
        #expect(throws: DecodingFailure.self) { _ = try Backup(decoding: file + [0]) }
    }

    @Test("neither a backup nor the next change copies the state on the node's loop")
    func turns() async {
        // The heap is that of the whole process, so no other test may run in it.
        await #expect(processExitsWith: .success) { try BackupTests.countCopiedBytes() }
    }

    private static func countCopiedBytes() throws {
        let snapshot = Self.backup(latches: effort(short: 4_000, long: 100_000)).snapshot
        var recovered = PersistentState(currentTerm: snapshot.lastIncludedTerm)
        recovered.snapshot = Snapshot(
            lastIncludedIndex: snapshot.lastIncludedIndex,
            lastIncludedTerm: snapshot.lastIncludedTerm,
            configuration: ClusterConfiguration(voters: [ServerID(1)]), data: snapshot.data)
        let stage = try NodeStage(recovered: recovered)
        stage.node.startOnLoop()
        let session = stage.open()
        // The first calls of each kind make the runtime allocate.
        _ = stage.ask { .localCopy($0) }
        stage.apply(.join(.other, stage.open(.other), requestID: 1, participant: "a"))
        let (before, most) = (heap_bytes(), snapshot.data.count / 10)
        let copy = try #require(stage.ask { .localCopy($0) })
        stage.apply(.join(.demo, session, requestID: 1, participant: "a"))
        let copied = heap_bytes() - before
        #expect(copied < most)
        let backup = copy.backup(cluster: "c", life: 1, version: "1")
        #expect(heap_bytes() - before > most, "the count notices a copy")
        #expect(try backup.machine().latchState(.demo)?.holder == nil)
        #expect(stage.node.machine.latchState(.demo)?.holder == "a")
    }

    @Test("a digest that is not that of the state is refused")
    func digest() throws {
        let backup = Self.backup(latches: 1)
        let other = Backup(
            cluster: "payments", life: 42, version: "1.0", takenAtMilliseconds: 0, digest: 1,
            snapshot: backup.snapshot)
        #expect(throws: DecodingFailure.self) { _ = try other.machine() }
    }

    @Test("an absurd size, an entry without a command, and a broken invariant are refused by name")
    func unsound() {
        var file = ByteWriter()
        file.writeRaw(Backup.magic)
        file.write(UInt16(1))
        file.writeBlob([UInt8]())
        file.write(UInt64.max)
        file.write(CRC32C.checksum(file.bytes))
        let size = DecodingFailure.tooLong(field: "size of the state", length: .max, limit: 1 << 30)
        #expect(throws: size) { _ = try Backup(decoding: file.bytes) }
        let entry = Entry(index: LogIndex(1), term: Term(1), payload: [1, 2, 3])
        let failure = #expect(throws: DecodingFailure.self) {
            _ = try StoredState(PersistentState(currentTerm: Term(1), entries: [entry]))
        }
        #expect(failure?.description.hasPrefix("entry 1: ") == true)
        var machine = LatchMachine()
        machine.state.holders = 1
        let reason = "the holders or the slots are miscounted"
        #expect(throws: DecodingFailure.invalid(field: "state", reason: reason)) {
            try machine.requireSound()
        }
    }
}
