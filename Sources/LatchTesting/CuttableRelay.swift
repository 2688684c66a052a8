import NIOCore
import NIOPosix
import Synchronization

/// The network between a program and its test node.
final class CuttableRelay: Sendable {
    private struct State {
        var port: Int?
        /// The number of cuts that are not mended. Several faults may overlap.
        var cuts: Int = 0
        var open: [ObjectIdentifier: any Channel] = [:]
    }

    /// The listener keeps this part alive, but not the relay.
    private final class Connections: Sendable {
        let state: Mutex<State> = Mutex(State())

        func accept(_ near: any Channel) -> EventLoopFuture<Void> {
            let key: ObjectIdentifier = ObjectIdentifier(near)
            let port: Int? = state.withLock { state in
                state.open[key] = near
                return state.cuts == 0 ? state.port : nil
            }
            near.closeFuture.whenComplete { _ in self.state.withLock { $0.open[key] = nil } }
            return port.map { CuttableRelay.join(near, toPort: $0) } ?? near.close()
        }
    }

    /// It needs no back pressure, because the flow control of HTTP/2 bounds the bytes on the way.
    private final class Forwarder: ChannelInboundHandler, Sendable {
        typealias InboundIn = ByteBuffer

        private let other: any Channel

        init(to other: any Channel) { self.other = other }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            other.writeAndFlush(Self.unwrapInboundIn(data), promise: nil)
        }
    }

    /// The program under test may block NIO's shared threads.
    static let thread: MultiThreadedEventLoopGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)

    let endpoint: String
    private let listener: any Channel
    private let connections: Connections

    init() async throws {
        let connections: Connections = Connections()
        self.connections = connections
        let listener: any Channel = try await ServerBootstrap(group: Self.thread)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelInitializer { connections.accept($0) }
            .bind(to: SocketAddress(ipAddress: "127.0.0.1", port: 0)).get()
        self.listener = listener
        endpoint = "127.0.0.1:\(listener.localAddress?.port ?? 0)"
    }

    deinit { close() }

    func lead(toPort port: Int) { connections.state.withLock { $0.port = port } }

    /// Breaks all connections, and each new one until ``mend()``.
    func cut() {
        let open: [any Channel] = connections.state.withLock { state in
            state.cuts += 1
            return Array(state.open.values)
        }
        for channel in open { channel.close(promise: nil) }
    }

    func mend() { connections.state.withLock { $0.cuts -= 1 } }

    func close() {
        listener.close(promise: nil)
        cut()
    }

    /// Passes the bytes between a new connection and a port of this machine.
    static func join(_ near: any Channel, toPort port: Int) -> EventLoopFuture<Void> {
        ClientBootstrap(group: near.eventLoop)
            .channelInitializer { $0.pipeline.addHandler(Forwarder(to: near)) }
            .connect(host: "127.0.0.1", port: port)
            .flatMap { far in
                near.closeFuture.whenComplete { _ in far.close(promise: nil) }
                far.closeFuture.whenComplete { _ in near.close(promise: nil) }
                return near.pipeline.addHandler(Forwarder(to: far))
            }
    }
}
