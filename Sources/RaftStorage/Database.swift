import CLatchSQLite

/// An error from SQLite. This file throws no other kind.
struct SQLiteError: Error, Equatable {
    /// The extended result code.
    let code: CInt
    let message: String

    /// The result code without its extension, such as `SQLITE_FULL`.
    var primaryCode: CInt { code & 0xff }
}

/// A value in a statement or in a row of its result.
enum SQLValue: Equatable {
    case null
    case integer(Int64)
    case real(Double)
    case text(String)
    case blob([UInt8])
}

/// One open database file. Only one thread at a time may use it or its statements.
final class Database {
    let path: String
    let handle: OpaquePointer
    private var isClosed = false

    /// Opens the file, or creates an empty one.
    init(path: String) throws {
        var opened: OpaquePointer?
        let flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX
        let code = sqlite3_open_v2(path, &opened, flags, nil)
        guard let opened, code == SQLITE_OK else {
            defer { sqlite3_close_v2(opened) }
            throw SQLiteError(code: code, message: Self.message(of: opened, code))
        }
        self.path = path
        handle = opened
        sqlite3_extended_result_codes(opened, 1)
    }

    deinit {
        if !isClosed { sqlite3_close_v2(handle) }
    }

    /// Closes the file. All statements must be released before.
    func close() throws {
        try check(sqlite3_close(handle))
        isClosed = true
    }

    /// Makes a close leave all files as they are. It would else run a last checkpoint.
    func keepFilesAtClose() throws {
        try check(latchd_close_without_checkpoint(handle))
    }

    /// Runs one or more statements without values.
    func execute(_ sql: String) throws {
        try check(sqlite3_exec(handle, sql, nil, nil, nil))
    }

    /// All rows of a query.
    func rows(_ sql: String, _ values: SQLValue...) throws -> [[SQLValue]] {
        let query = try Statement(self, sql)
        try query.bind(values)
        var rows: [[SQLValue]] = []
        while let row = try query.nextRow() { rows.append(row) }
        return rows
    }

    /// All rows of a table.
    func rows(of table: Table) throws -> [Row] {
        try rows("SELECT * FROM \(table.name)").map { Row($0, of: table, in: self) }
    }

    /// The first column of the first row; nil if there is no row or no integer.
    func integer(_ sql: String) throws -> Int64? {
        guard case .integer(let value) = try rows(sql).first?.first else { return nil }
        return value
    }

    /// Copies the write-ahead log into the database. Then empties the log's file if `truncates` is
    /// true.
    func checkpoint(truncates: Bool = false) throws {
        let mode = truncates ? SQLITE_CHECKPOINT_TRUNCATE : SQLITE_CHECKPOINT_PASSIVE
        try check(sqlite3_wal_checkpoint_v2(handle, nil, mode, nil, nil))
    }

    /// Throws an error unless `code` is `SQLITE_OK`.
    func check(_ code: CInt) throws {
        guard code == SQLITE_OK else {
            throw SQLiteError(code: code, message: Self.message(of: handle, code))
        }
    }

    private static func message(of handle: OpaquePointer?, _ code: CInt) -> String {
        // Without a handle, SQLite had no memory. The text of the code says so.
        String(cString: handle.map { sqlite3_errmsg($0) } ?? sqlite3_errstr(code))
    }
}

/// The prepared statements that begin and end a transaction.
struct Transaction {
    private let database: Database
    private let begin: Statement
    private let commit: Statement

    init(_ database: Database) throws {
        self.database = database
        begin = try Statement(database, "BEGIN IMMEDIATE")
        commit = try Statement(database, "COMMIT")
    }

    /// Runs `body` as one transaction. Afterwards all of it is durable, or nothing has changed.
    func run(_ body: () throws -> Void) throws {
        try begin.run([])
        do {
            try body()
            try commit.run([])
        } catch {
            // SQLite rolls back by itself after some errors. The first error is the one to report.
            if sqlite3_get_autocommit(database.handle) == 0 { try? database.execute("ROLLBACK") }
            throw error
        }
    }
}

