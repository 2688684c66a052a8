import NIOCore
import NIOPosix
import RaftCore
import Sockets

/// The outbound link to one peer. It opens one connection after the other, as needed.
final class OutboundLink {
    private enum State {
        /// There is no connection, and none is needed: a snapshot link between snapshots.
        case idle
        case waiting(Scheduled<Void>)
        case dialling(NameResolver)
        case handshaking(OutboundConnection)
        case up(OutboundConnection, since: NIODeadline)
        case stopped
    }

    /// A connection that ends sooner than this counts as a failed attempt. Otherwise two servers
    /// with the same identity would replace each other's connections without a pause (N18).
    private static let stableAfter = TimeAmount.seconds(1)

    /// The addresses may change.
    var peer: PeerTransport.Peer
    let kind: ConnectionKind
    unowned let transport: PeerTransport
    /// Whether the link only sends its Hello, again and again. It is never up.
    let isVisit: Bool
    /// The processes that have connected to this node as the peer.
    var twins: TwinWatch = TwinWatch()

    private var state = State.idle
    /// The number of failed attempts in a row.
    private var failures = 0
    /// The number of failed attempts since the start. Each one goes on with the next address.
    private var turns = 0
    /// The number of connections in a row that ended too soon.
    private var shortLives = 0
    /// Whether the link was up and is lost. A refused connection then shows a dead process.
    private var lostLink = false
    private var wasRefused = false
    private var attemptBegan = NIODeadline.now()
    /// The reason why there is no link, from the last attempt or the end of the last connection.
    var obstacle = "no attempt to connect has ended yet"
    /// Whether the peer is on another machine. False while its address is unknown.
    private(set) var isElsewhere = false
    private var lastRefusal: (reason: String, at: NIODeadline)?
    /// The chunks that wait until the snapshot connection is open.
    private var waitingFrames: [PeerFrame] = []

    init(
        to peer: PeerTransport.Peer, kind: ConnectionKind, of transport: PeerTransport,
        isVisit: Bool = false
    ) {
        self.isVisit = isVisit
        self.peer = peer
        self.kind = kind
        self.transport = transport
    }

    var isUp: Bool { connection != nil }

    var isConnecting: Bool {
        switch state {
        case .dialling, .handshaking: true
        case .idle, .waiting, .up, .stopped: false
        }
    }

    /// The newest level that the peer knows. Nil if the link is not up.
    var level: UInt8? { connection?.level }

    /// The address of the current or next attempt.
    var endpoint: Endpoint { peer.endpoints[turns % peer.endpoints.count] }

    var connection: OutboundConnection? {
        switch state {
        case .up(let connection, _): connection
        case .idle, .waiting, .dialling, .handshaking, .stopped: nil
        }
    }

    /// Sends a frame, see ``PeerTransport/send(_:to:)``. A snapshot link connects on demand.
    func send(_ frame: PeerFrame) -> Bool {
        switch state {
        case .up(let connection, _):
            return connection.send(frame)
        case .idle:
            guard kind == .snapshot else { return false }
            waitingFrames = [frame]
            dial()
            return true
        case .dialling, .handshaking:
            guard kind == .snapshot, waitingFrames.count < 4 else { return false }
            waitingFrames.append(frame)
            return true
        case .waiting, .stopped:
            return false
        }
    }

    func tick() { connection?.tick() }

    /// Sends a ping at once, to see whether the peer still answers.
    func probe() { connection?.ping() }

    /// Connects without waiting for the back-off, because the peer has just connected to this node.
    func peerIsAlive() {
        switch state {
        case .waiting:
            // A peer that refuses this node is alive all the time, so its connection is no news.
            if !wasRefused { dialNow() }
        case .dialling(let resolver):
            // The first packet of such a long attempt is probably lost. The system would repeat it
            // only after a second.
            guard NIODeadline.now() - attemptBegan > .milliseconds(200) else { return }
            resolver.cancelQueries()
            dial()
        case .idle, .handshaking, .up, .stopped:
            break
        }
    }

    /// Ends the pause before the next attempt, also after a refusal.
    func dialNow() {
        guard case .waiting(let timer) = state else { return }
        timer.cancel()
        dial()
    }

    /// Closes the current connection, if any. The link then reconnects as after any loss.
    func close() {
        switch state {
        case .handshaking(let connection), .up(let connection, _): connection.close()
        case .idle, .waiting, .dialling, .stopped: break
        }
    }

    /// Ends the link for good.
    func stop() -> [EventLoopFuture<Void>] {
        defer { state = .stopped }
        switch state {
        case .waiting(let timer):
            timer.cancel()
            return []
        case .handshaking(let connection), .up(let connection, _):
            return connection.close()
        case .dialling(let resolver):
            // No callback may reach the event loop after its end.
            resolver.cancelQueries()
            return []
        case .idle, .stopped:
            return []
        }
    }
}

