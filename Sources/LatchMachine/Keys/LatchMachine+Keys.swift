import HashTreeCollections

/// The commands and the reads of etcd's API.
extension LatchMachine {
    /// The revision of the applied state. etcd's clients take 0 for "no revision".
    package var revision: Revision { max(1, lastApplied) }

    package var keyCount: Int { state.keySpace.value.rows.count }

    /// The lease with this id; nil if there is none, or if it belongs to another caller. An
    /// administrator may use each lease of more than a day, because nothing else would end it.
    ///
    /// - Parameter caller: Nil: it may use every lease.
    package func lease(withID id: KeyLeaseID, for caller: String?) -> LeaseID? {
        guard let lease = state.keySpace.value.leases[id]?.lease else { return nil }
        guard let caller, case .foreign = ownership(of: lease, for: caller) else { return lease }
        let seconds = KeyCommand.seconds(ofTimeout: timeoutMilliseconds(of: lease) ?? 0)
        let isLong = seconds > KeyCommand.seconds.upperBound
        return isLong && state.access.allows(caller, .admin, on: nil) ? lease : nil
    }

    mutating func perform(keys command: KeyCommand, _ step: inout Step) -> KeyAnswer {
        do throws(KeyRefusal) {
            switch command {
            case .grant(let id, let seconds, let isLong):
                let longest = isLong ? KeyCommand.longestSeconds : KeyCommand.seconds.upperBound
                guard seconds <= longest else { throw .ttlTooLarge }
                return try grant(id, seconds: seconds, &step)
            case .revoke(let id):
                endSessions([try requireLease(id, for: step.signer)], .closed, &step)
                return .done
            case .renew(let id):
                let lease = try requireLease(id, for: step.signer)
                _ = renew(Renewal(lease: lease), &step)
                let timeout = timeoutMilliseconds(of: lease) ?? 0
                return .alive(id, seconds: KeyCommand.seconds(ofTimeout: timeout))
            case .transact(let transaction): return try transact(transaction, &step)
            }
        } catch {
            return .refused(error)
        }
    }

    // MARK: Leases

    private func requireLease(_ id: KeyLeaseID, for caller: String?) throws(KeyRefusal) -> LeaseID {
        guard let lease = lease(withID: id, for: caller) else { throw .leaseNotFound }
        return lease
    }

    private mutating func grant(
        _ wanted: KeyLeaseID, seconds: UInt64, _ step: inout Step
    ) throws(KeyRefusal) -> KeyAnswer {
        guard state.keySpace.value.leases[wanted] == nil else { throw .leaseExists }
        let seconds = max(seconds, KeyCommand.seconds.lowerBound)
        let answer = grantLease(
            timeoutMilliseconds: seconds * 1_000, longest: KeyCommand.longestSeconds * 1_000,
            margin: KeyCommand.marginMilliseconds, &step)
        guard case .leaseGranted(let lease) = answer else {
            throw .limit(
                "the cluster has \(limits.sessions) leases and sessions, which is the limit; revoke "
                    + "those that nobody needs")
        }
        let id = wanted == 0 ? freeID(for: lease) : wanted
        state.keySpace.value.add(lease, as: id)
        return .alive(id, seconds: seconds)
    }

    /// An id that no earlier lease got from this cluster. Another cluster gives the same ones, so
    /// only older nodes ask for it. If a client has chosen it, the search goes on in other
    /// incarnations' numbers, which no later entry gives out.
    private func freeID(for lease: LeaseID) -> KeyLeaseID {
        var number = lease
        while true {
            let id = KeyLeaseID(1 << 62 | number & (1 << 62 - 1))
            if state.keySpace.value.leases[id] == nil { return id }
            number &-= 1 << 48 + 1
        }
    }

    // MARK: Transactions

