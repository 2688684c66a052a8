import NIOCore
import RaftCore
import Sockets

/// The outbound link to one peer. It opens one connection after the other, as needed.
///
/// A silent attempt may be lost or only slow. So the next one begins on time, and the overdue one
/// runs on beside it. The first Welcome ends all others, so only one connection carries frames.
final class OutboundLink {
    private enum State {
        /// There is no connection, and none is needed: a snapshot link between snapshots.
        case idle
        case waiting(Scheduled<Void>)
        case connecting(Attempt)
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
    /// The attempts that run on beside the current one, at most one for each address.
    private var overdue: [Attempt] = []
    /// The number of failed attempts in a row.
    private var failures = 0
    /// The number of failed attempts since the start. Each one goes on with the next address.
    private var turns = 0
    /// The number of connections in a row that ended too soon.
    private var shortLives = 0
    /// Whether the link was up and is lost. A refused connection then shows a dead process.
    private var lostLink = false
    private var wasRefused = false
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

    var isConnecting: Bool { !attempts.isEmpty }

    private var attempts: [Attempt] {
        if case .connecting(let current) = state { overdue + [current] } else { overdue }
    }

    /// The newest level that the peer knows. Nil if the link is not up.
    var level: UInt8? { connection?.level }

    /// The address of the current or next attempt.
    var endpoint: Endpoint { peer.endpoints[turns % peer.endpoints.count] }

    var connection: OutboundConnection? {
        switch state {
        case .up(let connection, _): connection
        case .idle, .waiting, .connecting, .stopped: nil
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
        case .connecting:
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
        case .connecting(let attempt):
            // The first packet of such a long attempt is probably lost. The system would repeat it
            // only after a second.
            guard attempt.connection == nil, .now() - attempt.began > .milliseconds(200)
            else { return }
            setAside(attempt)
            dial()
        case .idle, .up, .stopped:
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
        connection?.close()
        for attempt in attempts { attempt.connection?.close() }
    }

    /// Ends the link for good.
    func stop() -> [EventLoopFuture<Void>] {
        let closing: [EventLoopFuture<Void>] = connection?.close() ?? []
        return closing + settle(in: .stopped)
    }

    /// Enters a state that needs no attempts. Ends the pause, and each attempt that has not won.
    private func settle(in next: State) -> [EventLoopFuture<Void>] {
        if case .waiting(let timer) = state { timer.cancel() }
        let ended: [Attempt] = attempts
        (state, overdue) = (next, [])
        for winner in ended where winner.connection === connection { winner.connection = nil }
        return ended.flatMap { $0.cancel() }
    }
}

// MARK: - Attempts

extension OutboundLink {
    func dial() {
        let attempt: Attempt = Attempt(to: endpoint, of: transport)
        state = .connecting(attempt)
        wasRefused = false
        awaitStep(of: attempt, orReport: "no answer")
        attempt.connect(with: transport.configuration) { [self] result in
            noteAddresses(of: attempt)
            dialled(result, by: attempt)
        }
    }

    private func isCurrent(_ attempt: Attempt) -> Bool {
        if case .connecting(let current) = state { current === attempt } else { false }
    }

    /// Goes on with the next attempt unless this one makes its next step in time.
    private func awaitStep(of attempt: Attempt, orReport silence: String) {
        let timeout: TimeAmount = transport.configuration.attemptTimeout
        attempt.setTimer(at: .now() + timeout) { [self] in
            // An unanswered look-up fails the attempt here. A later attempt gets its answer.
            attempt.resolver.cancelQueries()
            guard isCurrent(attempt) else { return }
            obstacle = "\(silence) within \(timeout.nanoseconds / 1_000_000) ms"
            noteAddresses(of: attempt)
            failed(attempt)
            setAside(attempt)
        }
    }

    /// Lets an attempt run on, unless an older one to its address does.
    private func setAside(_ attempt: Attempt) {
        guard !overdue.contains(where: { $0.endpoint == attempt.endpoint }) else {
            attempt.cancel()
            return
        }
        overdue.append(attempt)
        attempt.setTimer(at: attempt.began + transport.configuration.handshakeTimeout) { [self] in
            end(attempt)
        }
    }

    private func end(_ attempt: Attempt) {
        overdue.removeAll { $0 === attempt }
        if isCurrent(attempt) { failed(attempt) }
        if !isConnecting { waitingFrames = [] }
        attempt.cancel()
    }

    private func noteAddresses(of attempt: Attempt) {
        isElsewhere = attempt.addresses.contains { Endpoint($0)?.isLoopback == false }
    }

    private func dialled(_ result: Result<any Channel, any Error>, by attempt: Attempt) {
        switch result {
        case .success(let channel):
            let connection = OutboundConnection(of: self, to: attempt.endpoint)
            attempt.connection = connection
            if isCurrent(attempt) {
                awaitStep(of: attempt, orReport: "it accepts connections, but does not answer")
            }
            do {
                let pipeline = channel.pipeline.syncOperations
                if let credentials = transport.configuration.credentials?.current {
                    try pipeline.addHandler(
                        TLSHandler(
                            diallingWith: credentials, to: peer.id.number, at: attempt.endpoint))
                }
                try pipeline.addHandler(connection)
            } catch {
                // The connection closed before the handler was in place.
                closed(connection)
            }
        case .failure(let error):
            obstacle = "\(error)"
            end(attempt)
            if lostLink, (error as? ConnectFailure)?.isRefused == true {
                transport.emit(.unreachable(peer.id))
            }
        }
    }

    func established(_ connection: OutboundConnection) {
        // The write of the Confirm may have closed the connection.
        guard attempts.contains(where: { $0.connection === connection }) else { return }
        _ = settle(in: .up(connection, since: .now()))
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
        if case .up(let current, let since) = state, current === connection {
            lost(since: since)
        } else if let attempt = attempts.first(where: { $0.connection === connection }) {
            attempt.connection = nil
            end(attempt)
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

    private func failed(_ attempt: Attempt) {
        failures += 1
        turns += 1
        // The time that the attempt took counts as a part of the delay.
        retry(
            afterFailures: wasRefused ? .max : failures,
            waited: NIODeadline.now() - attempt.began)
    }

    private func retry(afterFailures failures: Int, waited: TimeAmount = .zero) {
        let pause = transport.configuration.backOff.delay(
            afterFailures: failures, jitter: .random(in: 0...1))
        let delay = max(pause - waited, .zero)
        let timer = transport.loop.assumeIsolated().scheduleTask(in: delay) { [self] in
            switch (state, kind) {
            case (.waiting, .main): dial()
            case (.waiting, .snapshot): state = .idle
            case (.idle, _), (.connecting, _), (.up, _), (.stopped, _): break
            }
        }
        state = .waiting(timer)
    }
}
