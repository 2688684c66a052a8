/// Text that is compared by its UTF-8 bytes. Replicated state compares text only in this way.
package struct ExactText: Hashable, Sendable {
    package let text: String

    package init(_ text: String) {
        self.text = text
    }

    package static func == (left: Self, right: Self) -> Bool {
        left.text.hasSameBytes(as: right.text)
    }

    package func hash(into hasher: inout Hasher) {
        text.hashBytes(into: &hasher)
    }
}

extension String {
    /// Whether both texts have the same bytes. Unlike `==`, composed and decomposed accents differ.
    @inline(__always)
    func hasSameBytes(as other: String) -> Bool {
        _isIdentical(to: other) || utf8.count == other.utf8.count && hasBytes(of: other)
    }

    @inline(never)
    private func hasBytes(of other: String) -> Bool {
        withBytes { mine in other.withBytes { theirs in equal(mine, theirs) } }
    }

    /// Negative if this text's bytes come before those of `other`, 0 if they are the same.
    @inline(__always)
    func compareBytes(with other: String) -> Int {
        withBytes { mine in other.withBytes { theirs in compare(mine, theirs) } }
    }

    /// Feeds the bytes and their count into `hasher`.
    func hashBytes(into hasher: inout Hasher) {
        withBytes { hasher.combine(bytes: $0) }
        hasher.combine(utf8.count)
    }

    /// Calls `body` with the UTF-8 bytes. Copies them only if the text is not stored in one piece.
    @inline(__always)
    func withBytes<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        utf8.withContiguousStorageIfAvailable { body(UnsafeRawBufferPointer($0)) }
            ?? copyBytes().withUnsafeBytes(body)
    }

    /// Not inlined, because the common case would pay for its reference counts.
    @inline(never)
    private func copyBytes() -> [UInt8] { Array(utf8) }
}

/// Whether two regions hold the same bytes, compared eight at a time.
@inline(__always)
func equal(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Bool {
    func areEqual(at offset: Int, _ size: (some FixedWidthInteger).Type) -> Bool {
        left.loadUnaligned(fromByteOffset: offset, as: size)
            == right.loadUnaligned(fromByteOffset: offset, as: size)
    }
    let count = left.count
    guard count == right.count else { return false }
    // The last bytes may be compared twice.
    switch count {
    case 8...:
        var offset = 0
        while offset < count - 8 {
            guard areEqual(at: offset, UInt64.self) else { return false }
            offset += 8
        }
        return areEqual(at: count - 8, UInt64.self)
    case 4...: return areEqual(at: 0, UInt32.self) && areEqual(at: count - 4, UInt32.self)
    default: return (0..<count).allSatisfy { left[$0] == right[$0] }
    }
}

/// Compares two regions in the order of a dictionary. Skips equal bytes eight at a time.
@inline(__always)
func compare(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Int {
    let count = min(left.count, right.count)
    var offset = 0
    while count >= 8, offset < count {
        // The last bytes may be compared twice.
        let start: Int = min(offset, count - 8)
        let mine: UInt64 = left.loadUnaligned(fromByteOffset: start, as: UInt64.self)
        let theirs: UInt64 = right.loadUnaligned(fromByteOffset: start, as: UInt64.self)
        if mine != theirs { return mine.bigEndian < theirs.bigEndian ? -1 : 1 }
        offset = start + 8
    }
    while offset < count, left[offset] == right[offset] { offset += 1 }
    return offset < count ? Int(left[offset]) - Int(right[offset]) : left.count - right.count
}
