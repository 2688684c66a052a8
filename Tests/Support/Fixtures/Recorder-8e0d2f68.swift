import Foundation
import LatchMachine
import RaftCore
import Testing

@testable import MachineModel

/// Writes the logs of 8e0d2f68, except the node's, into the folder `LATCH_RECORD`. It belongs to
/// no target of this tree. README.md has the recipe.
@Test func recordDrills() throws {
    guard let folder = ProcessInfo.processInfo.environment["LATCH_RECORD"] else { return }
    // Together they reach all marks of the model that the first 180 seeds reach.
    for seed: UInt64 in [3, 13, 17, 31, 50, 66, 71, 75, 123] {
        try drill(seed: seed).write(to: "\(folder)/drill-\(seed)")
    }
    for seed: UInt64 in 1...4 { try contest(seed: seed).write(to: "\(folder)/contest-\(seed)") }
    try crowd().write(to: "\(folder)/crowd")
}

private struct Recording {
    private(set) var machine: LatchMachine
    private var lines: [String]

    init(limits: Limits) {
        machine = LatchMachine(limits: limits)
        let numbers = ReleasedLog.fieldsOfLimits.map { String(limits[keyPath: $0]) }
        lines = ["begin 0 \(numbers.joined(separator: " ")) \(limits.forgetAfterMilliseconds)"]
    }

    mutating func skip() {
        machine.skip(to: machine.lastApplied + 1)
        lines.append("skip")
    }

    mutating func apply(_ record: LogRecord, term: UInt64) {
        var outcomes: [Outcome] = []
        machine.apply(record, at: machine.lastApplied + 1, raftTerm: term, into: &outcomes)
        let bytes = record.encoded().map { String(format: "%02x", $0) }.joined()
        let hashes = [machine.digest, ReleasedLog.details(of: outcomes, in: machine)]
        lines.append("entry \(term) \(bytes) \(hashes.map(hexadecimal).joined(separator: " "))")
        guard machine.lastApplied.isMultiple(of: 20) else { return }
        let snapshot = machine.encodeSnapshot()
        lines.append("snapshot \(snapshot.count) \(hexadecimal(ReleasedLog.hash(snapshot)))")
    }

    func write(to file: String) throws {
        try lines.map { $0 + "\n" }.joined().write(toFile: file, atomically: true, encoding: .utf8)
    }
}

/// The drill chooses the limits and the commands. The log ends at index 600, or at a new life.
private func drill(seed: UInt64) throws -> Recording {
    let themes: [[Theme]?] = [
        [.priorities], [.priorities, .drains], Theme.allCases, [.priorities, .groups, .drains],
        [.priorities, .readers], nil,
    ]
    var drill = MachineDrill(seed: seed, themes: themes[Int(seed) % themes.count])
    var recording = Recording(limits: drill.model.limits)
    // The seeds were chosen by these counts.
    var marks: [String: Int] = [:]
    while drill.machine.lastApplied < 600 {
        try drill.run(entries: 1) { record, _, after in
            if after.machine.lastApplied > recording.machine.lastApplied + 1 { recording.skip() }
            recording.apply(record, term: after.model.raftTerm)
            precondition(recording.machine.digest == after.machine.digest)
            for mark in after.model.marks { marks["\(mark)", default: 0] += 1 }
        }
    }
    print(seed, recording.machine.lastApplied, marks)
    return recording
}

