package import LatchCoding

extension LogRecord {
    /// The first byte of every record. It tells the layout of the rest.
    private static let formatVersion: UInt8 = 3
    /// Version, origin, number, log time, wall time.
    private static let headerBytes = 27

    /// The record's bytes: version, origin, number, log time and wall time, then the command.
    package func encoded() -> [UInt8] {
        Self.encode(
            origin: origin, number: number, logTimeMilliseconds: logTimeMilliseconds,
            wallTimeMilliseconds: wallTimeMilliseconds, encodedCommand: envelope.encoded())
    }

    /// Builds a record around an encoded command, without decoding it. A leader does this with
    /// forwarded commands. Invalid bytes fail when the entry is applied, on all servers alike.
    package static func encode(
        origin: UInt16, number: UInt64, logTimeMilliseconds: UInt64, wallTimeMilliseconds: UInt64,
        encodedCommand: [UInt8]
    ) -> [UInt8] {
        var writer = ByteWriter(reservingCapacity: headerBytes + encodedCommand.count)
        writer.write(formatVersion)
        writer.write(origin)
        writer.write(number)
        writer.write(logTimeMilliseconds)
        writer.write(wallTimeMilliseconds)
        writer.writeRaw(encodedCommand)
        return writer.bytes
    }

    /// Reads the output of ``encoded()`` or
    /// ``encode(origin:number:logTimeMilliseconds:wallTimeMilliseconds:encodedCommand:)``.
    package init(decoding bytes: [UInt8]) throws(DecodingFailure) {
        self = try ByteReader.withReader(over: bytes) { reader throws(DecodingFailure) in
            let version = try reader.read(UInt8.self, "record version")
            guard version == LogRecord.formatVersion else {
                throw .invalid(field: "record version", reason: "\(version) is not known here")
            }
            return LogRecord(
                origin: try reader.read(UInt16.self, "origin"),
                number: try reader.read(UInt64.self, "number"),
                logTimeMilliseconds: try reader.read(UInt64.self, "log time"),
                wallTimeMilliseconds: try reader.read(UInt64.self, "wall time"),
                envelope: try CommandEnvelope(from: &reader))
        }
    }
}

extension RollingDigest {
    mutating func write(_ record: LogRecord) {
        write(record.origin)
        write(record.number)
        write(record.logTimeMilliseconds)
        write(record.wallTimeMilliseconds)
        record.envelope.write(to: &self)
    }
}
