import LatchMeters
import NIOCore
import Sockets
import Synchronization

/// An event on the client port for the operator's log. ``EventGate`` limits the rate.
package enum EdgeEvent: Sendable, Equatable {
    /// The server closed a new connection because `limit` connections were already open, from the
    /// same address or in total.
    case connectionRefused(limit: Int)
    /// The system gave the server no new connection, mostly because no descriptor is free.
    case acceptFailed(reason: String)
    /// The server closed a connection because the client broke the protocol or a limit.
    case hostilePeer(reason: String, address: String)
    /// The server closed a connection because the client did not answer a PING.
    case silentPeer(address: String)
    /// A connection failed below the HTTP/2 layer.
    case connectionFailed(reason: String, address: String)
    /// A stranger was served only because ``EdgeSettings/servesStrangers`` is set. Its connection
    /// reports the first such call, and repeats that daily.
    case strangerServed(method: String, reason: String, address: String)
    /// The drain timeout passed while calls were open. The server answered them with UNAVAILABLE.
    case drainCut(openCalls: Int)
    /// `count` events were dropped before this one because too many came at once.
    case suppressed(count: Int)
}

/// Passes on ten events at once, then five a second, and counts the others.
final class EventGate: Sendable {
    private let limiter = Mutex(EventLimiter(burst: 10, interval: .milliseconds(200)))
    private let sink: @Sendable (EdgeEvent) -> Void

    init(_ sink: @escaping @Sendable (EdgeEvent) -> Void) {
        self.sink = sink
    }

    func report(_ event: EdgeEvent) {
        guard let suppressed = limiter.withLock({ $0.admit(at: .now()) }) else { return }
        if suppressed > 0 { sink(.suppressed(count: suppressed)) }
        sink(event)
    }
}
