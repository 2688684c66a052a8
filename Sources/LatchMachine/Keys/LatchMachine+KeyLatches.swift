import HashTreeCollections

/// The latches that show keys, for people and for `latchd.v1`. No answer of etcd's API comes from
/// them.
///
/// Each key is a participant of its ``Seat``'s latch. Its session id is its create revision.
extension LatchMachine {
    /// Records the changes of this entry, which are applied to the keys already, and shows them to
    /// watches and latches. An entry calls it at most once, so it grants each latch at most once.
    ///
    /// - Parameter end: How the term of a deleted key ends.
    mutating func publish(
        _ changes: [KeySpace.Change], _ step: inout Step, end: (KeyValue) -> TermEnd
    ) {
        guard !changes.isEmpty else { return }
        let events = changes.map { [revision] in
            KeyEvent(key: $0.key, revision: revision, current: $0.new, previous: $0.old)
        }
        state.keySpace.value.history.append(events, limits)
        step.outcomes.append(.keysChanged(events))
        var rest = changes[...]
        if rest.count > 1 { rest.sort { ($0.seat.latch, $0.key) < ($1.seat.latch, $1.key) } }
        while let name = rest.first?.seat.latch {
            let together = rest.prefix { $0.seat.latch == name }
            rest = rest.dropFirst(together.count)
            if together.contains(where: { $0.old == nil }) { useForKeys(name, &step) }
            show(together, in: name, &step, end: end)
        }
    }

    private mutating func useForKeys(_ name: PrimitiveName, _ step: inout Step) {
        if !state.keySpace.value.ownsNamespace,
            primitives(namespace: PrimitiveName.keyNamespace, limit: 1).isEmpty
        {
            state.keySpace.value.ownsNamespace = true
        }
        let rejection = use(name, forKeys: true, &step)
        precondition(rejection == nil, "I19: a put has checked the room for its latch")
    }

    private mutating func show(
        _ changes: ArraySlice<KeySpace.Change>, in name: PrimitiveName, _ step: inout Step,
        end: (KeyValue) -> TermEnd
    ) {
        let index = step.index
        let first = state.keySpace.value.lines[name]?.first.flatMap {
            state.keySpace.value.rows[$0.key]
        }
        changeLatch(name, &step) { latch, turnover in
            for change in changes {
                let participant = change.seat.participant
                guard let old = change.old else {
                    let key = ParticipantKey(session: index)
                    let joining = Participant(key: key, session: index, name: participant)
                    _ = latch.join(joining, limit: .max, &turnover)
                    continue
                }
                let key = ParticipantKey(session: old.createRevision)
                if change.new == nil, let ticket = latch.queue.ticket(of: key, named: participant) {
                    latch.remove(ticket, end(old), &turnover)
                }
            }
            return .changed
        } settled: { latch in
            let isNewTerm =
                ReplicatedState.index(ofEntryNumber: latch.firstSlot.fencingToken) == index
            if let first, isNewTerm || first.pair.modRevision == index {
                _ = latch.publish(first.pair.value.text, in: 0)
            }
        }
    }

    /// The latch that a transaction would join, if its only write is the put of a new key.
    package func latch(joinedBy transaction: Transaction) -> PrimitiveName? {
        guard case .put(let put)? = transaction.success.first, let lease = put.lease,
            transaction.success.dropFirst().allSatisfy(\.isRead),
            transaction.failure.allSatisfy(\.isRead), state.keySpace.value.rows[put.key] == nil
        else { return nil }
        return Seat(put.key, firstLease: lease).latch
    }

    // MARK: The end of leases

    /// Deletes the keys of leases that this entry has ended, all in one revision.
    mutating func deleteKeys(
        of ended: [(lease: LeaseID, session: Session)], _ cause: Cause, _ step: inout Step
    ) {
        var changes: [KeySpace.Change] = []
        var ends: [KeyLeaseID: TermEnd] = [:]
        // A revocation is not abandoned work: some of etcd's clients have no other unlock.
        let usual = TermEnd(cause: cause, idleSinceMilliseconds: logTimeMilliseconds)
        for (lease, session) in ended {
            guard let id = state.keySpace.value.ids[lease] else { continue }
            changes += state.keySpace.value.remove(lease)
            if cause == .expired {
                ends[id] = TermEnd(
                    cause: cause, idleSinceMilliseconds: session.lastSignMilliseconds)
            } else if cause == .evicted {
                ends[id] = TermEnd(
                    cause: cause, idleSinceMilliseconds: logTimeMilliseconds,
                    believedUntilMilliseconds: state.time.effectiveDeadline(of: session),
                    by: step.caller)
            }
        }
        publish(changes, &step) { ends[$0.lease] ?? usual }
    }

    /// Revokes the leases of keys for an operator. A holder would never notice if only its key
    /// went. The other keys of these leases go too.
    mutating func revokeLeases(of rows: [KeySpace.Row], _ step: inout Step) {
        var leases = SortedChunks<LeaseID>()
        for row in rows {
            if let lease = state.keySpace.value.leases[row.pair.lease]?.lease {
                leases.insert(lease)
            }
        }
        if !leases.isEmpty { endSessions(Array(leases), .evicted, &step) }
    }
}

extension KeySpace.Row {
    func isShown(as participant: Participant) -> Bool {
        participant.key == ParticipantKey(session: pair.createRevision)
            && participant.session == pair.createRevision
            && participant.name.hasSameBytes(as: seat.participant)
    }
}

extension Primitive {
    /// Whether this latch of the keys' namespace fits its keys, which are in the order of a queue.
    func agrees(with rows: [KeySpace.Row]) -> Bool {
        let participants = queue.map { $0 }
        guard showsKeys else {
            return rows.isEmpty
                && participants.allSatisfy { $0.key.isOfLease || sessions.contains($0.key.owner) }
        }
        return audience == nil && extras == nil
            && rows.elementsEqual(participants) { $0.isShown(as: $1) }
    }
}
