import LatchMachine
import RaftCore

// The commands and reads of etcd's API in a drill.
extension MachineDrill {
    private static let locks = ["l", "l", "l", "l/m", "n"]

    private mutating func lock() -> String {
        queuesKeys && !seldom() ? Self.locks[0] : generator.pick(Self.locks)
    }

    mutating func latchOfKeys() -> PrimitiveName {
        PrimitiveName(namespace: "etcd.v3", name: generator.pick(Self.locks))
    }

    private mutating func leaseID() -> KeyLeaseID {
        let known = model.etcd.leases.keys.sorted()
        return known.isEmpty || seldom() ? generator.pick([0, 11, -12]) : generator.pick(known)
    }

    private mutating func knownPair() -> KeyValue? {
        let pairs = model.etcd.pairs(in: .everything)
        return pairs.isEmpty ? nil : generator.pick(pairs)
    }

    /// The key of a lock under this lease, a plain key, or one that exists.
    private mutating func key(under id: KeyLeaseID) -> ByteString {
        if generator.happens(permille: 300), let pair = knownPair() { return pair.key }
        let lock = self.lock()
        let isPlain = generator.happens(permille: queuesKeys ? 20 : 250)
        let hex = String(id, radix: 16)
        return ByteString(isPlain ? lock : lock + "/" + generator.pick([hex, hex, "\(id)"]))
    }

    private mutating func range() -> KeyRange {
        let (lock, id) = (self.lock(), leaseID())
        let key = self.key(under: id)
        let queue = KeyRange(ByteString(lock + "/"), end: ByteString(lock + "0"))
        return generator.pick([
            KeyRange(key), KeyRange(key), queue, queue, KeyRange(key, end: ByteString([0])),
            KeyRange(ByteString(lock), end: key),
        ])
    }

    /// A revision at or beside one that a key has.
    private mutating func revision() -> UInt64 {
        let pair = knownPair()
        let known = generator.pick([pair?.createRevision, pair?.modRevision]) ?? model.index
        return max(1, known) + generator.draw(upTo: 2) - 1
    }

    private mutating func query() -> RangeQuery {
        var query = RangeQuery(range())
        query.limit = generator.pick([0, 1, 1, 2, 3])
        query.order = generator.pick(
            RangeQuery.Order.allCases + [.createRevision, .createRevision])
        query.isDescending = generator.happens(permille: 400)
        query.detail = generator.pick([.everything, .everything, .keysOnly, .count])
        let bounds: [WritableKeyPath<RangeQuery, Revision>] = [
            \.minimumModRevision, \.maximumModRevision, \.minimumCreateRevision,
            \.maximumCreateRevision, \.maximumCreateRevision, \.revision,
        ]
        for bound in bounds where generator.happens(permille: 100) {
            query[keyPath: bound] = revision()
        }
        return query
    }

    private mutating func value() -> ByteString { ByteString(generator.pick(["", "v", "w"])) }

    private mutating func comparison() -> KeyComparison {
        let target = generator.pick(KeyComparison.Target.allCases)
        let relation = generator.pick(KeyComparison.Relation.allCases)
        let numbers: [Int64] = [0, 1, Int64(revision()), leaseID()]
        let number = target == .value ? 0 : generator.pick(numbers)
        return KeyComparison(
            range(), target, relation, number: number,
            value: target == .value ? value() : ByteString())
    }

    private mutating func operation(under id: KeyLeaseID) -> KeyOperation {
        let returnsPrevious = generator.happens(permille: 400)
        switch generator.below(10) {
        case 0..<3: return .range(query())
        case 3 where !queuesKeys || generator.happens(permille: 300):
            return .delete(range(), returnsPrevious: returnsPrevious)
        default:  // default: open set (a draw)
            return .put(
                KeyPut(
                    key(under: id), value: seldom() ? nil : value(), lease: seldom() ? nil : id,
                    returnsPrevious: returnsPrevious))
        }
    }

