import HashTreeCollections

/// The opening, renewal and end of sessions.
extension LatchMachine {
    /// Opens a session, and creates its latch if it is new.
    mutating func openSession(
        _ name: PrimitiveName, timeoutMilliseconds: UInt64, _ step: inout Step
    ) -> Answer {
        guard sessionCount < limits.sessions else {
            return .refused(
                .limit(
                    "sessions: \(limits.sessions) are open, which is the limit; close those that "
                        + "nobody needs, or wait until those of dead programs expire"))
        }
        if state.primitives[name] == nil {
            guard primitiveCount < limits.primitives || forgetLongestUnused(&step) else {
                return .refused(
                    .limit(
                        "latches: \(limits.primitives) have an open session, which is the limit; "
                            + "close the sessions of latches that nobody needs"))
            }
            state.primitives[name] = Primitive(
                latch: LatchState(term: state.highestForgottenTerm))
            state.names.insert(name)
            step.latchChanged(name)
        }
        markUsed(name)
        let timeout = min(
            max(timeoutMilliseconds, Limits.minimumTimeoutMilliseconds),
            Limits.maximumTimeoutMilliseconds)
        let deadline = state.time.deadline(timeout: timeout)
        let id: SessionID = state.entryNumber(at: step.index)
        state.sessions[id] = Session(
            primitive: name, owner: step.caller, timeoutMilliseconds: timeout,
            deadlineMilliseconds: deadline)
        state.primitives[name]?.sessions.insert(id)
        deadlines.insert(Expiry(session: id, deadlineMilliseconds: deadline))
        return .sessionOpened(id)
    }

    /// Applies one keep-alive. Returns false if the session is unknown.
    mutating func renew(_ renewal: Renewal, _ step: inout Step) -> Bool {
        let id = renewal.session
        guard let session = state.session(id, of: renewal.primitive) else { return false }
        let deadline = state.time.deadline(timeout: session.timeoutMilliseconds)
        state.sessions[id]?.renew(
            deadlineMilliseconds: deadline, acknowledged: renewal.acknowledgedRequestID)
        guard !session.streams.isEmpty else { return true }
        for listed in renewal.streams { acknowledge(listed, in: id, of: renewal.primitive) }
        // AE5: a client closes a stream by not listing it. It may not know a stream with a higher
        // id yet.
        for stream in session.streams where stream.id <= renewal.acknowledgedRequestID {
            if renewal.streams.contains(where: { $0.stream == stream.id }) { continue }
            closeStream(StreamKey(session: id, stream: stream.id), of: renewal.primitive, &step)
        }
        return true
    }

    /// Ends sessions, and skips unknown ones. `ids` must ascend.
    ///
    /// All sessions are removed first. Then each latch that lost participants passes on once
    /// (AS12). Order of outcomes (AS8): each session's CLOSE frames and its end, then CHANGED
    /// on other streams.
    mutating func endSessions(_ ids: [SessionID], _ cause: Cause, _ step: inout Step) {
        var ended: [Ended] = []
        for id in ids {
            guard let session = remove(id, &step) else { continue }
            let name = session.primitive
            state.primitives[name]?.sessions.remove(id)
            for stream in session.streams {
                let key = StreamKey(session: id, stream: stream.id)
                state.primitives[name]?.cursors.remove(
                    StreamCursor(key: key, offset: stream.offset))
            }
            let lastSign = session.deadlineMilliseconds.subtractingToZero(
                session.timeoutMilliseconds)
            ended.append(Ended(name: name, session: id, lastSignMilliseconds: lastSign))
        }
        if ended.count > 1 {
            ended.sort { $0.name == $1.name ? $0.session < $1.session : $0.name < $1.name }
        }
        removeParticipants(of: ended, cause, &step)
    }

    /// A session that was removed.
    private struct Ended {
        let name: PrimitiveName
        let session: SessionID
        /// The log time at which the session was opened or last renewed.
        let lastSignMilliseconds: UInt64
    }

    /// Takes the participants of ended sessions out of their latches. `ended` is sorted by latch.
    private mutating func removeParticipants(
        of ended: [Ended], _ cause: Cause, _ step: inout Step
    ) {
        let moment = moment(of: step)
        var start = 0
        while start < ended.count {
            let name = ended[start].name
            let holder = state.primitives[name]?.participantSessions.first
            var gone: [SessionID] = []
            var idleSince = moment.logTimeMilliseconds
            while start < ended.count, ended[start].name == name {
                gone.append(ended[start].session)
                if cause == .expired, ended[start].session == holder {
                    idleSince = ended[start].lastSignMilliseconds
                }
                start += 1
            }
            let changed = state.primitives[name]?.removeParticipants(
                of: gone, TermEnd(cause: cause, idleSinceMilliseconds: idleSince), at: moment)
            if changed == true { publishChange(of: name, &step) }
            markUnused(name)
        }
    }

    /// Ends all sessions. The incarnation rises, or stays if it is as high already.
    mutating func restore(_ incarnation: UInt16, _ step: inout Step) {
        state.incarnation = max(state.incarnation, incarnation)
        let all = state.names.flatMap { name in
            state.primitives[name].map { Array($0.sessions) } ?? []
        }
        endSessions(all.sorted(), .restored, &step)
    }

    /// Removes a latch and ends its sessions; any client may ask (AS10). A later latch of this name
    /// starts anew.
    mutating func delete(
        _ name: PrimitiveName, evenIfHeld: Bool, _ step: inout Step
    ) -> Deletion {
        guard evenIfHeld || state.primitives[name]?.latch.holder == nil else { return .spared }
        guard let sessions = state.primitives[name]?.sessions else { return .missing }
        for id in sessions { _ = remove(id, &step) }
        _ = remove(name, &step)
        if !step.caller.isEmpty { state.deletions.note(name, by: step.caller) }
        return .deleted
    }

    /// Removes a session. Sends CLOSE on each of its streams, then the end of the session. Leaves
    /// the latch as it is.
    private mutating func remove(_ id: SessionID, _ step: inout Step) -> Session? {
        guard let session = state.sessions.removeValue(forKey: id) else { return nil }
        deadlines.remove(
            Expiry(session: id, deadlineMilliseconds: session.queuedDeadlineMilliseconds))
        for stream in session.streams {
            close(stream, StreamKey(session: id, stream: stream.id), of: session.primitive, &step)
        }
        step.outcomes.append(.sessionEnded(id))
        return session
    }
}
