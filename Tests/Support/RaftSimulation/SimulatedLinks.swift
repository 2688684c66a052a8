import LatchNode
import PeerTransport
import RaftCore

/// A node's links to its peers in virtual time.
///
/// A stream link keeps the order of its frames. It stalls while the network is cut. After a while
/// it breaks, loses everything on it, and is dialled again. Without streams, each Raft message
/// travels on its own.
final class SimulatedLinks: PeerLinks {
    struct Link {
        var isUp = false
        /// Grows when the link breaks, to recognize frames of an older connection.
        var epoch = 0
        /// The `life` of the peer's process at the other end.
        var peerLife = 0
        /// The newest level that this process knows.
        var level: UInt8 = 0
        /// Whether the link was lost. A refused connection is then evidence of a dead process.
        var wasLost = false
        var brokenSince: UInt64?
        var lastArrival: UInt64 = 0
        var lastSnapshotArrival: UInt64 = 0
        /// The frames that wait until the network is passable again.
        var stalled: [PeerFrame] = []
        var onTheirWay = 0
        var retryAt: UInt64 = 0
        /// The next time to ask whether the members allow the link.
        var judgedAgainAt: UInt64 = 0
    }

    private let simulation: Simulation
    let process: SimulatedProcess
    let onEvent: (PeerEvent) -> Void
    private(set) var links: [Link]

    init(
        _ simulation: Simulation, _ process: SimulatedProcess,
        _ onEvent: @escaping (PeerEvent) -> Void
    ) {
        self.simulation = simulation
        self.process = process
        self.onEvent = onEvent
        links = Array(repeating: Link(), count: simulation.options.capacity)
    }

    func start() async throws {}
    func shutdown() async {}
    func flush() {}

    func isConnected(_ server: ServerID) -> Bool {
        simulation.positions[server].map { links[$0].isUp } ?? false
    }

    func level(of server: ServerID) -> UInt8? {
        simulation.positions[server].flatMap { links[$0].isUp ? links[$0].level : nil }
    }

    func connect(to peers: [PeerTransport.Peer], level: UInt8) {
        for target in links.indices where links[target].level < level { takeDown(target) }
    }

    func visit(_ nodes: [PeerTransport.Peer]) {}

    func send(_ frame: PeerFrame, to server: ServerID) -> Bool {
        simulation.noteSend(frame, to: server, by: process)
        guard let target = simulation.positions[server], target != process.position,
            links[target].isUp
        else { return false }
        let isTaken =
            simulation.options.network.isStream
            ? sendOnStream(frame, to: target) : sendAlone(frame, to: target)
        guard isTaken else {
            process.record.causes.leaderless = process.clock
            return false
        }
        simulation.check { () throws(Violation) in
            try process.handedCalls.noteSent(frame, by: process.id)
        }
        return true
    }

    // MARK: Each frame alone

    private func sendAlone(_ frame: PeerFrame, to target: Int) -> Bool {
        if simulation.keepsBack(frame, from: process, to: target) { return true }
        var arrivals = simulation.network.arrivals(
            from: process.position, to: target, at: simulation.now, &simulation.generator)
        if frame.isAnswerToNode, !simulation.areFaultsOver {
            let late = simulation.options.network.answerDelayMilliseconds
            let delay = simulation.generator.draw(from: late)
            arrivals = arrivals.map { $0 + delay }
        }
        simulation.noteArrivals(arrivals)
        // Only Raft's own messages tolerate duplicates.
        let copies = if case .raft = frame { arrivals } else { Array(arrivals.prefix(1)) }
        let (epoch, life) = (links[target].epoch, simulation.processes[target].life)
        for time in copies {
            simulation.time.at(time) { [self] in
                guard !isLost(frame, to: target, sentIn: epoch) else { return }
                simulation.deliver(
                    frame, from: process.id, to: simulation.processes[target], life: life)
            }
        }
        return true
    }

    /// Returns whether a forwarded call is lost. It arrives over the connection on which it was
    /// sent, or never, because a peer reads nothing from a replaced connection.
    func isLost(_ frame: PeerFrame, to target: Int, sentIn epoch: Int) -> Bool {
        guard case .proposals = frame, links[target].epoch != epoch else { return false }
        simulation.mark(.staleFrameAfterReconnect)
        return true
    }

    // MARK: Streams

    private func sendOnStream(_ frame: PeerFrame, to target: Int) -> Bool {
        let network = simulation.options.network
        if links[target].stalled.count + links[target].onTheirWay >= network.bufferedFrames {
            simulation.mark(.bufferFull)
            return false
        }
        if !simulation.areFaultsOver,
            simulation.generator.happens(permille: network.lossPermille / 10)
        {
            simulation.mark(.lostFrame)
            simulation.time.after(0) { [self] in takeDown(target) }
            return true
        }
        if simulation.network.isCut(from: process.position, to: target)
            || !links[target].stalled.isEmpty
        {
            simulation.mark(.stalledFrames)
            links[target].stalled.append(frame)
        } else {
            put(frame, to: target)
        }
        return true
    }

