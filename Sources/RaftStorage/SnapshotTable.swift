import LatchCoding
import RaftCore

/// The one snapshot: a row that describes it, and rows with its bytes. Chunks with another index
/// are unused (``PreparedSnapshot``).
enum SnapshotTable {
    /// Replaces the snapshot, within the caller's transaction.
    static func replace(with snapshot: Snapshot, chunkBytes: Int, in database: Database) throws {
        try database.execute("DELETE FROM snapshot_chunk")
        let insertion = try Insertion(into: .snapshotChunk, of: database)
        var chunks: Int64 = 0
        var rest = snapshot.data[...]
        while !rest.isEmpty {
            try insertion.run([
                .integer(chunks), SQLValue(snapshot.lastIncludedIndex),
                .blob([UInt8](rest.prefix(chunkBytes))),
            ])
            rest = rest.dropFirst(chunkBytes)
            chunks += 1
        }
        try adopt(snapshot, chunks: chunks, in: database)
    }

    /// Replaces the snapshot by one whose chunks are written, within the caller's transaction.
    static func adopt(_ snapshot: Snapshot, chunks: Int64, in database: Database) throws {
        try Insertion(into: .snapshot, of: database, replaces: true).run([
            .integer(1), SQLValue(snapshot.lastIncludedIndex), SQLValue(snapshot.lastIncludedTerm),
            .blob(snapshot.configuration.encoded()), .integer(Int64(snapshot.data.count)),
            .integer(chunks),
            .integer(Int64(snapshot.checksum)),
        ])
    }

    /// Reads and verifies the snapshot that the state row names.
    static func read(from database: Database, state: StateRow) throws -> Snapshot? {
        let rows = try database.rows(of: .snapshot)
        guard state.snapshotIndex > .zero else {
            guard rows.isEmpty else {
                throw StorageFailure.inconsistent(
                    path: database.path,
                    reason: "there is a snapshot that the state row does not know")
            }
            return nil
        }
        guard let row = rows.first, rows.count == 1 else {
            throw StorageFailure.inconsistent(
                path: database.path, reason: "the snapshot at \(state.snapshotIndex) is missing")
        }
        try row.verify()
        let index = try row.index("last_included_index")
        let term = try row.term("last_included_term")
        guard index == state.snapshotIndex, term == state.snapshotTerm else {
            throw StorageFailure.inconsistent(
                path: database.path,
                reason: "the snapshot is at index \(index), term \(term), "
                    + "but the state row says \(state.snapshotIndex), \(state.snapshotTerm)")
        }
        let bytes = try row.natural("bytes")
        let data = try readChunks(
            try row.natural("chunks"), of: index, bytes: bytes, from: database)
        let checksum = CRC32C.checksum(data)
        guard UInt64(data.count) == bytes, Int64(checksum) == (try row.integer("checksum"))
        else { throw row.damaged("the checksum of the whole does not match") }
        guard
            let configuration = try? ClusterConfiguration(
                decoding: try row.bytes("configuration"))
        else { throw row.damaged("its configuration does not decode") }
        return Snapshot(
            lastIncludedIndex: index, lastIncludedTerm: term, configuration: configuration,
            data: data, checksum: checksum)
    }

    private static func readChunks(
        _ expected: UInt64, of index: LogIndex, bytes: UInt64, from database: Database
    ) throws -> [UInt8] {
        func incomplete(_ found: UInt64) -> StorageFailure {
            .snapshotIncomplete(path: database.path, expectedChunks: expected, foundChunks: found)
        }
        let own = "FROM snapshot_chunk WHERE last_included_index = \(index.rawValue)"
        let count = UInt64(try database.integer("SELECT count(*) \(own)") ?? 0)
        guard count == expected else { throw incomplete(count) }
        var data: [UInt8] = []
        data.reserveCapacity(Int(min(bytes, UInt64(Snapshot.maximumBytes))))
        let rows = try Statement(database, "SELECT * \(own) ORDER BY number")
        var (first, found): (UInt64?, UInt64) = (nil, 0)
        while let values = try rows.nextRow() {
            let row = Row(values, of: .snapshotChunk, in: database)
            let number = try row.natural("number")
            first = first ?? number
            guard number &- found == first else { throw incomplete(found) }
            try row.verify()
            data.append(contentsOf: try row.bytes("bytes"))
            found += 1
        }
        return data
    }
}
