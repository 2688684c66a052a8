import HashTreeCollections

/// Events streams.
extension LatchMachine {
    /// Opens a stream. Returns the reason if it cannot.
    mutating func openStream(
        _ key: StreamKey, of name: PrimitiveName, seenIndex: UInt64, _ step: inout Step
    ) -> Rejection? {
        guard let session = state.sessions[key.session] else { return .unknownSession }
        guard session.streams.count < limits.streamsPerSession else {
            return .limit(
                "streams: the session has \(limits.streamsPerSession), which is the limit; "
                    + "close one, or open another session")
        }
        let stream = state.change(name) { [limits] latch in
            // The ring may be empty without streams. A stream begins with the newest event.
            if latch.changedAt > 0, latch.ring.newest == nil { latch.recordEvent(limits: limits) }
            // AE9: a client that opens its stream after the answer to its Latch learns of a
            // promotion in between. A client that saw the latest state does not get it twice.
            let stream = EventStream(
                id: key.stream, openIndex: step.index, baseEvent: latch.ring.newestNumber,
                hasInitial: latch.changedAt > seenIndex
                    || latch.queue.holder?.session == key.session)
            latch.changeAudience {
                $0.cursors.insert(StreamCursor(key: key, offset: stream.offset))
            }
            return stream
        }
        guard let stream else { return .unknownSession }
        // Ids ascend, because the session's newest command opens its newest stream.
        state.change(session: key.session) { $0.streams.append(stream) }
        step.outcomes.append(.streamTaken(key))
        return nil
    }

    /// The answer to an Events call: every frame that is not yet acknowledged (AE4).
    ///
    /// If the ring has lost one of them, the stream ends with a refusal, never with a silent gap
    /// (AE8, L20). Its request id is used up, as for any command whose answer is gone (AQ2). The
    /// client opens a new stream.
    mutating func replay(_ key: StreamKey, of name: PrimitiveName) -> Answer {
        if let (stream, ring) = find(key),
            let frames = stream.frames(after: stream.acknowledgedResponseID, in: ring)
        {
            return .streamOpened(key, replay: frames)
        }
        removeStream(key, of: name)
        return .refused(.alreadyAcknowledged)
    }

    /// Every frame of a stream after `responseID`, in order. Nil if there is no such stream, or if
    /// the latch's ring has lost one of the frames.
    package func frames(of stream: StreamKey, after responseID: UInt64) -> [Frame]? {
        find(stream).flatMap { stream, ring in stream.frames(after: responseID, in: ring) }
    }

    /// The response id of a stream's newest frame; nil if there is no such stream.
    package func lastResponseID(of stream: StreamKey) -> UInt64? {
        find(stream).map { stream, ring in
            stream.lastResponseID(newestEvent: ring.newestNumber)
        }
    }

    /// The stream and the events of its latch.
    private func find(_ key: StreamKey) -> (EventStream, EventRing)? {
        guard let session = state.sessions[key.session],
            let position = session.streamPosition(of: key.stream),
            let ring = state.primitives[session.primitive]?.value.ring
        else { return nil }
        return (session.streams[position], ring)
    }

    /// Notes how far a client has received a stream. Ignores ids that are no streams (AQ6), and
    /// frames that were never sent.
    mutating func acknowledge(
        _ listed: StreamAcknowledgement, in id: SessionID, of name: PrimitiveName
    ) {
        guard let session = state.sessions[id], let ring = state.primitives[name]?.value.ring,
            let position = session.streamPosition(of: listed.stream)
        else { return }
        let stream = session.streams[position]
        let last = stream.lastResponseID(newestEvent: ring.newestNumber)
        let acknowledged = max(stream.acknowledgedResponseID, min(listed.responseID, last))
        guard acknowledged > stream.acknowledgedResponseID else { return }
        state.change(session: id) { $0.streams[position].acknowledgedResponseID = acknowledged }
    }

    /// Ends a stream.
    mutating func closeStream(
        _ key: StreamKey, of name: PrimitiveName, _ step: inout Step
    ) {
        if let stream = removeStream(key, of: name) { close(stream, key, of: name, &step) }
    }

    /// Sends CLOSE, which has the next response id (AE5).
    func close(
        _ stream: EventStream, _ key: StreamKey, of name: PrimitiveName, _ step: inout Step
    ) {
        let newestEvent = state.primitives[name]?.value.ring.newestNumber ?? 0
        let last = stream.lastResponseID(newestEvent: newestEvent)
        let frame = Frame(responseID: last &+ 1, index: step.index, content: .close)
        step.outcomes.append(.frame(key, frame))
    }

    @discardableResult
    private mutating func removeStream(
        _ key: StreamKey, of name: PrimitiveName
    ) -> EventStream? {
        guard let position = state.sessions[key.session]?.streamPosition(of: key.stream) else {
            return nil
        }
        let stream = state.change(session: key.session) { $0.streams.remove(at: position) }
        let cursor = StreamCursor(key: key, offset: stream.offset)
        state.change(name) { $0.changeAudience { $0.cursors.remove(cursor) } }
        return stream
    }
}
