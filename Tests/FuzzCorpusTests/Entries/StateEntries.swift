import LatchCoding
import LatchMachine
import RaftCore

@testable import LatchNode
@testable import RaftStorage

/// Input: a snapshot without its checksum. An accepted snapshot must be a sound state that encodes
/// to the same bytes again (I22) and accepts further commands.
func fuzzSnapshot(_ input: [UInt8]) throws(FuzzFinding) {
    let bytes = input + bigEndianBytes(CRC32C.checksum(input))
    guard var machine = restored(bytes) else { return }
    guard machine.encodeSnapshot() == bytes else {
        throw FuzzFinding("a snapshot was accepted that encodes differently (I22)")
    }
    try expectSound(machine, "after a snapshot")
    guard machine.lastApplied < 1 << 62 else { return }
    var outcomes: [Outcome] = []
    for session in [1, 2, 3, number(2), number(3)] {
        for command in commands(session) + (session > 3 ? leaseCommands(session) : []) {
            let record = LogRecord(
                origin: 1, number: 1, logTimeMilliseconds: machine.logTimeMilliseconds,
                command: command)
            machine.apply(record, at: machine.lastApplied + 1, raftTerm: 1, into: &outcomes)
        }
    }
    let resumes: [Command] = machine.jobs().map { .job($0.name, .resume) }
    for command in keyStory + [.sweep, .delete([lock]), .sweep, .sweep] + resumes {
        let record = LogRecord(
            origin: 1, number: 1, logTimeMilliseconds: machine.logTimeMilliseconds, command: command
        )
        machine.apply(record, at: machine.lastApplied + 1, raftTerm: 1, into: &outcomes)
    }
    _ = machine.expiredSessions(at: .max)
    try expectSound(machine, "after commands on a snapshot")
    guard
        restored(machine.encodeSnapshot()) != nil
            || machine.lastApplied > LatchMachine.highestSnapshotIndex
    else { throw FuzzFinding("commands on a snapshot lead to a state that is refused as one") }
}

/// Input: the header of a backup after its length (16 bits), then its state. The bytes alone and
/// the file that they make may be refused. An accepted one must be written again as the same file.
func fuzzBackup(_ input: [UInt8]) throws(FuzzFinding) {
    _ = try? Backup(decoding: input)
    var reader = InputReader(input)
    let header = reader.bytes(Int(reader.number(UInt16.self)))
    let file = Array(Backup.file(header: header, state: reader.remaining()).joined())
    let backup: Backup
    do throws(DecodingFailure) {
        backup = try Backup(decoding: file)
    } catch {
        return
    }
    guard Array(backup.encoded().joined()) == file else {
        throw FuzzFinding("a backup was accepted that is written differently")
    }
    if let machine = try? backup.machine() { try expectSound(machine, "after a backup") }
}

/// Input: log records, each after its length (16 bits). An accepted record must encode to the same
/// bytes again. After all of them the state must be sound and equal to its restored snapshot.
func fuzzLogRecords(_ input: [UInt8]) throws(FuzzFinding) {
    var reader = InputReader(input)
    var machine = LatchMachine(incarnation: 1, limits: smallPortions)
    var outcomes: [Outcome] = []
    while !reader.isEmpty, machine.lastApplied < 64 {
        let bytes = reader.bytes(Int(reader.number(UInt16.self)))
        let index = machine.lastApplied + 1
        // All servers skip an invalid record.
        if let record = try? LogRecord(decoding: bytes) {
            guard record.encoded() == bytes else {
                throw FuzzFinding("record \(hex(bytes)) encodes differently")
            }
            machine.apply(record, at: index, raftTerm: 1, into: &outcomes)
        } else {
            machine.skip(to: index)
        }
        guard machine.lastApplied == index else { throw FuzzFinding("entry \(index) got lost") }
        outcomes.removeAll()
    }
    try expectSound(machine, "after records")
    let snapshot = machine.encodeSnapshot()
    guard let again = restored(snapshot) else {
        throw FuzzFinding("a state that the log led to is refused as a snapshot")
    }
    guard again.encodeSnapshot() == snapshot else {
        throw FuzzFinding("the snapshot of a state is another one after it was restored (I22)")
    }
}

