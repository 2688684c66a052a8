/// The work and the answer that one request may still cause. Every node does the work of a
/// transaction, and does nothing else meanwhile.
struct KeyBudget {
    private let limits: Limits
    private var visits: Int = 0
    private var bytes: Int = 0

    init(_ limits: Limits) { self.limits = limits }

    mutating func visit() throws(KeyRefusal) {
        visits += 1
        guard visits <= limits.keysInAll else {
            throw .limit(
                "a request looks at no more than \(limits.keysInAll) keys; use smaller ranges")
        }
    }

    mutating func answer(bytes count: Int) throws(KeyRefusal) {
        bytes += count
        guard bytes <= limits.keyAnswerBytes else {
            throw .limit(
                "an answer has no more than \(limits.keyAnswerBytes) bytes; set a limit, or use "
                    + "smaller ranges")
        }
    }
}

// Comparisons and ranges.
extension KeySpace {
    func meets(_ comparisons: [KeyComparison], _ budget: inout KeyBudget) throws(KeyRefusal) -> Bool
    {
        for comparison in comparisons {
            var holds: Bool?
            try visit(comparison.range, &budget) { row in
                holds = comparison.holds(for: row.pair)
                return holds == true
            }
            guard holds ?? comparison.holds(for: nil) else { return false }
        }
        return true
    }

    /// Passes the rows of a range to `body` in the order of their keys, while it returns true.
    func visit(
        _ range: KeyRange, _ budget: inout KeyBudget, _ body: (Row) -> Bool
    ) throws(KeyRefusal) {
        guard !range.isOneKey else {
            if let row = rows[range.key] { _ = body(row) }
            return
        }
        let bound = range.upperBound
        var rest = rows.from(range.key)
        while let (key, row) = rest.next(), bound.map({ key < $0 }) ?? true {
            try budget.visit()
            guard body(row) else { return }
        }
    }

    /// - Parameter revisions: The revisions at which the keys were as they are now.
    func read(
        _ query: RangeQuery, validAt revisions: (first: Revision, last: Revision),
        _ budget: inout KeyBudget
    ) throws(KeyRefusal) -> KeyResult {
        guard query.revision <= revisions.last else { throw .futureRevision }
        guard query.revision == 0 || query.revision >= revisions.first else { throw .compacted }
        let range = query.range
        var result = KeyResult()
        result.count = count(in: range)
        guard query.detail != .count, result.count > 0 else { return result }
        let limit = query.limit == 0 ? result.count : min(Int(clamping: query.limit), result.count)
        // One more key shows that the limit has cut the list.
        if query.order == .createRevision, let line = line(filling: range, count: result.count) {
            result.pairs = try find(query, in: line, atLeast: limit + 1, &budget)
        } else {
            result.pairs = try scan(query, atLeast: limit + 1, &budget)
        }
        result.hasMore = result.pairs.count > limit
        if result.hasMore { result.pairs.removeLast(result.pairs.count - limit) }
        for pair in result.pairs {
            try budget.answer(
                bytes: pair.byteCount - (query.detail == .keysOnly ? pair.value.count : 0))
        }
        return result
    }

    func count(in range: KeyRange) -> Int {
        guard range.isOneKey else { return rows.count(from: range.key, below: range.upperBound) }
        return rows[range.key] == nil ? 0 : 1
    }

    /// About the largest number of keys that ``read(_:validAt:_:)`` looks at; at least 1.
    func mostVisits(of query: RangeQuery) -> Int {
        guard !query.range.isOneKey, query.detail != .count else { return 1 }
        let count = max(1, count(in: query.range))
        guard query.limit > 0, query.limit < count - 1, query.minimumModRevision == 0,
            query.maximumModRevision == .max
        else { return count }
        let endsEarly: Bool =
            query.order == .createRevision
            ? line(filling: query.range, count: count) != nil
            : query.order == .key && !query.isDescending && query.minimumCreateRevision == 0
                && query.maximumCreateRevision == .max
        return endsEarly ? Int(query.limit) + 1 : count
    }

