import HashTreeCollections

/// The opening, renewal and end of sessions.
extension LatchMachine {
    /// Opens a session, and creates its latch if it is new.
    mutating func openSession(
        _ name: PrimitiveName, timeoutMilliseconds: UInt64, _ step: inout Step
    ) -> Answer {
        if let rejection = sessionLimit ?? use(name, &step) { return .refused(rejection) }
        let id = addSession(on: name, timeoutMilliseconds: timeoutMilliseconds, step)
        state.change(name) { $0.changeAudience { $0.sessions.insert(id) } }
        return .sessionOpened(id)
    }

    /// The refusal of one more session or lease; nil if there is room.
    var sessionLimit: Rejection? {
        guard state.sessions.count >= limits.sessions else { return nil }
        return .limit(
            "sessions: \(limits.sessions) are open, which is the limit; close those that "
                + "nobody needs, or wait until those of dead programs expire")
    }

    /// Adds the session of a latch, or without a name that of a lease. The `margin` is added to a
    /// timeout within its limits.
    mutating func addSession(
        on name: PrimitiveName?, timeoutMilliseconds: UInt64,
        longest: UInt64 = Limits.maximumTimeoutMilliseconds, margin: UInt64 = 0, _ step: Step
    ) -> SessionID {
        let timeout =
            min(max(timeoutMilliseconds, Limits.minimumTimeoutMilliseconds), longest) + margin
        let deadline = state.time.deadline(timeout: timeout)
        let id: SessionID = state.sessionID(at: step.index)
        let session = Session(
            primitive: name, owner: step.caller, timeoutMilliseconds: timeout,
            deadlineMilliseconds: deadline)
        state.insert(session, for: id)
        deadlines.insert(Expiry(session: id, deadlineMilliseconds: deadline))
        return id
    }