/// Input: the first index, the number of entries minus one, and the bytes of a row. An accepted row
/// must encode to the same bytes again.
func fuzzLogRun(_ input: [UInt8]) throws(FuzzFinding) {
    var reader = InputReader(input)
    // A column has 63 bits. Negative numbers are refused earlier.
    let first = reader.number(UInt64.self) >> 1
    let last = first &+ UInt64(reader.number(UInt16.self))
    guard last < 1 << 63 else { return }
    let run = LogRun(
        firstIndex: LogIndex(first), lastIndex: LogIndex(last), bytes: reader.remaining())
    let entries: [Entry]
    do throws(DecodingFailure) {
        entries = try run.entries()
    } catch {
        return
    }
    guard LogRun.runs(of: entries[...], maximumBytes: .max) == [run] else {
        throw FuzzFinding("the entries of a row make another row")
    }
}

private func restored(_ bytes: [UInt8]) -> LatchMachine? {
    do throws(DecodingFailure) {
        return try LatchMachine(snapshot: bytes)
    } catch {
        return nil
    }
}

private func expectSound(_ machine: LatchMachine, _ circumstance: String) throws(FuzzFinding) {
    let broken = machine.brokenInvariants()
    guard broken.isEmpty else {
        throw FuzzFinding("\(circumstance): \(broken.joined(separator: "; "))")
    }
}

// MARK: - Seeds

private let name = PrimitiveName(namespace: "apps", name: "demo")
private let pool = PrimitiveName(namespace: "apps", name: "pool")

private func commands(_ session: UInt64) -> [Command] {
    [
        .join(name, session, requestID: 1, participant: "alpha"),
        .openStream(name, session, requestID: 2, index: 0),
        .join(name, session, requestID: 4, participant: "held"),
        .closeGap(session, requestID: 3),
        .renew([
            Renewal(
                primitive: name, session: session, acknowledgedRequestID: 2,
                streams: [StreamAcknowledgement(stream: 2, responseID: 1)])
        ]),
    ]
}

private var story: [Command] {
    [
        .leaderElected(graceMilliseconds: 50),
        .openSession(name, timeoutMilliseconds: 1_000),
        .openSession(name, timeoutMilliseconds: 9_000),
        .openSession(PrimitiveName(namespace: "", name: "other"), timeoutMilliseconds: 1_000),
    ] + commands(2) + commands(3) + [
        .handOverByOperator(name, fencingToken: 1 << 48 | 5, to: "held"),
        .evict(name, participant: "held", session: 0, fencingToken: 0),
        .closeSession(name, 2), .openStream(name, 3, requestID: 5, index: 0),
        .join(name, 3, requestID: 0, participant: "last"),
        .publish(name, 3, requestID: 0, fencingToken: 0, value: "here"),
        .leave(name, 3, requestID: 0, participant: "last"),
    ]
}

/// The number that the entry at `index` gives out in the seeds.
private func number(_ index: UInt64) -> UInt64 { 1 << 48 | index }

private func acquire(
    _ latch: PrimitiveName, _ lease: LeaseID, _ requestID: UInt64, _ participant: String,
    wait: UInt64 = Acquisition.withoutLimit, slots: Int = 1, interval: UInt64 = 0
) -> Command {
    .acquire(
        Acquisition(
            latch, lease: lease, requestID: requestID, participant: participant, value: "v",
            waitMilliseconds: wait, slots: slots, intervalMilliseconds: interval))
}

private func acquire(
    _ latch: PrimitiveName, _ lease: LeaseID, _ requestID: UInt64, _ mode: Mode,
    also: [PrimitiveName] = []
) -> Command {
    .acquire(
        Acquisition(
            latch, lease: lease, requestID: requestID, participant: "p\(requestID)", mode: mode,
            also: also))
}

private func leaseCommands(_ lease: LeaseID) -> [Command] {
    [
        acquire(name, lease, 1, "alpha"), acquire(name, lease, 6, "late", wait: 1),
        .release(ParticipantKey(lease: lease, requestID: 1)), .withdraw(lease, requestIDs: [3, 5]),
        .renew([Renewal(lease: lease)]), .expire([]),
        acquire(pool, lease, 8, "more", slots: 3),
        acquire(pool, lease, 9, "job", slots: 3, interval: 5),
        .release(ParticipantKey(lease: lease, requestID: 2), exitStatus: 1),
        acquire(name, lease, 20, Mode(isShared: true), also: [pool]),
        acquire(pool, lease, 22, Mode(priority: 9, preemptMilliseconds: 1)),
    ]
}

