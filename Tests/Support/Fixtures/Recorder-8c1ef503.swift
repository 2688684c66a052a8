import Foundation
import LatchMachine
import RaftCore
import Testing

@testable import MachineModel

/// Writes the logs of 8c1ef503, except the node's, into the folder `LATCH_RECORD`. It belongs to
/// no target of this tree. README.md has the recipe.
@Test func recordDrills() throws {
    guard let folder = ProcessInfo.processInfo.environment["LATCH_RECORD"] else { return }
    let drills = try (0..<72 as Range<UInt64>).map(drill(seed:))
    // A few of them reach as many marks of the modes and the jobs as all together.
    var missing = Set(Mark.ofModes + Mark.ofJobs)
    func gain(_ seed: Int) -> Int { drills[seed].marks.intersection(missing).count }
    while let seed = drills.indices.max(by: { gain($0) < gain($1) }), gain(seed) > 0 {
        try drills[seed].recording.write(to: "\(folder)/drill-\(seed)")
        missing.subtract(drills[seed].marks)
    }
    print("not reached:", missing)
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
private func drill(seed: UInt64) throws -> (recording: Recording, marks: Set<Mark>) {
    let themes: [[Theme]?] = [
        [.priorities], [.priorities, .drains], Theme.allCases, [.priorities, .groups, .drains],
        [.readers], nil,
    ]
    // Some begin with the rules of cluster version 3, as after an upgrade.
    var drill = MachineDrill(
        seed: seed, themes: themes[Int(seed) % themes.count], revisedFrom: seed / 6 % 2 * 60,
        hasJobs: !seed.isMultiple(of: 6))
    var (recording, marks) = (Recording(limits: drill.model.limits), Set<Mark>())
    while drill.machine.lastApplied < 600 {
        try drill.run(entries: 1) { record, _, after in
            if after.machine.lastApplied > recording.machine.lastApplied + 1 { recording.skip() }
            recording.apply(record, term: after.model.raftTerm)
            precondition(recording.machine.digest == after.machine.digest)
            if after.model.index > 60 { marks.formUnion(after.model.marks) }
        }
    }
    return (recording, marks)
}

private func hexadecimal(_ number: UInt64) -> String { String(number, radix: 16) }
