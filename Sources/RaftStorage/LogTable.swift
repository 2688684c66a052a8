import LatchCoding
import RaftCore

/// Reads and verifies the rows of the log.
enum LogTable {
    /// Reads every entry from `state.firstIndex` to `state.lastIndex`. Throws if there is a gap or
    /// a falling term (§5.3).
    static func read(from database: Database, state: StateRow) throws -> [Entry] {
        var entries: [Entry] = []
        let total = state.lastIndex.rawValue &- state.firstIndex.rawValue &+ 1
        entries.reserveCapacity(Int(min(total, 1 << 20)))
        var previous: LogIndex?
        let rows = try Statement(database, "SELECT * FROM log ORDER BY first_index")
        while let values = try rows.nextRow() {
            let row = Row(values, of: .log, in: database)
            let run = try decode(row)
            let expected = previous?.next() ?? state.firstIndex
            let connects = previous == nil ? run.firstIndex <= expected : run.firstIndex == expected
            guard connects, run.lastIndex <= state.lastIndex else {
                throw StorageFailure.logGap(
                    path: database.path, expected: expected.rawValue,
                    found: run.firstIndex.rawValue)
            }
            entries.append(contentsOf: try self.entries(of: run, in: row))
            previous = run.lastIndex
        }
        entries.removeFirst(entries.count(where: { $0.index < state.firstIndex }))
        let last = entries.last?.index ?? state.firstIndex.previous()
        guard last == state.lastIndex else {
            throw StorageFailure.logGap(
                path: database.path, expected: state.lastIndex.rawValue, found: last.rawValue)
        }
        try verifyTerms(of: entries, state: state, path: database.path)
        return entries
    }

    /// The entries of the run that contains `index`; empty if there is none.
    static func entries(around index: LogIndex, in database: Database) throws -> [Entry] {
        let found = try database.rows(
            "SELECT * FROM log WHERE first_index <= ? ORDER BY first_index DESC LIMIT 1",
            SQLValue(index))
        guard let values = found.first else { return [] }
        let row = Row(values, of: .log, in: database)
        let run = try decode(row)
        return run.lastIndex >= index ? try entries(of: run, in: row) : []
    }

    private static func decode(_ row: Row) throws(StorageFailure) -> LogRun {
        try row.verify()
        return LogRun(
            firstIndex: try row.index("first_index"), lastIndex: try row.index("last_index"),
            bytes: try row.bytes("entries"))
    }

    private static func entries(of run: LogRun, in row: Row) throws(StorageFailure) -> [Entry] {
        do {
            return try run.entries()
        } catch {
            throw row.damaged(error.description)
        }
    }

    private static func verifyTerms(
        of entries: [Entry], state: StateRow, path: String
    ) throws(StorageFailure) {
        var term = Term.zero
        for entry in entries {
            guard entry.term >= term, entry.term <= state.currentTerm else {
                throw .inconsistent(
                    path: path,
                    reason: "entry \(entry.index) has term \(entry.term) after term \(term), "
                        + "and the current term is \(state.currentTerm)")
            }
            if entry.index == state.snapshotIndex, entry.term != state.snapshotTerm {
                throw .inconsistent(
                    path: path,
                    reason: "entry \(entry.index) has term \(entry.term), but the snapshot there "
                        + "has term \(state.snapshotTerm)")
            }
            term = entry.term
        }
    }
}
