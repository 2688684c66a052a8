/// The rules of ``PrimitiveName/keyNamespace`` as intervals of keys.
///
/// A rule for `x` covers the key `x` and all keys under `x/`. A rule for `x*` covers all keys that
/// begin with `x`.
struct KeyRights: Sendable {
    private struct Interval {
        let identity: String
        let right: Right
        let first: ByteString
        /// Nil: no end.
        let bound: ByteString?
    }

    /// In the order of their first keys.
    private var intervals: [Interval] = []

    init(_ rules: [AccessRule] = []) {
        for rule in rules where rule.firstName.isInKeyNamespace {
            let name = ByteString(unescaping: rule.firstName.name.utf8)
            let ranges =
                rule.isPrefix
                ? [KeyRange(prefix: name)]
                : [KeyRange(name), KeyRange(prefix: ByteString(name.bytes + [Seat.separator]))]
            intervals += ranges.map {
                Interval(
                    identity: rule.identity, right: rule.right, first: $0.key, bound: $0.upperBound)
            }
        }
        intervals.sort { $0.first < $1.first }
    }

    private func counts(_ interval: Interval, for identity: String) -> Bool {
        interval.identity.hasSameBytes(as: identity)
            || interval.identity == AccessRule.everybody && identity != AccessRule.anonymous
    }

    /// Whether the rules together give the right to every key that can be in the range.
    func allows(_ identity: String, _ right: Right, on range: KeyRange) -> Bool {
        let end = range.upperBound
        var uncovered = range.key
        for interval in intervals where interval.right >= right && counts(interval, for: identity) {
            guard interval.first <= uncovered else { return false }
            guard let bound = interval.bound else { return true }
            guard uncovered < bound else { continue }
            if let end, end <= bound { return true }
            uncovered = bound
        }
        return false
    }

    func names(_ identity: String) -> Bool { intervals.contains { counts($0, for: identity) } }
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
