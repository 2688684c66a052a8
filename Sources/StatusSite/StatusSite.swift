package import GRPCEdge
package import LatchNode
package import NIOCore
import NIOHTTP1
import NIOPosix
import RaftCore
import Sockets
import Synchronization

/// The web site of one node: health checks, metrics, and a page that shows the cluster.
///
/// The site has its own threads. Many requests share one reading of the node, so they do not load
/// it.
package final class StatusSite: Sendable {
    /// The shared threads of the process; the node and the gRPC server have their own. These
    /// threads never end, so a connection may still use its loop after the site has ended.
    private static let group = MultiThreadedEventLoopGroup.singleton

    /// A connection without a request is closed after this time.
    private static let idleTimeout = TimeAmount.seconds(30)

    private let settings: SiteSettings
    private let routes: Routes
    private let viewers: Viewers
    /// The channel of the listening port.
    private let port = Mutex<(any Channel)?>(nil)

    /// - Parameters:
    ///   - terms: The node's observer of terms.
    ///   - edge: The node's gRPC server, whose counters the site shows.
    package init(settings: SiteSettings, node: LatchNode, terms: TermMeter, edge: GRPCServer) {
        self.settings = settings
        viewers = Viewers(atMost: settings.maximumConnections)
        let (start, patience) = (node.settings.wallClock(), settings.patience)
        routes = Routes(
            settings: settings, node: node,
            readings: Shared(for: .milliseconds(200)) {
                await Reading(node, terms, edge, startMilliseconds: start, patience: patience)
            },
            peers: Shared(for: .milliseconds(900)) {
                let others = node.status.members.filter { $0.id != node.settings.server }
                return await PeerPages.read(others, Self.group, settings)
            },
            latches: LatchPictures(node: node, patience: patience),
            search: LaneSearch(reader: StateReader(node, terms, patience: patience)),
            scrapes: StateReader(node, terms, patience: patience), viewers: viewers)
    }

    /// Starts to listen, and returns the address.
    ///
    /// - Throws: `ListenFailure`.
    package func start() async throws -> SocketAddress? {
        let (routes, viewers) = (routes, viewers)
        let listener = try await ServerBootstrap(group: Self.group)
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try Self.configure(channel, routes, viewers)
                }
            }
            .listen(on: settings.endpoint, group: Self.group)
        port.withLock { $0 = listener }
        return listener.localAddress
    }

    private static func configure(
        _ channel: any Channel, _ routes: Routes, _ viewers: Viewers
    ) throws {
        let pipeline = channel.pipeline.syncOperations
        viewers.enter(channel)
        let settings = routes.settings
        let tls = settings.credentials(for: settings.endpoint).map {
            TLSHandler(listeningWith: $0, .http1, on: HandshakeThreads.forClients)
        }
        if let tls { try pipeline.addHandler(tls) }
        // A browser sends the cookies of all ports of a host, and proxies add their tokens.
        var limits = NIOHTTPDecoderLimitConfiguration()
        limits.maxHeaderFieldSize = 32 << 10
        limits.maxHeaderListSize = 64 << 10
        limits.maxHeaderFieldCount = 200
        try pipeline.configureHTTPServerPipeline(
            withEncoderConfiguration: .init(), withDecoderLimitConfiguration: limits)
        try pipeline.addHandler(IdleStateHandler(readTimeout: idleTimeout))
        try pipeline.addHandler(PageHandler(routes, behind: tls))
    }

    /// Closes the port and all connections.
    package func shutdown() async {
        let listener = port.withLock { port in
            defer { port = nil }
            return port
        }
        try? await listener?.close()
        await viewers.closeAll()
    }
}
