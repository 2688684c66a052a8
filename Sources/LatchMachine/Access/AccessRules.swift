import LatchCoding

/// The rights of everybody: one document for the whole cluster, and its last changes.
///
/// Rules add up. Without a rule, only ``AccessRule/administrator`` may do anything.
package struct AccessRules: Sendable {
    /// The number of changes so far. A change names the revision that it replaces.
    package private(set) var revision: UInt64 = 0
    /// All rules, in order.
    package private(set) var rules: [AccessRule] = []
    /// The newest changes, oldest first.
    package private(set) var changes: [AccessChange] = []
    /// The same rules, in the form that answers questions.
    package private(set) var table = RuleTable.empty
    private(set) var keyRights: KeyRights = KeyRights()

    private static let mostRules = 1_000
    private static let mostBytes = 256 << 10
    private static let mostChanges = 64
    private static let mostBytesOfChanges = 1 << 20

    init() {}

    /// Whether an identity has this right to a latch. Nil stands for the whole cluster.
    package func allows(_ identity: String, _ right: Right, on name: PrimitiveName?) -> Bool {
        table.allows(identity, right, on: name)
    }

    /// The rules that count for an identity.
    package func rules(for identity: String) -> [AccessRule] {
        let names = [identity] + (identity == AccessRule.anonymous ? [] : [AccessRule.everybody])
        return names.flatMap { name in rules.filter { $0.identity.hasSameBytes(as: name) } }
    }

    /// Whether an identity has this right to at least one latch.
    package func allowsAnywhere(_ identity: String, _ right: Right) -> Bool {
        allows(identity, right, on: nil) || rules(for: identity).contains { $0.right >= right }
    }

    /// Whether a rule names those without a certificate.
    package private(set) var admitsStrangers = false

    /// Replaces the rules of `revision`.
    mutating func apply(
        _ change: AccessChange, replacing revision: UInt64
    ) -> Rejection? {
        guard revision == self.revision else { return .rulesMoved }
        guard change.added.allSatisfy({ $0.problem == nil }) else { return .invalid }
        let new = Set(rules).subtracting(change.removed).union(change.added).sorted()
        guard new.count <= Self.mostRules, Self.bytes(of: new) <= Self.mostBytes else {
            return .limit(
                "rules: at most \(Self.mostRules) with \(Self.mostBytes >> 10) KiB; use fewer, with "
                    + "the begin of names and *")
        }
        guard new != rules else { return nil }
        self.revision += 1
        changes.append(change)
        while changes.count > Self.mostChanges
            || changes.count > 1
                && changes.reduce(0, { $0 + $1.byteCount }) > Self.mostBytesOfChanges
        { changes.removeFirst() }
        adopt(new)
        return nil
    }

    private static func bytes(of rules: [AccessRule]) -> Int {
        rules.reduce(0) { $0 + $1.byteCount }
    }

    private mutating func adopt(_ new: [AccessRule]) {
        rules = new
        table = new.isEmpty ? .empty : RuleTable(new)
        keyRights = KeyRights(new)
        admitsStrangers = new.contains { $0.identity == AccessRule.anonymous }
    }
}

/// A change of the rules, for the log of changes.
package struct AccessChange: Hashable, Sendable {
    package let added: [AccessRule]
    package let removed: [AccessRule]
    package let by: String
    /// The leader's wall clock, in milliseconds since 1970; 0 if unknown.
    package let wallTimeMilliseconds: UInt64

    fileprivate var byteCount: Int {
        (added + removed).reduce(by.utf8.count + 20) { $0 + $1.byteCount }
    }
}

// MARK: - In snapshots

extension AccessRules {
    func write(to writer: inout ByteWriter) {
        writer.write(revision)
        writer.write(rules)
        writer.write(UInt32(changes.count))
        for change in changes {
            writer.write(change.added)
            writer.write(change.removed)
            writer.write(change.by)
            writer.write(change.wallTimeMilliseconds)
        }
    }

    init(from reader: inout ByteReader) throws(DecodingFailure) {
        revision = try reader.read(UInt64.self, "revision of the rules")
        let rules = try reader.readRules()
        changes = try reader.readArray("changes of the rules", minimumBytesEach: 20) {
            reader throws(DecodingFailure) in
            AccessChange(
                added: try reader.readRules(), removed: try reader.readRules(),
                by: try reader.readName("author"),
                wallTimeMilliseconds: try reader.read(UInt64.self, "wall time"))
        }
        guard rules.count <= Self.mostRules, changes.count <= Self.mostChanges,
            zip(rules, rules.dropFirst()).allSatisfy(<), rules.allSatisfy({ $0.problem == nil })
        else { throw .invalid(field: "rules", reason: "they are not in order, or past a limit") }
        adopt(rules)
    }
}

// MARK: - In lists

/// The latches that an identity may observe, for lists. Its rules are in order, and no two of them
/// cover the same latch.
package struct Sight: Sendable {
    private var rules: [AccessRule] = []

    /// Nil if the identity may observe everything.
    package init?(_ identity: String, by access: AccessRules) {
        guard !access.allows(identity, .observe, on: nil) else { return nil }
        let all = access.rules(for: identity).map { (first: $0.firstName, rule: $0) }
        let sorted = all.sorted {
            $0.first == $1.first ? $0.rule.isPrefix && !$1.rule.isPrefix : $0.first < $1.first
        }
        // Names that begin alike stand together. So only the last rule can cover the next one.
        for (first, rule) in sorted where rules.last?.covers(first) != true { rules.append(rule) }
    }

    /// Whether the latch is visible; if not, the first name after it that may be.
    func look(at name: PrimitiveName) -> (isSeen: Bool, next: PrimitiveName?) {
        let place = rules.lowerBound { $0.firstName <= name }
        if place > 0, rules[place - 1].covers(name) { return (true, nil) }
        return (false, place < rules.count ? rules[place].firstName : nil)
    }
}