/// Short queues with far more preemptors than a drill has. Deletions and long waits end the pauses.
private func contest(seed: UInt64) -> Recording {
    var (generator, recording) = (SeededGenerator(seed: seed), Recording(limits: .standard))
    var (model, marks) = (MachineModel(limits: .standard), [String: Int]())
    let names = ["a", "b", "pool"].map { PrimitiveName(namespace: "n", name: $0) }

    func acquisition(_ name: PrimitiveName, _ lease: LeaseID, isFirst: Bool) -> Acquisition {
        var mode = Mode(hearsDrain: generator.happens(permille: 900))
        var (also, interval) = ([PrimitiveName](), UInt64(0))
        if generator.happens(permille: isFirst ? 100 : 600) {
            mode.priority = generator.pick([1, 2, 3, 4])
            mode.preemptMilliseconds = generator.pick([3, 20, 60, 3_600_000])
        } else if name == names[2] || generator.happens(permille: 500) {
            (mode.priority, interval) = (generator.pick([-1, 0, 1]), generator.pick([0, 0, 30]))
        } else {
            mode.isShared = generator.happens(permille: 500)
            also = names.prefix(2).filter { $0 != name && generator.happens(permille: 600) }
        }
        return Acquisition(
            name, lease: lease, requestID: 2 * model.index, participant: "p\(model.index % 7)",
            waitMilliseconds: generator.pick([25, .max, .max]), slots: name == names[2] ? 2 : 1,
            intervalMilliseconds: interval, mode: mode, also: also)
    }

    func command(at time: UInt64) -> Command {
        let (leases, name) = (model.sessions.keys.sorted(), generator.pick(names))
        if model.nextExpiry <= time, generator.happens(permille: 700) {
            return .expire(model.dueSessions(at: time))
        }
        guard leases.count > 4 else {
            return .grantLease(timeoutMilliseconds: generator.pick([150, 400, 60_000]))
        }
        let (lease, queue) = (generator.pick(leases), model.latches[name]?.queue ?? [])
        guard queue.count > generator.below(6) else {
            return .acquire(acquisition(name, lease, isFirst: queue.isEmpty))
        }
        let token = model.latches[name]?.slots[0].ledger.last?.token ?? 0
        let one = generator.pick(queue)
        switch generator.below(12) {
        case 0: return .delete([name])
        case 1: return .handOverByOperator(name, fencingToken: token, to: one.name)
        case 2, 3:
            return .drain(
                DrainOrder(
                    name, fencingToken: token, slot: 0, successor: generator.pick([nil, one.name]),
                    milliseconds: generator.pick([5, 40, 3_600_000])))
        default:  // default: open set (a draw)
            return .release(one.key, exitStatus: generator.pick([nil, 0, 1]))
        }
    }

    for index: UInt64 in 1...800 {
        let time = model.logTime + (generator.happens(permille: 10) ? 21_000 : 2)
        let record = LogRecord(
            origin: 1, number: 0, logTimeMilliseconds: time, command: command(at: time).portioned)
        recording.apply(record, term: 1)
        model.apply(record, at: index, in: 1)
        for mark in model.marks { marks["\(mark)", default: 0] += 1 }
    }
    print(seed, recording.machine.lastApplied, marks)
    return recording
}

/// A writer preempts 300 readers of one lease, which hears of 256 drains at a time.
private func crowd() -> Recording {
    var recording = Recording(limits: .standard)
    func apply(_ command: Command) {
        let time = recording.machine.lastApplied
        let record = LogRecord(origin: 1, number: 0, logTimeMilliseconds: time, command: command)
        recording.apply(record, term: 1)
    }
    let name = PrimitiveName(namespace: "n", name: "a")
    var (reading, preempting) = (Mode(hearsDrain: true), Mode(hearsDrain: true))
    (reading.isShared, preempting.priority, preempting.preemptMilliseconds) = (true, 1, 20)
    for _ in 1...2 { apply(.grantLease(timeoutMilliseconds: 10_000)) }
    for number: UInt64 in 1...300 {
        apply(
            .acquire(
                Acquisition(name, lease: 1, requestID: number, participant: "r", mode: reading)))
    }
    apply(.acquire(Acquisition(name, lease: 2, requestID: 1, participant: "w", mode: preempting)))
    precondition(recording.machine.drains(of: 1).count == 256)
    for number: UInt64 in 1...17 {
        apply(.release(ParticipantKey(lease: 1, requestID: number)))
        apply(Command.expire([]).portioned)
    }
    for command: Command in [.revokeLease(1), .sweep, .sweep] { apply(command.portioned) }
    precondition(recording.machine.view(name)?.state.holder == "w")
    return recording
}

private func hexadecimal(_ number: UInt64) -> String { String(number, radix: 16) }
