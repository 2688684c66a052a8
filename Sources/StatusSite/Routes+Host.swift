import LatchNode
import NIOCore
import NIOHTTP1
import RaftCore
import Sockets

// The site on loopback has no password. A web page can point its own host name at 127.0.0.1, and
// then read the site through the browser (DNS rebinding). Only the Host header shows that.
extension Routes {
    /// Probes and Prometheus use any name, and these paths show no latches.
    private static let pathsForAnyHost: Set<String> = ["/livez", "/readyz", "/metrics"]

    /// Returns the answer to a request that may come from a foreign web page, else nil.
    /// - Parameter port: The port of the site.
    func refusal(of request: PageRequest, with head: HTTPRequestHead, at port: Int?) -> PageAnswer?
    {
        guard settings.endpoint.isLoopback, !Self.pathsForAnyHost.contains(request.path),
            let name = Self.foreignName(in: head, at: port),
            !node.status.members.contains(where: { Endpoint($0.status)?.host == name })
        else { return nil }
        return plain(
            .forbidden,
            "this site does not answer under that host name: use localhost or 127.0.0.1. "
                + "A proxy must send one of them as Host, or add a Via header\n")
    }

    /// Returns the name in the Host header, if a web page can own it and no proxy has sent it.
    static func foreignName(in head: HTTPRequestHead, at port: Int?) -> String? {
        // No browser speaks HTTP/1.0, and no script can set Via.
        guard head.version != .http1_0, !head.headers.contains(name: "via"),
            let host = head.headers.first(name: "host"), !host.hasPrefix("[")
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
