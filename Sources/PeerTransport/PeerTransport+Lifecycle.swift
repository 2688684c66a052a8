import NIOCore
import NIOPosix
import RaftCore
import Sockets

extension PeerTransport {
    /// Listens for peers and starts to connect to them.
    ///
    /// - Throws: `ListenFailure`, with the address, the reason and the remedy.
    package func start() async throws {
        try await loop.submit { self.beginLife() }.get()
        do {
            let channel = try await listen()
            try await loop.submit { self.run(channel) }.get()
        } catch {
            await shutdown()
            throw error
        }
    }

    /// Closes the listener and all connections, and waits until they are closed. No event follows.
    package func shutdown() async {
        // Fails only if the event loop has ended. Its connections are closed then.
        try? await loop.flatSubmit { self.endLife() }.get()
    }

    private func beginLife() {
        switch life {
        case .new: life = .running
        case .running, .ended: preconditionFailure("a peer transport starts once")
        }
        connect(to: configuration.peers, level: rules.clusterLevel)
    }

    /// Makes `peers` the servers to connect to. Links to others end, and so do their connections to
    /// this node: if they were removed, they learn that when they come again. The same happens to
    /// peers that do not know `level`, which is that of the cluster.
    package func connect(to peers: [Peer], level: UInt8) {
        loop.assertInEventLoop()
        guard isRunning else { return }
        self.peers = peers
        rules.clusterLevel = level
        let outdated =
            mainLinks.filter { ($1.level ?? level) < level }.map(\.key)
            + inbound.filter { $1.level < level }.map(\.key.server)
        for server in outdated { disconnect(server) }
        for id in mainLinks.keys where !peers.contains(where: { $0.id == id }) {
            for link in [mainLinks.removeValue(forKey: id), snapshotLinks.removeValue(forKey: id)] {
                _ = link?.stop()
            }
            troubles = troubles.filter { $0.key.peer != id }
            clockLeads[id] = nil
        }
        for (key, connection) in inbound {
            // This node may have learned a member's true disk only after the handshake.
            let isWelcome =
                peers.contains { $0.id == key.server }
                && standing(key.server, connection.disk) == .accepted
            if !isWelcome { connection.close() }
        }
        for peer in peers {
            if let link = mainLinks[peer.id] {
                link.peer = peer
                snapshotLinks[peer.id]?.peer = peer
            } else {
                let link = OutboundLink(to: peer, kind: .main, of: self)
                mainLinks[peer.id] = link
                snapshotLinks[peer.id] = OutboundLink(to: peer, kind: .snapshot, of: self)
                if listener != nil { link.dial() }
            }
        }
    }

    private func listen() async throws -> any Channel {
        try await ServerBootstrap(group: loop)
            .serverChannelOption(.backlog, value: 128)
            // Accept only a few connections per turn, so that a flood of them does not delay the
            // established links (N17).
            .serverChannelOption(.maxMessagesPerRead, value: 4)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    let tls = self.configuration.credentials.map {
                        TLSHandler(listeningWith: $0.current, on: HandshakeThreads.forNodes)
                    }
                    if let tls { try pipeline.addHandler(tls) }
                    try pipeline.addHandler(InboundConnection(of: self, behind: tls))
                }
            }
            .listen(on: configuration.endpoint, group: loop, names: configuration.names)
    }

    private func run(_ channel: any Channel) {
        guard isRunning else {
            channel.close(promise: nil)
            return
        }
        listener = channel
        ticker = loop.scheduleRepeatedTask(
            initialDelay: configuration.tickInterval, delay: configuration.tickInterval
        ) { _ in self.tick() }
        for peer in peers { mainLinks[peer.id]?.dial() }
    }

    func tick() {
        if let epoch = configuration.credentials?.current.epoch, epoch != credentialsEpoch {
            credentialsEpoch = epoch
            renewConnections()
        }
        for peer in peers {
            mainLinks[peer.id]?.tick()
            snapshotLinks[peer.id]?.tick()
        }
        for connection in inbound.values { connection.tick() }
        watchTroubles()
        reportRivals()
    }

    /// Closes the connections that may stand on an authority that is no longer trusted. Each second
    /// has its own pairs of nodes, so a leader always hears a majority.
    private func renewConnections() {
        // These have not said who they are. They would stay, since no pair counts them.
        for connection in unauthenticated { connection.close() }
        for peer in peers {
            let pair = Int(configuration.serverID.number) + Int(peer.id.number)
            let delay = TimeAmount.seconds(Int64(pair % (peers.count + 1)))
            loop.scheduleTask(in: delay) { if self.isRunning { self.disconnect(peer.id) } }
        }
    }

    private func endLife() -> EventLoopFuture<Void> {
        life = .ended
        ticker?.cancel()
        var closing: [EventLoopFuture<Void>] = []
        if let listener {
            closing.append(listener.closeFuture)
            listener.close(promise: nil)
        }
        for link in mainLinks.values { closing += link.stop() }
        for link in snapshotLinks.values { closing += link.stop() }
        for link in visits.values { closing += link.stop() }
        for connection in Array(inbound.values) + unauthenticated { closing += connection.close() }
        return EventLoopFuture.andAllComplete(closing, on: loop)
    }
}
