import CNGHTTP2

/// Checks one header block by the rules of RFC 9113 §8.2 and §8.3.
///
/// nghttp2 can check them too, but only together with the syntax of `:authority`. Several of etcd's
/// clients put a whole URL or a list of addresses there, and this server never reads that field.
struct RequestForm {
    private var isBroken: Bool = false
    private var hasRegularField: Bool = false
    /// One bit for each of `pseudoNames` that has come.
    private var pseudoFields: UInt8 = 0
    /// The length that the body must have; nil if none is announced.
    private(set) var contentLength: Int?

    /// A request needs all but the last.
    private static let pseudoNames: [StaticString] = [":method", ":scheme", ":path", ":authority"]
    private static let connectionNames: [StaticString] = [
        "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade",
    ]

    mutating func take(name: UnsafeBufferPointer<UInt8>, value: UnsafeBufferPointer<UInt8>) {
        if nghttp2_check_header_name(name.baseAddress, name.count) == 0
            || nghttp2_check_header_value(value.baseAddress, value.count) == 0
        {
            isBroken = true
        } else if name.first == UInt8(ascii: ":") {
            let bit = Self.pseudoNames.firstIndex(where: name.equals).map { UInt8(1) << $0 } ?? 0
            if bit == 0 || pseudoFields & bit != 0 || hasRegularField { isBroken = true }
            pseudoFields |= bit
        } else if name.equals("content-length") {
            let length = UInt(String(decoding: value, as: UTF8.self)).flatMap(Int.init(exactly:))
            if length == nil || contentLength != nil { isBroken = true }
            (contentLength, hasRegularField) = (length, true)
        } else {
            if Self.connectionNames.contains(where: name.equals) { isBroken = true }
            hasRegularField = true
        }
    }

    /// - Parameter isFinal: Whether the block ends its stream, as trailers must.
    func isMalformed(asRequest isRequest: Bool, isFinal: Bool) -> Bool {
        guard isRequest else { return isBroken || pseudoFields != 0 || !isFinal }
        return isBroken || pseudoFields & 0b111 != 0b111
    }
}

/// Why the server resets a stream.
enum ResetReason {
    case malformed
    /// Clients see it as UNAVAILABLE.
    case refused
    /// Clients see it as RESOURCE_EXHAUSTED.
    case slowReader

    var code: nghttp2_error_code {
        switch self {
        case .malformed: NGHTTP2_PROTOCOL_ERROR
        case .refused: NGHTTP2_REFUSED_STREAM
        case .slowReader: NGHTTP2_ENHANCE_YOUR_CALM
        }
    }
}