/// Two leases and a session on one latch: waits, a try, gaps in the request ids, and losses.
private var leaseStory: [CommandEnvelope] {
    let (first, second, session) = (number(2), number(3), number(4))
    let other = PrimitiveName(namespace: "", name: "other")
    let commands: [Command] = [
        .leaderElected(graceMilliseconds: 50), .grantLease(timeoutMilliseconds: 1_000),
        .grantLease(timeoutMilliseconds: 9_000),
        .openSession(name, timeoutMilliseconds: 9_000),
        acquire(name, first, 1, "alpha"), acquire(name, second, 1, "beta", wait: 500),
        Command.join(name, session, requestID: 1, participant: "gamma").briefly,
        Command.leave(name, session, requestID: 3, participant: "gamma").briefly,
        acquire(other, first, 3, "alpha"), acquire(name, first, 4, "try", wait: 0),
        Command.publish(name, first, requestID: 0, fencingToken: number(5), value: "here").briefly,
        .release(ParticipantKey(lease: second, requestID: 7)),
        .handOverByOperator(name, fencingToken: number(5), to: "beta"),
        .withdraw(second, requestIDs: [1]),
        .evict(other, participant: "alpha", session: 0, fencingToken: 0),
        .renew([Renewal(lease: first)]), acquire(name, first, 5, "delta", wait: 100),
    ]
    return plain(commands) { $0[2].caller = "team" }
}

/// Two leases on a latch with three slots: waiters with and without an interval, a mismatch, and
/// commands for a further slot.
private var slotStory: [CommandEnvelope] {
    let (first, second) = (number(2), number(3))
    let publish = Command.publish(
        pool, second, requestID: 0, fencingToken: number(5), value: "here")
    let commands: [Command] = [
        .leaderElected(graceMilliseconds: 50), .grantLease(timeoutMilliseconds: 90_000),
        .grantLease(timeoutMilliseconds: 90_000),
        acquire(pool, first, 1, "alpha", slots: 3), acquire(pool, second, 1, "beta", slots: 3),
        acquire(pool, first, 2, "gamma", slots: 3), acquire(pool, second, 2, "delta", slots: 3),
        acquire(pool, second, 3, "job", slots: 3, interval: 1_500), acquire(pool, first, 3, "one"),
        publish.briefly,
        .handOverByOperator(pool, fencingToken: number(5), to: "delta"),
        .release(ParticipantKey(lease: first, requestID: 1), exitStatus: 3),
        acquire(name, second, 4, "daily", interval: 86_400_000),
        .release(ParticipantKey(lease: second, requestID: 4), exitStatus: 0),
    ]
    return plain(commands) { for place in 9...10 { $0[place].slot = 1 } }
}

private let lock = PrimitiveName(key: ByteString("a"))

/// Three leases of etcd's API: a queue, a plain key, every kind of operation, and an eviction.
/// No story is stored: the leak sanitizer follows no pointer that carries the tag of an enum.
private var keyStory: [Command] {
    func put(_ key: String, _ lease: KeyLeaseID?) -> KeyOperation {
        .put(KeyPut(ByteString(key), value: ByteString("v"), lease: lease, returnsPrevious: true))
    }
    var query = RangeQuery(KeyRange(prefix: ByteString("a/")))
    (query.order, query.limit) = (.createRevision, 1)
    let isNew = KeyComparison(KeyRange(ByteString("a/1")), .createRevision, .equal)
    let commands: [KeyCommand] = [
        .grant(1, seconds: 5), .grant(-2, seconds: 5), .grant(3, seconds: 5),
        .transact(
            Transaction(if: [isNew], then: [put("a/1", 1), .range(query)], else: [put("a/1", nil)])),
        .transact(Transaction(then: [put("a/-2", -2), put("a/3", 3), put("b", 3)])), .renew(1),
        .transact(Transaction(then: [put("b", 1), .delete(KeyRange(ByteString("a/1")))])),
        .revoke(3),
    ]
    return commands.map(Command.keyed) + [
        .evict(lock, participant: "a/-2", session: 0, fencingToken: 0)
    ]
}

