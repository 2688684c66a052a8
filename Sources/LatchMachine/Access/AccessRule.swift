import LatchCoding

/// A kind of calls. Each right contains those before it. The numbers never change, because logs and
/// snapshots contain them.
package enum Right: UInt8, Hashable, Comparable, Sendable, CaseIterable {
    /// See the latch, its participants and its ledger.
    case observe = 1
    /// Open sessions, join, and hold.
    case hold = 2
    /// Evict, hand over and delete without the holder's consent.
    case operate = 3
    /// Change the rules. This right is for all latches.
    case admin = 4

    package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}

/// One line of the rules: who may do what to which latches. Texts are compared by their bytes.
package struct AccessRule: Hashable, Comparable, Sendable {
    /// The name of a client, or ``everybody``, or ``anonymous``.
    package let identity: String
    package let right: Right
    /// `*` stands for all namespaces. The latch is then `*` too.
    package let namespace: String
    /// The name of a latch, or the begin of names with `*` at its end.
    package let latch: String

    /// Everybody with a certificate.
    package static let everybody = "*"
    /// Everybody without one.
    package static let anonymous = "anonymous"
    /// This client may always do everything, so nobody can lock it out.
    package static let administrator = "admin"
    private static let star = UInt8(ascii: "*")
    private static let identityBytes = 256

    package init(identity: String, right: Right, namespace: String, latch: String) {
        self.identity = identity
        self.right = right
        self.namespace = namespace
        self.latch = latch
    }

    /// The rule as its parts are compared and hashed.
    private var parts: (ExactText, PrimitiveName, Right) {
        (ExactText(identity), PrimitiveName(namespace: namespace, name: latch), right)
    }

    package static func == (left: Self, right: Self) -> Bool { left.parts == right.parts }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(parts.0)
        hasher.combine(parts.1)
        hasher.combine(parts.2)
    }

    package static func < (left: Self, right: Self) -> Bool {
        guard left.identity.hasSameBytes(as: right.identity) else {
            return left.identity.utf8.lexicographicallyPrecedes(right.identity.utf8)
        }
        let (mine, theirs) = (left.parts, right.parts)
        return mine.1 == theirs.1 ? mine.2 < theirs.2 : mine.1 < theirs.1
    }

    /// The mistake in the rule, with the remedy. Nil if it can be used.
    package var problem: String? {
        if identity.isEmpty || identity.utf8.count > Self.identityBytes {
            return "the identity has \(identity.utf8.count) bytes: use 1 to \(Self.identityBytes)"
        }
        if latch.isEmpty || max(latch.utf8.count, namespace.utf8.count) > Limits.nameBytes {
            return "a latch needs a name, and no name is longer than \(Limits.nameBytes) bytes"
        }
        if latch.utf8.dropLast().contains(Self.star) {
            return "\"\(latch)\" has a * before its end: name a latch, or the begin of names and *"
        }
        if coversEverything, latch != "*" {
            return
                "the namespace * stands for all latches of all namespaces: use the latch * with it"
        }
        if right == .admin, !coversEverything {
            return "the right admin is for everything: use the namespace * and the latch *"
        }
        return nil
    }

    /// Whether the rule is for all latches of all namespaces.
    var coversEverything: Bool { namespace.utf8.count == 1 && namespace.utf8.first == Self.star }

    /// Whether the rule is for all latches that begin alike.
    var isPrefix: Bool { latch.utf8.last == Self.star }

    /// Whether the rule is for this latch. Lists ask this; the gate asks ``RuleTable``.
    func covers(_ name: PrimitiveName) -> Bool {
        if coversEverything { return true }
        guard namespace.hasSameBytes(as: name.namespace) else { return false }
        return isPrefix
            ? name.name.utf8.starts(with: latch.utf8.dropLast()) : latch.hasSameBytes(as: name.name)
    }

    /// The first name that the rule can cover, in the order of names.
    var firstName: PrimitiveName {
        if coversEverything { return PrimitiveName(namespace: "", name: "") }
        let begin = String(decoding: latch.utf8.dropLast(), as: UTF8.self)
        return PrimitiveName(namespace: namespace, name: isPrefix ? begin : latch)
    }

    var byteCount: Int { identity.utf8.count + namespace.utf8.count + latch.utf8.count + 13 }
}

extension FieldSink {
    mutating func write(_ rules: [AccessRule]) {
        write(UInt32(rules.count))
        for rule in rules {
            write(rule.identity)
            write(rule.right.rawValue)
            write(rule.namespace)
            write(rule.latch)
        }
    }
}

extension ByteReader {
    mutating func readRules() throws(DecodingFailure) -> [AccessRule] {
        // Three empty texts and the right take 13 bytes.
        try readArray("rules", minimumBytesEach: 13) { reader throws(DecodingFailure) in
            let identity = try reader.readName("identity")
            let number = try reader.read(UInt8.self, "right")
            guard let right = Right(rawValue: number) else {
                throw .invalid(field: "right", reason: "\(number) is none")
            }
            return AccessRule(
                identity: identity, right: right, namespace: try reader.readName("namespace"),
                latch: try reader.readName("latch"))
        }
    }
}
