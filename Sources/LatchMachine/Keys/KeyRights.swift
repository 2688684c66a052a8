/// The rules of ``PrimitiveName/keyNamespace`` as intervals of keys.
///
/// A rule for `x` covers the key `x` and all keys under `x/`. A rule for `x*` covers all keys that
/// begin with `x`.
struct KeyRights: Sendable {
    private struct Interval {
        let first: ByteString
        /// Nil: no end.
        var bound: ByteString?
    }

    /// For each identity and each right, the keys to which it has at least that right. Both the
    /// identities and the intervals ascend, and no two intervals touch.
    private var owners: [(identity: String, intervals: [[Interval]])] = []

    /// - Parameter rules: In order.
    init(_ rules: [AccessRule] = []) {
        var rest = rules.filter { $0.firstName.isInKeyNamespace }[...]
        while let identity = rest.first?.identity {
            let own = rest.prefix { $0.identity.hasSameBytes(as: identity) }
            rest = rest.dropFirst(own.count)
            var all: [(right: Right, interval: Interval)] = []
            for rule in own {
                let name = ByteString(unescaping: rule.firstName.name.utf8)
                let ranges =
                    rule.isPrefix
                    ? [KeyRange(prefix: name)]
                    : [KeyRange(name), KeyRange(prefix: ByteString(name.bytes + [Seat.separator]))]
                for range in ranges {
                    all.append((rule.right, Interval(first: range.key, bound: range.upperBound)))
                }
            }
            all.sort { $0.interval.first < $1.interval.first }
            let intervals: [[Interval]] = Right.allCases.map { right in
                Self.joined(all.filter { $0.right >= right }.map(\.interval))
            }
            owners.append((identity, intervals))
        }
    }

    /// Joins the ascending intervals that overlap or touch.
    private static func joined(_ intervals: [Interval]) -> [Interval] {
        var apart: [Interval] = []
        for next in intervals {
            guard let last = apart.last, last.bound.map({ next.first <= $0 }) ?? true else {
                apart.append(next)
                continue
            }
            if let bound = last.bound {
                apart[apart.count - 1].bound = next.bound.map { max($0, bound) }
            }
        }
        return apart
    }

    /// The intervals of the identity's own rules, and of the rules for everybody.
    private func intervals(
        for identity: String, _ right: Right
    ) -> (own: [Interval], common: [Interval]) {
        func find(_ name: String) -> [Interval] {
            let place: Int = owners.lowerBound { $0.identity.compareBytes(with: name) < 0 }
            guard place < owners.count, owners[place].identity.hasSameBytes(as: name) else {
                return []
            }
            return owners[place].intervals[Int(right.rawValue) - 1]
        }
        return (find(identity), identity == AccessRule.anonymous ? [] : find(AccessRule.everybody))
    }

    /// Whether the rules together give the right to every key that can be in the range.
    func allows(_ identity: String, _ right: Right, on range: KeyRange) -> Bool {
        func find(_ key: ByteString, in intervals: [Interval]) -> Interval? {
            let above: Int = intervals.lowerBound { $0.first <= key }
            guard above > 0, intervals[above - 1].bound.map({ key < $0 }) ?? true else {
                return nil
            }
            return intervals[above - 1]
        }
        let (own, common) = intervals(for: identity, right)
        let end = range.upperBound
        var uncovered = range.key
        while let interval = find(uncovered, in: own) ?? find(uncovered, in: common) {
            guard let bound = interval.bound else { return true }
            if let end, end <= bound { return true }
            uncovered = bound
        }
        return false
    }

    func names(_ identity: String) -> Bool {
        let (own, common) = intervals(for: identity, .observe)
        return !own.isEmpty || !common.isEmpty
    }
}

extension AccessRules {
    /// Whether an identity has this right to the whole range. An answer with only the permitted
    /// keys could hide a holder.
    package func allows(_ identity: String, _ right: Right, onKeys range: KeyRange) -> Bool {
        allows(identity, right, on: nil) || keyRights.allows(identity, right, on: range)
    }

    /// Answers a question about a name. Among the keys, a name stands for the queue of its lock,
    /// and one that ends in `*` for all keys that begin so. Operators act on latches.
    package func allows(_ identity: String, _ right: Right, asking name: PrimitiveName) -> Bool {
        guard name.isInKeyNamespace, right <= .hold else {
            return allows(identity, right, on: name)
        }
        let text = name.name.utf8
        let prefix: [UInt8] =
            text.last == UInt8(ascii: "*")
            ? ByteString(unescaping: text.dropLast()).bytes
            : ByteString(unescaping: text).bytes + [Seat.separator]
        return allows(identity, right, onKeys: KeyRange(prefix: ByteString(prefix)))
    }

    /// Whether an identity may observe at least one key.
    package func allowsSomeKey(_ identity: String) -> Bool {
        allows(identity, .observe, on: nil) || keyRights.names(identity)
    }
}

extension LatchMachine {
    /// The latch of the first key of a lease that the caller may not hold; nil if there is none.
    package func forbiddenKey(of lease: LeaseID, for caller: String) -> PrimitiveName? {
        let key = state.keySpace.value.attached(to: lease).first {
            !state.access.allows(caller, .hold, onKeys: KeyRange($0))
        }
        return key.flatMap { state.keySpace.value.rows[$0]?.seat.latch }
    }
}
