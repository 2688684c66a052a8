import NIOCore
import Synchronization

/// The open connections of the site. It limits their number.
final class Viewers: Sendable {
    private struct State {
        var open: [ObjectIdentifier: any Channel] = [:]
        var isClosed = false
    }

    private let mostConnections: Int
    private let state = Mutex(State())

    init(atMost connections: Int) {
        mostConnections = connections
    }

    /// Whether more connections are open than may use the page. Health checks and metrics still
    /// work then.
    var areTooMany: Bool { state.withLock { $0.open.count } > max(mostConnections / 4, 8) }

    /// Counts a connection until it is closed. Closes it if there is no room for it.
    func enter(_ channel: any Channel) {
        let id = ObjectIdentifier(channel)
        let hasRoom = state.withLock { state in
            state.open[id] = channel
            return !state.isClosed && state.open.count <= mostConnections
        }
        channel.closeFuture.whenComplete { [self] _ in state.withLock { $0.open[id] = nil } }
        if !hasRoom { channel.close(promise: nil) }
    }

    /// Closes all connections, and all that follow.
    func closeAll() async {
        let open = state.withLock { state in
            state.isClosed = true
            return Array(state.open.values)
        }
        for channel in open { try? await channel.close() }
    }
}
