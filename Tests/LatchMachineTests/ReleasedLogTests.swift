import Foundation
import LatchMachine
import Testing

/// A failure here is a fault of the code. The files and their checksums never change.
@Suite("The machine applies the logs of f88f290 to the byte")
struct ReleasedLogTests {
    private static let logs: [(name: String, entries: UInt64)] =
        [("commands", 95), ("limits", 340), ("long-queue", 1_491)]
        + (1...8).map { ("random-\($0)", $0 <= 6 ? 400 : 1_000) }

    private func bytes(of file: String) throws -> [UInt8] {
        Array(try Data(contentsOf: ReleasedLog.folder.appendingPathComponent(file)))
    }

    @Test(
        "every entry gives the same digest, and every snapshot the same bytes", arguments: logs,
        [false, true])
    func replay(log: (name: String, entries: UInt64), restarts: Bool) throws {
        let machine = try ReleasedLog(replaying: log.name, restarts: restarts).machine
        #expect(machine.lastApplied == log.entries)
    }

    @Test("a snapshot of layout 6 is read, and written again as it was")
    func snapshot() throws {
        let released = try bytes(of: "snapshot-6")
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

    @Test("the files are those that f88f290 wrote")
    func checksums() throws {
        let pinned = [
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
        ]
        for (file, checksum) in pinned {
            #expect(String(ReleasedLog.hash(try bytes(of: file)), radix: 16) == checksum, "\(file)")
        }
    }
}