    private func scan(
        _ query: RangeQuery, atLeast wanted: Int, _ budget: inout KeyBudget
    ) throws(KeyRefusal) -> [KeyValue] {
        let isInOrder = query.order == .key && !query.isDescending
        var pairs: [KeyValue] = []
        try visit(query.range, &budget) { row in
            if query.admits(row.pair) { pairs.append(row.pair) }
            return !isInOrder || pairs.count < wanted
        }
        guard pairs.count > 1 else { return pairs }
        let ranks: [UInt64]
        switch query.order {
        case .key: return query.isDescending ? pairs.reversed() : pairs
        case .version: ranks = pairs.map(\.version)
        case .createRevision: ranks = pairs.map(\.createRevision)
        case .modRevision: ranks = pairs.map(\.modRevision)
        case .value: ranks = Self.ranks(of: pairs.map(\.value))
        }
        // To sort plain numbers is many times faster. The positions are in the order of the keys.
        let (isByValue, isDescending) = (query.order == .value, query.isDescending)
        typealias Ranked = (rank: UInt64, position: Int)
        func precedes(_ left: Ranked, _ right: Ranked) -> Bool {
            if left.rank != right.rank { return (left.rank < right.rank) != isDescending }
            guard isByValue, left.rank & 0xFF == 8,
                pairs[left.position].value != pairs[right.position].value
            else { return left.position < right.position }
            return (pairs[left.position].value < pairs[right.position].value) != isDescending
        }
        // Only those before the last of the best so far can be wanted.
        var (best, last): ([Ranked], Ranked?) = ([], nil)
        for (position, rank) in ranks.enumerated() {
            if let last, precedes(last, (rank, position)) { continue }
            best.append((rank, position))
            guard best.count == 2 * wanted else { continue }
            best.sort(by: precedes)
            best.removeLast(wanted)
            last = best.last
        }
        best.sort(by: precedes)
        return best.prefix(wanted).map { pairs[$0.position] }
    }

    /// The first seven bytes after those that all values share, and then the number of bytes after
    /// the shared ones, up to 8. A smaller rank means a smaller value. Equal ranks mean equal
    /// values unless they end in 8.
    private static func ranks(of values: [ByteString]) -> [UInt64] {
        guard let least = values.min(), let greatest = values.max() else { return [] }
        let shared: Int = zip(least.bytes, greatest.bytes).prefix { $0 == $1 }.count
        return values.map { (value: ByteString) -> UInt64 in
            let begin: UInt64 = (shared..<shared + 7).reduce(0) { rank, position in
                rank << 8 | UInt64(position < value.count ? value.bytes[position] : 0)
            }
            return begin << 8 | UInt64(min(value.count - shared, 8))
        }
    }

    /// The line whose keys are exactly the `count` keys of the range; nil if there is none.
    ///
    /// Lock clients ask for the oldest key under `name/`, and for the one before their own. The
    /// line answers both without a pass over the queue.
    private func line(filling range: KeyRange, count: Int) -> SortedChunks<Birth>? {
        guard count > 2, range.key.bytes.last == Seat.separator,
            range.key.count <= Seat.bytesNeverCut, range == KeyRange(prefix: range.key)
        else { return nil }
        let name = ByteString(Array(range.key.bytes.dropLast()))
        guard let line = lines[PrimitiveName(key: name)], line.count == count, rows[name] == nil
        else { return nil }
        return line
    }

    private func find(
        _ query: RangeQuery, in line: SortedChunks<Birth>, atLeast wanted: Int,
        _ budget: inout KeyBudget
    ) throws(KeyRefusal) -> [KeyValue] {
        var pairs: [KeyValue] = []
        func take(from first: Revision, through last: Revision) throws(KeyRefusal) {
            var births = line.from(Birth(revision: first))
            while pairs.count < wanted, let birth = births.next(), birth.revision <= last {
                try budget.visit()
                if let pair = rows[birth.key]?.pair, query.admits(pair) { pairs.append(pair) }
            }
        }
        guard query.isDescending else {
            try take(from: query.minimumCreateRevision, through: query.maximumCreateRevision)
            return pairs
        }
        var bound = query.maximumCreateRevision.addingSaturated(1)
        while pairs.count < wanted, let birth = line.last(below: Birth(revision: bound)),
            birth.revision >= query.minimumCreateRevision
        {
            // The keys of one revision ascend.
            try take(from: birth.revision, through: birth.revision)
            bound = birth.revision
        }
        return pairs
    }
}
