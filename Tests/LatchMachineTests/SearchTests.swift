import Testing

@testable import LatchMachine

@Suite("The searches that avoid a long step give the answers of a plain pass")
struct SearchTests {
    /// Reproducible numbers, and short texts that often begin alike.
    private struct Dice {
        var state: UInt64

        mutating func below(_ count: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(state >> 33) % count
        }

        mutating func pick<Value>(_ values: [Value]) -> Value { values[below(values.count)] }

        mutating func text(_ letters: [String] = ["a", "b", "/", "0"], upTo most: Int) -> String {
            (0..<below(most + 1)).map { _ in pick(letters) }.joined()
        }
    }

    // "Aa" and "BB" share a bucket.
    private static let identities: [String] = ["Aa", "BB", "*", "anonymous"]
    private static let namespaces: [String] = ["", "n", PrimitiveName.keyNamespace]

    private func rules(_ dice: inout Dice) -> [AccessRule] {
        var rules: Set<AccessRule> = []
        for _ in 0..<dice.below(60) {
            let isWide: Bool = dice.below(40) == 0
            let latch: String = dice.text(upTo: 3) + dice.pick(["*", "a", "/", "b*"])
            rules.insert(
                AccessRule(
                    identity: dice.pick(Self.identities),
                    right: dice.pick([.observe, .hold, .operate]),
                    namespace: isWide ? "*" : dice.pick(Self.namespaces),
                    latch: isWide ? "*" : latch))
        }
        return rules.sorted()
    }

    private func counts(_ rule: AccessRule, for who: String, _ right: Right) -> Bool {
        rule.right >= right && (rule.identity == who || rule.identity == "*" && who != "anonymous")
    }

    @Test("the right to a latch")
    func latches() {
        var (dice, allowed, wrong) = (Dice(state: 1), 0, 0)
        for _ in 0..<100 {
            let rules: [AccessRule] = rules(&dice)
            let table = RuleTable(rules)
            for _ in 0..<100 {
                let (who, right) = (dice.pick(Self.identities), dice.pick(Right.allCases))
                let name = PrimitiveName(
                    namespace: dice.pick(Self.namespaces), name: dice.text(upTo: 4))
                let expected = rules.contains { counts($0, for: who, right) && $0.covers(name) }
                if table.allows(who, right, on: name) != expected { wrong += 1 }
                if expected { allowed += 1 }
            }
        }
        #expect(wrong == 0 && (1_000...9_000).contains(allowed))
    }

    private func ranges(of rule: AccessRule) -> [KeyRange] {
        guard rule.namespace == PrimitiveName.keyNamespace else { return [] }
        let name: String = rule.firstName.name
        if rule.isPrefix { return [KeyRange(prefix: ByteString(name))] }
        return [KeyRange(ByteString(name)), KeyRange(prefix: ByteString(name + "/"))]
    }

    @Test("the right to a range of keys")
    func keys() {
        var (dice, allowed, wrong) = (Dice(state: 2), 0, 0)
        for _ in 0..<100 {
            let rules: [AccessRule] = rules(&dice)
            let rights = KeyRights(rules)
            for _ in 0..<60 {
                let (who, right) = (dice.pick(Self.identities), dice.pick(Right.allCases))
                let (key, end) = (ByteString(dice.text(upTo: 4)), ByteString(dice.text(upTo: 4)))
                let range = dice.pick([
                    KeyRange(key), KeyRange(prefix: key), KeyRange(key, end: end),
                ])
                let given: [KeyRange] = rules.filter { counts($0, for: who, right) }.flatMap(ranges)
                // A gap begins with the range, or where a rule ends.
                let edges: [ByteString] = given.compactMap(\.upperBound).filter(range.contains)
                let expected = ([key] + edges).allSatisfy { edge in
                    given.contains { $0.contains(edge) }
                }
                if rights.allows(who, right, on: range) != expected { wrong += 1 }
                if expected { allowed += 1 }
            }
        }
        #expect(wrong == 0 && (200...5_000).contains(allowed))
    }

    private func apply(_ command: Command, to machine: inout LatchMachine) {
        let index: UInt64 = machine.lastApplied + 1
        let record = LogRecord(origin: 1, number: index, logTimeMilliseconds: 0, command: command)
        var outcomes: [Outcome] = []
        machine.apply(record, at: index, raftTerm: 1, into: &outcomes)
    }

    @Test("the first keys by their values", arguments: [0, 1, 7, 150] as [UInt64], [false, true])
    func sorting(limit: UInt64, isDescending: Bool) throws {
        var (dice, machine) = (Dice(state: limit), LatchMachine())
        apply(.keyed(.grant(1, seconds: 9)), to: &machine)
        var pairs: [(key: ByteString, value: ByteString)] = []
        for number in 100..<300 {
            let value: String = "v" + dice.pick(["", "aaaaaa"]) + dice.text(["\0", "a"], upTo: 4)
            let put = KeyPut(ByteString("\(number)"), value: ByteString(value), lease: 1)
            apply(.keyed(.transact(Transaction(then: [.put(put)]))), to: &machine)
            pairs.append((put.key, ByteString(value)))
        }
        pairs.sort {
            $0.value == $1.value ? $0.key < $1.key : ($0.value < $1.value) != isDescending
        }
        var query = RangeQuery(KeyRange(prefix: ByteString()))
        (query.order, query.limit, query.isDescending) = (.value, limit, isDescending)
        var budget = KeyBudget(.standard)
        let result = try machine.state.keySpace.value.read(query, validAt: (0, 0), &budget)
        let expected: [ByteString] = pairs.prefix(limit == 0 ? 200 : Int(limit)).map(\.key)
        #expect(result.pairs.map(\.key) == expected && result.hasMore == (limit > 0))
    }

    @Test(
        "a withdrawal has fewer waiters if each one sends its whole queue",
        arguments: [false, true])
    func withdrawal(hasStream: Bool) {
        var limits = Limits()
        limits.participantsPerWork = 1
        var machine = LatchMachine(limits: limits)
        let name = PrimitiveName(namespace: "n", name: "a")
        apply(.grantLease(timeoutMilliseconds: 1_000), to: &machine)
        for number: UInt64 in 1...600 {
            let request = Acquisition(name, lease: 1, requestID: number, participant: "p")
            apply(.acquire(request), to: &machine)
        }
        apply(.openSession(name, timeoutMilliseconds: 1_000), to: &machine)
        if hasStream { apply(.openStream(name, 602, requestID: 1, index: .max), to: &machine) }
        let (found, next) = machine.acquisitions(of: 1, from: 2) { _ in true }
        let count: Int = hasStream ? 1 : 512
        #expect(found.count == count && next == UInt64(2 + count))
    }
}
