import DequeModule
import LatchCoding

/// A call of Pause, or the end of a pause.
package struct PauseChange: Hashable, Sendable {
    /// Snapshots contain the numbers.
    package enum Kind: UInt8, Sendable {
        case paused = 1
        case resumed = 2
        case expired = 3
    }

    package let name: PrimitiveName
    package let kind: Kind
    package let author: String
    package let wallMilliseconds: UInt64
    package var reason: String = ""
    /// The length that the author has asked for; 0 if it has no end.
    package var milliseconds: UInt64 = 0
}

/// The newest changes of all pauses. A job cannot keep them, because it may end with its pause.
struct PauseLog: Sendable {
    private static let kept: Int = 1_000
    private static let shown: Int = 64

    /// Oldest first.
    private var records: Deque<PauseChange> = []

    init() {}

    mutating func note(_ change: PauseChange) {
        if records.count == Self.kept { records.removeFirst() }
        records.append(change)
    }

    func changes(of name: PrimitiveName) -> [PauseChange] {
        Array(records.filter { $0.name == name }.suffix(Self.shown))
    }

    func write(to sink: inout some FieldSink) {
        sink.write(UInt32(records.count))
        for record in records {
            sink.write(record.kind.rawValue)
            sink.write(record.name)
            sink.write(record.author)
            sink.write(record.wallMilliseconds)
            sink.write(record.reason)
            sink.write(record.milliseconds)
        }
    }

    init(from reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.readCount("pauses", minimumBytesEach: 33, limit: Self.kept)) {
            guard let kind = PauseChange.Kind(rawValue: try reader.read(UInt8.self, "kind")) else {
                throw .invalid(field: "pauses", reason: "the kind of a change is not known")
            }
            records.append(
                PauseChange(
                    name: try PrimitiveName(from: &reader), kind: kind,
                    author: try reader.readName("author"),
                    wallMilliseconds: try reader.read(UInt64.self, "wall time"),
                    reason: try reader.readName("reason"),
                    milliseconds: try reader.read(UInt64.self, "pause time")))
        }
    }
}
