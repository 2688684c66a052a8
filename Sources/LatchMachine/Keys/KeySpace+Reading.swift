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
        result.count =
            range.isOneKey
            ? (rows[range.key] == nil ? 0 : 1)
            : rows.count(from: range.key, below: range.upperBound)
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

    private func scan(
        _ query: RangeQuery, atLeast wanted: Int, _ budget: inout KeyBudget
    ) throws(KeyRefusal) -> [KeyValue] {
        let isInOrder = query.order == .key && !query.isDescending
        var pairs: [KeyValue] = []
        try visit(query.range, &budget) { row in
            if query.admits(row.pair) { pairs.append(row.pair) }
            return !isInOrder || pairs.count < wanted
        }
        func sort(by part: (KeyValue) -> some Comparable) {
            pairs.sort { left, right in
                let (mine, theirs) = (part(left), part(right))
                return mine == theirs ? left.key < right.key : (mine < theirs) != query.isDescending
            }
        }
        switch query.order {
        case .key: if query.isDescending { pairs.reverse() }
        case .version: sort { $0.version }
        case .createRevision: sort { $0.createRevision }
        case .modRevision: sort { $0.modRevision }
        case .value: sort { $0.value }
        }
        return pairs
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
