import HashTreeCollections

/// Work that is too long for one entry. A portioned command begins it, and the leader
/// proposes ``Command/sweep`` until it is done (Docs/Internals/Decisions/0016-leases.md).
extension LatchMachine {
    /// Whether a ``Command/sweep`` would have work.
    package var needsSweep: Bool {
        !state.endedLeases.isEmpty || !state.doomedLatches.isEmpty || !state.endingGroups.isEmpty
    }

    /// Whether the answer to an applied command must wait, because its lease or group still has
    /// latches, or one of its latches is not deleted yet.
    package func isUnfinished(_ command: Command) -> Bool {
        guard needsSweep else { return false }
        if case .closeSession(.lease, let lease, _) = command { return state.hasEnded(lease) }
        if case .release(let key, _, _) = command { return state.group(of: key)?.group.end != nil }
        guard case .delete(let names, _) = command else { return false }
        return names.contains { state.doomedLatches[$0] != nil }
    }

    /// Does one portion. Leases and deletions take turns. The smallest lease comes first, so that
    /// it does not wait for a large one.
    mutating func sweep(_ step: inout Step) {
        step.isPortioned = true
        step.finishesGroups = true
        let smallest = state.endedLeases.prefix(limits.workPerEntry).min {
            acquisitionCount(of: $0.key) < acquisitionCount(of: $1.key)
        }
        if let (id, end) = smallest, state.doomedLatches.isEmpty || step.index.isMultiple(of: 2) {
            return freeLatches(of: id, end, &step)
        }
        if let (name, author) = nextDeletion {
            step.caller = author
            goOnDeleting(name, &step)
        }
        // The names open together. Otherwise a repeated call would throw out a new holder.
        if nextDeletion == nil { state.doomedLatches = SortedTable() }
    }

    private var nextDeletion: (key: PrimitiveName, value: String)? {
        state.doomedLatches.first(where: { state.primitives[$0.key] != nil })
    }

    // MARK: Leases

    /// Ends the newest acquisitions of a lease that is over. Its waiters are mostly newer than its
    /// holders, and so need not be passed.
    private mutating func freeLatches(of id: LeaseID, _ end: TermEnd, _ step: inout Step) {
        var portion = Portion(size: limits.workPerEntry)
        var ended: [Ended] = []
        let groups: Groups = state.groups
        while let (requestID, name) = state.leases[id]?.latches.last {
            let key = ParticipantKey(lease: id, requestID: requestID)
            guard portion.admit(crowd: crowd(around: key, in: name), once: name) else { break }
            ended.append((name, key, end.idleSinceMilliseconds))
            noteDeparture(of: key, .out(end.cause), &step)
        }
        ended.sort { $0.name < $1.name }
        removeParticipants(of: ended, in: groups, end.cause, isCrash: end.isCrash, &step)
        guard acquisitionCount(of: id) == 0 else { return }
        state.leases.remove(id)
        state.endedLeases.remove(id)
    }

    // MARK: Deletions

    /// Leaves the deletion of these latches to later entries if it is too much for one. Returns nil
    /// if it is not.
    mutating func postponeDeletion(
        of names: [PrimitiveName], evenIfHeld: Bool, by author: String
    ) -> [Deletion]? {
        var doomed = SortedChunks<PrimitiveName>()
        var (work, isRepeated) = (0, false)
        let deletions = names.map { name -> Deletion in
            isRepeated = isRepeated || isClosed(name)
            guard let latch = state.primitives[name]?.value else {
                return isClosed(name) ? .deleted : .missing
            }
            guard evenIfHeld || latch.queue.isEmpty else { return .spared }
            guard doomed.insert(name) else { return .missing }
            guard work <= limits.workPerEntry else { return .deleted }
            work += (latch.queue.count + latch.ledgerCount) / limits.participantsPerWork
            for id in dependants(of: name).prefix(limits.workPerEntry + 1) { work += size(of: id) }
            return .deleted
        }
        guard isRepeated || work > limits.workPerEntry else { return nil }
        for name in doomed { state.doomedLatches.insert(author, for: name) }
        return deletions
    }

    /// Whether a latch refuses newcomers, because it is being deleted. Otherwise the deletion might
    /// never end, or would end a grant that it was to spare.
    func isClosed(_ name: PrimitiveName) -> Bool { state.doomedLatches[name] != nil }

    /// Ends some sessions of a latch, or leases of its keys, each as a whole. The lease of the
    /// first key and the sessions with a participant go with the latch. So it does not pass on, and
    /// its streams get no change.
    private mutating func goOnDeleting(_ name: PrimitiveName, _ step: inout Step) {
        let keys = state.keySpace.value.lines[name]?.first.map { holder in
            state.keySpace.value.lease(of: holder.key)
        }
        var (ids, work): ([SessionID], Int) = ([], 0)
        for id in dependants(of: name) where id != keys ?? nil {
            guard work < limits.workPerEntry else { break }
            let key = ParticipantKey(session: id)
            guard keys != nil || state.primitives[name]?.value.queue.ticket(of: key) == nil else {
                continue
            }
            ids.append(id)
            work += size(of: id)
        }
        if ids.isEmpty {
            _ = delete([name], evenIfHeld: true, &step)
        } else {
            endSessions(ids, keys == nil ? .deleted : .evicted, &step)
        }
    }

    /// The sessions of a latch or the leases of its keys.
    private func dependants(of name: PrimitiveName) -> SortedChunks<SessionID> {
        var ids = state.primitives[name]?.value.sessions ?? SortedChunks()
        for birth in state.keySpace.value.lines[name] ?? SortedChunks() {
            if let lease = state.keySpace.value.lease(of: birth.key) { ids.insert(lease) }
        }
        return ids
    }
}

extension KeySpace {
    fileprivate func lease(of key: ByteString) -> LeaseID? {
        rows[key].flatMap { leases[$0.pair.lease]?.lease }
    }
}
