import LatchCoding

/// A table of the database. `Docs/Internals/Storage.md` explains the contents.
///
/// The last column of each table, `crc`, is a checksum over the table's name and all other columns.
/// So a row from a wrong or old page does not match (D13).
struct Table: Sendable {
    let name: String
    /// The columns before `crc`. The first one is the primary key.
    let columns: [(name: String, type: String)]

    static let identity = Table(
        name: "identity",
        columns: [
            ("id", "INTEGER"), ("cluster_name", "TEXT"), ("server_id", "INTEGER"),
            ("members", "TEXT"), ("data_id", "BLOB"),
        ])
    static let log = Table(
        name: "log",
        columns: [("first_index", "INTEGER"), ("last_index", "INTEGER"), ("entries", "BLOB")])
    static let snapshot = Table(
        name: "snapshot",
        columns: [
            ("id", "INTEGER"), ("last_included_index", "INTEGER"),
            ("last_included_term", "INTEGER"), ("configuration", "BLOB"), ("bytes", "INTEGER"),
            ("chunks", "INTEGER"),
            ("checksum", "INTEGER"),
        ])
    static let snapshotChunk = Table(
        name: "snapshot_chunk",
        columns: [("number", "INTEGER"), ("last_included_index", "INTEGER"), ("bytes", "BLOB")])
    static let state = Table(
        name: "state",
        columns: [
            ("id", "INTEGER"), ("current_term", "INTEGER"), ("voted_for", "INTEGER"),
            ("sequence", "INTEGER"), ("first_index", "INTEGER"), ("last_index", "INTEGER"),
            ("snapshot_index", "INTEGER"), ("snapshot_term", "INTEGER"), ("is_open", "INTEGER"),
        ])

    /// STRICT keeps text in a damaged file from being read as a number.
    var definition: String {
        let others = columns.dropFirst().map { "\($0.name) \($0.type) NOT NULL, " }.joined()
        return "CREATE TABLE \(name) (\(columns[0].name) INTEGER PRIMARY KEY, \(others)"
            + "crc INTEGER NOT NULL) STRICT"
    }

    /// The checksum of a row with these values in the columns before `crc`.
    func checksum(of values: some Sequence<SQLValue>) -> UInt32 {
        var crc = CRC32C()
        crc.update(Array(name.utf8))
        for value in values {
            switch value {
            case .null: break
            case .integer(let integer): crc.update(UInt64(bitPattern: integer))
            case .real(let real): crc.update(real.bitPattern)
            case .text(let text):
                crc.update(text.utf8.count)
                crc.update(Array(text.utf8))
            case .blob(let bytes):
                crc.update(UInt64(bytes.count))
                crc.update(bytes)
            }
        }
        return crc.value
    }
}

/// Inserts rows into one table, each with its checksum.
struct Insertion {
    private let table: Table
    private let statement: Statement

    /// - Parameter replaces: Whether a row replaces an earlier one with the same key. Otherwise it
    ///   is an error.
    init(into table: Table, of database: Database, replaces: Bool = false) throws {
        self.table = table
        let places = table.columns.map { _ in "?, " }.joined() + "?"
        statement = try Statement(
            database,
            "INSERT \(replaces ? "OR REPLACE " : "")INTO \(table.name) VALUES (\(places))")
    }

    /// Inserts a row with these values in the columns before `crc`.
    func run(_ values: [SQLValue]) throws {
        try statement.run(values + [.integer(Int64(table.checksum(of: values)))])
    }
}
