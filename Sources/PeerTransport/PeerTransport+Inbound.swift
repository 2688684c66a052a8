import NIOCore
import RaftCore

/// The events of accepted connections.
extension PeerTransport {
    /// Adds a connection that has not finished its handshake. At the limit, the oldest one closes,
    /// first from the same address, so that a flood cannot keep peers out.
    func admit(_ connection: InboundConnection) {
        guard isRunning else {
            connection.close()
            return
        }
        let siblings = unauthenticated.filter { $0.address == connection.address }
        if siblings.count >= configuration.maximumUnauthenticatedConnectionsPerAddress {
            evict(siblings.first, "too many connections from \(connection.address)")
        } else if unauthenticated.count >= configuration.maximumUnauthenticatedConnections {
            evict(unauthenticated.first, "too many connections that have not said who they are")
        }
        unauthenticated.append(connection)
    }

    private func evict(_ connection: InboundConnection?, _ reason: String) {
        guard let connection else { return }
        unauthenticated.removeAll { $0 === connection }
        reportUnfinished(reason, about: nil)
        connection.close()
    }

    /// A connection has finished its handshake. It replaces the peer's older connection of the same
    /// kind (N18), whose end this node has not noticed yet.
    func established(_ connection: InboundConnection, server: ServerID, kind: ConnectionKind) {
        let key = InboundKey(server: server, kind: kind)
        // The peer has given these up. A late Confirm must not bring their frames after newer ones.
        let overtaken: [InboundConnection] = unauthenticated.prefix { $0 !== connection }
            .filter { $0.awaitsConfirm(of: key) }
        for earlier in overtaken { earlier.close() }
        unauthenticated.removeAll { $0 === connection }
        let older = inbound.updateValue(connection, forKey: key)
        older?.close()
        switch kind {
        case .main: mainLinks[server]?.peerIsAlive()
        case .snapshot: break
        }
    }

    /// A connection has closed. `peer` is nil if the handshake was not finished.
    func closed(_ connection: InboundConnection, peer: InboundKey?) {
        guard let peer else {
            unauthenticated.removeAll { $0 === connection }
            return
        }
        guard inbound[peer] === connection else { return }
        inbound[peer] = nil
        // A process that ends closes both directions. So check the outbound link at once.
        mainLinks[peer.server]?.probe()
    }
}
