// Every target with addresses also reads or prints text.
@_exported public import LatchText
package import NIOCore

/// The address of a node: a host name or an IP address, and a port.
///
/// Each address has only one spelling: names are in lower case, and IPv6 addresses in their
/// shortest form.
public struct Endpoint: Hashable, Sendable, CustomStringConvertible {
    /// A host name, an IPv4 address, or an IPv6 address without brackets.
    public let host: String
    /// The port, 1 to 65535. A server may also use 0, and the system then chooses a port.
    public let port: Int

    /// Creates an endpoint from its parts. Nil if the host is malformed or the port is out of
    /// range.
    public init?(host: String, port: Int) {
        guard (1...65_535).contains(port), let host = Self.address(host) ?? Self.name(host) else {
            return nil
        }
        self.init(checked: host, port)
    }

    /// Parses `host:port` or `[ipv6]:port`. Nil if the text is malformed.
    public init?(_ text: String) {
        guard let endpoint = try? Endpoint(parsing: text) else { return nil }
        self = endpoint
    }

    private init(checked host: String, _ port: Int) {
        self.host = host
        self.port = port
    }

    /// The endpoint as `host:port`, with brackets around an IPv6 address.
    public var description: String { "\(hostBeforePort):\(port)" }

    /// The host in the form that may stand before a colon and a port: an IPv6 address has brackets.
    package var hostBeforePort: String { host.contains(":") ? "[\(host)]" : host }
}

// MARK: Parsing

extension Endpoint {
    /// The error for a text that is not an endpoint.
    package struct Misspelling: Error, Equatable, CustomStringConvertible {
        package let text: String
        /// The mistake and the right form. It continues a sentence that begins with the text.
        package let problem: String
        /// The text with brackets, if only these are missing. In YAML it also needs quotes.
        package var bracketed: String?

        package var description: String {
            "\(quoted(text)) \(problem)"
                + (bracketed.map { " Write an IPv6 address in brackets: \($0)." } ?? "")
        }
    }

    /// Splits a list of addresses at commas, semicolons and white space. It drops quotes, which
    /// some files of variables pass on.
    package static func texts(inList list: String) -> [String] {
        list.unicodeScalars
            .split { $0.properties.isWhitespace || ",;\"'".unicodeScalars.contains($0) }
            .map { String($0) }
    }

    /// Parses `host:port`, `1.2.3.4:port` or `[ipv6]:port`, also as a URL without a path. Does not
    /// look up names.
    ///
    /// - Parameter usualPort: The port in the advice for a text that has none.
    package init(parsing typed: String, usualPort: Int = 7301) throws(Misspelling) {
        func misspelling(_ problem: String, bracketed: String? = nil) -> Misspelling {
            Misspelling(text: typed, problem: problem, bracketed: bracketed)
        }
        var text = typed.split(whereSeparator: \.isWhitespace).joined(separator: " ")
        if let scheme = Self.schemes.first(where: { text.lowercased().hasPrefix($0) }) {
            text.removeFirst(scheme.count)
            if text.hasSuffix("/") { text.removeLast() }
        }
        guard !text.contains("/") else {
            throw misspelling("has a path or an unknown scheme. Write only host:port.")
        }
        guard let colon = text.lastIndex(of: ":"), !text.hasSuffix("]") else {
            let host = text.hasSuffix("]") ? text : Self.address(text) ?? Self.name(text) ?? "node1"
            throw misspelling("has no port. Write host:port, for example \(host):\(usualPort).")
        }
        let digits = text[text.index(after: colon)...]
        guard digits.utf8.allSatisfy({ (48...57).contains($0) }), let port = Int(digits),
            (1...65_535).contains(port)
        else { throw misspelling("has no port from 1 to 65535 after the colon.") }
        let host = String(text[..<colon])
        if host.hasPrefix("["), host.hasSuffix("]") {
            let inner = String(host.dropFirst().dropLast())
            guard inner.contains(":"), let address = Self.address(inner) else {
                throw misspelling("has no IPv6 address in the brackets.")
            }
            self.init(checked: address, port)
            return
        }
        guard !host.contains(":") else {
            // Any of the colons may start the port, so this is a guess.
            let guess = Self.address(host).map { "[\($0)]:\(port)" } ?? "[::1]:7301"
            throw misspelling("has several colons.", bracketed: guess)
        }
        guard !host.isEmpty else {
            throw misspelling("has no host. Write host:port, for example 127.0.0.1:\(port).")
        }
        if let known = Self.address(host) ?? Self.name(host) {
            self.init(checked: known, port)
            return
        }
        guard host.contains(where: { !$0.isASCII || !($0.isNumber || $0 == ".") }) else {
            throw misspelling(
                "has no IPv4 address, which is four numbers from 0 to 255, for example 10.0.0.1.")
        }
        throw misspelling(
            "has a host with characters that host names do not have. Allowed are letters, digits, "
                + "'-', '.' and '_'.")
    }

    /// The beginnings of URLs that other programs want for an address.
    private static let schemes = ["http://", "https://", "grpc://", "tcp://", "dns:///"]

    /// Returns the shortest spelling of `host` if it is an IP address, else nil.
    private static func address(_ host: String) -> String? {
        // In "fe80::1%eth0" the last part is the network interface.
        let parts = host.split(separator: "%", maxSplits: 1, omittingEmptySubsequences: false)
        guard let address = try? SocketAddress(ipAddress: String(parts[0]), port: 0).ipAddress
        else {
            return nil
        }
        guard parts.count == 2 else { return address }
        guard address.contains(":"), name(String(parts[1])) != nil else { return nil }
        return "\(address)%\(parts[1])"
    }

    /// Returns `host` in lower case if it may be a name, else nil. Numbers alone are a malformed
    /// address, not a name: the system would read them in its own way.
    private static func name(_ host: String) -> String? {
        let isPlain = host.allSatisfy {
            $0.isASCII && ($0.isLetter || $0.isNumber || "-._".contains($0))
        }
        guard isPlain, host.utf8.count <= 253, !host.hasPrefix("-"),
            host.contains(where: { $0.isLetter || $0 == "-" || $0 == "_" })
        else { return nil }
        return host.lowercased()
    }
}

// MARK: Addresses

extension Endpoint {
    /// Returns 127.0.0.1 with `port`. A server may use port 0, and the system then chooses one.
    package static func loopback(port: Int) -> Endpoint {
        precondition((0...65_535).contains(port), "\(port) is no port")
        return Endpoint(checked: "127.0.0.1", port)
    }

    /// Creates the endpoint of a socket. Nil if the socket has no IP address.
    package init?(_ address: SocketAddress?) {
        guard let host = address?.ipAddress, let port = address?.port else { return nil }
        self.init(checked: host, port)
    }

    /// The address to connect to. Nil if the host is a name, which must be looked up first.
    package var socketAddress: SocketAddress? { try? SocketAddress(ipAddress: host, port: port) }

    /// Whether this is the address of all interfaces. A server can listen on it, but a client
    /// cannot connect to it.
    package var isWildcard: Bool { host == "0.0.0.0" || host == "::" }

    /// Whether only processes of the same machine can connect.
    package var isLoopback: Bool {
        host == "localhost" || host == "::1" || (host.hasPrefix("127.") && socketAddress != nil)
    }
}
