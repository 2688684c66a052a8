import BinaryCoding
import LatchMachine
import SeededRandom
import Testing

/// The rules of keys as plainly as possible: one list, a copy for each transaction, no index.
private struct KeyModel {
    struct Event: Equatable {
        let key: ByteString
        let revision: Revision
        let current: KeyValue?
        let previous: KeyValue?
    }

    var leases: Set<KeyLeaseID> = []
    var pairs: [KeyValue] = []
    var events: [Event] = []

    static func has(_ range: KeyRange, _ key: ByteString) -> Bool {
        if range.end.isEmpty { return key.bytes == range.key.bytes }
        return !key.bytes.lexicographicallyPrecedes(range.key.bytes)
            && (range.end.bytes == [0] || key.bytes.lexicographicallyPrecedes(range.end.bytes))
    }

    private func pairs(in range: KeyRange) -> [KeyValue] {
        pairs.filter { Self.has(range, $0.key) }.sorted {
            $0.key.bytes.lexicographicallyPrecedes($1.key.bytes)
        }
    }

    mutating func apply(_ command: KeyCommand, at revision: Revision) -> KeyAnswer {
        switch command {
        case .grant(let id, let seconds):
            return leases.insert(id).inserted
                ? .alive(id, seconds: seconds) : .refused(.leaseExists)
        case .renew(let id):
            return leases.contains(id) ? .alive(id, seconds: 9) : .refused(.leaseNotFound)
        case .revoke(let id):
            guard leases.remove(id) != nil else { return .refused(.leaseNotFound) }
            remove(pairs.filter { $0.lease == id }.sorted { $0.key < $1.key }, at: revision)
            return .done
        case .transact(let transaction):
            let before = self
            do throws(KeyRefusal) {
                try transaction.validate()
                let succeeded = transaction.comparisons.allSatisfy(holds)
                var results: [KeyResult] = []
                for operation in succeeded ? transaction.success : transaction.failure {
                    results.append(try perform(operation, at: revision))
                }
                return .transacted(succeeded: succeeded, results)
            } catch {
                self = before
                return .refused(error)
            }
        }
    }

    private func holds(_ comparison: KeyComparison) -> Bool {
        let found = pairs(in: comparison.range)
        if found.isEmpty, comparison.target == .value { return false }
        let none = KeyValue(
            ByteString(), value: ByteString(), createRevision: 0, modRevision: 0, version: 0,
            lease: 0)
        return (found.isEmpty ? [none] : found).allSatisfy { pair in
            let difference: Int64 =
                switch comparison.target {
                case .version: Int64(pair.version) - comparison.number
                case .createRevision: Int64(pair.createRevision) - comparison.number
                case .modRevision: Int64(pair.modRevision) - comparison.number
                case .lease: pair.lease - comparison.number
                case .value: Int64(pair.value.bytes[0]) - Int64(comparison.value.bytes[0])
                }
            return [difference == 0, difference > 0, difference < 0, difference != 0][
                Int(comparison.relation.rawValue)]
        }
    }

    private mutating func remove(_ gone: [KeyValue], at revision: Revision) {
        pairs.removeAll(where: gone.contains)
        events += gone.map { Event(key: $0.key, revision: revision, current: nil, previous: $0) }
    }

    private mutating func perform(_ operation: KeyOperation, at revision: Revision)
        throws(KeyRefusal) -> KeyResult
    {
        let found = pairs(in: operation.range)
        var result = KeyResult()
        result.count = found.count
        switch operation {
        case .delete(_, let returnsPrevious):
            remove(found, at: revision)
            if returnsPrevious { result.pairs = found }
        case .put(let put):
            let old = found.first
            guard let value = put.value ?? old?.value, let lease = put.lease ?? old?.lease else {
                throw .keyNotFound
            }
            guard leases.contains(lease) else { throw .leaseNotFound }
            let new = KeyValue(
                put.key, value: value, createRevision: old?.createRevision ?? revision,
                modRevision: revision, version: (old?.version ?? 0) + 1, lease: lease)
            pairs = pairs.filter { $0 != old } + [new]
            events.append(Event(key: put.key, revision: revision, current: new, previous: old))
            if put.returnsPrevious { result.pairs = found }
        case .range(let query):
            guard query.detail != .count else { break }
            let admitted = found.filter {
                $0.modRevision >= query.minimumModRevision
                    && $0.modRevision <= query.maximumModRevision
                    && $0.createRevision >= query.minimumCreateRevision
                    && $0.createRevision <= query.maximumCreateRevision
            }
            let ranked = admitted.enumerated().map { position, pair -> (Int, Int) in
                let ranks = [
                    UInt64(position), pair.version, pair.createRevision, pair.modRevision,
                    UInt64(pair.value.bytes[0]),
                ]
                return (
                    Int(ranks[Int(query.order.rawValue)]) * (query.isDescending ? -1 : 1), position
                )
            }
            let limit = query.limit == 0 ? .max : Int(query.limit)
            result.pairs = ranked.sorted(by: <).prefix(limit).map { admitted[$0.1] }
            result.hasMore = admitted.count > limit
        }
        return result
    }
}

/// Random commands on few keys and leases, so that they meet often.
private struct KeyDice {
    var random: SplitMix
    var revision: Revision = 0

