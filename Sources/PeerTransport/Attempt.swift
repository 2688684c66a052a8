import NIOCore
import NIOPosix
import Sockets

/// One attempt of a link to connect, from the look-up of the name to the Welcome.
final class Attempt {
    let endpoint: Endpoint
    let resolver: NameResolver
    let began: NIODeadline = .now()
    /// Nil until the peer has accepted the connection.
    var connection: OutboundConnection?

    private let loop: any EventLoop
    private var timer: Scheduled<Void>?
    /// The sockets that are connecting, one for each address of the name.
    private var sockets: [any Channel] = []
    private var isCancelled: Bool = false

    init(to endpoint: Endpoint, of transport: PeerTransport) {
        self.endpoint = endpoint
        loop = transport.loop
        resolver = NameResolver(on: loop, names: transport.configuration.names)
    }

    /// The addresses of the endpoint, as far as they are known.
    var addresses: [SocketAddress] {
        endpoint.socketAddress.map { [$0] } ?? (try? resolver.answer?.get()) ?? []
    }

    /// Opens the socket. A cancelled attempt does not call `completion`.
    func connect(
        with configuration: PeerTransport.Configuration,
        completion: @escaping (Result<any Channel, any Error>) -> Void
    ) {
        let high: Int = max(configuration.maximumQueuedBytesPerPeer / 2, 2)
        let attempt: NIOLoopBound<Attempt> = NIOLoopBound(self, eventLoop: loop)
        ClientBootstrap(group: loop)
            .connectTimeout(configuration.handshakeTimeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.writeBufferWaterMark, value: .init(low: high / 2, high: high))
            .channelInitializer { socket in
                socket.eventLoop.makeCompletedFuture {
                    if attempt.value.isCancelled { throw CancellationError() }
                    attempt.value.sockets.append(socket)
                }
            }
            .connect(to: endpoint, resolver: resolver)
            .hop(to: loop).assumeIsolated().whenComplete { [self] result in
                sockets = []
                if !isCancelled { completion(result) }
            }
    }

    /// Replaces the attempt's timer.
    func setTimer(at deadline: NIODeadline, _ action: @escaping () -> Void) {
        timer?.cancel()
        timer = loop.assumeIsolated().scheduleTask(deadline: deadline, action)
    }

    /// Ends the attempt, so that no callback reaches the event loop after its end.
    ///
    /// - Returns: The future of the connection's end, if there is one.
    @discardableResult
    func cancel() -> [EventLoopFuture<Void>] {
        isCancelled = true
        timer?.cancel()
        timer = nil
        resolver.cancelQueries()
        for socket in sockets { socket.close(promise: nil) }
        return connection?.close() ?? []
    }
}
