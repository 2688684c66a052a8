import LatchCoding

// The decoding of the values that commands consist of.

extension ByteReader {
    /// Reads a name or a published value.
    mutating func readName(_ field: StaticString) throws(DecodingFailure) -> String {
        try readString(field, limit: Limits.nameBytes)
    }
}

extension PrimitiveName {
    init(from reader: inout ByteReader) throws(DecodingFailure) {
        self.init(namespace: try reader.readName("namespace"), name: try reader.readName("name"))
    }
}

extension ParticipantKey {
    init(from reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            lease: try reader.read(UInt64.self, "lease"),
            requestID: try reader.read(UInt64.self, "request id"))
    }
}

extension Renewal {
    init(from reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            primitive: try PrimitiveName(from: &reader),
            session: try reader.read(UInt64.self, "session"),
            acknowledgedRequestID: try reader.read(UInt64.self, "acknowledged request id"),
            streams: try reader.readArray(
                "streams", minimumBytesEach: 16, StreamAcknowledgement.init(from:)))
    }
}

extension StreamAcknowledgement {
    init(from reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            stream: try reader.read(UInt64.self, "stream"),
            responseID: try reader.read(UInt64.self, "response id"))
    }
}

extension Expiry {
    init(from reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            session: try reader.read(UInt64.self, "session"),
            deadlineMilliseconds: try reader.read(UInt64.self, "deadline"))
    }
}

extension Acquisition {
    init(from reader: inout ByteReader, hasExtras: Bool, hasMode: Bool) throws(DecodingFailure) {
        self.init(
            try PrimitiveName(from: &reader), lease: try reader.read(UInt64.self, "lease"),
            requestID: try reader.read(UInt64.self, "request id"),
            participant: try reader.readName("participant"), value: try reader.readName("value"),
            waitMilliseconds: try reader.read(UInt64.self, "wait"),
            slots: hasExtras ? Int(try reader.read(UInt16.self, "slots")) : 1,
            intervalMilliseconds: hasExtras ? try reader.read(UInt64.self, "interval") : 0,
            mode: hasMode ? try Mode(from: &reader) : Mode(),
            also: hasMode
                ? try reader.readArray("group", minimumBytesEach: 8, PrimitiveName.init(from:)) : []
        )
        guard hasMode ? self.hasMode : hasExtras != isPlain else {
            throw .invalid(field: "slots", reason: "a plain acquisition has another code")
        }
    }
}

extension Mode {
    init(from reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            isShared: try reader.readBool("is shared"),
            priority: Int32(bitPattern: try reader.read(UInt32.self, "priority")),
            preemptMilliseconds: try reader.readBool("preempts")
                ? try reader.read(UInt64.self, "drain time") : nil)
        let flags: UInt8 = try reader.read(UInt8.self, "hears drain")
        guard flags < 8 else { throw .invalid(field: "hears drain", reason: "it is \(flags)") }
        (hearsDrain, keepsGrant, isExtra) = (flags & 1 != 0, flags & 2 != 0, flags & 4 != 0)
    }
}

extension DrainOrder {
    init(from reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            try PrimitiveName(from: &reader), fencingToken: try reader.read(UInt64.self, "token"),
            slot: Int(try reader.read(UInt16.self, "slot")),
            successor: try reader.readBool("has successor")
                ? try reader.readName("successor") : nil,
            milliseconds: try reader.read(UInt64.self, "drain time"))
    }
}
