package import LatchCoding
package import NIOCore

/// Splits a byte stream into frames.
///
/// It holds at most one unfinished frame and the rest of one read. It checks a length against
/// ``limit`` before it waits for the bytes of the frame (N11).
package struct FrameAssembler {
    /// The largest valid length field. It is small until the connection is established.
    package var limit: Int
    private var unread = ByteBuffer()

    package init(limit: Int) { self.limit = limit }

    /// Adds bytes from the socket.
    package mutating func append(_ bytes: ByteBuffer) {
        if unread.readableBytes == 0 {
            unread = bytes
        } else {
            unread.discardReadBytes()
            var bytes = bytes
            unread.writeBuffer(&bytes)
        }
    }

    /// Verifies the next whole frame and passes it to `body`.
    ///
    /// - Parameter body: gets the frame's type and a reader, and must read the whole body.
    /// - Returns: The result of `body`, or nil if the next frame is not complete.
    /// - Throws: ``DecodingFailure`` for an invalid length, a wrong checksum or an unknown type,
    ///   and the errors of `body`.
    package mutating func next<Frame>(
        seal: inout FrameSeal,
        _ body: (FrameType, inout ByteReader) throws(DecodingFailure) -> Frame
    ) throws(DecodingFailure) -> Frame? {
        guard let length = unread.getInteger(at: unread.readerIndex, as: UInt32.self) else {
            return nil
        }
        guard length <= limit else {
            throw .tooLong(field: "frame", length: UInt64(length), limit: limit)
        }
        guard length >= WireLimits.overheadBytes else {
            throw .invalid(field: "frame", reason: "length \(length) cannot hold a frame")
        }
        let total = WireLimits.lengthBytes + Int(length)
        guard unread.readableBytes >= total else {
            unread.reserveCapacity(minimumWritableBytes: total - unread.readableBytes)
            return nil
        }
        let result = unread.withUnsafeReadableBytes { bytes in
            let frame = UnsafeRawBufferPointer(rebasing: bytes[WireLimits.lengthBytes..<total])
            return FrameAssembler.open(frame, seal: &seal, body)
        }
        unread.moveReaderIndex(forwardBy: total)
        // Releases the buffer, so that the socket can reuse it.
        if unread.readableBytes == 0 { unread = ByteBuffer() }
        return try result.get()
    }

    /// Decodes one frame: type, body and checksum, at least ``WireLimits/overheadBytes`` long.
    private static func open<Frame>(
        _ frame: UnsafeRawBufferPointer, seal: inout FrameSeal,
        _ body: (FrameType, inout ByteReader) throws(DecodingFailure) -> Frame
    ) -> Result<Frame, DecodingFailure> {
        let sealedBytes = frame.count - MemoryLayout<UInt32>.size
        let computed = seal.next(over: UnsafeRawBufferPointer(rebasing: frame[..<sealedBytes]))
        let stored = UInt32(
            bigEndian: frame.loadUnaligned(fromByteOffset: sealedBytes, as: UInt32.self))
        guard stored == computed else {
            return .failure(
                .checksumMismatch(field: "frame", stored: stored, computed: computed))
        }
        guard let type = FrameType(rawValue: frame[0]) else {
            return .failure(
                .invalid(field: "type", reason: "\(frame[0]) is not a frame of this version"))
        }
        var reader = ByteReader(UnsafeRawBufferPointer(rebasing: frame[1..<sealedBytes]))
        do throws(DecodingFailure) {
            let result = try body(type, &reader)
            try reader.finish()
            return .success(result)
        } catch {
            return .failure(error)
        }
    }
}
