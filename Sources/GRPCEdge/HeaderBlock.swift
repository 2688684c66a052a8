/// Header fields in one array of bytes, ready for HTTP/2.
struct HeaderBlock {
    /// The positions of a field's name and value in `bytes`.
    struct Field {
        var name: Range<Int>
        var value: Range<Int>
    }

    private(set) var bytes: [UInt8] = []
    private(set) var fields: [Field] = []

    /// The size limit of one encoded value, in bytes. A longer value is cut. Many clients accept
    /// only 8 KiB of headers, and a larger block would make the whole call fail.
    static let maximumValueBytes = 2048

    /// The trailers of ``Call/finishWithEmptyMessage()``.
    static let emptyMessage: HeaderBlock = {
        var block = HeaderBlock()
        block.append(.ok, [("grpc-message", "")])
        return block
    }()

    /// Appends a field. The value must be printable ASCII.
    mutating func append(_ name: String, _ value: String) {
        let start = bytes.count
        bytes.append(contentsOf: name.utf8)
        let middle = bytes.count
        bytes.append(contentsOf: value.utf8)
        fields.append(Field(name: start..<middle, value: middle..<bytes.count))
    }

    /// Appends a field and percent-encodes its value (gRPC over HTTP/2, Status-Message).
    mutating func append(_ name: String, encoding value: String) {
        let start = bytes.count
        bytes.append(contentsOf: name.utf8)
        let middle = bytes.count
        appendPercentEncoded(value)
        fields.append(Field(name: start..<middle, value: middle..<bytes.count))
    }

    /// Appends all fields of another block.
    mutating func append(contentsOf other: HeaderBlock) {
        let shift = bytes.count
        bytes.append(contentsOf: other.bytes)
        for field in other.fields {
            let name = field.name.lowerBound + shift..<field.name.upperBound + shift
            let value = field.value.lowerBound + shift..<field.value.upperBound + shift
            fields.append(Field(name: name, value: value))
        }
    }

    /// Appends the fields that end a call: grpc-status, grpc-message and the service's trailers.
    mutating func append(_ status: GRPCStatus, _ trailers: [(name: String, value: String)]) {
        append("grpc-status", String(status.code.rawValue))
        if !status.message.isEmpty { append("grpc-message", encoding: status.message) }
        for (name, value) in trailers where Self.isFieldName(name) {
            append(name.lowercased(), encoding: value)
        }
    }

    private mutating func appendPercentEncoded(_ value: String) {
        // Most values need no change. An overloaded node writes thousands of them a second.
        let text = value.utf8
        if text.count < Self.maximumValueBytes / 2, text.first != 0x20, text.last != 0x20,
            text.allSatisfy({ (0x20...0x7E).contains($0) && $0 != UInt8(ascii: "%") })
        {
            return bytes.append(contentsOf: text)
        }
        let hex: StaticString = "0123456789ABCDEF"
        let limit = bytes.count + Self.maximumValueBytes
        let last = value.utf8.count - 1
        var position = 0
        for scalar in value.unicodeScalars {
            let encoded = UTF8.encode(scalar)
            // Cut only between scalars, so that the client can decode the rest.
            if bytes.count + 3 * (encoded?.count ?? 0) > limit {
                // Now these spaces would be the end of the value.
                while bytes.last == 0x20 { bytes.removeLast() }
                return
            }
            for byte in encoded ?? UTF8.encodedReplacementCharacter {
                // RFC 9113 §8.2.1: a value must not begin or end with a space.
                let isEdgeSpace = byte == 0x20 && (position == 0 || position == last)
                if (0x20...0x7E).contains(byte), byte != UInt8(ascii: "%"), !isEdgeSpace {
                    bytes.append(byte)
                } else {
                    bytes.append(UInt8(ascii: "%"))
                    bytes.append(hex.utf8Start[Int(byte >> 4)])
                    bytes.append(hex.utf8Start[Int(byte & 15)])
                }
                position += 1
            }
        }
    }

    /// Whether `name` is a valid field name: a token (RFC 9110 §5.6.2) and no pseudo-header.
    private static func isFieldName(_ name: String) -> Bool {
        let isToken = name.utf8.allSatisfy { byte in
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"),
                UInt8(ascii: "."):
                true
            default:  // default: open set (bytes)
                false
            }
        }
        return isToken && !name.isEmpty
    }
}

extension GRPCStatus {
    /// Whether a message is short enough to reach the client without a cut.
    package static func arrivesWhole(_ message: String) -> Bool {
        var block = HeaderBlock()
        block.append("", encoding: message)
        // Each % and its two digits stand for one byte.
        return block.bytes.count - 2 * block.bytes.count { $0 == UInt8(ascii: "%") }
            == message.utf8.count
    }
}
