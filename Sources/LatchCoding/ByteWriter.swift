/// Appends big-endian integers and length-prefixed bytes to one growing buffer.
///
/// ``ByteReader`` reads the same values in the same order.
package struct ByteWriter: Sendable {
    /// Everything written so far.
    package private(set) var bytes: [UInt8]
    /// Whether integers of 4 and 8 bytes, and so all counts, take only the bytes that they need:
    /// seven bits a byte, the lowest first, with the high bit set in all but the last (LEB128).
    package var isCompact = false

    package init(reservingCapacity capacity: Int = 0) {
        bytes = []
        bytes.reserveCapacity(capacity)
    }

    /// Writes one byte.
    package mutating func write(_ value: UInt8) { bytes.append(value) }

    /// Writes 2 bytes, the most significant first.
    package mutating func write(_ value: UInt16) { append(value) }

    /// Writes 4 bytes, the most significant first.
    package mutating func write(_ value: UInt32) {
        if isCompact { appendCompact(UInt64(value)) } else { append(value) }
    }

    /// Writes 8 bytes, the most significant first.
    package mutating func write(_ value: UInt64) {
        if isCompact { appendCompact(value) } else { append(value) }
    }

    private mutating func appendCompact(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        bytes.append(UInt8(truncatingIfNeeded: rest))
    }

    private mutating func append(_ value: some FixedWidthInteger) {
        withUnsafeBytes(of: value.bigEndian) { bytes.append(contentsOf: $0) }
    }

    /// Writes one byte: 1 for true, 0 for false.
    package mutating func write(_ value: Bool) {
        bytes.append(value ? 1 : 0)
    }

    /// Writes bytes without a length.
    package mutating func writeRaw(_ raw: [UInt8]) {
        bytes.append(contentsOf: raw)
    }

    /// Writes a 32-bit count of bytes, then the bytes. The count must fit into 32 bits.
    package mutating func writeBlob(_ blob: [UInt8]) {
        write(UInt32(blob.count))
        bytes.append(contentsOf: blob)
    }

    /// Writes a 32-bit count of UTF-8 bytes, then the bytes.
    package mutating func write(_ text: String) {
        let utf8 = text.utf8
        write(UInt32(utf8.count))
        if !utf8.isEmpty { bytes.append(contentsOf: utf8) }
    }
}