// MARK: - Attempts

extension OutboundLink {
    func dial() {
        let resolver = NameResolver(on: transport.loop, names: transport.configuration.names)
        state = .dialling(resolver)
        wasRefused = false
        let configuration = transport.configuration
        let high = max(configuration.maximumQueuedBytesPerPeer / 2, 2)
        let bootstrap = ClientBootstrap(group: transport.loop)
            .connectTimeout(configuration.attemptTimeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(
                .writeBufferWaterMark, value: .init(low: high / 2, high: high))
        attemptBegan = .now()
        let attempt = bootstrap.connect(to: endpoint, resolver: resolver)
        attempt.hop(to: transport.loop).assumeIsolated().whenComplete { [self] result in
            noteAddresses(resolver)
            dialled(result, by: resolver)
        }
    }

    private func noteAddresses(_ resolver: NameResolver) {
        let addresses =
            endpoint.socketAddress.map { [$0] } ?? (try? resolver.answer?.get()) ?? []
        isElsewhere = addresses.contains { Endpoint($0)?.isLoopback == false }
    }

    private func dialled(_ result: Result<any Channel, any Error>, by resolver: NameResolver) {
        switch (state, result) {
        case (.dialling(let current), .success(let channel)) where current === resolver:
            let connection = OutboundConnection(of: self)
            state = .handshaking(connection)
            do {
                let pipeline = channel.pipeline.syncOperations
                if let credentials = transport.configuration.credentials?.current {
                    try pipeline.addHandler(
                        TLSHandler(diallingWith: credentials, to: peer.id.number, at: endpoint))
                }
                try pipeline.addHandler(connection)
            } catch {
                // The connection closed before the handler was in place.
                closed(connection)
            }
        case (.dialling(let current), .failure(let error)) where current === resolver:
            obstacle = "\(error)"
            if lostLink, (error as? ConnectFailure)?.isRefused == true {
                transport.emit(.unreachable(peer.id))
            }
            failed()
        case (_, .success(let channel)):
            channel.close(promise: nil)
        case (_, .failure):
            break
        }
    }

    func established(_ connection: OutboundConnection) {
        state = .up(connection, since: .now())
        failures = 0
        lostLink = false
        lastRefusal = nil
        switch kind {
        case .main: transport.emit(.linkUp(peer.id))
        case .snapshot:
            for frame in waitingFrames { _ = connection.send(frame) }
            waitingFrames = []
            connection.flush()
        }
    }

    /// Reports a refusal by either side, once a minute for the same reason. The next attempt waits
    /// for the longest back-off.
    func refused(_ reason: String, at endpoint: Endpoint) {
        wasRefused = true
        obstacle = reason
        guard !isVisit else { return }
        let now = NIODeadline.now()
        if let last = lastRefusal, last.reason == reason, now - last.at < .seconds(60) { return }
        if transport.reportRefusal("\(endpoint): \(reason)", about: peer.id) {
            lastRefusal = (reason, now)
        }
    }

    func closed(_ connection: OutboundConnection) {
        switch state {
        case .handshaking(let current) where current === connection:
            failed()
        case .up(let current, let since) where current === connection:
            lost(since: since)
        case .idle, .waiting, .dialling, .handshaking, .up, .stopped:
            break
        }
    }

    private func lost(since: NIODeadline) {
        let isStable = NIODeadline.now() - since >= OutboundLink.stableAfter
        shortLives = isStable ? 0 : shortLives + 1
        switch kind {
        case .snapshot:
            state = .idle
        case .main:
            lostLink = true
            // Reconnect at once the first time: the result shows whether the process or only the
            // connection is gone.
            retry(afterFailures: max(0, shortLives - 1))
            transport.snapshotLinks[peer.id]?.close()
            transport.emit(.linkDown(peer.id))
        }
    }

    private func failed() {
        failures += 1
        turns += 1
        waitingFrames = []
        // The time that the attempt took counts as a part of the delay.
        retry(
            afterFailures: wasRefused ? .max : failures,
            waited: NIODeadline.now() - attemptBegan)
    }

    private func retry(afterFailures failures: Int, waited: TimeAmount = .zero) {
        let pause = transport.configuration.backOff.delay(
            afterFailures: failures, jitter: .random(in: 0...1))
        let delay = max(pause - waited, .zero)
        let timer = transport.loop.assumeIsolated().scheduleTask(in: delay) { [self] in
            switch (state, kind) {
            case (.waiting, .main): dial()
            case (.waiting, .snapshot): state = .idle
            case (.idle, _), (.dialling, _), (.handshaking, _), (.up, _), (.stopped, _): break
            }
        }
        state = .waiting(timer)
    }
}