    /// Applies one keep-alive. Returns false if the session is unknown.
    mutating func renew(_ renewal: Renewal, _ step: inout Step) -> Bool {
        let id = renewal.session
        guard let session = state.session(id, of: renewal.primitive) else { return false }
        let deadline = state.time.deadline(timeout: session.timeoutMilliseconds)
        state.change(session: id) {
            $0.renew(deadlineMilliseconds: deadline, acknowledged: renewal.acknowledgedRequestID)
        }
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

    /// Ends sessions and leases, and skips unknown ones. `ids` must ascend.
    ///
    /// All sessions are removed first. Then each latch that lost participants passes on once
    /// (AS12). Order of outcomes (AS8): each session's CLOSE frames and its end, then CHANGED
    /// on other streams. A lease that does not fit the entry's portion keeps its acquisitions.
    mutating func endSessions(
        _ ids: [SessionID], _ cause: Cause, isCrash: Bool = false, _ step: inout Step
    ) {
        var ended: [Ended] = []
        let groups: Groups = state.groups
        var leases: [(lease: LeaseID, session: Session)] = []
        var portion = Portion(size: limits.workPerEntry)
        for id in ids {
            guard let session = remove(id, &step) else { continue }
            let idleSince: UInt64 =
                cause == .expired && !isCrash ? session.lastSignMilliseconds : logTimeMilliseconds
            guard !session.isLease else {
                leases.append((id, session))
                state.renewalsPerKilosecond -= session.renewalsPerKilosecond
                if step.isPortioned, !admit(endOf: id, to: &portion) {
                    let end = TermEnd(
                        cause: cause, idleSinceMilliseconds: idleSince, isCrash: isCrash)
                    state.endedLeases.insert(end, for: id)
                    continue
                }
                for (requestID, name) in removeLease(id) {
                    let key = ParticipantKey(lease: id, requestID: requestID)
                    ended.append((name, key, idleSince))
                    step.outcomes.append(.departed(key, .out(cause)))
                }
                continue
            }
            state.change(session.primitive) {
                $0.changeAudience { audience in
                    audience.sessions.remove(id)
                    for stream in session.streams {
                        let key = StreamKey(session: id, stream: stream.id)
                        audience.cursors.remove(StreamCursor(key: key, offset: stream.offset))
                    }
                }
            }
            ended.append((session.primitive, ParticipantKey(session: id), idleSince))
        }
        ended.sort { $0.name < $1.name }
        removeParticipants(of: ended, in: groups, cause, isCrash: isCrash, &step)
        deleteKeys(of: leases, cause, &step)
    }

    /// A session or an acquisition that was removed, with the log time from which a gap counts.
    typealias Ended = (name: PrimitiveName, key: ParticipantKey, idleSince: UInt64)

    /// Takes the participants of ended sessions out of their latches. `ended` is sorted by latch.
    /// `groups` still has their groups.
    mutating func removeParticipants(
        of ended: [Ended], in groups: Groups, _ cause: Cause, isCrash: Bool, _ step: inout Step
    ) {
        var rest = ended[...]
        while let name = rest.first?.name {
            let gone = rest.prefix { $0.name == name }
            rest = rest.dropFirst(gone.count)
            changeLatch(name, isLast: rest.isEmpty, &step) { latch, turnover in
                let before = latch.queue.count
                turnover.moment.groups = groups
                for one in gone {
                    let end = TermEnd(
                        cause: cause, idleSinceMilliseconds: one.idleSince, isCrash: isCrash,
                        isAbandoned: one.key.isOfLease)
                    while let ticket = latch.queue.ticket(of: one.key) {
                        latch.remove(ticket, end, &turnover)
                    }
                }
                return latch.queue.count < before ? .changed : .unchanged
            }
        }
    }

    /// Ends all sessions and leases. The incarnation rises, or stays if it is as high already.
    mutating func restore(_ incarnation: UInt16, _ step: inout Step) {
        state.incarnation = max(state.incarnation, incarnation)
        for (name, _) in state.primitives where step.level >= 5 {
            // These holders may have renewed since the backup.
            let timeouts: [UInt64] = view(name).map(tenures)?.map(\.timeoutMilliseconds) ?? []
            noteForcedHolder(of: name, until: state.time.deadline(timeout: timeouts.max() ?? 0))
        }
        endSessions(state.sessions.keys.sorted(), .restored, &step)
        while needsSweep { sweep(&step) }
        dropKeyHistory(through: revision)
    }

    /// Deletes latches. They are reported as they were before their keys went.
    mutating func delete(
        _ names: [PrimitiveName], evenIfHeld: Bool, _ step: inout Step
    ) -> [Deletion] {
        let (views, edge) = (names.compactMap(view), moment(of: step).edge(.deleted))
        if evenIfHeld { revokeLeases(of: names.flatMap(state.keySpace.value.rows(in:)), &step) }
        let deletions = names.map { delete($0, evenIfHeld: evenIfHeld, &step) }
        for latch in views.sorted(by: { $0.name < $1.name })
        where state.primitives[latch.name] == nil && step.deleted.last?.latch.name != latch.name {
            step.deleted.append(DeletedLatch(latch: latch, edge: edge, author: step.caller))
        }
        return deletions
    }

    /// Removes a latch and ends its sessions; any client may ask (AS10). A later latch of this name
    /// starts anew.
    private mutating func delete(
        _ name: PrimitiveName, evenIfHeld: Bool, _ step: inout Step
    ) -> Deletion {
        guard let latch = state.primitives[name]?.value else { return .missing }
        guard evenIfHeld || latch.queue.isEmpty else { return .spared }
        for (slot, holder) in latch.queue.holders {
            noteLoss(of: holder.key, token: latch[slot: slot]?.fencingToken ?? 0, .deleted, &step)
            if let session: Session = state.sessions[holder.key.owner] {
                noteForcedHolder(of: name, until: state.time.effectiveDeadline(of: session))
            }
            let group: Group? = state.group(of: holder.key)?.group
            guard step.level >= 5, latch.hasJob, group?.waiting ?? 0 == 0,
                var term: TermRecord = latch.openTerm(of: slot)
            else { continue }
            term.ended = moment(of: step).edge(.deleted)
            note([EndedTerm(term, of: group, lastSign: logTimeMilliseconds)], of: name, step)
        }
        for key in latch.queue.map(\.key) where key.isOfLease {
            endGroup(of: key, .deleted, &step)
            noteDeparture(of: key, .out(.deleted), &step)
        }
        for id in latch.sessions { _ = remove(id, &step) }
        _ = remove(name, &step)
        if !step.caller.isEmpty { state.deletions.note(name, by: step.caller) }
        return .deleted
    }

    /// Removes a session. Sends CLOSE on each of its streams, then the end of the session. Leaves
    /// the latch as it is.
    private mutating func remove(_ id: SessionID, _ step: inout Step) -> Session? {
        guard let session = state.remove(session: id) else { return nil }
        deadlines.remove(
            Expiry(session: id, deadlineMilliseconds: session.queuedDeadlineMilliseconds))
        for stream in session.streams {
            close(stream, StreamKey(session: id, stream: stream.id), of: session.primitive, &step)
        }
        step.outcomes.append(session.isLease ? .leaseChanged(id) : .sessionEnded(id))
        return session
    }
}
