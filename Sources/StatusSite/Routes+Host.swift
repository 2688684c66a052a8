import GRPCEdge
import LatchNode
import NIOHTTP1
import RaftCore
import Sockets

// The site on loopback has no password. A web page can point its own host name at 127.0.0.1, and
// then read the site through the browser (DNS rebinding). Only the Host header shows that.
extension Routes {
    /// Probes and Prometheus use any name, and these paths show no latches to a foreign one.
    private static let pathsForAnyHost: Set<String> = ["/livez", "/readyz", "/metrics"]

    /// Whether the request may come from a foreign web page.
    /// - Parameter port: The port of the site.
    func isForeign(_ head: HTTPRequestHead, at port: Int?) -> Bool {
        guard settings.endpoint.isLoopback, let name = head.foreignName(at: port) else {
            return false
        }
        return !node.status.members.contains { Endpoint($0.status)?.host == name }
    }

    /// Returns the answer to a foreign request that is not served, else nil.
    func refusal(ofForeign request: PageRequest) -> PageAnswer? {
        guard request.isForeign, !Self.pathsForAnyHost.contains(request.path) else { return nil }
        return plain(
            .forbidden,
            "this site does not answer under that host name: use localhost or 127.0.0.1. "
                + "A proxy must send one of them as Host, or add a Via header\n")
    }
}