    private mutating func transact(
        _ transaction: Transaction, _ step: inout Step
    ) throws(KeyRefusal) -> KeyAnswer {
        try transaction.validate()
        var budget = KeyBudget(limits)
        let succeeded = try state.keySpace.value.meets(transaction.comparisons, &budget)
        var changes: [KeySpace.Change] = []
        var results: [KeyResult] = []
        do throws(KeyRefusal) {
            for operation in succeeded ? transaction.success : transaction.failure {
                switch operation {
                case .range(let query):
                    results.append(try read(query, afterChange: !changes.isEmpty, &budget))
                case .put(let request):
                    results.append(try put(request, by: step.signer, &changes, &budget))
                case .delete(let range, let returnsPrevious):
                    results.append(
                        try delete(range, returnsPrevious, by: step.signer, &changes, &budget))
                }
            }
        } catch {
            state.keySpace.value.undo(changes)
            throw error
        }
        let end = TermEnd(cause: .resigned, idleSinceMilliseconds: logTimeMilliseconds)
        publish(changes, &step) { _ in end }
        return .transacted(succeeded: succeeded, results)
    }

    private func read(
        _ query: RangeQuery, afterChange: Bool, _ budget: inout KeyBudget
    ) throws(KeyRefusal) -> KeyResult {
        let first = afterChange ? revision : state.keySpace.value.history.lastChange
        return try state.keySpace.value.read(query, validAt: (first, revision), &budget)
    }

    private mutating func put(
        _ put: KeyPut, by caller: String?, _ changes: inout [KeySpace.Change],
        _ budget: inout KeyBudget
    ) throws(KeyRefusal) -> KeyResult {
        let old = state.keySpace.value.rows[put.key]
        guard let value = put.value ?? old?.pair.value, let id = put.lease ?? old?.pair.lease else {
            throw .keyNotFound
        }
        if put.lease != nil { _ = try requireLease(id, for: caller) }
        if let old { try requireRight(to: old, of: caller) }
        if id != old?.pair.lease,
            state.keySpace.value.leases[id]?.attached.count ?? 0 >= limits.keysPerLease
        {
            throw .limit(
                "the lease has \(limits.keysPerLease) keys, which is the limit; use another lease")
        }
        let seat = old?.seat ?? Seat(put.key, firstLease: id)
        if old == nil { try requireRoom(for: seat, after: changes) }
        var result = KeyResult(count: old == nil ? 0 : 1)
        if let old, put.returnsPrevious {
            try budget.answer(bytes: old.pair.byteCount)
            result.pairs = [old.pair]
        }
        let new = KeyValue(
            put.key, value: value, createRevision: old?.pair.createRevision ?? revision,
            modRevision: revision, version: (old?.pair.version ?? 0).addingSaturated(1), lease: id)
        let change = KeySpace.Change(key: put.key, seat: seat, old: old?.pair, new: new)
        changes.append(state.keySpace.value.apply(change))
        return result
    }

    /// Throws unless the cluster and the latch can take a new key.
    private func requireRoom(for seat: Seat, after changes: [KeySpace.Change]) throws(KeyRefusal) {
        guard keyCount < limits.keysInAll else {
            throw .limit(
                "the cluster has \(limits.keysInAll) keys, which is the limit; revoke the leases that "
                    + "nobody needs")
        }
        guard
            keyCount < limits.participantsPerLatch
                || state.keySpace.value.lines[seat.latch]?.count ?? 0 < limits.participantsPerLatch
        else {
            throw .limit(
                "the lock has \(limits.participantsPerLatch) keys, which is the limit; wait until "
                    + "one leaves, or use several locks")
        }
        if isClosed(seat.latch) { throw .limit("the lock is being deleted; try again in a moment") }
        guard hasRoom(forLatches: changes.count + 1) else {
            throw .limit(
                "\(limits.primitives) latches are in use, which is the limit; release those that "
                    + "nobody needs")
        }
        guard
            state.keySpace.value.ownsNamespace
                || state.primitives[seat.latch]?.value.showsKeys ?? true
        else {
            throw .latchTaken(seat.latch)
        }
        // Two long keys can have one text. Their latch could not tell them apart.
        for other in changes where other.old == nil && other.seat.latch == seat.latch {
            if other.seat.participant.hasSameBytes(as: seat.participant) { throw .duplicateKey }
        }
    }

