/// Reads the output of ``ByteWriter``. Checks every length before it reads or allocates memory.
///
/// The reader borrows memory. Use it only inside the closure of ``withReader(over:_:)``, or of the
/// `withUnsafeBytes` call that supplied its buffer.
///
/// Without `@usableFromInline`, other modules could not specialize its generic functions.
@usableFromInline
package struct ByteReader {
    private var buffer: UnsafeRawBufferPointer
    private var offset = 0
    /// See ``ByteWriter/isCompact``.
    package var isCompact = false

    /// Creates a reader. The memory must outlive it.
    @usableFromInline
    package init(_ buffer: UnsafeRawBufferPointer) {
        self.buffer = buffer
    }

    /// Runs `body` with a reader over `bytes`, and checks that it reads all of them.
    ///
    /// - Throws: The errors of `body`, or ``DecodingFailure/trailingBytes(count:)`` if bytes
    ///   remain.
    @inlinable
    package static func withReader<Result>(
        over bytes: [UInt8],
        _ body: (inout ByteReader) throws(DecodingFailure) -> Result
    ) throws(DecodingFailure) -> Result {
        try bytes.withUnsafeBufferPointer { (buffer) throws(DecodingFailure) -> Result in
            var reader = ByteReader(UnsafeRawBufferPointer(buffer))
            let result = try body(&reader)
            try reader.finish()
            return result
        }
    }

    /// The number of bytes not yet read.
    package var remaining: Int { buffer.count - offset }

    /// Checks that every byte was read.
    @usableFromInline
    package func finish() throws(DecodingFailure) {
        guard remaining == 0 else { throw .trailingBytes(count: remaining) }
    }

    /// Checks that the last four bytes are the CRC-32C of all bytes before them, and removes them.
    package mutating func verifyChecksum(of field: StaticString) throws(DecodingFailure) {
        guard remaining >= 4 else {
            throw .truncated(field: "\(field)", needed: 4, available: remaining)
        }
        let body = UnsafeRawBufferPointer(rebasing: buffer.dropLast(4))
        let stored = UInt32(
            bigEndian: buffer.loadUnaligned(fromByteOffset: body.count, as: UInt32.self))
        let computed = CRC32C.checksum(body)
        guard stored == computed else {
            throw .checksumMismatch(field: "\(field)", stored: stored, computed: computed)
        }
        buffer = body
    }

    // Each width has its own function. Called from another module, a generic one takes ten times as
    // long, and every entry has ten numbers.

    /// Reads one byte.
    package mutating func read(
        _: UInt8.Type, _ field: StaticString
    ) throws(DecodingFailure) -> UInt8 { try load(field) }

    /// Reads 2 bytes, the most significant first.
    package mutating func read(
        _: UInt16.Type, _ field: StaticString
    ) throws(DecodingFailure) -> UInt16 { try load(field) }

    /// Reads 4 bytes, the most significant first.
    package mutating func read(
        _: UInt32.Type, _ field: StaticString
    ) throws(DecodingFailure) -> UInt32 {
        isCompact ? UInt32(try loadCompact(field, limit: UInt64(UInt32.max))) : try load(field)
    }

    /// Reads 8 bytes, the most significant first.
    package mutating func read(
        _: UInt64.Type, _ field: StaticString
    ) throws(DecodingFailure) -> UInt64 {
        isCompact ? try loadCompact(field, limit: .max) : try load(field)
    }

    /// Accepts only the shortest form, so that every number has exactly one encoding.
    private mutating func loadCompact(
        _ field: StaticString, limit: UInt64
    ) throws(DecodingFailure) -> UInt64 {
        var value: UInt64 = 0
        for shift in stride(from: 0 as UInt64, to: 64, by: 7) {
            let byte: UInt8 = try load(field)
            value |= UInt64(byte & 0x7F) << shift
            guard byte < 0x80 else { continue }
            if value <= limit, value >> shift == byte, byte > 0 || shift == 0 { return value }
            break
        }
        throw .invalid(field: "\(field)", reason: "the number is too large, or padded")
    }

    private mutating func load<Value: FixedWidthInteger>(
        _ field: StaticString
    ) throws(DecodingFailure) -> Value {
        let width = MemoryLayout<Value>.size
        guard remaining >= width else {
            throw .truncated(field: "\(field)", needed: width, available: remaining)
        }
        let value = buffer.loadUnaligned(fromByteOffset: offset, as: Value.self)
        offset += width
        return Value(bigEndian: value)
    }

    /// Reads one byte that must be 0 or 1.
    package mutating func readBool(_ field: StaticString) throws(DecodingFailure) -> Bool {
        switch try read(UInt8.self, field) {
        case 0: return false
        case 1: return true
        case let other: throw .invalid(field: "\(field)", reason: "\(other) is neither 0 nor 1")
        }
    }

    /// Reads `count` bytes without a copy. The result is valid as long as the buffer.
    package mutating func readRaw(
        count: Int, _ field: StaticString
    ) throws(DecodingFailure) -> UnsafeRawBufferPointer {
        guard count >= 0, remaining >= count else {
            throw .truncated(field: "\(field)", needed: count, available: remaining)
        }
        defer { offset += count }
        return UnsafeRawBufferPointer(rebasing: buffer[offset..<offset + count])
    }

    /// Reads a 32-bit count and that many bytes. Refuses a count over `limit`.
    package mutating func readBlob(
        _ field: StaticString, limit: Int
    ) throws(DecodingFailure) -> [UInt8] {
        let length = try read(UInt32.self, field)
        guard length <= limit else {
            throw .tooLong(field: "\(field)", length: UInt64(length), limit: limit)
        }
        return [UInt8](try readRaw(count: Int(length), field))
    }

    /// Reads a 32-bit count and that many bytes of valid UTF-8. Refuses a count over `limit`.
    package mutating func readString(
        _ field: StaticString, limit: Int
    ) throws(DecodingFailure) -> String {
        let length = try read(UInt32.self, field)
        guard length <= limit else {
            throw .tooLong(field: "\(field)", length: UInt64(length), limit: limit)
        }
        let raw = try readRaw(count: Int(length), field)
        if raw.isEmpty { return "" }
        // Bytes that are not UTF-8 are replaced, so the text then differs.
        var text = String(decoding: raw, as: UTF8.self)
        guard raw.reduce(0, |) < 0x80 || text.withUTF8({ $0.elementsEqual(raw) }) else {
            throw .invalid(field: "\(field)", reason: "the bytes are not UTF-8")
        }
        return text
    }

    /// Reads a 32-bit number of elements. Each takes at least `minimumBytesEach` bytes.
    ///
    /// Refuses a count that the remaining bytes cannot hold. So the caller can reserve memory for
    /// it.
    @usableFromInline
    package mutating func readCount(
        _ field: StaticString, minimumBytesEach: Int, limit: Int = .max
    ) throws(DecodingFailure) -> Int {
        let count = Int(try read(UInt32.self, field))
        guard count <= limit else {
            throw .tooLong(field: "\(field)", length: UInt64(count), limit: limit)
        }
        // A compact number takes at least an eighth of its full size.
        let each = isCompact ? (minimumBytesEach + 7) / 8 : minimumBytesEach
        let (needed, overflow) = count.multipliedReportingOverflow(by: each)
        guard !overflow, needed <= remaining else {
            throw .truncated(field: "\(field)", needed: needed, available: remaining)
        }
        return count
    }

    /// Reads a 32-bit count, and that many elements with `element`. Each takes at least
    /// `minimumBytesEach` bytes.
    @inlinable
    package mutating func readArray<Element>(
        _ field: StaticString, minimumBytesEach: Int, limit: Int = .max,
        _ element: (inout ByteReader) throws(DecodingFailure) -> Element
    ) throws(DecodingFailure) -> [Element] {
        let count = try readCount(field, minimumBytesEach: minimumBytesEach, limit: limit)
        var elements: [Element] = []
        elements.reserveCapacity(count)
        for _ in 0..<count { elements.append(try element(&self)) }
        return elements
    }
}
