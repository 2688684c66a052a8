import CLatchNGHTTP2

/// Checks one header block by those rules of RFC 9113 §8.2 and §8.3 that etcd's server enforces.
///
/// nghttp2 can check only all rules or none. Several of etcd's clients put a whole URL or a list of
/// addresses into `:authority`. This server is no proxy, so that field, `content-length` and the
/// fields of an HTTP/1 connection cannot mislead it.
struct RequestForm {
    private(set) var isBroken: Bool = false
    private var hasRegularField: Bool = false
    /// One bit for each of `pseudoNames` that has come.
    private var pseudoFields: UInt8 = 0

    /// A request needs the first.
    private static let pseudoNames: [StaticString] = [":path", ":method", ":scheme", ":authority"]

    mutating func take(name: UnsafeBufferPointer<UInt8>, value: UnsafeBufferPointer<UInt8>) {
        if nghttp2_check_header_name(name.baseAddress, name.count) == 0
            || nghttp2_check_header_value(value.baseAddress, value.count) == 0
        {
            isBroken = true
        } else if name.first == UInt8(ascii: ":") {
            let bit = Self.pseudoNames.firstIndex(where: name.equals).map { UInt8(1) << $0 } ?? 0
            if bit == 0 || pseudoFields & bit != 0 || hasRegularField { isBroken = true }
            pseudoFields |= bit
        } else {
            hasRegularField = true
        }
    }

    /// - Parameter isFinal: Whether the block ends its stream, as trailers must.
    func isMalformed(asRequest isRequest: Bool, isFinal: Bool) -> Bool {
        guard isRequest else { return isBroken || pseudoFields != 0 || !isFinal }
        return isBroken || pseudoFields & 1 == 0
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
