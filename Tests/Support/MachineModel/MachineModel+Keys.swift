package import LatchMachine

// The keys, by the rules of `Docs/Reference/EtcdAPI.md`. Keys and values are plain ASCII here, and
// stay below the limits on bytes and on the keys of the whole cluster.
extension MachineModel {
    package struct Key: Sendable {
        let pair: KeyValue
        /// The latch that shows the key, and its participant there.
        package let latch: PrimitiveName
        let participant: String
    }

    package struct KeyChange: Equatable, Sendable {
        package let key: ByteString
        package let revision: UInt64
        package let old, new: KeyValue?
    }

    /// The past of a watch.
    package enum Replay: Equatable, Sendable {
        case events([KeyChange])
        case compacted(oldest: UInt64)
    }

    /// The keys, their leases, and their newest changes.
    package struct KeyState: Sendable {
        var keys: [ByteString: Key] = [:]
        package var leases: [KeyLeaseID: LeaseID] = [:]
        var history: [KeyChange] = []
        /// The newest revision whose changes are not kept.
        var droppedThrough: UInt64 = 0
        /// Whether a key came while no other API had a latch in the namespace.
        var ownsNamespace = false

        func pairs(in range: KeyRange) -> [KeyValue] {
            keys.values.map(\.pair).filter { range.covers($0.key) }
                .sorted { $0.key.bytes.lexicographicallyPrecedes($1.key.bytes) }
        }
    }

    mutating func perform(keys command: KeyCommand) -> KeyAnswer {
        let before = etcd
        do throws(KeyRefusal) {
            switch command {
            case .grant(let id, let seconds, let isLong):
                guard seconds <= (isLong ? 9_000_000_000 : 86_400) else { throw .ttlTooLarge }
                return try grant(id, seconds: seconds)
            case .revoke(let id):
                end([try lease(withID: id)], .closed)
                return .done
            case .renew(let id):
                let lease = try self.lease(withID: id)
                let timeout = sessions[lease]?.timeout ?? 0
                sessions[lease]?.deadline = logTime + timeout
                return renewal(of: id)
            case .transact(let transaction):
                let answer = try transact(transaction)
                showChanges(after: before, .resigned)
                return answer
            }
        } catch {
            (etcd, keyChanges) = (before, [])
            return .refused(error)
        }
    }

    /// Whether other APIs must stay out of the latch.
    func isForKeys(_ name: PrimitiveName) -> Bool {
        name.isOfEtcd && (latches[name]?.showsKeys ?? etcd.ownsNamespace)
    }

    // MARK: Reads

    package func answer(_ query: KeyQuery, for caller: String?) -> Answer {
        var copy = seen(by: caller)
        return .keyed(copy.look(query), revision: max(1, index))
    }

    private mutating func look(_ query: KeyQuery) -> KeyAnswer {
        switch query {
        case .read(let transaction): return perform(keys: .transact(transaction))
        case .timeToLive(let id, let listsKeys):
            guard let session = self.session(withID: id) else { return .refused(.leaseNotFound) }
            let granted = session.timeout / 1_000 - 1
            let left = max(lastMoment(of: session), logTime + 1_000) - logTime - 1_000
            let keys = etcd.pairs(in: .everything).filter { listsKeys && $0.lease == id }
            return .timeToLive(
                remaining: min(granted, left / 1_000), granted: granted, keys: keys.map(\.key))
        case .leases:
            return .leases(etcd.leases.keys.filter { session(withID: $0) != nil }.sorted())
        }
    }

    /// The answer to a keep-alive that this entry has decided. `done` is the answer to none.
    /// A promised one has a later entry.
    package func renewal(of id: KeyLeaseID, isPromised: Bool = false) -> KeyAnswer {
        guard let session = self.session(withID: id) else { return .refused(.leaseNotFound) }
        let isRenewed = isPromised || session.deadline == logTime + session.timeout
        return isRenewed ? .alive(id, seconds: session.timeout / 1_000 - 1) : .done
    }

