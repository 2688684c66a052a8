package import NIOCore
import NIOPosix
import Synchronization

/// Looks up the host for one attempt to connect. It is an argument of
/// `ClientBootstrap.resolver(_:)`.
///
/// NIO's own resolver looks up one name after the other, so a silent name server stops all
/// connections of an event loop. Call ``cancelQueries()`` before `loop` ends.
package final class NameResolver: Resolver, Sendable {
    private struct Query {
        let host: String
        let ticket: UInt64
        let promise: EventLoopPromise<[SocketAddress]>
    }

    private struct State {
        var query: Query?
        var answer: HostNames.Answer?
    }

    private let loop: any EventLoop
    private let names: HostNames
    private let state = Mutex(State())

    /// Creates a resolver. Its futures belong to `loop`.
    package init(on loop: any EventLoop, names: HostNames = .system) {
        self.loop = loop
        self.names = names
    }

    /// The answer of the look-up. Nil while there is none.
    package var answer: HostNames.Answer? { state.withLock { $0.answer } }

    /// Looks up the IPv4 addresses of the host.
    package func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        query(host, port, [.inet])
    }

    /// Looks up the IPv6 addresses of the host.
    package func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        query(host, port, [.inet6])
    }

    /// Looks up all addresses of the host, in the system's order.
    package func addresses(of endpoint: Endpoint) -> EventLoopFuture<[SocketAddress]> {
        query(endpoint.host, endpoint.port, [.inet, .inet6])
    }

    private func query(
        _ host: String, _ port: Int, _ families: [NIOBSDSocket.ProtocolFamily]
    ) -> EventLoopFuture<[SocketAddress]> {
        lookUp(host).map { addresses in
            addresses.filter { families.contains($0.protocol) }.map { address in
                var address = address
                address.port = port
                return address
            }
        }
    }

    /// Asks once for both families. Otherwise the first family would use up a late answer.
    private func lookUp(_ host: String) -> EventLoopFuture<[SocketAddress]> {
        if let query = state.withLock({ $0.query }) { return query.promise.futureResult }
        let promise = loop.makePromise(of: [SocketAddress].self)
        let ticket = names.find(host) { [self] answer in
            state.withLock { $0.answer = answer }
            promise.completeWith(answer.mapError { $0 })
        }
        state.withLock { $0.query = Query(host: host, ticket: ticket, promise: promise) }
        return promise.futureResult
    }

    /// Fails all queries without an answer. The look-up itself continues, and the next caller may
    /// use its answer.
    package func cancelQueries() {
        guard let query = state.withLock({ $0.query }),
            names.stopWaiting(for: query.host, query.ticket)
        else { return }
        let failure = HostNames.Failure(name: query.host, reason: "no name server answers")
        state.withLock { $0.answer = .failure(failure) }
        query.promise.fail(failure)
    }
}
