import RaftCore

/// A snapshot of this server whose chunks are written one a transaction, beside those of the stored
/// snapshot. So the log never waits for all of them. They count only once a step adopts them.
final class PreparedSnapshot {
    /// The level that brought chunks of other snapshots. An older latchd would refuse them.
    static let level: Int64 = 3

    private let image: MachineImage
    /// Its chunks follow all rows that were there before.
    private let firstNumber: Int64
    private var rest: ArraySlice<UInt8>
    private(set) var chunks: Int64 = 0
    /// Whether the table has only its chunks, all of them, and those of the stored snapshot.
    private(set) var isComplete = false

    init(_ image: MachineImage, in database: Database) throws {
        self.image = image
        rest = image.data[...]
        firstNumber = try database.integer("SELECT max(number) + 1 FROM snapshot_chunk") ?? 0
    }

    func isWhole(of snapshot: Snapshot) -> Bool {
        isComplete && image.position.index == snapshot.lastIncludedIndex
            && image.data == snapshot.data
    }

    /// Deletes one unused chunk and writes one of its own, within the caller's transaction. The
    /// unused ones are of an earlier snapshot, or of one that a crash has interrupted.
    func writePortion(beside stored: LogIndex, chunkBytes: Int, in database: Database) throws {
        let unused = try database.rows(
            "SELECT number FROM snapshot_chunk WHERE number < ? AND last_included_index != ? "
                + "LIMIT 1", .integer(firstNumber), SQLValue(stored)
        ).first
        if let unused {
            try Statement(database, "DELETE FROM snapshot_chunk WHERE number = ?").run(unused)
        }
        if !rest.isEmpty {
            try Insertion(into: .snapshotChunk, of: database).run([
                .integer(firstNumber + chunks), SQLValue(image.position.index),
                .blob([UInt8](rest.prefix(chunkBytes))),
            ])
            rest = rest.dropFirst(chunkBytes)
            chunks += 1
        }
        isComplete = unused == nil && rest.isEmpty
    }
}
