/// The rules as numbers and bytes. Each call of a client asks this table, so a question counts no
/// references and allocates nothing.
package final class RuleTable: Sendable {
    private typealias Bytes = UnsafeRawBufferPointer

    /// One rule. Its texts are places in `texts`.
    private struct Row {
        let right: Right
        let coversEverything: Bool
        let isPrefix: Bool
        let identity: Range<Int>
        let namespace: Range<Int>
        /// The name of the latch, or the prefix without its `*`.
        let latch: Range<Int>
    }

    private let texts: [UInt8]
    /// In the order of their buckets.
    private let rows: [Row]
    /// The first row of each bucket, and then the end of the rows.
    private let starts: [Int]

    /// The bucket with the rules for everybody. Identities have the buckets before it.
    private static let common = 1_024
    static let empty = RuleTable([])

    init(_ rules: [AccessRule]) {
        var texts: [UInt8] = []
        func place(_ text: String) -> Range<Int> {
            texts += text.utf8
            return (texts.count - text.utf8.count)..<texts.count
        }
        var buckets = [[Row]](repeating: [], count: Self.common + 1)
        for rule in rules {
            let isCommon = rule.identity == AccessRule.everybody
            buckets[isCommon ? Self.common : rule.identity.withBytes(Self.bucket)].append(
                Row(
                    right: rule.right, coversEverything: rule.coversEverything,
                    isPrefix: rule.isPrefix, identity: place(rule.identity),
                    namespace: place(rule.namespace), latch: place(rule.firstName.name)))
        }
        self.texts = texts
        rows = Array(buckets.joined())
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

    /// - Parameter identity: Nil if all rows of the bucket count.
    @inline(__always)
    private func allows(
        in bucket: Int, for identity: Bytes?, _ right: Right, on name: PrimitiveName?
    ) -> Bool {
        texts.withUnsafeBytes { texts in
            @inline(__always) func matches(
                _ place: Range<Int>, _ text: Bytes, isPrefix: Bool = false
            ) -> Bool {
                guard isPrefix ? text.count >= place.count : text.count == place.count else {
                    return false
                }
                return equal(
                    Bytes(rebasing: texts[place]),
                    Bytes(start: text.baseAddress, count: place.count))
            }
            for position in starts[bucket]..<starts[bucket + 1] {
                let row = rows[position]
                guard row.right >= right, identity.map({ matches(row.identity, $0) }) ?? true else {
                    continue
                }
                if row.coversEverything { return true }
                if let name,
                    name.name.withBytes({ matches(row.latch, $0, isPrefix: row.isPrefix) }),
                    name.namespace.withBytes({ matches(row.namespace, $0) })
                {
                    return true
                }
            }
            return false
        }
    }
}