    mutating func below(_ bound: Int) -> Int { Int(random.next(below: UInt64(bound))) }
    mutating func one<Choice>(of choices: [Choice]) -> Choice { choices[below(choices.count)] }
    mutating func lease() -> KeyLeaseID { one(of: [1, 2, 3, 4, 10, -11]) }
    mutating func value() -> ByteString { ByteString([UInt8(below(3))]) }
    mutating func recent() -> Revision { revision - min(revision, Revision(below(30))) }

    mutating func key(of lease: KeyLeaseID) -> ByteString {
        let hex = String(lease, radix: 16)
        return ByteString(
            below(8) > 0
                ? "a/" + hex : one(of: ["a/\(lease)", "a/b/" + hex, "ab/" + hex, "a", "a/x", "b"]))
    }

    mutating func range() -> KeyRange {
        switch below(6) {
        case 0: KeyRange(key(of: lease()), end: one(of: [ByteString([0]), key(of: lease())]))
        case 1, 2: KeyRange(key(of: lease()))
        // default: open set (numbers)
        default: KeyRange(prefix: ByteString(one(of: ["a/", "a/", "a/", "a"])))
        }
    }

    mutating func operation() -> KeyOperation {
        let kind = below(10)
        if kind == 0 {
            return .delete(
                below(6) == 0 ? range() : KeyRange(key(of: lease())), returnsPrevious: below(2) == 0
            )
        }
        if kind < 5 {
            let id = lease()
            return .put(
                KeyPut(
                    key(of: id), value: below(12) == 0 ? nil : value(),
                    lease: below(6) > 0 ? id : below(3) == 0 ? nil : lease(),
                    returnsPrevious: below(2) == 0))
        }
        var query = RangeQuery(range())
        query.order = below(2) == 0 ? .createRevision : one(of: RangeQuery.Order.allCases)
        (query.limit, query.isDescending) = (UInt64(below(4)), below(2) == 0)
        query.detail = one(of: [.everything, .everything, .keysOnly, .count])
        if below(3) == 0 { query.maximumCreateRevision = recent() }
        if below(6) == 0 { query.minimumCreateRevision = recent() }
        if below(6) == 0 { query.maximumModRevision = recent() }
        if below(6) == 0 { query.minimumModRevision = recent() }
        return .range(query)
    }

    mutating func command() -> KeyCommand {
        let kind = below(20)
        if kind < 4 { return .grant(lease(), seconds: 9) }
        if kind < 6 { return kind == 4 ? .revoke(lease()) : .renew(lease()) }
        let comparisons = (0..<below(3)).map { _ in
            KeyComparison(
                range(), one(of: KeyComparison.Target.allCases),
                one(of: KeyComparison.Relation.allCases),
                number: one(of: [0, 1, 2, Int64(recent())]), value: value())
        }
        return .transact(
            Transaction(
                if: comparisons, then: (0..<below(4)).map { _ in operation() },
                else: (0..<below(4)).map { _ in operation() }))
    }
}

@Suite("Keys against a plain model")
struct KeyModelTests {
    @Test(
        "random commands give the model's answers, events and history",
        arguments: 1...6 as ClosedRange<UInt64>)
    func agreement(seed: UInt64) throws {
        var limits = Limits()
        limits.keyEvents = 12
        var (replica, model) = (Replica(limits), KeyModel())
        var dice = KeyDice(random: SplitMix(seed: seed))
        var longestQueue = 0
        for revision: Revision in 1...600 {
            dice.revision = revision
            replica.checksRestore = revision % 10 == 0
            let (command, known) = (dice.command(), model.events.count)
            try #require(try Command(decoding: Command.keyed(command).encoded()) == .keyed(command))
            let outcomes = replica.apply(.keyed(command))
            let expected = model.apply(command, at: revision)
            try #require(
                outcomes.last == .answer(.keyed(expected, revision: revision)), "\(command)")
            let events = outcomes.flatMap {
                if case .keysChanged(let events) = $0 { events } else { [KeyEvent]() }
            }
            try #require(events.map(Self.plain) == Array(model.events[known...]))

            let (range, start) = (dice.range(), max(1, dice.recent()))
            let past = model.events.filter { $0.revision >= start }
            let wanted = past.filter { KeyModel.has(range, $0.key) }
            switch replica.machine.replay(range, from: start) {
            case .compacted: try #require(past.count > limits.keyEvents && !range.isOneKey)
            case .events(let replayed) where past.count <= limits.keyEvents:
                try #require(replayed.map(Self.plain) == wanted)
            case .events(let replayed):
                // A waiter learns of every deletion, and the last event has the present state.
                try #require(range.isOneKey)
                if let last = wanted.last {
                    try #require(replayed.last.map(\.current) == last.current)
                }
                if wanted.contains(where: { $0.current == nil }) {
                    try #require(replayed.first?.current == nil)
                }
            }
            longestQueue = max(longestQueue, replica.state(.lock("a"))?.participants.count ?? 0)
        }
        #expect(longestQueue >= 4 && model.events.count > 100)
    }

    private static func plain(_ event: KeyEvent) -> KeyModel.Event {
        KeyModel.Event(
            key: event.key, revision: event.revision, current: event.current,
            previous: event.previous)
    }
}