    /// Whether so many latches can come into use. A latch within a minimum interval must stay.
    private func hasRoom(forLatches count: Int) -> Bool {
        let missing = state.ledgerCount + count - limits.primitives
        guard missing > 0 else { return true }
        return state.unused.prefix(missing).count { $0.sinceMilliseconds <= logTimeMilliseconds }
            == missing
    }

    private mutating func delete(
        _ range: KeyRange, _ returnsPrevious: Bool, by caller: String?,
        _ changes: inout [KeySpace.Change], _ budget: inout KeyBudget
    ) throws(KeyRefusal) -> KeyResult {
        let room = limits.keysPerDeletion - changes.count { $0.new == nil }
        var rows: [KeySpace.Row] = []
        try state.keySpace.value.visit(range, &budget) { row in
            rows.append(row)
            return rows.count <= room
        }
        guard rows.count <= room else {
            throw .limit(
                "a request deletes no more than \(limits.keysPerDeletion) keys; use smaller ranges")
        }
        for row in rows {
            try requireRight(to: row, of: caller)
            if returnsPrevious { try budget.answer(bytes: row.pair.byteCount) }
            let change = KeySpace.Change(key: row.pair.key, seat: row.seat, old: row.pair, new: nil)
            changes.append(state.keySpace.value.apply(change))
        }
        return KeyResult(pairs: returnsPrevious ? rows.map(\.pair) : [], count: rows.count)
    }

    /// The gate cannot decide this, because the key may get another lease before this entry.
    private func requireRight(to row: KeySpace.Row, of caller: String?) throws(KeyRefusal) {
        guard let caller, lease(withID: row.pair.lease, for: caller) == nil,
            !state.access.allows(caller, .operate, onKeys: KeyRange(row.pair.key))
        else { return }
        throw .foreignKey(row.seat.latch)
    }

    // MARK: Reads

    /// Answers from the local state. The caller checks whether that is recent enough.
    ///
    /// - Parameter caller: Nil: it may know every lease.
    package func answer(_ query: KeyQuery, for caller: String?) -> Answer {
        do throws(KeyRefusal) {
            return .keyed(try look(query, for: caller), revision: revision)
        } catch {
            return .keyed(.refused(error), revision: revision)
        }
    }

    private func look(_ query: KeyQuery, for caller: String?) throws(KeyRefusal) -> KeyAnswer {
        switch query {
        case .read(let transaction):
            var budget = KeyBudget(limits)
            let succeeded = try state.keySpace.value.meets(transaction.comparisons, &budget)
            var results: [KeyResult] = []
            for case .range(let range) in succeeded ? transaction.success : transaction.failure {
                results.append(try read(range, afterChange: false, &budget))
            }
            return .transacted(succeeded: succeeded, results)
        case .timeToLive(let id, let listsKeys):
            let lease = try requireLease(id, for: caller)
            guard let session = state.sessions[lease] else { throw .leaseNotFound }
            let left = state.time.effectiveDeadline(of: session).subtractingToZero(
                logTimeMilliseconds)
            let granted = KeyCommand.seconds(ofTimeout: session.timeoutMilliseconds)
            return .timeToLive(
                remaining: min(granted, KeyCommand.seconds(ofTimeout: left)), granted: granted,
                keys: listsKeys ? Array(state.keySpace.value.attached(to: lease)) : [])
        case .leases:
            guard state.keySpace.value.leases.count <= limits.keysInAll else {
                throw .limit("no list has more than \(limits.keysInAll) leases; ask for one lease")
            }
            let ids = state.keySpace.value.leases.map(\.key)
            return .leases(ids.filter { lease(withID: $0, for: caller) != nil })
        }
    }
}

extension LatchMachine.Step {
    /// The caller; nil if the command has none, and so may use every lease.
    fileprivate var signer: String? { caller.isEmpty ? nil : caller }
}
