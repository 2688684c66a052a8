package import NIOCore
import NIOPosix
import Sockets
import Synchronization

/// `start` was called twice, or after `shutdown`.
package struct AlreadyStarted: Error, CustomStringConvertible {
    package var description: String { "the gRPC server was already started" }
}

/// A small gRPC server over HTTP/2. It serves unary, server-streaming and bidirectional calls.
///
/// The ``Gateway`` of its settings takes the same calls as JSON, also over HTTP/1. So do the
/// methods of a ``ConnectAPI``.
package final class GRPCServer: Sendable {
    enum Phase {
        case new
        case starting
        case serving(any Channel)
        case stopped
    }

    let shared: EdgeShared
    private let group: any EventLoopGroup
    let shards: [ObjectIdentifier: ConnectionShard]
    let phase = Mutex(Phase.new)

    /// Creates a server that answers `methods`.
    ///
    /// - Parameter onEvent: receives events for the log, on any thread. It gets ten at once, then
    ///   five a second.
    package init(
        methods: [Method], settings: EdgeSettings, group: any EventLoopGroup,
        onEvent: @escaping @Sendable (EdgeEvent) -> Void
    ) {
        HTTP2Session.prepareLibrary()
        let shared = EdgeShared(methods: methods, settings: settings, events: EventGate(onEvent))
        self.shared = shared
        self.group = group
        var shards: [ObjectIdentifier: ConnectionShard] = [:]
        for loop in group.makeIterator() {
            shards[ObjectIdentifier(loop)] = ConnectionShard(loop: loop, shared: shared)
        }
        self.shards = shards
    }

    /// Takes over the limits on connections from `new`. Everything else stays.
    package func reload(_ new: EdgeSettings) { shared.reload(new) }

    /// The number of open connections.
    package var openConnections: Int { shared.openConnections }

    /// Starts to listen and returns the address.
    ///
    /// - Throws: `ListenFailure` if the port cannot be opened, ``AlreadyStarted`` if the server was
    ///   started or stopped before.
    package func start() async throws -> SocketAddress {
        let isFirst = phase.withLock { phase in
            guard case .new = phase else { return false }
            phase = .starting
            return true
        }
        guard isFirst else { throw AlreadyStarted() }
        do {
            let channel = try await bootstrap().listen(on: shared.settings.endpoint, group: group) {
                [shared] in shared.events.report(.acceptFailed(reason: $0))
            }
            let isWanted = phase.withLock { phase in
                guard case .starting = phase else { return false }
                phase = .serving(channel)
                return true
            }
            guard isWanted, let address = channel.localAddress else {
                try? await channel.close()
                throw AlreadyStarted()
            }
            return address
        } catch let failure as ListenFailure {
            phase.withLock { phase in if case .starting = phase { phase = .new } }
            throw failure
        }
    }

    /// Stops the server.
    ///
    /// New connections are refused at once. Open calls may continue for `drainTimeout`. Then the
    /// server answers the remaining calls with UNAVAILABLE and closes all connections.
    package func shutdown(drainTimeout: TimeAmount) async {
        let before = phase.withLock { phase in
            defer { phase = .stopped }
            return phase
        }
        if case .serving(let channel) = before { try? await channel.close() }
        let drains = shards.values.map { $0.drain(timeout: drainTimeout) }
        for drain in drains { try? await drain.get() }
    }

    private func bootstrap() -> ServerBootstrap {
        let shared = shared
        let shards = shards
        return ServerBootstrap(group: group)
            // The system drops further clients of a flood, and they try again only after a second.
            .serverChannelOption(.backlog, value: 4096)
            .serverChannelOption(.maxMessagesPerRead, value: 16)
            // One read per turn of the loop: the server writes the answers of a burst before it
            // reads again, and an idle connection needs no extra read that returns nothing.
            .childChannelOption(.maxMessagesPerRead, value: 1)
            .childChannelOption(.recvAllocator, value: ReadQueue.buffers)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try Self.configure(channel, shared, shards)
                }
            }
    }

    /// Serves a channel that no listener has accepted, such as one in memory. Call it on its loop.
    package func serve(_ channel: any Channel) throws {
        try Self.configure(channel, shared, shards)
    }

    /// Sets up a newly accepted channel. NIO closes the channel if this throws.
    private static func configure(
        _ channel: any Channel, _ shared: EdgeShared, _ shards: [ObjectIdentifier: ConnectionShard]
    ) throws {
        guard let shard = shards[ObjectIdentifier(channel.eventLoop)] else {
            throw ChannelError.operationUnsupported
        }
        let client: ClientAddress
        do {
            client = try shared.admitConnection(from: channel.remoteAddress?.ipAddress)
        } catch {
            shared.events.report(.connectionRefused(limit: error.limit))
            throw error
        }
        do {
            let pipeline = channel.pipeline.syncOperations
            let tls = shared.settings.credentials.map {
                TLSHandler(listeningWith: $0.current, .http2, on: HandshakeThreads.forClients)
            }
            if let tls { try pipeline.addHandler(tls) }
            try pipeline.addHandler(
                Connection(shared: shared, shard: shard, client: client, tls: tls))
        } catch {
            shared.releaseConnection(from: client)
            throw error
        }
    }
}
