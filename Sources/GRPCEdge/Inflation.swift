import CLatchZlib

/// The compression that a request announces in grpc-encoding. Each message says whether it uses it.
enum MessageEncoding {
    case identity
    /// gzip or deflate. The first bytes of a message tell them apart.
    case zlib
    case unknown

    init(_ name: UnsafeBufferPointer<UInt8>) {
        if name.equals("gzip") || name.equals("deflate") {
            self = .zlib
        } else {
            self = name.isEmpty || name.equals("identity") ? .identity : .unknown
        }
    }

    /// The answer to an unknown encoding. It must name the known ones (gRPC, Compression).
    static let refusal: GRPCStatusFailure = GRPCStatusFailure(
        .unimplemented, "this server does not know the compression; use gzip, deflate or none",
        trailers: [(name: "grpc-accept-encoding", value: "identity,deflate,gzip")])
}

/// The result of decompressing one message. Only this file calls zlib.
struct Inflation {
    /// The message. After a failure, the part that was read before it.
    private(set) var bytes: [UInt8] = []
    private(set) var failure: GRPCStatusFailure?

    /// - Parameter limit: The size limit of the result. The work stops one byte beyond it.
    init(of compressed: UnsafeRawBufferPointer, limit: Int) {
        var stream = z_stream()
        // zlib keeps the address of the stream.
        let isWhole = withUnsafeMutablePointer(to: &stream) { read(compressed, $0, limit: limit) }
        if bytes.count > limit {
            let message = "a decompressed message exceeds the limit of \(limit) bytes"
            failure = GRPCStatusFailure(.resourceExhausted, message)
        } else if !isWhole {
            failure = GRPCStatusFailure(.internalError, "a compressed message is damaged")
        }
    }

    /// Returns whether `compressed` is exactly one stream with the right checksum.
    private mutating func read(
        _ compressed: UnsafeRawBufferPointer, _ stream: UnsafeMutablePointer<z_stream>, limit: Int
    ) -> Bool {
        let eitherFormat: Int32 = MAX_WBITS + 32
        let size = Int32(MemoryLayout<z_stream>.size)
        guard inflateInit2_(stream, eitherFormat, ZLIB_VERSION, size) == Z_OK else { return false }
        defer { inflateEnd(stream) }
        let input = compressed.assumingMemoryBound(to: UInt8.self).baseAddress
        stream.pointee.next_in = UnsafeMutablePointer(mutating: input)
        stream.pointee.avail_in = UInt32(compressed.count)
        var result: Int32 = Z_OK
        while result == Z_OK, bytes.count <= limit {
            let room = min(max(bytes.count, 1 << 10), 64 << 10, limit + 1 - bytes.count)
            bytes += [UInt8](unsafeUninitializedCapacity: room) { output, count in
                stream.pointee.next_out = output.baseAddress
                stream.pointee.avail_out = UInt32(room)
                result = inflate(stream, Z_NO_FLUSH)
                count = room - Int(stream.pointee.avail_out)
            }
        }
        return result == Z_STREAM_END && stream.pointee.avail_in == 0
    }
}
