import LatchMachine
import LatchNode
import RaftCore

/// An Events stream from the client's point of view (I17).
struct ClientStream {
    /// The highest log index that the client knew when it opened the stream.
    let seen: UInt64
    /// The response id of the newest frame received in order.
    var last: UInt64 = 0
    /// The number of connections for this stream so far. Each one is a call to one node.
    var connectionCount = 0
    /// The current connection, and the response id of its next frame. Nil accepts any.
    var attached: (connectionNumber: Int, process: SimulatedProcess, life: Int, sink: AnswerSink)?
    var expected: UInt64?
    var isClosed = false
    /// The time at which the newest connection was opened.
    var askedAt: UInt64 = 0
    var retryAt: UInt64 = 0
}

extension SimulatedClient {
    /// How many times as long clients wait between retries at the end of the run, as real programs
    /// should. Otherwise the retries would keep the cluster busy for ever.
    static let calmPatience: UInt64 = 20

    /// Connects each stream without a connection, and sometimes moves one to another node.
    func tendStreams() {
        guard let session else { return }
        for id in streams.keys.sorted() {
            guard let stream = streams[id], !stream.isClosed else { continue }
            if let attached = stream.attached {
                let isGone = attached.process.life != attached.life || attached.process.node == nil
                if isStock {
                    if isGone { lose(id) }
                    continue
                }
                let leaves = simulation.generator.happens(
                    permille: simulation.options.clients.reconnectPermille)
                guard isGone || (leaves && !simulation.areFaultsOver) else { continue }
                if !isGone, simulation.generator.happens(permille: 500) {
                    // Half of the clients disappear without a message. The others unsubscribe.
                    attached.sink.call.cancel()
                    attached.sink.isEnded = true
                    attached.process.node?.submit(
                        .cancel(
                            .subscriber(StreamKey(session: session, stream: id), attached.sink)),
                        from: caller)
                }
                streams[id]?.attached = nil
                streams[id]?.expected = nil
            } else if stream.retryAt > simulation.now {
                continue
            }
            subscribe(id, of: session)
        }
    }

    private func subscribe(_ id: UInt64, of session: SessionID) {
        guard let stream = streams[id] else { return }
        let connectionNumber = stream.connectionCount + 1
        streams[id]?.connectionCount = connectionNumber
        streams[id]?.askedAt = simulation.now
        let patience = simulation.areClientsStopped ? Self.calmPatience : 1
        streams[id]?.retryAt =
            simulation.now + patience
            * simulation.generator.draw(from: simulation.options.clients.retryMilliseconds)
        let process = simulation.server()
        let command = Command.openStream(name, session, requestID: id, index: stream.seen)
        let life = process.life
        // Frames of one connection arrive in order.
        let connection = Connection(simulation)
        simulation.time.after(simulation.generator.draw(from: 0...5)) { [self] in
            guard process.isAlive, let node = process.node, let edge = process.edge,
                process.life == life
            else {
                return
            }
            let call = GivenCall(
                .stream(command), to: process, by: caller, canAskElsewhere: false, in: simulation)
            let judge = simulation.noteGiven(.command(command), as: call)
            weak var weakSink: AnswerSink?
            let sink = AnswerSink(
                call, loop: edge, onTwice: { [self] in simulation.failTwice() },
                onFrame: { frame in
                    connection.deliver { [self] in take(frame, session, id, connectionNumber) }
                },
                onAbandon: { reason in
                    connection.deliver { [self] in leave(session, id, connectionNumber, reason) }
                },
                onResult: { [self] result in
                    judge(result)
                    guard !simulation.losesReply() else { return }
                    guard let sink = weakSink else { return }
                    connection.deliver { [self] in
                        take(result, session, id, connectionNumber, (process, life, sink))
                    }
                })
            weakSink = sink
            process.sinks.append(sink)
            node.submit(.subscribe(command, sink), from: caller)
        }
    }

    /// The way back from a node to its client, in order.
    private final class Connection {
        private let simulation: Simulation
        private var last: UInt64 = 0

        init(_ simulation: Simulation) { self.simulation = simulation }

        func deliver(_ body: @escaping () -> Void) {
            last = max(last, simulation.now + simulation.generator.draw(from: 0...5))
            simulation.time.at(last, body)
        }
    }