/// Two latches are too many for one entry.
private let smallPortions: Limits = {
    var limits = Limits()
    limits.workPerEntry = 1
    return limits
}()

/// A lease that ends and a latch that is deleted, both over several entries.
private var portionStory: [CommandEnvelope] {
    let lease = number(1)
    let commands: [Command] = [
        .grantLease(timeoutMilliseconds: 9_000), .openSession(name, timeoutMilliseconds: 9_000),
        .openSession(name, timeoutMilliseconds: 9_000), acquire(pool, lease, 1, "alpha"),
        acquire(pool, lease, 2, "beta", wait: 500), .revokeLease(lease),
        .delete([name]), .sweep, .sweep, .sweep, .sweep,
    ]
    return plain(commands) { $0[6].caller = "team" }.map(\.portioned)
}

/// Readers with a writer behind them, a group that loses a latch, drains, and a preemptor that
/// fails until priorities pause.
private var modeStory: [CommandEnvelope] {
    let (first, second) = (number(1), number(2))
    let (reads, preempts) = (
        Mode(isShared: true, hearsDrain: true), Mode(priority: 2, preemptMilliseconds: 1_500)
    )
    func release(_ requestID: UInt64) -> Command {
        .release(ParticipantKey(lease: second, requestID: requestID))
    }
    func drain(_ latch: PrimitiveName, _ index: UInt64, to successor: String?) -> Command {
        let order = DrainOrder(
            latch, fencingToken: number(index), successor: successor, milliseconds: 2_500)
        return .drain(order)
    }
    let commands: [Command] = [
        .grantLease(timeoutMilliseconds: 90_000), .grantLease(timeoutMilliseconds: 90_000),
        acquire(name, first, 1, reads, also: [pool]), acquire(name, first, 3, reads),
        acquire(name, second, 1, preempts), release(1), acquire(name, second, 2, preempts),
        release(2), acquire(pool, second, 3, Mode(), also: [name]), drain(pool, 3, to: nil),
        .evict(name, participant: "p1", session: 0, fencingToken: 0), .sweep, .expire([]),
        .release(ParticipantKey(lease: first, requestID: 3)),
        acquire(name, first, 4, Mode(priority: -1)), drain(name, 14, to: "p4"), .sweep,
    ]
    return commands.map { if case .drain = $0 { .by("team", $0) } else { CommandEnvelope($0) } }
}

private var revisedStory: [CommandEnvelope] {
    modeStory.map { CommandEnvelope($0.command.revised, caller: $0.caller) }
}

/// An expectation with a success, and pauses with waiters and no holder: of a stream, and of slots.
private var jobStory: [CommandEnvelope] {
    let (lease, session) = (number(1), number(2))
    return plain([
        .grantLease(timeoutMilliseconds: 90_000), .openSession(name, timeoutMilliseconds: 90_000),
        .job(name, .expect(Expectation(successEvery: 5, maxHeld: 6, maxVacant: 7))),
        .openStream(name, session, requestID: 1, index: 0), acquire(name, lease, 1, "alpha"),
        .job(name, .pause(reason: "move", by: "ada", milliseconds: 0)),
        .job(pool, .pause(reason: "", by: "", milliseconds: 1_500)),
        .release(ParticipantKey(lease: lease, requestID: 1)),
        .join(name, session, requestID: 2, participant: "beta"),
        acquire(pool, lease, 2, "gamma", slots: 3), acquire(pool, lease, 3, "delta", slots: 3),
        .expire([]), .job(pool, .resume),
        .release(ParticipantKey(lease: lease, requestID: 2), exitStatus: 1, isAbandoned: true),
    ])
}

/// The same jobs at level 5: with two pauses, a forced holder, a failure and an extra run.
private var tallyStory: [CommandEnvelope] {
    let commands: [Command] = [
        .job(name, .pause(reason: "deploy", by: "bo", milliseconds: 9_000)),
        .job(pool, .expect(Expectation(maxVacant: 9_000, maxFailures: 0))), .delete([pool]),
        acquire(pool, number(1), 4, Mode(isExtra: true)),
    ]
    let marked: [CommandEnvelope] = plain(commands) { envelopes in
        envelopes[0].beginsLevel5 = true
        envelopes[0].caller = "team"
    }
    return jobStory + marked
}

