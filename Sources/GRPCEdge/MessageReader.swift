/// Splits the bytes of a request into messages (gRPC over HTTP/2, Length-Prefixed-Message).
///
/// The reader copies only incomplete messages. Complete ones stay in the read buffer.
struct MessageReader {
    /// The kept bytes. The first `start` of them are already delivered.
    private var bytes: [UInt8] = []
    private var start = 0

    /// The result of reading a message's prefix.
    enum Prefix {
        case incomplete
        case message(length: Int)
        case bad(GRPCStatusFailure)
    }

    /// The number of kept bytes.
    var count: Int { bytes.count &- start }
    /// The number of bytes in memory, with those that are already delivered.
    var storedBytes: Int { bytes.count }
    var isEmpty: Bool { count == 0 }

    /// Calls `body` with the kept bytes.
    func withKept<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        bytes.withUnsafeBytes { body(UnsafeRawBufferPointer(rebasing: $0[start...])) }
    }

    /// Keeps bytes until the rest of their message arrives.
    mutating func keep(_ more: UnsafeRawBufferPointer) {
        bytes.append(contentsOf: more)
    }

    /// Returns the reader with its bytes, and leaves an empty one in its place.
    mutating func take() -> MessageReader {
        defer { self = MessageReader() }
        return self
    }

    /// Drops all but the last `count` bytes, which are not delivered yet.
    ///
    /// Returns the number of freed bytes. It is 0 while fewer bytes are dropped than remain, so
    /// that not every message moves the rest.
    mutating func drop(allBut count: Int) -> Int {
        start = bytes.count &- count
        guard start >= count else { return 0 }
        defer { start = 0 }
        bytes.removeFirst(start)
        return start
    }

    /// Reads the five-byte prefix at the start of `bytes`.
    static func prefix(of bytes: UnsafeRawBufferPointer, limit: Int) -> Prefix {
        guard bytes.count >= FramedMessage.prefixBytes else { return .incomplete }
        let big = bytes.loadUnaligned(fromByteOffset: 1, as: UInt32.self)
        let length = Int(UInt32(bigEndian: big))
        guard bytes[0] <= 1 else {
            return .bad(GRPCStatusFailure(.internalError, "a message starts with an unknown flag"))
        }
        guard length <= limit else {
            let message = "a message of \(length) bytes exceeds the limit of \(limit)"
            return .bad(GRPCStatusFailure(.resourceExhausted, message))
        }
        return .message(length: length)
    }

    /// Returns whether the message whose prefix begins `bytes` is compressed.
    static func isCompressed(_ bytes: UnsafeRawBufferPointer) -> Bool { bytes.first == 1 }

    /// Returns the message in `bytes`, a whole request that must contain exactly one message.
    ///
    /// - Parameter ignoresRest: Whether any bytes may follow that message.
    static func single(
        in bytes: UnsafeRawBufferPointer, limit: Int, ignoresRest: Bool
    ) -> Result<UnsafeRawBufferPointer, GRPCStatusFailure> {
        switch prefix(of: bytes, limit: limit) {
        case .bad(let failure):
            return .failure(failure)
        case .incomplete:
            let what = bytes.isEmpty ? "carries no message" : "ends inside a message's prefix"
            return .failure(GRPCStatusFailure(.internalError, "the request \(what)"))
        case .message(let length):
            let body = UnsafeRawBufferPointer(rebasing: bytes[FramedMessage.prefixBytes...])
            if body.count == length || ignoresRest && body.count > length {
                return .success(UnsafeRawBufferPointer(rebasing: body.prefix(length)))
            }
            let what = body.count < length ? "ends inside its message" : "has more than one message"
            return .failure(GRPCStatusFailure(.internalError, "the request \(what)"))
        }
    }
}

/// An error by which the server itself, and not a service, ends a call.
struct GRPCStatusFailure: Error {
    let status: GRPCStatus
    let trailers: [(name: String, value: String)]

    /// Whether the request is too large for the free memory or for a limit.
    var isForSize: Bool { status.code == .resourceExhausted }

    init(
        _ code: GRPCStatusCode, _ message: String,
        trailers: [(name: String, value: String)] = []
    ) {
        status = GRPCStatus(code, message)
        self.trailers = trailers
    }
}
