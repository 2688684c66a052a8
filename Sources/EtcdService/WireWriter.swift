import GRPCEdge

// Protobuf's wire format, for the calls of KV. They are all that a lock needs without contention,
// and the generated code takes a tenth of their CPU time.

/// Writes one message behind the room for its gRPC prefix. It leaves out zeros and empty bytes.
struct WireWriter {
    private var bytes: [UInt8] = []

    private init() {
        bytes.reserveCapacity(256)
        bytes.append(contentsOf: repeatElement(0, count: FramedMessage.prefixBytes))
    }

    static func message(_ fields: (inout WireWriter) -> Void) -> FramedMessage {
        var writer = WireWriter()
        fields(&writer)
        return FramedMessage(framed: writer.bytes)
    }

    mutating func write(_ field: UInt64, number: UInt64) {
        guard number != 0 else { return }
        Self.append(varint: field << 3, to: &bytes)
        Self.append(varint: number, to: &bytes)
    }

    mutating func write(_ field: UInt64, bytes content: [UInt8]) {
        guard !content.isEmpty else { return }
        Self.append(varint: field << 3 | 2, to: &bytes)
        Self.append(varint: UInt64(content.count), to: &bytes)
        bytes.append(contentsOf: content)
    }

    mutating func write(_ field: UInt64, message fields: (inout WireWriter) -> Void) {
        Self.append(varint: field << 3 | 2, to: &bytes)
        // Most lengths take one byte.
        let position: Int = bytes.count
        bytes.append(0)
        fields(&self)
        let count: Int = bytes.count - position - 1
        guard count >= 0x80 else { return bytes[position] = UInt8(count) }
        var length: [UInt8] = []
        Self.append(varint: UInt64(count), to: &length)
        bytes.replaceSubrange(position...position, with: length)
    }

    private static func append(varint number: UInt64, to bytes: inout [UInt8]) {
        var rest: UInt64 = number
        while rest >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        bytes.append(UInt8(rest))
    }
}
