import DequeModule
import LatchCoding

/// The newest deletions of latches, with their authors. The ledger of a latch cannot keep its own
/// deletion, because it goes with the latch.
struct DeletionLog: Sendable {
    /// Oldest first.
    private var records: Deque<(latch: PrimitiveName, author: String)> = []
    private static let kept = 1_000

    init() {}

    mutating func note(_ latch: PrimitiveName, by author: String) {
        if records.count == Self.kept { records.removeFirst() }
        records.append((latch, author))
    }

    /// The author of the last deletion of this name; nil if none is known.
    func author(for latch: PrimitiveName) -> String? { records.last { $0.latch == latch }?.author }

    func write(to writer: inout ByteWriter) {
        writer.write(UInt32(records.count))
        for (latch, author) in records {
            for text in [latch.namespace, latch.name, author] { writer.write(text) }
        }
    }

    init(from reader: inout ByteReader) throws(DecodingFailure) {
        records = Deque(
            try reader.readArray("deletions", minimumBytesEach: 12, limit: Self.kept) {
                reader throws(DecodingFailure) in
                let latch = PrimitiveName(
                    namespace: try reader.readName("namespace"), name: try reader.readName("latch"))
                return (latch: latch, author: try reader.readName("author"))
            })
    }
}
