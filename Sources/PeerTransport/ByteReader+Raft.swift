import LatchCoding
import RaftCore

extension ByteReader {
    /// Reads a server's id and refuses 0, which is never a server.
    mutating func readServerID(_ field: StaticString) throws(DecodingFailure) -> ServerID {
        let id = ServerID(rawValue: try read(UInt64.self, field))
        guard id.number > 0 else {
            throw .invalid(field: "\(field)", reason: "0 is never a server")
        }
        return id
    }

    /// Reads a term and refuses values that no cluster can reach (C21).
    mutating func readTerm(_ field: StaticString) throws(DecodingFailure) -> Term {
        Term(try readBounded(field, by: WireLimits.largestNumber))
    }

    /// Reads an index and refuses values that no log can reach (C21).
    mutating func readLogIndex(_ field: StaticString) throws(DecodingFailure) -> LogIndex {
        LogIndex(try readBounded(field, by: WireLimits.largestNumber))
    }

    /// Reads the size of a snapshot or a position in it, in bytes.
    mutating func readSnapshotOffset(_ field: StaticString) throws(DecodingFailure) -> UInt64 {
        try readBounded(field, by: UInt64(Snapshot.maximumBytes))
    }

    private mutating func readBounded(
        _ field: StaticString, by limit: UInt64
    ) throws(DecodingFailure) -> UInt64 {
        let value = try read(UInt64.self, field)
        guard value <= limit else {
            throw .invalid(field: "\(field)", reason: "\(value) is over \(limit)")
        }
        return value
    }
}
