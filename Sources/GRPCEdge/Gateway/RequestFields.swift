package import NIOHTTP1

// The path and the header fields of a request in plain HTTP.
extension HTTPRequestHead {
    /// The path without a query and without empty parts. Proxies may send a whole URL.
    var path: String {
        let slash: UInt8 = UInt8(ascii: "/")
        let parts = uri.utf8.prefix { $0 != UInt8(ascii: "?") }.split(separator: slash)
        let own = parts.dropFirst(uri.utf8.first == slash ? 0 : 2)
        return "/" + own.map { String(decoding: $0, as: UTF8.self) }.joined(separator: "/")
    }

    /// The request without space around its values, which is no part of them (RFC 9112 §5).
    var trimmed: HTTPRequestHead {
        guard headers.contains(where: { isSpace($1.utf8.first) || isSpace($1.utf8.last) }) else {
            return self
        }
        var copy: HTTPRequestHead = self
        copy.headers = HTTPHeaders(headers.map { ($0, withoutSpace($1.utf8[...])) })
        return copy
    }

    /// The Content-Type in lower case, without parameters. JSON is UTF-8 whatever `charset` says
    /// (RFC 8259 §11).
    var mediaType: String {
        let value: String = headers.first(name: "content-type") ?? ""
        guard value != Translation.json else { return value }
        return withoutSpace(value.utf8.prefix { $0 != UInt8(ascii: ";") }).lowercased()
    }

    /// The objection to a request without Host, or with several (RFC 9112 §3.2). Health checks
    /// often lack the field, so their paths ignore this.
    package var objectionToHost: String? {
        version == .http1_1 && headers["host"].count != 1
            ? "a request of HTTP/1.1 needs exactly one Host field" : nil
    }

    /// Whether a field names another server, also with grpc-gateway's prefix for metadata.
    func isMisdirected(at addressee: Addressee) -> Bool {
        let prefix: String.UTF8View = "grpc-metadata-".utf8
        var name: [UInt8] = []
        name.reserveCapacity(32)
        for var field in headers {
            name.removeAll(keepingCapacity: true)
            for byte in field.name.utf8 {
                name.append(byte >= 0x41 && byte <= 0x5A ? byte | 0x20 : byte)
            }
            if name.starts(with: prefix) { name.removeFirst(prefix.count) }
            let isOther: Bool = field.value.withUTF8 { value in
                name.withUnsafeBufferPointer { addressee.isOther(name: $0, value: value) }
            }
            if isOther { return true }
        }
        return false
    }
}

private func isSpace(_ byte: UInt8?) -> Bool { byte == 0x20 || byte == 0x09 }

private func withoutSpace(_ text: Substring.UTF8View) -> String {
    var rest: Substring.UTF8View = text.drop { isSpace($0) }
    while isSpace(rest.last) { rest = rest.dropLast() }
    return String(decoding: rest, as: UTF8.self)
}