    /// A command, and the owner of the lease that it uses.
    mutating func keyCommand() -> (command: Command, owner: String?) {
        let id = leaseID()
        let owner = model.etcd.leases[id].flatMap { model.sessions[$0]?.owner }
        if model.etcd.leases.count < (queuesKeys ? 3 : 1) + generator.below(4) {
            let isLong = generator.happens(permille: 100)
            let long: [UInt64] = [86_400, 86_401, 9_000_000_000, 9_000_000_001]
            let seconds: UInt64 = generator.pick(isLong || seldom() ? long : [0, 3])
            let wanted: KeyLeaseID = generator.pick([0, 0, 11, -12])
            return (.keyed(.grant(wanted, seconds: seconds, isLong: isLong)), nil)
        }
        let latch = latchOfKeys()
        switch generator.below(24) {
        case 0: return (.keyed(.revoke(id)), owner)
        case 1, 2: return (.keyed(.renew(id)), owner)
        case 3: return (.delete([latch], evenIfHeld: generator.happens(permille: 400)), nil)
        case 4:
            let name = participant(in: latch)
            return (.evict(latch, participant: name, session: 0, fencingToken: 0), nil)
        case 5: return (.handOverByOperator(latch, fencingToken: token(of: latch), to: "p"), nil)
        case 6, 7:
            let rule = AccessRule(
                identity: generator.pick(["c0", "c1", "*"]),
                right: generator.pick([.observe, .hold, .operate]), namespace: "etcd.v3",
                latch: generator.pick(Self.locks + ["l*", "l/*", "l/4*", "m*", "*"]))
            return (.changeRules(of: model.rules.revision, adding: [rule], removing: []), "admin")
        default:  // default: open set (a draw)
            var transaction = Transaction()
            for _ in 0..<generator.below(3) { transaction.comparisons.append(comparison()) }
            for _ in 0..<(seldom() ? 0 : 1 + generator.below(3)) {
                transaction.success.append(operation(under: id))
            }
            for _ in 0..<generator.below(3) { transaction.failure.append(operation(under: id)) }
            return (.keyed(.transact(transaction)), owner)
        }
    }

    mutating func compareKeyReads() throws(Violation) {
        let (caller, id) = (generator.pick(Self.callers), leaseID())
        let queries: [KeyQuery] = [
            .read(Transaction(then: [.range(query())])), .timeToLive(id, listsKeys: true), .leases,
        ]
        for query in queries {
            let reader = generator.pick([nil, caller])
            let actual = machine.answer(query, for: reader)
            let expected = model.answer(query, for: reader)
            try require(
                actual == expected, "I42 model", "\(query) gets \(actual), not \(expected)")
        }
        let (access, rules) = (machine.access, model.rules)
        let (keys, right) = (range(), generator.pick(Right.allCases))
        let forbidden = machine.lease(withID: id, for: caller).flatMap {
            machine.forbiddenKey(of: $0, for: caller)
        }
        try require(
            access.allows(caller, right, onKeys: keys) == rules.allows(caller, right, onKeys: keys)
                && access.allowsSomeKey(caller) == rules.allowsSomeKey(caller)
                && forbidden == model.seen(by: caller).forbiddenLatch(of: id), "I43 rights",
            "\(access.rules) judge the right \(right) of \(caller) to \(keys), or to \(id), wrongly"
        )
        // Often the last revision that is lost, or the first one that is not.
        let edge = model.lostRevision + generator.draw(upTo: 1)
        let known = revision()
        let (watched, start) = (range(), max(1, generator.pick([edge, known])))
        try compareReplay(of: watched, from: start)
    }

    private func compareReplay(of range: KeyRange, from start: UInt64) throws(Violation) {
        let actual: MachineModel.Replay =
            switch machine.replay(range, from: start) {
            case .events(let events): .events(events.map { MachineModel.KeyChange($0) })
            case .compacted(let oldest): .compacted(oldest: oldest)
            }
        let expected = model.replay(range, from: start)
        try require(
            actual == expected, "I52 watches of keys",
            "\(range) from \(start) is replayed as \(actual), not \(expected)")
    }
}