    /// The latch of the first key of the caller's lease that the caller may not hold.
    package func forbiddenLatch(of id: KeyLeaseID) -> PrimitiveName? {
        guard session(withID: id) != nil else { return nil }
        let pair = etcd.pairs(in: .everything).first {
            $0.lease == id && !rules.allows(caller, .hold, onKeys: KeyRange($0.key))
        }
        return pair.flatMap { etcd.keys[$0.key]?.latch }
    }

    /// The newest revision whose changes no watch can get.
    package var lostRevision: UInt64 { layout < 8 && incarnation > 0 ? index : etcd.droppedThrough }

    /// Before the beginning of the history, the state answers for one key. A range is compacted.
    package func replay(_ range: KeyRange, from start: UInt64) -> Replay {
        if start > lostRevision {
            return .events(etcd.history.filter { $0.revision >= start && range.covers($0.key) })
        }
        guard range.end.isEmpty else {
            return .compacted(oldest: etcd.history.first?.revision ?? lostRevision + 1)
        }
        func change(_ revision: UInt64, _ new: KeyValue?) -> KeyChange {
            KeyChange(key: range.key, revision: revision, old: nil, new: new)
        }
        guard let pair = etcd.keys[range.key]?.pair else { return .events([change(index, nil)]) }
        guard pair.modRevision >= start else { return .events([]) }
        let deletion = pair.createRevision > start ? [change(pair.createRevision - 1, nil)] : []
        return .events(deletion + [change(pair.modRevision, pair)])
    }

    // MARK: Leases

    /// The session of a lease, unless it belongs to another caller. Administrators know long ones.
    private func session(withID id: KeyLeaseID) -> Session? {
        guard let lease = etcd.leases[id] else { return nil }
        let isLong = sessions[lease]?.timeout ?? 0 > 86_401_000
        return isLong && rules.allows(caller, .admin, on: nil) ? sessions[lease] : session(lease)
    }

    private func lease(withID id: KeyLeaseID) throws(KeyRefusal) -> LeaseID {
        guard let lease = etcd.leases[id], session(withID: id) != nil else { throw .leaseNotFound }
        return lease
    }

    /// A lease lives for one second more than its client is told.
    private mutating func grant(
        _ wanted: KeyLeaseID, seconds: UInt64
    ) throws(KeyRefusal) -> KeyAnswer {
        guard etcd.leases[wanted] == nil else { throw .leaseExists }
        guard sessions.count < limits.sessions else { throw .limit("") }
        let free = KeyLeaseID(1 << 62 | sessionID & (1 << 62 - 1))
        let (seconds, id) = (max(seconds, 2), wanted == 0 ? free : wanted)
        let timeout = (seconds + 1) * 1_000
        sessions[sessionID] = Session(
            latch: .lease, owner: caller, timeout: timeout, deadline: logTime + timeout)
        etcd.leases[id] = sessionID
        return .alive(id, seconds: seconds)
    }

    /// Deletes the keys of leases that have ended, all in this revision. The oldest lease is first.
    mutating func deleteKeys(of ended: [LeaseID: Session], _ cause: Cause) {
        let before = etcd
        let ids = etcd.leases.filter { ended[$1] != nil }
        guard !ids.isEmpty else { return }
        let pairs = etcd.pairs(in: .everything).filter { ids[$0.lease] != nil }
        for pair in pairs.sorted(by: { ids[$0.lease, default: 0] < ids[$1.lease, default: 0] }) {
            change(pair.key, to: nil)
            let causes: [Cause: Mark] = [.expired: .expiredKey, .evicted: .evictedKey]
            marks.append(causes[cause] ?? .revokedKey)
        }
        for id in ids.keys { etcd.leases[id] = nil }
        showChanges(after: before, cause, ended: ids.compactMapValues { ended[$0] })
    }

    /// An operator ends the leases of the keys, because a client would not notice a lost key.
    mutating func revokeLeases(ofKeys matches: (Key) -> Bool) {
        let leases = etcd.keys.values.filter(matches).compactMap { etcd.leases[$0.pair.lease] }
        end(Set(leases).sorted(), .evicted)
    }

    // MARK: Transactions

