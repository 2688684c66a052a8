import GRPCEdge
import LatchNode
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
            let name = head.foreignName(at: port),
            !node.status.members.contains(where: { Endpoint($0.status)?.host == name })
        else { return nil }
        return plain(
            .forbidden,
            "this site does not answer under that host name: use localhost or 127.0.0.1. "
                + "A proxy must send one of them as Host, or add a Via header\n")
    }
}
