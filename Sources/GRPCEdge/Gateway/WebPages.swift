import NIOCore
package import NIOHTTP1
import Sockets

// A web page can make a browser send requests to any address that the browser reaches. It can also
// point its own host name at 127.0.0.1, and then read the answers (DNS rebinding).
extension HTTPRequestHead {
    /// Returns the name in the Host header, if a web page can own it and no proxy has sent it.
    /// - Parameter port: The port of the server.
    package func foreignName(at port: Int?) -> String? {
        Endpoint.foreignName(at: port, isHTTP10: version == .http1_0) { headers.first(name: $0) }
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
