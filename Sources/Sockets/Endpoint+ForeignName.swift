import NIOCore

extension Endpoint {
    /// Returns the name in a request's Host header, if a web page may have pointed it at the server
    /// on `port` (DNS rebinding). `header` looks up a field of the request.
    package static func foreignName(
        at port: Int?, isHTTP10: Bool, header: (String) -> String?
    ) -> String? {
        // No browser speaks HTTP/1.0, and no script can set Via.
        guard !isHTTP10, header("via") == nil, let host = header("host"), !host.hasPrefix("["),
            // The most common names need no parsing.
            !host.hasPrefix("127.0.0.1:"), !host.hasPrefix("localhost:")
        else { return nil }
        let parts = host.lowercased().split(separator: ":", omittingEmptySubsequences: false)
        let name = String(parts[0])
        // A name without a dot belongs to the local network.
        guard name.contains("."), name.split(separator: ".").last != "localhost",
            (try? SocketAddress(ipAddress: name, port: 0)) == nil
        else { return nil }
        // A browser names every port but 80, and a proxy often drops it. A script can set
        // X-Forwarded-For and its like, so they prove nothing.
        return parts.count == 1 && port != 80 ? nil : name
    }
}
