import NIOCore
package import NIOHTTP1

// A web page can make a browser send requests to any address that the browser reaches. It can also
// point its own host name at 127.0.0.1, and then read the answers (DNS rebinding).
extension HTTPRequestHead {
    /// Returns the name in the Host header, if a web page can own it and no proxy has sent it.
    /// - Parameter port: The port of the server.
    package func foreignName(at port: Int?) -> String? {
        // No browser speaks HTTP/1.0, and no script can set Via.
        guard version != .http1_0, !headers.contains(name: "via"),
            let host = headers.first(name: "host"), !host.hasPrefix("["),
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

    /// Whether a browser has sent the request for a page that may not be this server's. Browsers
    /// name the origin of every POST, and no script can change these fields.
    var isFromForeignPage: Bool {
        let isForeignSite: Bool = headers["sec-fetch-site"].contains {
            $0 != "none" && $0 != "same-origin"
        }
        guard !isForeignSite, headers.contains(name: "origin") else { return isForeignSite }
        // After DNS rebinding a page has the server's origin, so a name proves nothing.
        guard let host = headers.first(name: "host"), let colon = host.lastIndex(of: ":"),
            case let name = String(host[..<colon]),
            name == "localhost" || name.hasPrefix("[")
                || (try? SocketAddress(ipAddress: name, port: 0)) != nil
        else { return true }
        return headers["origin"].contains { $0 != "http://\(host)" && $0 != "https://\(host)" }
    }
}
