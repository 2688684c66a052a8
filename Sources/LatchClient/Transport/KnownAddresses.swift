import NIOCore
import NIOPosix
import Sockets
import Synchronization

/// The addresses of one name, and the order in which connections try them.
final class KnownAddresses: Sendable {
    private struct State {
        var working: SocketAddress?
        /// The address of the oldest try is first.
        var tried: [SocketAddress] = []
    }

    fileprivate let last: LastKnown<[SocketAddress]> = LastKnown()
    private let state: Mutex<State> = Mutex(State())

    /// The address of the connection in use. Nil after a failure.
    var working: SocketAddress? {
        get { state.withLock { $0.working } }
        set { state.withLock { $0.working = newValue } }
    }

    /// Orders the addresses for a new connection: the working one, new ones, and then the others in
    /// turn. A spare connection does not prefer the working one.
    func order(_ addresses: [SocketAddress], isSpare: Bool) -> [SocketAddress] {
        state.withLock { state in
            let tried: [SocketAddress] = state.tried.filter(addresses.contains)
            var order: [SocketAddress] = addresses.filter { !tried.contains($0) } + tried
            if !isSpare, let place = state.working.flatMap(order.firstIndex) {
                order.insert(order.remove(at: place), at: 0)
            }
            state.tried = tried.filter { $0 != order.first } + order.prefix(1)
            return order
        }
    }
}

/// Looks up a node for one attempt to connect, and falls back on its last addresses.
struct RememberingResolver: Resolver, Sendable {
    let resolver: NameResolver
    let known: KnownAddresses
    let endpoint: Endpoint
    let loop: any EventLoop
    let isSpare: Bool

    /// Returns both families, because NIO would mix two answers in its own order.
    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        known.last.newest(of: resolver.addresses(of: endpoint))
            .map { known.order($0, isSpare: isSpare) }
    }

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        loop.makeSucceededFuture([])
    }

    func cancelQueries() { resolver.cancelQueries() }

    /// - Returns: The connection. The future fails with a `ConnectFailure`.
    func connect(_ bootstrap: ClientBootstrap) -> EventLoopFuture<any Channel> {
        guard endpoint.socketAddress == nil else {
            return bootstrap.connect(to: endpoint, resolver: resolver)
        }
        return bootstrap.resolver(self).connect(host: endpoint.host, port: endpoint.port)
            .flatMapErrorThrowing { error in
                // If the look-up failed, its error says more than the time-out of the attempt.
                guard case .failure(let failure) = resolver.answer else {
                    throw ConnectFailure(error)
                }
                throw ConnectFailure(failure)
            }
    }
}