    private mutating func transact(_ transaction: Transaction) throws(KeyRefusal) -> KeyAnswer {
        for operation in transaction.success + transaction.failure {
            if case .put(let put) = operation, put.lease == 0 { throw .needsLease }
        }
        for branch in [transaction.success, transaction.failure] {
            for case .put(let put) in branch {
                let writes = branch.count { !$0.isRead && $0.range.covers(put.key) }
                guard writes == 1 else { throw .duplicateKey }
            }
        }
        let succeeded = transaction.comparisons.allSatisfy(holds)
        var results: [KeyResult] = []
        for operation in succeeded ? transaction.success : transaction.failure {
            switch operation {
            case .range(let query): results.append(try read(query))
            case .put(let request): results.append(try put(request))
            case .delete(let range, let returnsPrevious):
                let gone = etcd.pairs(in: range)
                for pair in gone {
                    try requireRight(to: pair.key)
                    change(pair.key, to: nil)
                }
                results.append(KeyResult(pairs: returnsPrevious ? gone : [], count: gone.count))
            }
        }
        return .transacted(succeeded: succeeded, results)
    }

    /// A missing key has the numbers 0, and fails each comparison of its value.
    private func holds(_ comparison: KeyComparison) -> Bool {
        func fits(isLess: Bool, isEqual: Bool) -> Bool {
            switch comparison.relation {
            case .equal: isEqual
            case .notEqual: !isEqual
            case .less: isLess
            case .greater: !isLess && !isEqual
            }
        }
        func fits(_ number: Int64) -> Bool {
            fits(isLess: number < comparison.number, isEqual: number == comparison.number)
        }
        let pairs = etcd.pairs(in: comparison.range)
        guard !pairs.isEmpty else { return comparison.target != .value && fits(0) }
        return pairs.allSatisfy { pair in
            switch comparison.target {
            case .version: fits(Int64(pair.version))
            case .createRevision: fits(Int64(pair.createRevision))
            case .modRevision: fits(Int64(pair.modRevision))
            case .lease: fits(pair.lease)
            case .value:
                fits(
                    isLess: pair.value.bytes.lexicographicallyPrecedes(comparison.value.bytes),
                    isEqual: pair.value.bytes == comparison.value.bytes)
            }
        }
    }

    /// Filters, sorts, and then applies the limit.
    private func read(_ query: RangeQuery) throws(KeyRefusal) -> KeyResult {
        let changed = (keyChanges.last ?? etcd.history.last)?.revision ?? etcd.droppedThrough
        guard query.revision <= max(1, index) else { throw .futureRevision }
        guard query.revision == 0 || query.revision >= changed else { throw .compacted }
        let all = etcd.pairs(in: query.range)
        guard query.detail != .count else { return KeyResult(count: all.count) }
        func rank(_ pair: KeyValue) -> [UInt64] {
            switch query.order {
            case .key: pair.key.bytes.map(UInt64.init)
            case .value: pair.value.bytes.map(UInt64.init)
            case .version: [pair.version]
            case .createRevision: [pair.createRevision]
            case .modRevision: [pair.modRevision]
            }
        }
        var pairs = all.filter { $0.modRevision >= query.minimumModRevision }
        pairs.removeAll { $0.modRevision > query.maximumModRevision }
        pairs.removeAll { $0.createRevision < query.minimumCreateRevision }
        pairs.removeAll { $0.createRevision > query.maximumCreateRevision }
        // The sort is stable, so keys of equal rank ascend.
        pairs.sort { left, right in
            query.isDescending
                ? rank(right).lexicographicallyPrecedes(rank(left))
                : rank(left).lexicographicallyPrecedes(rank(right))
        }
        let limit = query.limit == 0 ? pairs.count : Int(query.limit)
        return KeyResult(
            pairs: Array(pairs.prefix(limit)), count: all.count, hasMore: pairs.count > limit)
    }

