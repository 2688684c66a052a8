import Foundation
import LatchMachine
import Testing

/// Replays a log of a release, and compares each step with what that release recorded.
/// Tests/Support/Fixtures/README.md describes the lines.
struct ReleasedLog {
    static let folder = URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()
        .deletingLastPathComponent().deletingLastPathComponent()
        .appendingPathComponent("Support/Fixtures")

    struct Difference: Error, CustomStringConvertible { let description: String }

    private(set) var machine = LatchMachine()
    /// The command of each entry, by its index.
    private(set) var commands: [UInt64: CommandEnvelope] = [:]
    private var limits = Limits.standard

    /// Replays the log up to its end, or throws at the first difference.
    ///
    /// - Parameter restarts: Whether the machine begins anew from its snapshot at each checkpoint.
    init(replaying lines: [Substring], restarts: Bool) throws {
        for line in lines {
            let words = Self.split(Array(line.utf8), at: " ")
            switch words[0] {
            case "begin":
                limits = try Self.limits(words.dropFirst(2).map { try #require(Int($0)) })
                machine = LatchMachine(incarnation: try #require(UInt16(words[1])), limits: limits)
            case "skip": machine.skip(to: machine.lastApplied + 1)
            case "entry": try apply(words)
            default:
                let bytes = machine.encodeSnapshot()
                let found = "snapshot \(bytes.count) \(String(Self.hash(bytes), radix: 16))"
                try compare(found, with: String(line))
                try #require(machine.brokenInvariants() == [], "after entry \(machine.lastApplied)")
                if restarts { machine = try LatchMachine(snapshot: bytes, limits: limits) }
            }
        }
    }

    private mutating func apply(_ words: [String]) throws {
        let bytes: [UInt8] = Self.bytes(ofHex: words[2])
        let record = try LogRecord(decoding: bytes)
        let (index, term) = (machine.lastApplied + 1, try #require(UInt64(words[1])))
        var outcomes: [Outcome] = []
        machine.apply(record, at: index, raftTerm: term, into: &outcomes)
        commands[index] = record.envelope

        try #require(record.encoded() == bytes, "entry \(index): \(record.command)")
        // A real node tells its digest only between calls, and never the hash of the details.
        let hashes = [machine.digest, Self.details(of: outcomes, in: machine)]
        for (found, word) in zip(hashes, words[3...]) {
            try compare(String(found, radix: 16), with: word)
        }
    }

    private func compare(_ found: String, with released: String) throws {
        guard found != released else { return }
        let index = machine.lastApplied
        let command = commands[index].map { "\($0)" } ?? "no command"
        throw Difference(description: "entry \(index) (\(command)) gives \(found), not \(released)")
    }

    /// The hash of what clients learn and the digest leaves out: names, values, causes, drains.
    static func details(of outcomes: [Outcome], in machine: LatchMachine) -> UInt64 {
        let names = outcomes.flatMap(latches(in:)).map { latch in
            ([latch.holder ?? "", latch.value] + Array(latch.participants)).joined(separator: "\0")
        }
        let modes = outcomes.flatMap { details(ofLevel3: $0, in: machine) }
        let pauses = outcomes.compactMap(details(ofLevel4:))
        let lines = names + outcomes.compactMap(details(ofLevel2:)) + modes + pauses
        return hash(Array(lines.joined(separator: "\n").utf8)) >> 40
    }

    private static func details(ofLevel2 outcome: Outcome) -> String? {
        if case .answer(.placed(let place)) = outcome {
            if case .skipped(let since) = place.standing { return "\(place.holder) \(since)" }
            if case .out(let cause?) = place.standing { return "\(place.holder) \(cause.rawValue)" }
            return place.holder
        }
        if case .departed(let key, let departure) = outcome, key.isOfLease {
            if case .skipped(let since) = departure { return "skipped \(since)" }
            if case .out(let cause) = departure { return "out \(cause.rawValue)" }
            return departure == .handedOver ? "handed over" : "timed out"
        }
        if case .answer(.keyed(.transacted(_, let results), let revision)) = outcome {
            return "\(revision) \(results.flatMap(\.pairs).map(text(of:)))"
        }
        if case .answer(.keyed(.refused(let refusal), _)) = outcome {
            // The name of the case, without a text that may change.
            return String("\(refusal)".prefix { $0 != "(" })
        }
        if case .keysChanged(let events) = outcome {
            return events.map { text(of: $0.previous) + text(of: $0.current) }.joined()
        }
        return nil
    }

    private static func details(ofLevel3 outcome: Outcome, in machine: LatchMachine) -> [String] {
        if case .answer(.placed(let place)) = outcome {
            let grants = place.grants.map { "\($0.fencingToken) \($0.term) \($0.slot)" }
            return place.waitsFor == 0 ? grants : ["waits for \(place.waitsFor)"]
        }
        if case .groupChanged(let key) = outcome { return ["\(key.owner) \(key.requestID)"] }
        guard case .leaseChanged(let lease) = outcome else { return [] }
        return machine.drains(of: lease).map {
            "\($0.kind) \($0.requestID) \($0.fencingToken) \($0.remainingMilliseconds) \($0.successor)"
        }
    }

    private static func details(ofLevel4 outcome: Outcome) -> String? {
        guard case .answer(.placed(let place)) = outcome, let pause = place.pause else {
            return nil
        }
        return "\(pause.author) \(pause.reason) \(pause.end?.logMilliseconds ?? 0)"
    }

    private static func text(of pair: KeyValue?) -> String {
        guard let pair else { return "-" }
        return
            "\(pair.key.bytes) \(pair.value.bytes) \(pair.createRevision) \(pair.version) \(pair.lease)"
    }

    /// The states that an outcome shows to clients.
    private static func latches(in outcome: Outcome) -> [LatchState] {
        if case .answer(let answer) = outcome { return latches(in: answer) }
        if case .earlyAnswer(_, _, let answer) = outcome { return latches(in: answer) }
        if case .frame(_, let frame) = outcome { return latches(in: [frame]) }
        return []
    }

    private static func latches(in answer: Answer) -> [LatchState] {
        if case .streamOpened(_, let replay) = answer { return latches(in: replay) }
        if case .latched(let latch, _) = answer { return [latch] }
        return []
    }

    private static func latches(in frames: [Frame]) -> [LatchState] {
        frames.compactMap { if case .changed(let latch) = $0.content { latch } else { nil } }
    }

    /// The limits in the order of a `begin` line. Those of older releases have fewer.
    static var fieldsOfLimits: [WritableKeyPath<Limits, Int>] {
        [
            \.sessions, \.primitives, \.participantsPerLatch, \.streamsPerSession,
            \.earlyCommandsPerSession, \.answersPerSession, \.eventsPerLatch, \.ringNamesPerLatch,
            \.termsInAllLedgers, \.sessionsPerExpiry, \.contendersPerLatch, \.acquisitions,
            \.acquisitionsPerLease, \.keysPerLease, \.keyEvents, \.workPerEntry,
            \.participantsPerWork, \.jobs,
        ]
    }

    private static func limits(_ numbers: [Int]) -> Limits {
        var limits = Limits.standard
        for (field, number) in zip(fieldsOfLimits, numbers.dropLast()) {
            limits[keyPath: field] = number
        }
        if let last = numbers.last { limits.forgetAfterMilliseconds = UInt64(last) }
        return limits
    }

    static func lines(of file: String) throws -> [Substring] {
        let (gzip, pipe) = (Process(), Pipe())
        gzip.executableURL = URL(fileURLWithPath: "/usr/bin/env")
        gzip.arguments = ["gzip", "-dc", folder.appendingPathComponent(file).path]
        gzip.standardOutput = pipe
        try gzip.run()
        let text = try #require(try pipe.fileHandleForReading.readToEnd())
        return split([UInt8](text), at: "\n").map { $0[...] }
    }

    /// The parts that are not empty. The generic `split` is slow in a debug build.
    private static func split(_ text: [UInt8], at separator: Unicode.Scalar) -> [String] {
        text.withUnsafeBytes { (all: UnsafeRawBufferPointer) -> [String] in
            guard var start: UnsafeRawPointer = all.baseAddress else { return [] }
            let end: UnsafeRawPointer = start + all.count
            var parts: [String] = []
            while start < end {
                let found: UnsafeMutableRawPointer? = memchr(
                    start, Int32(separator.value), end - start)
                let stop: UnsafeRawPointer = UnsafeRawPointer(found) ?? end
                let part = UnsafeRawBufferPointer(start: start, count: stop - start)
                if stop > start { parts.append(String(decoding: part, as: UTF8.self)) }
                start = stop + 1
            }
            return parts
        }
    }

    private static func bytes(ofHex text: String) -> [UInt8] {
        func value(_ digit: CChar) -> UInt8 {
            UInt8(bitPattern: digit < 97 ? digit - 48 : digit - 87)
        }
        return text.withCString { (start: UnsafePointer<CChar>) -> [UInt8] in
            var (bytes, position): ([UInt8], Int) = ([], 0)
            while start[position] != 0 {
                bytes.append(value(start[position]) * 16 + value(start[position + 1]))
                position += 2
            }
            return bytes
        }
    }

    /// FNV-1a. It shares no code with the machine, so it stays when the machine changes.
    static func hash(_ bytes: [UInt8]) -> UInt64 {
        var (hash, position): (UInt64, Int) = (0xCBF2_9CE4_8422_2325, 0)
        // A `for` loop is several times slower in a debug build.
        while position < bytes.count {
            hash = (hash ^ UInt64(bytes[position])) &* 0x100_0000_01B3
            position += 1
        }
        return hash
    }
}
