import Foundation
import LatchMachine
import RaftCore

@testable import MachineModel

/// Writes the logs of a new release, except the node's, into the folder that its argument names. It
/// belongs to no target. README.md has the recipe.
@main enum Recorder {
    static func main() throws {
        let folder = CommandLine.arguments[1]
        try fullTables().write(to: "\(folder)/tables")
        let drills = try (0..<48 as Range<UInt64>).map(drill(seed:))
        // A few of them reach as many marks as all together.
        var missing = Set(Mark.ofModes + Mark.ofJobs + Mark.ofLevel5)
        func gain(_ seed: Int) -> Int { drills[seed].marks.intersection(missing).count }
        while let seed = drills.indices.max(by: { gain($0) < gain($1) }), gain(seed) > 0 {
            try drills[seed].recording.write(to: "\(folder)/drill-\(seed)")
            missing.subtract(drills[seed].marks)
        }
        print("not reached:", missing)
    }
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
    }

    mutating func checkpoint() {
        let snapshot = machine.encodeSnapshot()
        lines.append("snapshot \(snapshot.count) \(hexadecimal(ReleasedLog.hash(snapshot)))")
    }

    func write(to file: String) throws {
        try lines.map { $0 + "\n" }.joined().write(toFile: file, atomically: true, encoding: .utf8)
    }
}

/// The drill chooses the limits and the commands. Most begin below the newest cluster version, as
/// before an upgrade. The log ends at index 500, or at a new life.
private func drill(seed: UInt64) throws -> (recording: Recording, marks: Set<Mark>) {
    let themes: [[Theme]?] = [
        [.priorities], [.priorities, .drains], Theme.allCases, [.priorities, .groups, .drains],
        [.readers], nil,
    ]
    var drill = MachineDrill(
        seed: seed, themes: themes[Int(seed) % themes.count], revisedFrom: 0,
        hasJobs: !seed.isMultiple(of: 6), reachesLevel5: true)
    var (recording, marks) = (Recording(limits: drill.model.limits), Set<Mark>())
    while drill.machine.lastApplied < 500 {
        try drill.run(entries: 1) { record, _, after in
            if after.machine.lastApplied > recording.machine.lastApplied + 1 { recording.skip() }
            recording.apply(record, term: after.model.raftTerm)
            precondition(recording.machine.digest == after.machine.digest)
            if after.machine.lastApplied.isMultiple(of: 20) { recording.checkpoint() }
            if after.machine.level == 5 { marks.formUnion(after.model.marks) }
        }
    }
    return (recording, marks)
}

/// A crash in portions, a restore, and more forced holders and pauses than the machine keeps.
private func fullTables() -> Recording {
    var limits = Limits()
    (limits.workPerEntry, limits.jobs) = (1, 2)
    var recording = Recording(limits: limits)
    func apply(_ command: Command) {
        let time = recording.machine.lastApplied
        var envelope = CommandEnvelope(command).portioned
        envelope.beginsLevel5 = time == 0
        let record = LogRecord(
            origin: 1, number: 0, logTimeMilliseconds: time, wallTimeMilliseconds: 7_000 + time,
            envelope: envelope)
        recording.apply(record, term: 1)
        if time < 40 { recording.checkpoint() }
    }
    let names = (0..<4).map { PrimitiveName(namespace: "n", name: "\($0)") }
    for _ in 1...2 { apply(.grantLease(timeoutMilliseconds: 10_000)) }
    for lease: LeaseID in 1...2 {
        for (number, name) in zip(UInt64(1)..., names) {
            apply(.acquire(Acquisition(name, lease: lease, requestID: number, participant: "p")))
        }
    }
    apply(.revokeLease(1, isCrash: true))
    precondition(recording.machine.needsSweep)
    while recording.machine.needsSweep { apply(.sweep) }
    for name in names.dropLast() { apply(.delete([name])) }
    precondition(recording.machine.history(of: names[3]).overlapUntilMilliseconds > 0)
    apply(.restore(incarnation: 1))
    for number: UInt64 in 0...1_000 {
        apply(
            .job(
                names[0],
                .pause(reason: "r", by: "\(number % 10)", milliseconds: 5_000 - number % 7 * 9)))
    }
    precondition(recording.machine.job(names[0])?.job.shorterPauses.count == 7)
    recording.checkpoint()
    return recording
}

private func hexadecimal(_ number: UInt64) -> String { String(number, radix: 16) }
