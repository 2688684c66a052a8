import CLatchSQLite

/// Joins adjacent writes to the write-ahead log. SQLite makes two for each page.
///
/// Each other use of the file first writes what waits, and returns that write's error. So a sync
/// still covers all earlier writes.
struct JoinedWrites {
    private typealias File = UnsafeMutablePointer<sqlite3_file>

    /// SQLite's own file system takes less than 128 KiB in one write.
    private static let capacity: Int = 65_536

    /// The file points to these. They come first, so their address is that of the whole value.
    private var methods: sqlite3_io_methods
    private let original: UnsafePointer<sqlite3_io_methods>
    private var waiting: [UInt8] = []
    private var offset: Int64 = 0

    /// Joins the writes of `body`, which must not close the log. Bytes that still wait at its end
    /// belong to no commit, and are dropped (D1).
    static func within(_ database: Database, _ body: () throws -> Void) throws {
        var log: File?
        try database.check(
            sqlite3_file_control(database.handle, "main", SQLITE_FCNTL_JOURNAL_POINTER, &log))
        guard let log, let original = log.pointee.pMethods else { return try body() }
        precondition(MemoryLayout<Self>.offset(of: \.methods) == 0)
        var joined: JoinedWrites = JoinedWrites(original)
        try withUnsafeMutablePointer(to: &joined) { joined in
            log.pointee.pMethods = UnsafePointer(joined.pointer(to: \.methods))
            defer { log.pointee.pMethods = original }
            try body()
        }
    }

    private init(_ original: UnsafePointer<sqlite3_io_methods>) {
        self.original = original
        methods = original.pointee
        methods.xWrite = { file, start, count, offset in
            JoinedWrites.of(file).pointee.write(
                UnsafeRawBufferPointer(start: start, count: Int(count)), at: offset, to: file)
        }
        methods.xSync = { file, flags in
            JoinedWrites.afterFlush(of: file) { $0.xSync(file, flags) }
        }
        methods.xRead = { file, start, count, offset in
            JoinedWrites.afterFlush(of: file) { $0.xRead(file, start, count, offset) }
        }
        methods.xTruncate = { file, size in
            JoinedWrites.afterFlush(of: file) { $0.xTruncate(file, size) }
        }
        methods.xFileSize = { file, size in
            JoinedWrites.afterFlush(of: file) { $0.xFileSize(file, size) }
        }
    }

    private static func of(_ file: File?) -> UnsafeMutablePointer<JoinedWrites> {
        guard let methods = file?.pointee.pMethods else { preconditionFailure("the log is closed") }
        return UnsafeMutableRawPointer(mutating: methods).assumingMemoryBound(to: Self.self)
    }

    private static func afterFlush(of file: File?, _ call: (sqlite3_io_methods) -> CInt) -> CInt {
        let code: CInt = of(file).pointee.flush(to: file)
        return code == SQLITE_OK ? call(of(file).pointee.original.pointee) : code
    }

    private mutating func write(
        _ bytes: UnsafeRawBufferPointer, at start: Int64, to file: File?
    ) -> CInt {
        if start != offset + Int64(waiting.count) || waiting.count + bytes.count > Self.capacity {
            let code: CInt = flush(to: file)
            guard code == SQLITE_OK else { return code }
            offset = start
        }
        waiting.append(contentsOf: bytes)
        return SQLITE_OK
    }

    private mutating func flush(to file: File?) -> CInt {
        guard !waiting.isEmpty else { return SQLITE_OK }
        defer { waiting.removeAll(keepingCapacity: true) }
        return original.pointee.xWrite(file, waiting, CInt(waiting.count), offset)
    }
}
