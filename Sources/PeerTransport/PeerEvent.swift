package import RaftCore
package import Sockets

/// The events that a ``PeerTransport`` delivers to its node, on their event loop.
package enum PeerEvent: Hashable, Sendable {
    /// A valid frame arrived from the peer that the handshake identified as `from`.
    case received(PeerFrame, from: ServerID)
    /// All frames of one read burst are delivered. The node processes its batch now.
    case batchEnded
    /// A peer has told its disk and its addresses.
    case introduced(Member)
    /// The outbound link has finished its handshake. ``PeerTransport/send(_:to:)`` works now.
    case linkUp(ServerID)
    /// The outbound link has closed, or received nothing for the link timeout.
    case linkDown(ServerID)
    /// After `linkDown`, a new connection was refused (ECONNREFUSED): the peer's process is gone.
    /// Repeats until the link is up. Never for a peer that was not up before.
    case unreachable(ServerID)
    /// A peer says that this server was removed, or that another disk or process has its id.
    case dismissed(reason: String)
    /// One side refused the other in the handshake. Rate-limited.
    case handshakeRefused(ServerID?, reason: String)
    /// A peer says that the cluster was restored and has gone on without this node. Comes with each
    /// attempt to connect.
    case outlived(ServerID, reason: String)
    /// This node closed a connection that did not finish its handshake in time, or that had to make
    /// room for others. Rate-limited. The server is nil if the connection had not named it.
    case handshakeUnfinished(ServerID?, reason: String)
    /// This node closed a connection because of invalid bytes, a wrong checksum or an unexpected
    /// frame. Rate-limited. The server is nil if the connection was not established.
    case protocolViolation(ServerID?, reason: String)
    /// The nodes of other clusters with this cluster's name have changed. These are all of them.
    case rivals([Rival])
    /// A problem has kept this node and a peer apart for some time. Repeats ever more rarely.
    case trouble(PeerTrouble, milliseconds: UInt64)
    /// A problem that ``trouble(_:milliseconds:)`` has reported is over.
    case troubleIsOver(PeerTrouble, milliseconds: UInt64)
}

/// A problem between this node and a peer that the operator must solve. No decision depends on it.
package struct PeerTrouble: Hashable, Sendable {
    package enum Kind: Hashable, Sendable, CaseIterable {
        /// This node cannot connect to the peer.
        case noLink
        /// This node can connect to the peer, but the peer does not connect to this node.
        case notDialled
        /// This node listens where only its own machine can connect, but the peer is elsewhere.
        case listensOnLoopback
        /// The peer's clock differs from this node's.
        case clockDiffers
    }

    package let kind: Kind
    package let peer: ServerID
    /// The peer's address in the configuration.
    package let endpoint: Endpoint
    /// The message for the log.
    package let reason: String
}
