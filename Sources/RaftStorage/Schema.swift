/// The format of the database file.
enum Schema {
    /// The level of a new database, in `PRAGMA user_version`. It rises with the first entry of a
    /// newer level, so that an older latchd refuses the file.
    static let firstLevel = 1
    /// Stored in `PRAGMA application_id`: the ASCII letters "ltch".
    static let applicationID = 0x6c74_6368

    /// All tables, sorted by name.
    static let tables: [Table] = [.identity, .log, .snapshot, .snapshotChunk, .state]

    /// Creates the tables. The caller's transaction creates all of them or none.
    static func create(in database: Database) throws {
        for table in tables { try database.execute(table.definition) }
        try database.execute("PRAGMA application_id = \(applicationID)")
        try database.execute("PRAGMA user_version = \(firstLevel)")
    }

    /// Whether the file has no table at all. It is then new, or its bootstrap never committed.
    static func isAbsent(in database: Database) throws -> Bool {
        try database.integer("SELECT count(*) FROM sqlite_master") == 0
    }

    /// Checks that the tables are exactly those of this version, which knows `level`.
    static func verify(in database: Database, knowing level: UInt8) throws {
        let application = try database.integer("PRAGMA application_id") ?? 0
        guard application == applicationID else {
            throw StorageFailure.foreignDatabase(
                path: database.path,
                reason: "its application id is \(application), not \(applicationID)")
        }
        let stored = try database.integer("PRAGMA user_version") ?? 0
        guard stored <= level else {
            throw StorageFailure.newerLevel(
                path: database.path, stored: Int(stored), known: Int(level))
        }
        guard stored >= firstLevel else {
            throw StorageFailure.foreignDatabase(
                path: database.path, reason: "there is no cluster version \(stored)")
        }
        // Some tools add SQLite's own statistics to a database that they only read.
        let found = try database.rows(
            "SELECT name, sql FROM sqlite_master WHERE name NOT GLOB 'sqlite_stat[1-4]' ORDER BY name"
        )
        guard found == tables.map({ [.text($0.name), .text($0.definition)] }) else {
            throw StorageFailure.damagedRow(
                path: database.path, table: "sqlite_master", row: "all",
                reason: "the tables are not those of latchd")
        }
    }
}
