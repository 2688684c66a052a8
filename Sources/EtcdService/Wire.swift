import GRPCEdge

// Protobuf's wire format, for the calls of KV. They are all that a lock needs without contention,
// and the generated code takes a tenth of their CPU time.

/// Reads the fields of one message. It borrows the bytes.
struct WireReader {
    enum Field {
        case number(UInt64, Int64)
        /// Also a text or a message.
        case bytes(UInt64, UnsafeRawBufferPointer)
    }

    private let bytes: UnsafeRawBufferPointer
    private var offset: Int = 0

    private static let malformed: EtcdFailure = .other(
        .invalidArgument, "latchd: the request is not a protobuf message")

    init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    /// Returns nil at the end. Skips numbers of a fixed size, which no known field has.
    mutating func next() throws(EtcdFailure) -> Field? {
        while offset < bytes.count {
            let tag: UInt64 = try varint()
            guard tag >> 3 > 0 else { throw Self.malformed }
            switch tag & 7 {
            case 0: return .number(tag >> 3, Int64(bitPattern: try varint()))
            case 1: _ = try take(8)
            case 2: return .bytes(tag >> 3, try take(try varint()))
            case 5: _ = try take(4)
            default: throw Self.malformed  // default: open set (bytes; proto3 has no groups)
            }
        }
        return nil
    }

    private mutating func take(_ count: UInt64) throws(EtcdFailure) -> UnsafeRawBufferPointer {
        guard count <= UInt64(bytes.count - offset) else { throw Self.malformed }
        defer { offset += Int(count) }
        return UnsafeRawBufferPointer(rebasing: bytes[offset..<offset + Int(count)])
    }

    private mutating func varint() throws(EtcdFailure) -> UInt64 {
        var (number, shift): (UInt64, UInt64) = (0, 0)
        while offset < bytes.count, shift < 64 {
            let byte: UInt8 = bytes[offset]
            offset += 1
            number |= UInt64(byte & 0x7F) << shift
            if byte < 0x80 { return number }
            shift += 7
        }
        throw Self.malformed
    }
}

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
