/// The first bytes of a connection. HTTP/2 starts with a fixed preface (RFC 9113 §3.4).
///
/// They choose the version of HTTP, with TLS too. The server sends nothing before it has seen them.
struct Greeting {
    enum Verdict {
        case undecided
        case http2
        case http1
        case foreign
    }

    var bytes: [UInt8] = []

    private static let preface: StaticString = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

    /// "PRI " is enough to decide. The HTTP/2 session checks the whole preface itself.
    private static let decisive = 4

    /// The protocol that the bytes so far indicate.
    var verdict: Verdict {
        let length = min(bytes.count, Self.preface.utf8CodeUnitCount)
        for index in 0..<length where bytes[index] != Self.preface.utf8Start[index] {
            // HTTP/1 methods are in upper case. TLS and most other protocols differ.
            let isText = bytes.prefix(3).allSatisfy { (0x41...0x5A).contains($0) }
            return isText ? .http1 : .foreign
        }
        return length < Self.decisive ? .undecided : .http2
    }
}
