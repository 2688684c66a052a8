/// Counts the CONTINUATION frames of a header block, if libnghttp2 does not (CVE-2024-28182).
///
/// The library reports no frames of a block that it discards, so this value reads the raw bytes.
struct ContinuationCounter {
    /// The number of CONTINUATION frames that one header block may have.
    static let limit: Int = 8

    private static let headBytes: Int = 9
    private static let continuation: UInt8 = 9

    /// The bytes before the next frame. A connection begins with a preface of 24 bytes.
    private var skipped: Int = 24
    private var placeInHead: Int = 0
    private var length: Int = 0
    private var framesInRow: Int = 0

    /// Takes the next bytes of the connection. Returns false if a block has too many frames.
    mutating func accepts(_ bytes: UnsafeRawBufferPointer) -> Bool {
        var place = skipped
        while place < bytes.count {
            // A frame begins with three bytes of length and its type (RFC 9113 §4.1).
            if placeInHead < 3 {
                length = length << 8 | Int(bytes[place])
            } else if placeInHead == 3 {
                framesInRow = bytes[place] == Self.continuation ? framesInRow + 1 : 0
                if framesInRow > Self.limit { return false }
            }
            place += 1
            placeInHead += 1
            if placeInHead == Self.headBytes {
                place += length
                (placeInHead, length) = (0, 0)
            }
        }
        skipped = place - bytes.count
        return true
    }
}