private func plain(
    _ commands: [Command], except change: (inout [CommandEnvelope]) -> Void = { _ in }
) -> [CommandEnvelope] {
    var envelopes = commands.map { CommandEnvelope($0) }
    change(&envelopes)
    return envelopes
}

private func record(_ command: CommandEnvelope, at time: UInt64) -> [UInt8] {
    LogRecord(origin: 1, number: 1, logTimeMilliseconds: time, envelope: command).encoded()
}

let logRecordSeeds: [[UInt8]] = {
    let ends: [Command] = [
        .delete([name]), .closeSession(name, 3),
        .expire([Expiry(session: 3, deadlineMilliseconds: 9_000)]),
    ]
    let endsOfLeases: [Command] = [
        .delete([name]), .revokeLease(number(3)), .expire([]), .restore(incarnation: 2),
        .expire([Expiry(session: number(2), deadlineMilliseconds: 16_000)]),
    ]
    let endsOfSlots: [Command] = [
        .delete([pool]), .revokeLease(number(2)), .restore(incarnation: 2),
    ]
    let stories: [[CommandEnvelope]] =
        ends.map { plain(story + [$0]) } + endsOfLeases.map { leaseStory + plain([$0]) }
        + endsOfSlots.map { slotStory + plain([$0]) } + [
            plain(keyStory), portionStory, modeStory + plain([.expire([])]), revisedStory,
            tallyStory,
        ]
    return stories.map { commands in
        commands.enumerated().flatMap { number, command in
            let bytes = record(command, at: UInt64(number) * 1_000)
            return bigEndianBytes(UInt16(bytes.count)) + bytes
        }
    }
}()

/// The state after each step of nine short histories, with the layouts 6 to 11.
let snapshotSeeds: [[UInt8]] = {
    let parts: [ArraySlice<[UInt8]>] = [
        states(of: plain(story))[...], states(of: leaseStory).dropFirst(2),
        states(of: slotStory).dropFirst(4), states(of: plain(keyStory)).suffix(5),
        states(of: portionStory).suffix(6), states(of: modeStory).dropFirst(3),
        states(of: revisedStory).dropFirst(5), states(of: jobStory).suffix(4),
        states(of: tallyStory).suffix(2),
    ]
    return Array(parts.joined())
}()

private func states(of story: [CommandEnvelope]) -> [[UInt8]] {
    var machine = LatchMachine(incarnation: 1, limits: smallPortions)
    var outcomes: [Outcome] = []
    return ([nil] + story.map(Optional.some)).map { command in
        if let command {
            let record = LogRecord(
                origin: 1, number: 1, logTimeMilliseconds: 10, envelope: command)
            machine.apply(record, at: machine.lastApplied + 1, raftTerm: 1, into: &outcomes)
        }
        return Array(machine.encodeSnapshot().dropLast(4))
    }
}

let backupSeeds: [[UInt8]] = snapshotSeeds.map { state in
    let state = state + bigEndianBytes(CRC32C.checksum(state))
    let machine = restored(state) ?? LatchMachine()
    let backup = Backup(
        cluster: "demo", life: 1, version: "1", takenAtMilliseconds: 2, digest: machine.digest,
        snapshot: Snapshot(
            lastIncludedIndex: LogIndex(machine.lastApplied), lastIncludedTerm: Term(1),
            configuration: ClusterConfiguration(voters: [ServerID(1)]), data: state))
    // Magic, format and length come before the header, the state's size and a checksum after it.
    let header = backup.encoded()[0].dropFirst(14).dropLast(12)
    return bigEndianBytes(UInt16(header.count)) + header + state
}

let logRunSeeds: [[UInt8]] = {
    [1, 2, 5].map { count in
        let entries = (0..<count).map { number in
            Entry(
                index: LogIndex(UInt64(number) + 7), term: Term(2),
                payload: number == 1 ? [] : record(plain(story)[number], at: 5))
        }
        let bytes = LogRun.runs(of: entries[...], maximumBytes: .max).first?.bytes ?? []
        return bigEndianBytes(UInt64(14)) + bigEndianBytes(UInt16(count - 1)) + bytes
    }
}()