    private mutating func put(_ put: KeyPut) throws(KeyRefusal) -> KeyResult {
        let old = etcd.keys[put.key]
        guard let value = put.value ?? old?.pair.value, let id = put.lease ?? old?.pair.lease else {
            throw .keyNotFound
        }
        if put.lease != nil { _ = try lease(withID: id) }
        try requireRight(to: put.key)
        let attached = etcd.keys.values.count { $0.pair.lease == id && $0.pair.key != put.key }
        guard attached < limits.keysPerLease else { throw .limit("") }
        let pair = KeyValue(
            put.key, value: value, createRevision: old?.pair.createRevision ?? index,
            modRevision: index, version: (old?.pair.version ?? 0) + 1, lease: id)
        let new =
            old.map { Key(pair: pair, latch: $0.latch, participant: $0.participant) }
            ?? Key(new: pair)
        if old == nil {
            let queued = etcd.keys.values.count { $0.latch == new.latch }
            guard !isClosed(new.latch) else { throw .limit("") }
            guard queued < limits.participantsPerLatch, hasRoom(for: keyChanges.count + 1) else {
                throw .limit("")
            }
            guard latches[new.latch]?.showsKeys ?? true else { throw .latchTaken(new.latch) }
        }
        change(put.key, to: new)
        let previous = old.map { [$0.pair] } ?? []
        return KeyResult(pairs: put.returnsPrevious ? previous : [], count: previous.count)
    }

    /// The key of another caller's lease needs the right `operate`.
    private func requireRight(to key: ByteString) throws(KeyRefusal) {
        guard let old = etcd.keys[key], session(withID: old.pair.lease) == nil,
            !rules.allows(caller, .operate, onKeys: KeyRange(key))
        else { return }
        throw .foreignKey(old.latch)
    }

    private mutating func change(_ key: ByteString, to new: Key?) {
        keyChanges.append(
            KeyChange(key: key, revision: index, old: etcd.keys[key]?.pair, new: new?.pair))
        etcd.keys[key] = new
    }

    /// Adds this entry's changes to the history, and shows them in their latches.
    private mutating func showChanges(
        after before: KeyState, _ cause: Cause, ended: [KeyLeaseID: Session] = [:]
    ) {
        etcd.history += keyChanges
        while etcd.history.count > limits.keyEvents {
            let oldest = etcd.history[0].revision
            etcd.history.removeAll { $0.revision == oldest }
            etcd.droppedThrough = oldest
        }
        let names = keyChanges.flatMap { [before.keys[$0.key]?.latch, etcd.keys[$0.key]?.latch] }
        for name in Set(names.compactMap { $0 }).sorted() {
            let former = before.keys(in: name).first.flatMap { ended[$0.pair.lease] }
            show(etcd.keys(in: name), in: name, cause, formerLease: former)
        }
    }
}

extension MachineModel.KeyState {
    /// The keys of a latch, oldest first.
    func keys(in latch: PrimitiveName) -> [MachineModel.Key] {
        keys.values.filter { $0.latch == latch }.sorted {
            ($0.pair.createRevision, $0.pair.key) < ($1.pair.createRevision, $1.pair.key)
        }
    }
}

extension MachineModel.Key {
    /// A key that ends in a slash and its lease's id queues in the latch that the rest names.
    fileprivate init(new pair: KeyValue) {
        let (text, hex) = (pair.key.ascii, String(pair.lease, radix: 16))
        let suffix = ["/\(hex)", "/\(pair.lease)"].first { text.hasSuffix($0) }
        let name = String(text.dropLast(suffix?.count ?? 0))
        self.init(
            pair: pair, latch: PrimitiveName(namespace: "etcd.v3", name: name),
            participant: suffix == nil ? "lease-\(hex)" : text)
    }
}

extension MachineModel.KeyChange {
    package init(_ event: KeyEvent) {
        self.init(key: event.key, revision: event.revision, old: event.previous, new: event.current)
    }
}

extension [MachineModel.KeyChange] {
    /// The changes by revision, and within a revision by key.
    package var ordered: Self { sorted { ($0.revision, $0.key) < ($1.revision, $1.key) } }
}

extension PrimitiveName {
    package var isOfEtcd: Bool { namespace == "etcd.v3" }
}

extension ByteString {
    package var ascii: String { String(decoding: bytes, as: UTF8.self) }
}

extension KeyRange {
    static let everything = KeyRange(ByteString([0]), end: ByteString([0]))

    package func covers(_ other: ByteString) -> Bool {
        guard !end.bytes.isEmpty else { return other.bytes == key.bytes }
        return !other.bytes.lexicographicallyPrecedes(key.bytes)
            && (end.bytes == [0] || other.bytes.lexicographicallyPrecedes(end.bytes))
    }
}
