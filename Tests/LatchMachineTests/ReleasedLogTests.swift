import Foundation
import LatchMachine
import SeededRandom
import Testing

/// A failure here is a fault of the code. The files and their checksums never change.
@Suite("The machine applies the logs of the releases to the byte")
struct ReleasedLogTests {
    private static let logs: [(file: String, entries: UInt64)] = {
        var logs: [(String, UInt64)] = [
            ("f88f290/logs/commands.gz", 95), ("f88f290/logs/limits.gz", 340),
            ("f88f290/logs/long-queue.gz", 1_491), (logOfNode, 202),
            (logWithModes, 431), ("8e0d2f68/logs/crowd.gz", 340), ("8c1ef503/logs/node.gz", 528),
            ("fdc18cf7/logs/node.gz", 505), ("fdc18cf7/logs/tables.gz", 1_020),
        ]
        for seed in 1...8 {
            logs.append(("f88f290/logs/random-\(seed).gz", seed <= 6 ? 400 : 1_000))
        }
        for seed in [4, 14, 19, 24, 40, 49, 54, 58, 59, 60, 68, 71] {
            logs.append(("25dce99e/logs/drill-\(seed).gz", 600))
        }
        for seed in 1...4 { logs.append(("8e0d2f68/logs/contest-\(seed).gz", 800)) }
        let drills: [(Int, UInt64)] = [
            (3, 600), (13, 600), (17, 378), (31, 600), (50, 600), (66, 600), (71, 600), (75, 412),
            (123, 600),
        ]
        let jobs: [(Int, UInt64)] = [(2, 327), (5, 600), (7, 600), (14, 572), (50, 180), (68, 600)]
        logs += jobs.map { ("8c1ef503/logs/drill-\($0).gz", $1) }
        let crashes: [(Int, UInt64)] = [
            (3, 500), (5, 500), (8, 500), (14, 276), (17, 418), (26, 500), (32, 422),
        ]
        logs += crashes.map { ("fdc18cf7/logs/drill-\($0).gz", $1) }
        return logs + drills.map { ("8e0d2f68/logs/drill-\($0).gz", $1) }
    }()
    private static let logOfNode = "25dce99e/logs/node.gz"
    private static let logWithModes = "8e0d2f68/logs/node.gz"

    private func bytes(of file: String) throws -> [UInt8] {
        Array(try Data(contentsOf: ReleasedLog.folder.appendingPathComponent(file)))
    }

    @Test(
        "every entry gives the same digest, and every snapshot the same bytes", arguments: logs,
        effort(short: [true], long: [false, true]))
    func replay(log: (file: String, entries: UInt64), restarts: Bool) throws {
        let lines = try ReleasedLog.lines(of: log.file)
        let machine = try ReleasedLog(replaying: lines, restarts: restarts).machine
        #expect(machine.lastApplied == log.entries)
    }