    private func take(
        _ result: NodeResult, _ session: SessionID, _ id: UInt64, _ connectionNumber: Int,
        _ place: (process: SimulatedProcess, life: Int, sink: AnswerSink)
    ) {
        guard self.session == session, let stream = streams[id], !stream.isClosed else { return }
        simulation.trace.note(
            "client \(number) stream \(id) connectionNumber \(connectionNumber): \(result)")
        switch result {
        case .answer(.streamOpened(let key, let replay), _):
            noteAnswered(id)
            guard connectionNumber >= (stream.attached?.connectionNumber ?? 0),
                connectionNumber == stream.connectionCount
            else { return }
            simulation.mark(connectionNumber == 1 ? .openedStream : .resumedElsewhere)
            if replay.count > 1 { simulation.mark(.replayedFrames) }
            streams[id]?.attached = (connectionNumber, place.process, place.life, place.sink)
            streams[id]?.expected = replay.first?.responseID
            for frame in replay { take(frame, key.session, id, connectionNumber) }
        case .answer(.refused(let rejection), _):
            noteAnswered(id)
            streams[id]?.isClosed = true
            // The client has seen the first answer, so only the ring can have lost it.
            if rejection == .alreadyAcknowledged, stream.attached != nil {
                simulation.mark(.endedByRing)
            }
            if rejection == .unknownSession, calls.isEmpty { forgetSession() }
        case .failed(let failure):
            simulation.note(failure)
            streams[id]?.retryAt = simulation.now + simulation.generator.draw(from: 0...20)
            if isStock { lose(id) }
        case .answer, .renewed, .latch, .unknownSession, .history, .latches, .jobs, .primitives,
            .access,
            .view, .lease:
            break
        }
    }

    private func take(_ frame: Frame, _ session: SessionID, _ id: UInt64, _ connectionNumber: Int) {
        guard self.session == session, let stream = streams[id],
            stream.attached?.connectionNumber == connectionNumber, !stream.isClosed
        else { return }
        let key = StreamKey(session: session, stream: id)
        simulation.check { () throws(Violation) in
            try simulation.truth.checkFrame(frame, of: key)
            try require(
                frame.responseID <= stream.last + 1, "I17 event streams",
                "\(key) jumps from \(stream.last) to \(frame.responseID) at its client")
            try require(
                stream.expected == nil || stream.expected == frame.responseID,
                "I17 event streams",
                "\(key) brings \(frame.responseID) in place of \(stream.expected ?? 0)")
        }
        simulation.history.noteFrame(
            frame, of: key, name, by: number, invoked: stream.askedAt, at: simulation.now)
        streams[id]?.expected = frame.responseID + 1
        if frame.responseID > stream.last {
            streams[id]?.last = frame.responseID
            simulation.mark(.framesInOrder)
        }
        if case .close = frame.content {
            streams[id]?.isClosed = true
            streams[id]?.attached = nil
            simulation.mark(.closedStream)
        }
    }

    private func leave(
        _ session: SessionID, _ id: UInt64, _ connectionNumber: Int, _ reason: AbandonReason
    ) {
        switch reason {
        case .takenOver: simulation.mark(.abandonedTaken)
        case .lagged: simulation.mark(.abandonedLagged)
        case .shuttingDown: break
        }
        guard self.session == session, streams[id]?.attached?.connectionNumber == connectionNumber
        else { return }
        streams[id]?.attached = nil
        streams[id]?.expected = nil
        streams[id]?.retryAt = simulation.now
        if isStock { lose(id) } else { simulation.mark(.resumedStream) }
    }

    /// Forgets a stream that ended, like a client that never opens it again. Its keep-alives still
    /// list it.
    private func lose(_ id: UInt64) {
        streams[id]?.isClosed = true
        streams[id]?.attached = nil
        simulation.mark(.gaveUpStream)
    }

    /// Descriptions of the streams that should still receive frames.
    var openStreams: [String] {
        guard let session else { return [] }
        return streams.keys.sorted().compactMap { id in
            guard let stream = streams[id], !stream.isClosed else { return nil }
            return "client \(number) \(session)/\(id) after frame \(stream.last), "
                + (stream.attached.map { "served by \($0.process.id)" } ?? "served by nobody")
        }
    }
}
