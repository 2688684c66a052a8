import NIOCore
import NIOPosix
import SeededRandom
import Synchronization

/// All links of a cluster, with a policy for each direction and the connections on them.
///
/// A node's advertised address is a listener of this net. The relay reads the sender's id from the
/// first frame of the peer protocol. So one listener can have a separate link for each sender.
package final class FaultNet: Sendable {
    private struct State {
        var policies: [Direction: LinkPolicy] = [:]
        var connections: [ObjectIdentifier: Relay] = [:]
        var listeners: [any Channel] = []
        var jitter = SplitMix(seed: 1)
        /// The number of bytes that have passed, by direction.
        var carried: [Direction: Int] = [:]
    }

    private let state = Mutex(State())
    /// One event loop, so that the two halves of a relay need no locks.
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)

    package init() {}

    /// The party that connects to a listener.
    package enum Dialler: Sendable {
        case clients
        /// A node. Its number is in its first frame.
        case peer
    }

    /// Listens on `port` of 127.0.0.1 for the party `receiver`, whose own port is `target`. Returns
    /// the port.
    @discardableResult
    package func listen(
        on port: Int = 0, for receiver: Int, target: Int, dialler: Dialler
    ) async throws -> Int {
        let channel = try await ServerBootstrap(group: group)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelOption(.backlog, value: 256)
            .childChannelInitializer { [self] channel in
                channel.eventLoop.makeCompletedFuture {
                    let relay = Relay(
                        net: self, receiver: receiver, target: target, dialler: dialler)
                    try channel.pipeline.syncOperations.addHandler(RelayHandler(relay, .near))
                }
            }
            .childChannelOption(.autoRead, value: false)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .bind(host: "127.0.0.1", port: port).get()
        state.withLock { $0.listeners.append(channel) }
        guard let bound = channel.localAddress?.port else { throw ChannelError.unknownLocalAddress }
        return bound
    }

    /// Closes the listener on `port`. Its connections go on.
    package func close(port: Int) async {
        let listener = state.withLock { state in
            state.listeners.firstIndex { $0.localAddress?.port == port }
                .map { state.listeners.remove(at: $0) }
        }
        try? await listener?.close()
    }

    /// Closes all listeners and connections.
    package func stop() async {
        let listeners = state.withLock { $0.listeners }
        for listener in listeners { try? await listener.close() }
        resetAll()
        try? await group.shutdownGracefully()
    }

    // MARK: Faults

    package func policy(of direction: Direction) -> LinkPolicy {
        state.withLock { $0.policies[direction] ?? .clear }
    }

    package func set(_ policy: LinkPolicy, on directions: some Sequence<Direction>) {
        let changed = Array(directions)
        state.withLock { state in
            for direction in changed { state.policies[direction] = policy }
        }
    }

    /// Makes all directions clear again. Connections continue, with the bytes that waited in them.
    package func heal() {
        state.withLock { $0.policies = [:] }
    }

    /// Closes the connections that the sender of `direction` has opened.
    package func reset(_ direction: Direction) {
        let relays = state.withLock { $0.connections.values.filter { $0.direction == direction } }
        for relay in relays { relay.closeSoon() }
    }

    package func resetAll() {
        let relays = state.withLock { Array($0.connections.values) }
        for relay in relays { relay.closeSoon() }
    }

    /// The number of current connections.
    package var connectionCount: Int { state.withLock { $0.connections.count } }
    /// Returns the number of bytes that have passed in one direction.
    package func carried(_ direction: Direction) -> Int {
        state.withLock { $0.carried[direction] ?? 0 }
    }

    // MARK: For relays

    func add(_ relay: Relay) {
        state.withLock { $0.connections[ObjectIdentifier(relay)] = relay }
    }

    func remove(_ relay: Relay) {
        state.withLock { _ = $0.connections.removeValue(forKey: ObjectIdentifier(relay)) }
    }

    func count(_ bytes: Int, _ direction: Direction) {
        state.withLock { $0.carried[direction, default: 0] += bytes }
    }

    /// Returns true once for each time that the policy was set, so that only one connection is cut.
    func takeCut(_ direction: Direction) -> Bool {
        state.withLock { state in
            guard state.policies[direction]?.cutsInMidFrame == true else { return false }
            state.policies[direction]?.cutsInMidFrame = false
            return true
        }
    }

    func jitter(upTo bound: Int) -> Int {
        bound <= 0 ? 0 : state.withLock { Int($0.jitter.next() % UInt64(bound)) }
    }
}