    @Test(
        "a replay fails at another digest, other details or another snapshot",
        arguments: [("entry", 3), ("entry", 4), ("snapshot", 2)])
    func tampered(kind: String, word: Int) throws {
        var lines = try ReleasedLog.lines(of: "25dce99e/logs/drill-4.gz").prefix(50)
        let position = try #require(lines.lastIndex { $0.hasPrefix(kind) })
        var words = lines[position].split(separator: " ")
        words[word] = "0"
        lines[position] = Substring(words.joined(separator: " "))
        #expect(throws: ReleasedLog.Difference.self) {
            try ReleasedLog(replaying: Array(lines), restarts: false)
        }
    }

    /// Applies only the entries. `replay` compares the snapshots between them.
    private func apply(_ lines: [Substring]) throws -> ReleasedLog {
        try ReleasedLog(replaying: lines.filter { !$0.hasPrefix("snapshot") }, restarts: false)
    }

    /// The codes in the first bytes of a command and of those inside it, such as `21 14 4`.
    private func codes(of envelope: CommandEnvelope) -> [UInt8] {
        var found: [UInt8] = envelope.beginsLevel5 ? [61] : []
        if envelope.caller != nil { found.append(13) }
        if envelope.slot != 0 { found.append(21) }
        if envelope.isPortioned { found.append(23) }
        return found + codes(of: envelope.command)
    }

    private func codes(of command: Command) -> [UInt8] {
        let bytes = command.encoded()
        guard case .brief(let name, _, _, _) = command else { return [bytes[0]] }
        // Two lengths, the session and the request id come before the code of a session's command.
        return [bytes[0], bytes[25 + name.namespace.utf8.count + name.name.utf8.count]]
    }

    @Test("after its snapshot at index 100, the node's log has every command of level 2 and below")
    func everyCommand() throws {
        let log = try apply(ReleasedLog.lines(of: Self.logOfNode))
        // `data-7` ends at index 169, and `latchd restore` writes its command into no log.
        let commands =
            (101...169).compactMap { log.commands[$0] } + [
                CommandEnvelope(.restore(incarnation: 0))
            ]
        let found: [[UInt8]] = commands.map(codes(of:))
        let released = Set<UInt8>(1...21).union(30...33)
        let unsigned: [[UInt8]] = found.map { $0[0] == 13 ? Array($0.dropFirst()) : $0 }
        #expect(Set((found + unsigned).map { $0[0] }) == released)
        // A brief command joins, leaves, hands over or publishes. Three commands may name a slot.
        let forms: Set<[UInt8]> = [
            [14, 1], [14, 2], [14, 3], [14, 4], [21, 9], [21, 14, 3], [21, 14, 4],
        ]
        #expect(forms.subtracting(unsigned).isEmpty)
        expectLaterLevel(than: 2, outside: released)
    }

    @Test("after its snapshot at index 300, the log with the modes has every command of level 3")
    func everyCommandWithModes() throws {
        let lines = try ReleasedLog.lines(of: Self.logWithModes)
        let log = try apply(lines)
        // Only the first leader of a cluster draws the prefix of the ids.
        let commands = log.commands.filter { $0.key <= 3 || $0.key > 300 }.values
        let added: Set<UInt8> = [22, 23, 24, 25, 26, 34]
        #expect(added.subtracting(commands.flatMap(codes(of:))).isEmpty)
        expectLaterLevel(than: 3, outside: added.union(1...21).union(30...33))

        let released = try bytes(of: "8e0d2f68/snapshot-9")
        #expect(released.starts(with: Array("LATCHSNP".utf8) + [0, 9]))
        #expect(log.machine.encodeSnapshot() == released)
        #expect(try LatchMachine(snapshot: released).encodeSnapshot() == released)
    }

    /// `snapshot` and `backup` are indexes, and `added` has the new codes.
    typealias Level = (level: UInt8, release: String, snapshot: UInt64, backup: Int, added: [UInt8])

    private static let levels: [Level] = [
        (4, "8c1ef503", 300, 527, [27, 28, 29, 60]), (5, "fdc18cf7", 300, 505, [61, 62]),
    ]

    @Test("after its snapshot, a node's log has every command of its level", arguments: levels)
    func everyCommand(of row: Level) throws {
        let lines = try ReleasedLog.lines(of: "\(row.release)/logs/node.gz")
        let log = try apply(Array(lines.filter { !$0.hasPrefix("snapshot") }[...row.backup]))
        // Only the first commands of a cluster have the mark of level 5.
        let commands = log.commands.filter { $0.key > row.snapshot || $0.value.beginsLevel5 }.values
        #expect(Set(row.added).subtracting(commands.flatMap(codes(of:))).isEmpty)
        let known: [UInt8] = Self.levels.filter { $0.level <= row.level }.flatMap(\.added)
        expectLaterLevel(than: row.level, outside: Set(known).union(1...34))

        let layout: UInt8 = row.level + 6
        let released = try bytes(of: "\(row.release)/snapshot-\(layout)")
        #expect(released.starts(with: Array("LATCHSNP".utf8) + [0, layout]))
        #expect(log.machine.encodeSnapshot() == released)
        #expect(try LatchMachine(snapshot: released).encodeSnapshot() == released)
    }

    /// A list is complete if any other code that the decoder takes belongs to a later level.
    private func expectLaterLevel(than level: UInt8, outside released: Set<UInt8>) {
        for code in Set(UInt8.min...UInt8.max).subtracting(released) {
            for length in 0..<64 {
                let command = try? CommandEnvelope(
                    decoding: [code] + [UInt8](repeating: 0, count: length))
                if let command { #expect(command.level > level, "no entry has the code \(code)") }
            }
        }
    }

    @Test(
        "a node's snapshot of layout 7 or 8 is written again as it was, and its log gives the same",
        arguments: [(7 as UInt8, 100 as UInt64), (8, 200)])
    func snapshotOfNode(layout: UInt8, index: UInt64) throws {
        let released = try bytes(of: "25dce99e/snapshot-\(layout)")
        #expect(released.starts(with: Array("LATCHSNP".utf8) + [0, layout]))
        let machine = try LatchMachine(snapshot: released)
        #expect(machine.lastApplied == index && machine.encodeSnapshot() == released)

        var entries: UInt64 = 0
        let lines = try ReleasedLog.lines(of: Self.logOfNode).prefix {
            if $0.hasPrefix("entry") || $0 == "skip" { entries += 1 }
            return entries <= index
        }
        let replayed = try apply(Array(lines)).machine
        #expect(replayed.encodeSnapshot() == released)
    }

    @Test("a snapshot of layout 6 is read, and written again as it was")
    func snapshot() throws {
        let released = try bytes(of: "f88f290/snapshot-6")
        #expect(released.starts(with: Array("LATCHSNP".utf8) + [0, 6]))
        let machine = try LatchMachine(snapshot: released)
        #expect(machine.encodeSnapshot() == released)

        let view = try #require(machine.view(PrimitiveName(namespace: "n", name: "a")))
        #expect(Array(view.state.participants) == ["second", "third", "first"])
        #expect(view.state.fencingToken == 9 << 48 | 89 && view.state.value == "here")
        #expect(view.ledger.map(\.holder) == ["first", "second"])
        #expect(view.ledger.map(\.endedBy) == ["ann", ""])
        #expect(machine.access.rules.map(\.identity) == ["*", "ann", "anonymous"])
    }

    @Test("the files are those that the release wrote", arguments: pinned.keys.sorted())
    func checksums(release: String) throws {
        for (file, checksum) in Self.pinned[release, default: [:]] {
            let found = ReleasedLog.hash(try bytes(of: "\(release)/\(file)"))
            #expect(String(found, radix: 16) == checksum, "\(file)")
        }
    }

    private static let pinned: [String: [String: String]] = [
        "f88f290": [
            "backup.latch": "d71e2c15da96eb43",
            "data/latchd.lock": "42e9f16ea3ca5b18",
            "data/latchd.sqlite": "880ed687c39b729b",
            "data/latchd.sqlite-wal": "cbf29ce484222325",
            "data/latchd.watermark": "73b1a1dd0ba360ca",
            "logs/commands.gz": "5b8a317e9a9e5f89",
            "logs/limits.gz": "5f5653e2bce5b257",
            "logs/long-queue.gz": "93ca560f179e4f24",
            "logs/random-1.gz": "4d29af2668333443",
            "logs/random-2.gz": "f97c7acbd68e3ae3",
            "logs/random-3.gz": "8520de188331ba12",
            "logs/random-4.gz": "bb2646b2576c2330",
            "logs/random-5.gz": "d9006b073562042e",
            "logs/random-6.gz": "7bcf078d7cbb100b",
            "logs/random-7.gz": "81ac4a5ff40a6fde",
            "logs/random-8.gz": "17fc915414ac6745",
            "snapshot-6": "4ac7665ad1b94e2c",
        ],
        "25dce99e": [
            "backup.latch": "cf4a8a6da7672d23",
            "data-7/latchd.lock": "7ad5e8b81d5f0d5b",
            "data-7/latchd.sqlite": "4e4ddd3f4f725cad",
            "data-7/latchd.sqlite-wal": "cbf29ce484222325",
            "data-7/latchd.watermark": "c03ae094ff9ae7e4",
            "data-8/latchd.lock": "7054871929e1bd8",
            "data-8/latchd.sqlite": "1f7cf2f9b786c31b",
            "data-8/latchd.sqlite-wal": "cbf29ce484222325",
            "data-8/latchd.watermark": "d36ebd7da2ac1de3",
            "logs/drill-14.gz": "63a097e8b7a0388d",
            "logs/drill-19.gz": "c4b7421722cc173f",
            "logs/drill-24.gz": "1393907195b3ba43",
            "logs/drill-4.gz": "2e8c43636920f498",
            "logs/drill-40.gz": "667aa0917bddf9b3",
            "logs/drill-49.gz": "dc07c5ac59c5e376",
            "logs/drill-54.gz": "f430b99317013dbd",
            "logs/drill-58.gz": "9cd8358845995ffd",
            "logs/drill-59.gz": "3984ed09addb4f21",
            "logs/drill-60.gz": "ca83ffb55e61850f",
            "logs/drill-68.gz": "72b5b41c4935c74d",
            "logs/drill-71.gz": "469e25f3e0a439d1",
            "logs/node.gz": "16ab0d70b2f92824",
            "rules.txt": "60c0a882139cef4c",
            "snapshot-7": "86c7aa58a01a5fa4",
            "snapshot-8": "6de000f4f7756e74",
        ],
        "8e0d2f68": [
            "backup.latch": "5551c5869d87a8a8",
            "data-9/latchd.lock": "44f92c34d0a0eae1",
            "data-9/latchd.sqlite": "e448be9653fc4779",
            "data-9/latchd.sqlite-wal": "cbf29ce484222325",
            "data-9/latchd.watermark": "18c1de9b513f09ac",
            "logs/contest-1.gz": "75b18dd50d8ace6b",
            "logs/contest-2.gz": "2b333f2a3e55bffa",
            "logs/contest-3.gz": "10fc3d0d5bd23518",
            "logs/contest-4.gz": "b58d3003223f0d2b",
            "logs/crowd.gz": "81bba29ac242a1cc",
            "logs/drill-123.gz": "14c209743ea7cec2",
            "logs/drill-13.gz": "1cedd818a661be0b",
            "logs/drill-17.gz": "76158ebf546d70c7",
            "logs/drill-3.gz": "345b334a38dd6903",
            "logs/drill-31.gz": "68c97439cc533f8e",
            "logs/drill-50.gz": "37c50ec2253b293b",
            "logs/drill-66.gz": "fef5cdb9e32a77a0",
            "logs/drill-71.gz": "d0fcf313890e7470",
            "logs/drill-75.gz": "126bd7ef5e11208f",
            "logs/node.gz": "c599397b631e227e",
            "snapshot-9": "e65624357f0af228",
        ],
        "8c1ef503": [
            "backup.latch": "e8d820cb8eab519",
            "chart/values.schema.json": "d21a9dcd47deccbe",
            "chart/values.yaml": "59804f0c2f188794",
            "data-10/latchd.lock": "aa1206aa83e217e2",
            "data-10/latchd.sqlite": "3850d14e6cad61dc",
            "data-10/latchd.sqlite-wal": "cbf29ce484222325",
            "data-10/latchd.watermark": "d7cbfce5d1490d7c",
            "logs/drill-14.gz": "2a9b48ecd87dbc7d",
            "logs/drill-2.gz": "b63fd1032627813b",
            "logs/drill-5.gz": "a8581c21dc281a93",
            "logs/drill-50.gz": "b87bf84f3a3a1b76",
            "logs/drill-68.gz": "f4af424f8c733cc5",
            "logs/drill-7.gz": "6c990fce628dcdc1",
            "logs/node.gz": "6dc2a58139b4c604",
            "snapshot-10": "7166d3e052fee1c1",
        ],
        "fdc18cf7": [
            "backup.latch": "29beafffc4688024",
            "chart/values.schema.json": "ea7355feae4e02b0",
            "chart/values.yaml": "608cd34e8f08cae3",
            "data-11/latchd.lock": "ef90b6e1817d4188",
            "data-11/latchd.sqlite": "d562c3f7ba9aee1a",
            "data-11/latchd.sqlite-wal": "cbf29ce484222325",
            "data-11/latchd.watermark": "4730595a22257f8e",
            "logs/drill-14.gz": "ae3846bf32c47e6",
            "logs/drill-17.gz": "287adc4a5ca870a8",
            "logs/drill-26.gz": "1d653fae57f6a80b",
            "logs/drill-3.gz": "a3a696f1362a5053",
            "logs/drill-32.gz": "25a2702c761ec9f7",
            "logs/drill-5.gz": "9a8297a4a5391432",
            "logs/drill-8.gz": "ca3351a4eeecfbf0",
            "logs/node.gz": "3890e57a69bf9a7b",
            "logs/tables.gz": "a5e0fd8e69031035",
            "snapshot-11": "d1885957c2393a12",
        ],
    ]
}
