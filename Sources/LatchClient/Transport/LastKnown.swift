import NIOCore
import NIOPosix
import Sockets
import Synchronization

/// The last answer of a source that may hang, such as a file or a name server. A new connection
/// uses it if the source is slow or fails, because renewals may wait for that connection.
final class LastKnown<Value: Sendable>: Sendable {
    private let value: Mutex<Value?> = Mutex(nil)

    /// Returns the result of `fresh`, or the last value if that fails or takes more than 50 ms.
    func newest(of fresh: EventLoopFuture<Value>) -> EventLoopFuture<Value> {
        let known: Value? = value.withLock { $0 }
        fresh.whenSuccess { new in self.value.withLock { $0 = new } }
        guard let known else { return fresh }
        let first: EventLoopPromise<Value> = fresh.eventLoop.makePromise()
        fresh.recover { _ in known }.cascade(to: first)
        fresh.eventLoop.scheduleTask(in: .milliseconds(50)) { first.succeed(known) }
        return first.futureResult
    }
}

/// The addresses that the name of one node had last.
struct KnownAddresses: Sendable {
    fileprivate let version4: LastKnown<[SocketAddress]> = LastKnown()
    fileprivate let version6: LastKnown<[SocketAddress]> = LastKnown()
}

/// Looks up a node for one attempt to connect, and falls back on its last addresses.
struct RememberingResolver: Resolver, Sendable {
    let resolver: NameResolver
    let known: KnownAddresses

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        known.version4.newest(of: resolver.initiateAQuery(host: host, port: port))
    }

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        known.version6.newest(of: resolver.initiateAAAAQuery(host: host, port: port))
    }

    func cancelQueries() { resolver.cancelQueries() }

    /// - Returns: The connection. The future fails with a `ConnectFailure`.
    func connect(_ bootstrap: ClientBootstrap, to endpoint: Endpoint) -> EventLoopFuture<
        any Channel
    > {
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
