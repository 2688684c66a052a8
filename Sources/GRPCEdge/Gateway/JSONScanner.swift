/// Finds the end of a JSON object that arrives in pieces, and bounds the work of decoding it.
///
/// It looks at each byte once. The decoder checks the syntax.
struct JSONScanner {
    enum Verdict {
        /// There is only white space, or `null`.
        case blank
        case incomplete
        /// The length includes the white space before the object.
        case object(length: Int)
        case bad(GRPCStatusFailure)
    }

    /// The size limit of an object. Base64 makes a message a third larger.
    static let mostBytes: Int = 2 << 20
    static let deepest: Int = 32
    /// Three bytes make a value, which may take a hundred times the memory.
    static let mostValues: Int = 16_384

    private var position: Int = 0
    private var depth: Int = 0
    /// The opening brackets and the commas. 0 before the object begins.
    private var values: Int = 0
    private var isInString: Bool = false
    private var isEscaped: Bool = false

    /// Judges `bytes`, which begin with those of the previous call.
    mutating func scan(_ bytes: UnsafeRawBufferPointer, limit: Int) -> Verdict {
        while true {
            if position > limit { return .bad(Self.tooLarge(limit)) }
            if depth > Self.deepest { return Self.bad("is nested deeper than \(Self.deepest)") }
            if values > Self.mostValues { return Self.bad("has over \(Self.mostValues) values") }
            if values > 0, depth == 0 { return .object(length: position) }
            guard position < bytes.count else { return values == 0 ? .blank : .incomplete }
            let byte: UInt8 = bytes[position]
            if values > 0 || "{ \t\r\n".utf8.contains(byte) {
                take(byte)
            } else if bytes[position...].starts(with: "null".utf8) {
                position += 4
            } else {
                let isCut: Bool = "null".utf8.starts(with: bytes[position...])
                return isCut ? .incomplete : Self.bad("does not begin with {")
            }
        }
    }

    private mutating func take(_ byte: UInt8) {
        position += 1
        if isInString {
            isInString = isEscaped || byte != UInt8(ascii: "\"")
            isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
            return
        }
        switch byte {
        case UInt8(ascii: "\""): isInString = true
        case UInt8(ascii: "{"), UInt8(ascii: "["): (depth, values) = (depth + 1, values + 1)
        case UInt8(ascii: "}"), UInt8(ascii: "]"): depth -= 1
        case UInt8(ascii: ","): values += 1
        default: break  // default: open set (bytes)
        }
    }

    private static func bad(_ fault: String) -> Verdict {
        .bad(GRPCStatusFailure(.invalidArgument, "the request's JSON \(fault)"))
    }

    static func tooLarge(_ limit: Int) -> GRPCStatusFailure {
        GRPCStatusFailure(
            .resourceExhausted, "the request's JSON exceeds the limit of \(limit) bytes")
    }

    static let unfinished: GRPCStatusFailure = GRPCStatusFailure(
        .invalidArgument, "the request ends inside a JSON object")
}