    private func put(_ frame: PeerFrame, to target: Int) {
        let delay = simulation.networkDelay() + process.lag.link
        var time = simulation.now + delay
        if frame.isSnapshotChunk {
            time = max(time + delay, links[target].lastSnapshotArrival)
            links[target].lastSnapshotArrival = time
        } else {
            time = max(time, links[target].lastArrival)
            links[target].lastArrival = time
        }
        if process.lag.link > 0 {
            simulation.judgement.lagEnd = max(simulation.judgement.lagEnd, time)
        }
        let epoch = links[target].epoch
        links[target].onTheirWay += 1
        simulation.time.at(time) { [self] in arrive(frame, at: target, epoch) }
    }

    private func arrive(_ frame: PeerFrame, at target: Int, _ epoch: Int) {
        guard links[target].epoch == epoch else {
            return simulation.mark(.staleFrameAfterReconnect)
        }
        links[target].onTheirWay -= 1
        guard links[target].peerLife == simulation.processes[target].life else { return }
        if simulation.network.isCut(from: process.position, to: target) {
            links[target].stalled.append(frame)
        } else {
            simulation.deliver(
                frame, from: process.id, to: simulation.processes[target],
                life: links[target].peerLife)
        }
    }

    // MARK: The life of a link

    /// Maintains the link to a peer: dials, detects a dead link, and sends stalled frames.
    func tick(_ target: Int) {
        let now = simulation.now
        guard links[target].isUp || links[target].retryAt <= now else { return }
        let peer = simulation.processes[target]
        if simulation.options.members.isOn, links[target].judgedAgainAt <= now {
            guard simulation.mayLink(process, peer) else { return takeDown(target) }
            // Members seldom change, and a link notices it soon enough.
            links[target].judgedAgainAt = now + (links[target].isUp ? 50 : 0)
        }
        let isPassable = simulation.network.isPassable(process.position, target)
        guard links[target].isUp else { return dial(target, peer, isPassable) }
        if links[target].peerLife != peer.life || peer.node == nil {
            if isPassable { return takeDown(target) }
        } else if (isPassable || !simulation.options.network.isStream) && !peer.isStopped {
            links[target].brokenSince = nil
            if links[target].stalled.isEmpty { return }
            let waiting = links[target].stalled
            links[target].stalled = []
            for frame in waiting { put(frame, to: target) }
            return
        }
        let since = links[target].brokenSince ?? simulation.now
        links[target].brokenSince = since
        if simulation.now - since > simulation.linkTimeout {
            simulation.mark(.linkTimedOut)
            takeDown(target)
        }
    }

    private func dial(_ target: Int, _ peer: SimulatedProcess, _ isPassable: Bool) {
        links[target].retryAt = simulation.now + simulation.generator.draw(from: 10...60)
        guard isPassable else { return }
        if peer.isRunning {
            links[target].isUp = true
            links[target].epoch += 1
            links[target].peerLife = peer.life
            links[target].level = peer.level
            links[target].wasLost = false
            links[target].brokenSince = nil
            links[target].onTheirWay = 0
            simulation.mark(.linkUp)
            process.handedCalls.noteLinkUp()
            if simulation.options.hasIntroductions { emit(.introduced(peer.introduction)) }
            simulation.check { () throws(Violation) in
                try require(
                    !peer.isImpostor && !process.isImpostor, "I31 one disk for an id",
                    "\(process.id) and \(peer.id) talk, and one of them has another's id")
            }
            emit(.linkUp(peer.id))
        } else if peer.node == nil, links[target].wasLost,
            simulation.generator.happens(permille: simulation.options.trueEvidencePermille)
        {
            simulation.mark(.unreachablePeer)
            emit(.unreachable(peer.id))
        }
    }

    /// Ends the connection and loses all frames on it.
    func takeDown(_ target: Int) {
        guard links[target].isUp else { return }
        links[target].isUp = false
        links[target].wasLost = true
        links[target].epoch += 1
        links[target].onTheirWay = 0
        links[target].stalled = []
        // The next connection has a handshake of its own.
        links[target].judgedAgainAt = 0
        links[target].retryAt = simulation.now + simulation.generator.draw(from: 0...20)
        simulation.mark(.linkDown)
        emit(.linkDown(simulation.processes[target].id))
    }

    func emit(_ event: PeerEvent) {
        process.loop?.run { [self] in
            simulation.trace.note("\(process.id) < \(event)")
            if case .unreachable(let id) = event {
                process.record.timers.evidenceAt[id] = process.clock
            }
            if case .linkUp = event { process.record.causes.leaderless = process.clock }
            onEvent(event)
        }
    }
}

extension PeerFrame {
    fileprivate var isSnapshotChunk: Bool {
        guard case .raft(let message) = self, case .installSnapshot = message.body else {
            return false
        }
        return true
    }
}
