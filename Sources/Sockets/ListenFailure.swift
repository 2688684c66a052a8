package import NIOCore
package import NIOPosix

#if canImport(Darwin)
import Darwin
#elseif canImport(Musl)
import Musl
#else
import Glibc
#endif

/// The reason why a server cannot listen, with advice.
package struct ListenFailure: Error, Equatable, CustomStringConvertible {
    package let endpoint: Endpoint
    package let reason: String
    package let advice: String

    package var description: String { "cannot listen on \(endpoint): \(reason); \(advice)" }

    /// Converts the error of an attempt to listen.
    init(_ endpoint: Endpoint, _ error: any Error) {
        self.endpoint = endpoint
        guard let error = error as? IOError else {
            reason = "\(error)"
            advice = "configure one of this machine's IP addresses, or 0.0.0.0 for all"
            return
        }
        switch error.errnoCode {
        case EADDRINUSE:
            reason = "the address is in use"
            advice = "stop the process that has it, or configure another port"
        case EADDRNOTAVAIL:
            reason = "this machine does not have that address"
            advice = "configure one of its own addresses, or 0.0.0.0 for all"
        case EACCES:
            reason = "permission denied"
            advice = "ports below 1024 need privileges: configure a higher one"
        // default: open set
        default:
            reason = String(cString: strerror(error.errnoCode)).lowercased()
            advice = "check the listen address in this node's configuration"
        }
    }
}

extension ServerBootstrap {
    /// Listens on `endpoint`, on a loop of `group`.
    ///
    /// - Throws: ``ListenFailure``. One reason is a name that is not resolved within `patience`.
    package func listen(
        on endpoint: Endpoint, group: any EventLoopGroup, names: HostNames = .system,
        patience: TimeAmount = .seconds(5),
        onAcceptFailure: @escaping @Sendable (String) -> Void = { _ in }
    ) async throws -> any Channel {
        do {
            let address = try await Self.address(of: endpoint, on: group.next(), names, patience)
            let bootstrap = serverChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(
                        AcceptPause(onFailure: onAcceptFailure))
                }
            }
            // The closed connections of an earlier server would keep its port for a minute.
            return try await bootstrap.serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .bind(to: address).get()
        } catch {
            throw ListenFailure(endpoint, error)
        }
    }

    private static func address(
        of endpoint: Endpoint, on loop: any EventLoop, _ names: HostNames, _ patience: TimeAmount
    ) async throws -> SocketAddress {
        if let address = endpoint.socketAddress { return address }
        let resolver = NameResolver(on: loop, names: names)
        let limit = loop.scheduleTask(in: patience) { resolver.cancelQueries() }
        defer { limit.cancel() }
        guard let address = try await resolver.addresses(of: endpoint).get().first else {
            throw HostNames.Failure(name: endpoint.host, reason: "it has no address")
        }
        return address
    }
}
