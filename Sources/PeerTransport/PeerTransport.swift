import LatchMeters
package import NIOCore
package import RaftCore
import Sockets

/// Carries frames between this node and its peers over TCP, and reconnects after a loss.
///
/// Each peer gets one outbound connection for all frames, and a second one for snapshot chunks,
/// opened on demand. Frames from a peer arrive over the connections that the peer opened. A frame
/// arrives at most once. It is lost if the link breaks or its queue is full; Raft tolerates this.
///
/// Call everything except ``init(configuration:loop:onEvent:)``, ``start()`` and ``shutdown()`` on
/// `loop`. All events are delivered there too, but never during a call by the node.
// Sharing the reference is safe because only `loop` touches the mutable state.
package final class PeerTransport: @unchecked Sendable {
    enum Life {
        case new
        case running
        case ended
    }

    struct InboundKey: Hashable {
        let server: ServerID
        let kind: ConnectionKind
    }

    let configuration: Configuration
    var rules: HandshakeRules
    let loop: any EventLoop
    private let onEvent: (PeerEvent) -> Void

    var life = Life.new
    var listener: (any Channel)?
    var ticker: RepeatedTask?
    /// The established connections that peers opened.
    var inbound: [InboundKey: InboundConnection] = [:]
    /// The accepted connections that have not finished their handshake, oldest first.
    var unauthenticated: [InboundConnection] = []
    /// The servers to connect to.
    var peers: [Peer] = []
    /// Whether a server belongs to the cluster. Set it before the start.
    package var standing: (ServerID, _ disk: UInt64) -> Standing = { _, _ in .accepted }
    /// Decides about a node that wants to join. Set it before the start.
    package var onJoin: ((JoinRequest, @escaping @Sendable (JoinAnswer) -> Void) -> Void)?
    var mainLinks: [ServerID: OutboundLink] = [:]
    var snapshotLinks: [ServerID: OutboundLink] = [:]
    /// The links that only visit, by the number of their node.
    var visits: [UInt16: OutboundLink] = [:]
    var rivalTable: RivalTable = RivalTable()
    var reportedRivals: [Rival] = []
    /// The random number that tells this process from a twin.
    let processNumber: UInt32 = .random(in: 1 ... .max)
    let began: NIODeadline = .now()
    private var unflushed: [OutboundConnection] = []
    private var refusals: [ServerID?: EventLimiter] = [:]
    private var unfinished: [ServerID?: EventLimiter] = [:]
    private var violations: [ServerID?: EventLimiter] = [:]
    /// The current problem of each kind with each peer.
    var troubles: [TroubleKey: Reminder] = [:]
    /// The epoch of the certificates that the connections stand on.
    var credentialsEpoch = 0
    /// How far each peer's clock is ahead of this node's, in milliseconds, by its last ping.
    var clockLeads: [ServerID: Int64] = [:]

    /// - Parameters:
    ///   - loop: The event loop that the node shares with this transport.
    ///   - onEvent: Called on `loop`, never before ``start()`` or after ``shutdown()``.
    package init(
        configuration: Configuration, loop: any EventLoop,
        onEvent: @escaping (PeerEvent) -> Void
    ) {
        self.configuration = configuration
        self.rules = configuration.handshakeRules
        self.loop = loop
        self.onEvent = onEvent
    }

    /// The port that this transport listens on. Nil before ``start()``.
    package var boundPort: Int? {
        loop.assertInEventLoop()
        return listener?.localAddress?.port
    }

    /// Queues a frame until ``flush()``.
    ///
    /// - Returns: Whether the frame is queued. It is dropped if there is no link, if it exceeds the
    ///   size limit, or if the peer does not read. In the last case the newest heartbeat is kept.
    @discardableResult
    package func send(_ frame: PeerFrame, to server: ServerID) -> Bool {
        loop.assertInEventLoop()
        guard let main = mainLinks[server] else { return false }
        switch frame.type.connectionKind {
        case .main:
            return main.send(frame)
        case .snapshot:
            // Without a main link the answers could not be awaited anyway.
            guard main.isUp, let link = snapshotLinks[server] else { return false }
            return link.send(frame)
        }
    }

    /// Writes the queued frames, in one write for each connection.
    package func flush() {
        loop.assertInEventLoop()
        guard !unflushed.isEmpty else { return }
        for connection in unflushed { connection.flush() }
        unflushed.removeAll(keepingCapacity: true)
    }

    /// Whether the outbound connection of this kind to `server` is established.
    package func isConnected(_ server: ServerID, by kind: ConnectionKind = .main) -> Bool {
        loop.assertInEventLoop()
        switch kind {
        case .main: return mainLinks[server]?.isUp ?? false
        case .snapshot: return snapshotLinks[server]?.isUp ?? false
        }
    }

    /// The newest level that `server` knows. Nil without a link to it.
    package func level(of server: ServerID) -> UInt8? {
        loop.assertInEventLoop()
        return mainLinks[server]?.level
    }

    /// Whether an attempt to connect to some peer has not ended yet.
    package var isConnecting: Bool {
        loop.assertInEventLoop()
        return mainLinks.values.contains { $0.isConnecting }
    }

    /// Closes all connections with `server`. Both sides then reconnect.
    package func disconnect(_ server: ServerID) {
        loop.assertInEventLoop()
        mainLinks[server]?.close()
        snapshotLinks[server]?.close()
        for kind in [ConnectionKind.main, .snapshot] {
            inbound[InboundKey(server: server, kind: kind)]?.close()
        }
    }
}

// MARK: - What links and connections tell the transport

extension PeerTransport {
    var isRunning: Bool { life == .running }

    func emit(_ event: PeerEvent) {
        if isRunning { onEvent(event) }
    }

    /// Remembers a connection whose batch is no longer empty.
    func hasUnflushed(_ connection: OutboundConnection) {
        unflushed.append(connection)
    }

    /// Returns false if there were too many reports about this server.
    @discardableResult
    func reportRefusal(_ reason: String, about server: ServerID?) -> Bool {
        guard let text = refusals.admit(reason, about: member(server), at: .now()) else {
            return false
        }
        emit(.handshakeRefused(member(server), reason: text))
        return true
    }

    func reportUnfinished(_ reason: String, about server: ServerID?) {
        if let text = unfinished.admit(reason, about: member(server), at: .now()) {
            emit(.handshakeUnfinished(member(server), reason: text))
        }
    }

    func reportViolation(_ reason: String, about server: ServerID?) {
        if let text = violations.admit(reason, about: member(server), at: .now()) {
            emit(.protocolViolation(member(server), reason: text))
        }
    }

    /// Returns nil for a server that is no member. So false claims cannot grow the tables.
    private func member(_ server: ServerID?) -> ServerID? {
        server.flatMap { mainLinks[$0] == nil ? nil : $0 }
    }
}

extension [ServerID?: EventLimiter] {
    /// Returns the text to report, or nil at the limit of this server. Nil stands for all strangers
    /// together.
    mutating func admit(_ reason: String, about server: ServerID?, at now: NIODeadline) -> String? {
        self[server, default: EventLimiter(burst: 5, interval: .seconds(1))].admit(at: now).map {
            $0 == 0 ? reason : "\(reason) (and \($0) more before it)"
        }
    }
}