/// A prepared statement. It keeps its database open.
final class Statement {
    private let database: Database
    private let handle: OpaquePointer?

    init(_ database: Database, _ sql: String) throws {
        self.database = database
        var prepared: OpaquePointer?
        try database.check(sqlite3_prepare_v2(database.handle, sql, -1, &prepared, nil))
        handle = prepared
    }

    deinit { sqlite3_finalize(handle) }

    /// Runs the statement to its end with these values. Copies no blob.
    func run(_ values: [SQLValue]) throws {
        try run(values, from: 0)
    }

    /// Binds the values from `position` on, and then runs the statement. The calls are nested, so
    /// that each blob stays valid until the end.
    private func run(_ values: [SQLValue], from position: Int) throws {
        guard position < values.count else {
            let code = sqlite3_step(handle)
            defer {
                sqlite3_reset(handle)
                sqlite3_clear_bindings(handle)
            }
            // The message belongs to the step, so it is read before the reset.
            if code != SQLITE_DONE, code != SQLITE_ROW { try database.check(code) }
            return
        }
        guard case .blob(let bytes) = values[position] else {
            try bind(values[position], at: position)
            return try run(values, from: position + 1)
        }
        try bytes.withUnsafeBytes { buffer in
            // There is no destructor: SQLite does not copy the bytes, and they outlive the step.
            try bind(buffer, at: position, nil)
            try run(values, from: position + 1)
        }
    }

    /// Binds values, which stay until the next ones.
    func bind(_ values: [SQLValue]) throws {
        for position in values.indices { try bind(values[position], at: position) }
    }

    private static let copies = unsafeBitCast(-1, to: sqlite3_destructor_type.self)

    private func bind(_ value: SQLValue, at position: Int) throws {
        let place = CInt(position + 1)
        switch value {
        case .null: try database.check(sqlite3_bind_null(handle, place))
        case .integer(let integer): try database.check(sqlite3_bind_int64(handle, place, integer))
        case .real(let real): try database.check(sqlite3_bind_double(handle, place, real))
        case .text(let text):
            let count = CInt(text.utf8.count)
            try database.check(sqlite3_bind_text(handle, place, text, count, Self.copies))
        case .blob(let bytes):
            try bytes.withUnsafeBytes { buffer in
                try bind(buffer, at: position, Self.copies)
            }
        }
    }

    private func bind(
        _ blob: UnsafeRawBufferPointer, at position: Int, _ destructor: sqlite3_destructor_type?
    ) throws {
        let place = CInt(position + 1)
        // SQLite treats an empty blob without an address as NULL.
        guard let start = blob.baseAddress, !blob.isEmpty else {
            return try database.check(sqlite3_bind_zeroblob(handle, place, 0))
        }
        try database.check(
            sqlite3_bind_blob64(handle, place, start, UInt64(blob.count), destructor))
    }

    /// The next row; nil after the last one. The statement can then run again.
    func nextRow() throws -> [SQLValue]? {
        let code = sqlite3_step(handle)
        guard code == SQLITE_ROW else {
            defer { sqlite3_reset(handle) }
            if code != SQLITE_DONE { try database.check(code) }
            return nil
        }
        return (0..<sqlite3_column_count(handle)).map(value(at:))
    }

    private func value(at column: CInt) -> SQLValue {
        switch sqlite3_column_type(handle, column) {
        case SQLITE_INTEGER: return .integer(sqlite3_column_int64(handle, column))
        case SQLITE_FLOAT: return .real(sqlite3_column_double(handle, column))
        case SQLITE_TEXT, SQLITE_BLOB:
            let isText = sqlite3_column_type(handle, column) == SQLITE_TEXT
            let start = sqlite3_column_blob(handle, column)
            let count = Int(sqlite3_column_bytes(handle, column))
            let bytes = UnsafeRawBufferPointer(start: start, count: count)
            return isText ? .text(String(decoding: bytes, as: UTF8.self)) : .blob([UInt8](bytes))
        default:  // default: open set (SQLite's types)
            return .null
        }
    }
}
