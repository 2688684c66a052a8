/// Reads the fields of one protobuf message. It borrows the bytes.
package struct WireReader {
    package struct Malformed: Error {}

    package enum Field {
        case number(UInt64, Int64)
        /// Also a text or a message.
        case bytes(UInt64, UnsafeRawBufferPointer)
        /// A number of a fixed size.
        case fixed(UInt64, UnsafeRawBufferPointer)
    }

    private let bytes: UnsafeRawBufferPointer
    /// The number of bytes that are read.
    package private(set) var offset: Int = 0

    package init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    /// Returns nil at the end.
    package mutating func read() throws(Malformed) -> Field? {
        guard offset < bytes.count else { return nil }
        let tag: UInt64 = try varint()
        guard tag >> 3 > 0 else { throw Malformed() }
        switch tag & 7 {
        case 0: return .number(tag >> 3, Int64(bitPattern: try varint()))
        case 1: return .fixed(tag >> 3, try take(8))
        case 2: return .bytes(tag >> 3, try take(try varint()))
        case 5: return .fixed(tag >> 3, try take(4))
        default: throw Malformed()  // default: open set (bytes; proto3 has no groups)
        }
    }

    private mutating func take(_ count: UInt64) throws(Malformed) -> UnsafeRawBufferPointer {
        guard count <= UInt64(bytes.count - offset) else { throw Malformed() }
        defer { offset += Int(count) }
        return UnsafeRawBufferPointer(rebasing: bytes[offset..<offset + Int(count)])
    }

    private mutating func varint() throws(Malformed) -> UInt64 {
        var (number, shift): (UInt64, UInt64) = (0, 0)
        while offset < bytes.count, shift < 64 {
            let byte: UInt8 = bytes[offset]
            offset += 1
            number |= UInt64(byte & 0x7F) << shift
            if byte < 0x80 { return number }
            shift += 7
        }
        throw Malformed()
    }
}
