/// Comparisons, and the operations for either result. It takes effect as a whole, or not at all.
package struct Transaction: Hashable, Sendable {
    package var comparisons: [KeyComparison]
    package var success: [KeyOperation]
    package var failure: [KeyOperation]

    /// The largest number of comparisons, and of operations in each branch.
    package static let mostOperations: Int = 128
    /// The longest key and the longest value, in bytes.
    package static let mostBytes: Int = 1_024

    package init(
        if comparisons: [KeyComparison] = [], then success: [KeyOperation] = [],
        else failure: [KeyOperation] = []
    ) {
        self.comparisons = comparisons
        self.success = success
        self.failure = failure
    }

    package var isReadOnly: Bool { success.allSatisfy(\.isRead) && failure.allSatisfy(\.isRead) }

    /// Throws the mistake that makes the transaction invalid in every state.
    package func validate() throws(KeyRefusal) {
        guard max(comparisons.count, success.count, failure.count) <= Self.mostOperations else {
            throw .tooManyOperations
        }
        for comparison in comparisons {
            try comparison.range.validate()
            guard comparison.value.count <= Self.mostBytes else { throw .tooLarge }
        }
        for operation in success { try operation.validate() }
        for operation in failure { try operation.validate() }
        guard !Self.writesKeyTwice(success), !Self.writesKeyTwice(failure) else {
            throw .duplicateKey
        }
    }

    /// Deletions may overlap, because the second one finds nothing.
    package static func writesKeyTwice(_ branch: [KeyOperation]) -> Bool {
        branch.indices.contains { position in
            guard case .put(let put) = branch[position] else { return false }
            return branch.indices.contains {
                $0 != position && !branch[$0].isRead && branch[$0].range.contains(put.key)
            }
        }
    }
}

/// A condition that every key of a range must meet. Without a key, all numbers count as 0, and a
/// comparison of the value fails.
package struct KeyComparison: Hashable, Sendable {
    /// The numbers are those of etcd's API, and logs contain them.
    package enum Relation: UInt8, Sendable, CaseIterable {
        case equal, greater, less, notEqual
    }

    /// The numbers are those of etcd's API, and logs contain them.
    package enum Target: UInt8, Sendable, CaseIterable {
        case version, createRevision, modRevision, value, lease
    }

    package let range: KeyRange
    package let target: Target
    package let relation: Relation
    /// The right side for every target but `value`.
    package let number: Int64
    package let value: ByteString

    package init(
        _ range: KeyRange, _ target: Target, _ relation: Relation, number: Int64 = 0,
        value: ByteString = ByteString()
    ) {
        self.range = range
        self.target = target
        self.relation = relation
        self.number = number
        self.value = value
    }

    func holds(for pair: KeyValue?) -> Bool {
        switch target {
        case .version: relates(Int64(clamping: pair?.version ?? 0), number)
        case .createRevision: relates(Int64(clamping: pair?.createRevision ?? 0), number)
        case .modRevision: relates(Int64(clamping: pair?.modRevision ?? 0), number)
        case .value: pair.map { relates($0.value, value) } ?? false
        case .lease: relates(pair?.lease ?? 0, number)
        }
    }

    private func relates<Side: Comparable>(_ left: Side, _ right: Side) -> Bool {
        switch relation {
        case .equal: left == right
        case .greater: left > right
        case .less: left < right
        case .notEqual: left != right
        }
    }
}

/// One step of a transaction. It sees the effects of the steps before it.
package enum KeyOperation: Hashable, Sendable {
    case range(RangeQuery)
    case put(KeyPut)
    case delete(KeyRange, returnsPrevious: Bool = false)

    package var range: KeyRange {
        switch self {
        case .range(let query): query.range
        case .put(let put): KeyRange(put.key)
        case .delete(let range, _): range
        }
    }

    package var isRead: Bool {
        if case .range = self { true } else { false }
    }

    fileprivate func validate() throws(KeyRefusal) {
        try range.validate()
        guard case .put(let put) = self else { return }
        guard put.value?.count ?? 0 <= Transaction.mostBytes else { throw .tooLarge }
        guard put.lease != 0 else { throw .needsLease }
    }
}

/// Creates a key, or gives it a new version.
package struct KeyPut: Hashable, Sendable {
    package let key: ByteString
    /// Nil: the key must exist, and keeps its value.
    package let value: ByteString?
    /// Nil: the key must exist, and keeps its lease.
    package let lease: KeyLeaseID?
    package let returnsPrevious: Bool

    package init(
        _ key: ByteString, value: ByteString?, lease: KeyLeaseID?, returnsPrevious: Bool = false
    ) {
        self.key = key
        self.value = value
        self.lease = lease
        self.returnsPrevious = returnsPrevious
    }
}

/// Asks for the keys of a range. The filters come first, then the order, then the limit.
package struct RangeQuery: Hashable, Sendable {
    /// The numbers are those of etcd's API, and logs contain them.
    package enum Order: UInt8, Sendable, CaseIterable {
        case key, version, createRevision, modRevision, value
    }

    /// The part of the keys that the answer needs. Logs contain the numbers.
    package enum Detail: UInt8, Sendable, CaseIterable {
        case everything, keysOnly, count
    }

    package var range: KeyRange
    /// 0: no limit.
    package var limit: UInt64 = 0
    /// The state to read; 0 for the present one.
    package var revision: Revision = 0
    /// Keys that are equal in this respect ascend.
    package var order: Order = .key
    package var isDescending: Bool = false
    package var detail: Detail = .everything
    package var minimumModRevision: Revision = 0
    package var maximumModRevision: Revision = .max
    package var minimumCreateRevision: Revision = 0
    package var maximumCreateRevision: Revision = .max

    package init(_ range: KeyRange) { self.range = range }

    func admits(_ pair: KeyValue) -> Bool {
        minimumModRevision <= pair.modRevision && pair.modRevision <= maximumModRevision
            && minimumCreateRevision <= pair.createRevision
            && pair.createRevision <= maximumCreateRevision
    }
}

extension KeyRange {
    /// The end may have one more byte than a key, so that a range can end right after any key.
    package func validate() throws(KeyRefusal) {
        guard !key.isEmpty else { throw .emptyKey }
        guard key.count <= Transaction.mostBytes, end.count <= Transaction.mostBytes + 1 else {
            throw .tooLarge
        }
    }
}
