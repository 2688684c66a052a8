package import LatchMachine

/// The rules as `Docs/Security.md` describes them (I43).
package struct RuleModel: Sendable {
    package private(set) var revision: UInt64 = 0
    package private(set) var rules: Set<AccessRule> = []
    /// The caller that made the newest revision.
    private(set) var author: String?

    package init() {}

    mutating func change(
        _ revision: UInt64, adding: [AccessRule], removing: [AccessRule], by caller: String
    ) -> Answer {
        guard revision == self.revision, caller.isEmpty || allows(caller, .admin, on: nil) else {
            return .refused(.rulesMoved)
        }
        guard adding.allSatisfy(Self.isValid) else { return .refused(.invalid) }
        let next = rules.subtracting(removing).union(adding)
        if next != rules { (rules, self.revision, author) = (next, revision + 1, caller) }
        return .done
    }

    private static func isValid(_ rule: AccessRule) -> Bool {
        !rule.identity.isEmpty && !rule.latch.isEmpty && !rule.latch.dropLast().contains("*")
            && (rule.namespace == "*" ? rule.latch == "*" : rule.right != .admin)
    }

    /// Nil stands for the whole cluster.
    package func allows(_ caller: String, _ right: Right, on name: PrimitiveName?) -> Bool {
        allows(caller, right) { rule in
            guard rule.namespace != "*" else { return true }
            guard let name, name.namespace == rule.namespace else { return false }
            return rule.latch.utf8.last == UInt8(ascii: "*")
                ? name.name.utf8.starts(with: rule.latch.utf8.dropLast()) : name.name == rule.latch
        }
    }

    /// Whether the caller has the right by a rule that `covers` accepts.
    package func allows(_ caller: String, _ right: Right, covers: (AccessRule) -> Bool) -> Bool {
        caller == "admin"
            || rules.contains { rule in
                (rule.identity == caller || rule.identity == "*" && caller != "anonymous")
                    && rule.right.rawValue >= right.rawValue && covers(rule)
            }
    }

    /// Whether the caller has the right to every key that can be in the range.
    ///
    /// A key without the right is the first of the range, or the first after the keys of a rule.
    package func allows(_ caller: String, _ right: Right, onKeys range: KeyRange) -> Bool {
        func covers(_ rule: AccessRule, _ key: [UInt8]) -> Bool {
            guard rule.namespace == "etcd.v3" else { return rule.namespace == "*" }
            return rule.latch.hasSuffix("*")
                ? key.starts(with: rule.latch.utf8.dropLast())
                : key.elementsEqual(rule.latch.utf8) || key.starts(with: (rule.latch + "/").utf8)
        }
        var suspects = [range.key.bytes]
        for rule in rules where rule.namespace == "etcd.v3" {
            let name = Array(rule.latch.utf8.prefix { $0 != UInt8(ascii: "*") })
            guard let last = name.last else { continue }
            let after = [
                name + [0], name + [UInt8(ascii: "0")], Array(name.dropLast()) + [last + 1],
            ]
            suspects += after.filter { range.covers(ByteString($0)) }
        }
        return suspects.allSatisfy { key in allows(caller, right) { covers($0, key) } }
    }

    package func allowsSomeKey(_ caller: String) -> Bool {
        allows(caller, .observe) { $0.namespace == "*" || $0.namespace == "etcd.v3" }
    }

    package func matches(_ access: AccessRules) -> Bool {
        access.revision == revision && access.rules.count == rules.count
            && access.rules.allSatisfy(rules.contains) && access.changes.last?.by == author
            && access.admitsStrangers == rules.contains { $0.identity == "anonymous" }
    }
}
