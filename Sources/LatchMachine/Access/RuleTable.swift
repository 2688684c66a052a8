/// The rules as numbers and bytes. Each call of a client asks this table, so a question counts no
/// references, allocates nothing, and takes a binary search.
package final class RuleTable: Sendable {
    private typealias Bytes = UnsafeRawBufferPointer

    /// One rule for some latches. Its texts are places in `texts`.
    private struct Row {
        let right: Right
        let isPrefix: Bool
        let namespace: Range<Int>
        /// The name of the latch, or the prefix without its `*`.
        let latch: Range<Int>
        /// An earlier row. This chain has all earlier rules that cover the row's first name.
        let outer: Int?
    }

    /// The rules of one identity.
    private struct Group {
        let identity: Range<Int>
        /// Its highest right to everything.
        let everywhere: Right?
        /// In the order of their first names.
        let rows: Range<Int>
    }

    private let texts: [UInt8]
    private let rows: [Row]
    /// In the order of their buckets.
    private let groups: [Group]
    /// The first group of each bucket, and then the end of the groups.
    private let starts: [Int]

    /// The bucket with the rules for everybody. Identities have the buckets before it.
    private static let common = 1_024
    static let empty = RuleTable([])

    init(_ rules: [AccessRule]) {
        var (texts, rows): ([UInt8], [Row]) = ([], [])
        func place(_ text: String) -> Range<Int> {
            texts += text.utf8
            return (texts.count - text.utf8.count)..<texts.count
        }
        var buckets = [[Group]](repeating: [], count: Self.common + 1)
        var rest = rules[...]
        while let identity = rest.first?.identity {
            let own = rest.prefix { $0.identity.hasSameBytes(as: identity) }
            rest = rest.dropFirst(own.count)
            let named = own.filter { !$0.coversEverything }.map { (first: $0.firstName, rule: $0) }
            let begin: Int = rows.count
            var chain: [(rule: AccessRule, position: Int)] = []
            for (first, rule) in named.sorted(by: { $0.first < $1.first }) {
                while chain.last?.rule.covers(first) == false { chain.removeLast() }
                rows.append(
                    Row(
                        right: rule.right, isPrefix: rule.isPrefix,
                        namespace: place(rule.namespace), latch: place(first.name),
                        outer: chain.last?.position))
                chain.append((rule, rows.count - 1))
            }
            let everywhere: Right? = own.filter(\.coversEverything).map(\.right).max()
            let isCommon = identity == AccessRule.everybody
            buckets[isCommon ? Self.common : identity.withBytes(Self.bucket)].append(
                Group(identity: place(identity), everywhere: everywhere, rows: begin..<rows.count))
        }
        self.texts = texts
        self.rows = rows
        groups = Array(buckets.joined())
        starts = buckets.reduce(into: [0]) { $0.append($0[$0.count - 1] + $1.count) }
    }

    /// A weak hash is enough, because only administrators fill the table.
    private static func bucket(of identity: Bytes) -> Int {
        identity.reduce(0) { $0 &* 31 &+ Int($1) } & (common - 1)
    }

    /// Whether an identity has this right to a latch. Nil stands for the whole cluster.
    package func allows(_ identity: String, _ right: Right, on name: PrimitiveName?) -> Bool {
        identity.withBytes { allows(in: Self.bucket(of: $0), for: $0, right, on: name) }
            || allows(in: Self.common, for: nil, right, on: name)
                && identity != AccessRule.anonymous
            || identity == AccessRule.administrator
    }

    /// - Parameter identity: Nil if all groups of the bucket count.
    @inline(__always)
    private func allows(
        in bucket: Int, for identity: Bytes?, _ right: Right, on name: PrimitiveName?
    ) -> Bool {
        texts.withUnsafeBytes { (texts: Bytes) -> Bool in
            for position in starts[bucket]..<starts[bucket + 1] {
                let group = groups[position]
                if let identity, !equal(Bytes(rebasing: texts[group.identity]), identity) {
                    continue
                }
                if let everywhere = group.everywhere, everywhere >= right { return true }
                guard let name else { continue }
                let isAllowed: Bool = name.namespace.withBytes { namespace in
                    name.name.withBytes { allows(group.rows, right, namespace, $0, texts: texts) }
                }
                if isAllowed { return true }
            }
            return false
        }
    }

    /// Names that begin alike stand together. So a rule that covers a name also covers the last
    /// first name that is not above it, and is in the chain of that row.
    @inline(__always)
    private func allows(
        _ own: Range<Int>, _ right: Right, _ namespace: Bytes, _ name: Bytes, texts: Bytes
    ) -> Bool {
        var (above, high) = (own.startIndex, own.endIndex)
        while above < high {
            let middle: Int = (above + high) / 2
            let row = rows[middle]
            var order: Int = compare(Bytes(rebasing: texts[row.namespace]), namespace)
            if order == 0 { order = compare(Bytes(rebasing: texts[row.latch]), name) }
            if order <= 0 { above = middle + 1 } else { high = middle }
        }
        var next: Int? = above > own.startIndex ? above - 1 : nil
        while let position = next {
            let row = rows[position]
            let begin = row.isPrefix ? Bytes(rebasing: name.prefix(row.latch.count)) : name
            if row.right >= right, equal(Bytes(rebasing: texts[row.latch]), begin),
                equal(Bytes(rebasing: texts[row.namespace]), namespace)
            {
                return true
            }
            next = row.outer
        }
        return false
    }
}
