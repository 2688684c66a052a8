import Foundation
import LatchMachine
import RaftCore
import Testing

@testable import RaftSimulation

/// Writes the logs `drill-*` of 25dce99e into the folder `LATCH_RECORD`. It belongs to no target of
/// this tree. README.md has the recipe.
@Test func recordDrills() throws {
    guard let folder = ProcessInfo.processInfo.environment["LATCH_RECORD"] else { return }
    // Together they reach all marks of the model that the first 72 seeds reach.
    for seed: UInt64 in [4, 14, 19, 24, 40, 49, 54, 58, 59, 60, 68, 71] {
        let text = try record(seed: seed).map { $0 + "\n" }.joined()
        try text.write(toFile: "\(folder)/drill-\(seed)", atomically: true, encoding: .utf8)
    }
}

/// The drill chooses the limits and the commands. Every third seed has keys.
private func record(seed: UInt64) throws -> [String] {
    var generator = SeededGenerator(seed: seed)
    let limits = seed.isMultiple(of: 4) ? Limits.standard : MachineDrill(seed: seed).model.limits
    var (machine, model) = (LatchMachine(limits: limits), MachineModel(limits: limits))
    let numbers = ReleasedLog.fieldsOfLimits.map { String(limits[keyPath: $0]) }
    var lines = ["begin 0 \(numbers.joined(separator: " ")) \(limits.forgetAfterMilliseconds)"]
    var recent: [Command] = []
    for index in UInt64(1)...600 {
        // Often the very moment of a deadline, or the one after it.
        let (now, due) = (model.logTime, model.nextExpiry)
        var time = now + generator.draw(upTo: 4)
        if generator.happens(permille: 80), (now..<now + 100).contains(due) {
            time = due + generator.draw(upTo: 1)
        } else if seed.isMultiple(of: 3), generator.happens(permille: 10) {
            time += generator.draw(upTo: 3_000)
        }

        var drill = MachineDrill(machine, model, seed: seed << 32 | index)
        drill.recent = recent
        var command = drill.nextCommand(at: time)
        recent = drill.recent
        if seed.isMultiple(of: 3), index > 30, model.etcd.leases.isEmpty {
            command = .keyed(.grant(0, seconds: 3))
        }
        if index == 500 { command = .restore(incarnation: 5) }

        let record = LogRecord(
            origin: 1, number: 0, logTimeMilliseconds: time, wallTimeMilliseconds: time,
            command: command)
        let term = 1 + index / 100
        var outcomes: [Outcome] = []
        machine.apply(record, at: index, raftTerm: term, into: &outcomes)
        model.apply(record, at: index, in: term)
        let bytes = record.encoded().map { String(format: "%02x", $0) }.joined()
        let hashes = [machine.digest, ReleasedLog.details(of: outcomes)].map(hexadecimal)
        lines.append("entry \(term) \(bytes) \(hashes.joined(separator: " "))")
        if index.isMultiple(of: 20) {
            let snapshot = machine.encodeSnapshot()
            lines.append("snapshot \(snapshot.count) \(hexadecimal(ReleasedLog.hash(snapshot)))")
        }
    }
    try model.compare(with: machine)
    return lines
}

private func hexadecimal(_ number: UInt64) -> String { String(number, radix: 16) }
