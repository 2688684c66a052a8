import SeededRandom
import Testing

@testable import LatchMachine

@Suite("Rules say who may do what")
struct AccessTests {
    private func rules(_ lines: [AccessRule]) throws -> AccessRules {
        var rules = AccessRules()
        let change = AccessChange(added: lines, removed: [], by: "admin", wallTimeMilliseconds: 0)
        try #require(rules.apply(change, replacing: 0) == nil)
        return rules
    }

    private func line(
        _ identity: String, _ right: Right, _ latch: String, in namespace: String = "default"
    ) -> AccessRule {
        AccessRule(identity: identity, right: right, namespace: namespace, latch: latch)
    }

    private func name(_ name: String, in namespace: String = "default") -> PrimitiveName {
        PrimitiveName(namespace: namespace, name: name)
    }

    @Test("only true prefixes count, byte by byte, in their namespace (attack 15)")
    func prefixes() throws {
        let rules = try rules([
            line("payments", .hold, "payments/*"), line("caf", .hold, "caf\u{E9}*"),
        ])
        #expect(rules.allows("payments", .hold, on: name("payments/primary")))
        #expect(rules.allows("payments", .observe, on: name("payments/")))
        for foreign in ["payments", "payments2/x", "Payments/x", "xpayments/x", ""] {
            #expect(!rules.allows("payments", .hold, on: name(foreign)))
        }
        #expect(!rules.allows("payments", .hold, on: name("payments/x", in: "payments")))
        #expect(!rules.allows("payments", .operate, on: name("payments/x")))
        #expect(!rules.allows("Payments", .hold, on: name("payments/x")))
        // The same accent, composed in another way.
        #expect(rules.allows("caf", .hold, on: name("caf\u{E9}/x")))
        #expect(!rules.allows("caf", .hold, on: name("cafe\u{301}/x")))
    }

    @Test("texts of every length differ if one byte does")
    func bytes() {
        for count in 0...20 {
            let text = String(repeating: "x", count: count)
            #expect(ExactText(text) == ExactText(String(Array(text))))
            for place in 0..<count {
                var other = Array(text)
                other[place] = "y"
                #expect(ExactText(text) != ExactText(String(other)))
            }
        }
    }

    @Test("each right contains those before it; nobody can lock out the administrator")
    func rights() throws {
        let rules = try rules([
            line("*", .observe, "*"), line("anonymous", .observe, "open"),
            line("oncall", .operate, "*", in: "*"), line("root", .admin, "*", in: "*"),
        ])
        #expect(rules.allows("anybody", .observe, on: name("x")))
        #expect(!rules.allows("anybody", .hold, on: name("x")))
        #expect(!rules.allows("anybody", .observe, on: nil))
        #expect(rules.allows("anonymous", .observe, on: name("open")))
        #expect(!rules.allows("anonymous", .observe, on: name("x")))
        #expect(rules.allows("oncall", .hold, on: name("x", in: "other")))
        #expect(!rules.allows("oncall", .admin, on: nil))
        #expect(rules.allows("root", .admin, on: nil))
        #expect(AccessRules().allows("admin", .admin, on: nil))
        #expect(!AccessRules().allows("root", .observe, on: name("x")))
    }

    @Test("a change names the revision that it replaces, so one of two wins (attack 17)")
    func revisions() throws {
        var rules = try rules([line("a", .hold, "x")])
        func change(adding: [AccessRule], removing: [AccessRule] = []) -> AccessChange {
            AccessChange(added: adding, removed: removing, by: "b", wallTimeMilliseconds: 7)
        }
        #expect(rules.apply(change(adding: [line("b", .hold, "y")]), replacing: 0) == .rulesMoved)
        #expect(rules.apply(change(adding: [line("b", .hold, "y")]), replacing: 1) == nil)
        #expect(rules.apply(change(adding: [line("b", .hold, "y")]), replacing: 2) == nil)
        #expect(rules.revision == 2, "a change of nothing is none")
        let swap = change(adding: [line("b", .observe, "y")], removing: [line("b", .hold, "y")])
        #expect(rules.apply(swap, replacing: 2) == nil)
        #expect(rules.rules == [line("a", .hold, "x"), line("b", .observe, "y")])
        #expect(rules.changes.count == 3 && rules.changes.last == swap)
    }

    @Test("wrong and too many rules are refused as a whole")
    func limits() throws {
        for wrong in [
            line("", .hold, "x"), line("a", .hold, ""), line("a", .hold, "x*y"),
            line("a", .admin, "x"), line("a", .hold, "x", in: "*"),
            line("a", .hold, String(repeating: "x", count: 1_025)),
        ] {
            #expect(wrong.problem != nil)
            var rules = AccessRules()
            let change = AccessChange(
                added: [line("a", .hold, "y"), wrong], removed: [], by: "", wallTimeMilliseconds: 0)
            #expect(rules.apply(change, replacing: 0) == .invalid && rules.rules.isEmpty)
        }
        var full = try rules((0..<1_000).map { line("a", .hold, "\($0)") })
        let more = AccessChange(
            added: [line("a", .hold, "x")], removed: [], by: "", wallTimeMilliseconds: 0)
        guard case .limit = full.apply(more, replacing: 1) else {
            Issue.record("there is no limit")
            return
        }
        full = try rules((0..<effort(short: 2, long: 1_000)).map { line("a", .hold, "\($0)") })
        for revision in 1...100 {
            let one = [line("a", .hold, "0")]
            let change = AccessChange(
                added: revision.isMultiple(of: 2) ? one : [],
                removed: revision.isMultiple(of: 2) ? [] : one, by: "", wallTimeMilliseconds: 0)
            #expect(full.apply(change, replacing: UInt64(revision)) == nil)
        }
        #expect(full.changes.count == 64)
    }

    @Test("a list shows exactly the latches that its reader may observe (attack 16)")
    func sight() throws {
        let rules = try rules([
            line("a", .hold, "b*"), line("a", .observe, "ba*"), line("a", .observe, "b"),
            line("a", .observe, "d"), line("a", .operate, "x*", in: "other"),
            line("*", .observe, "d*"), line("root", .observe, "*", in: "*"),
        ])
        #expect(Sight("root", by: rules) == nil)
        let names = ["a", "b", "ba", "bb", "c", "d", "da", "e", "x", "xy"]
        let all = ["default", "other"].flatMap { space in names.map { name($0, in: space) } }
        for identity in ["a", "b", "anonymous"] {
            let sight = try #require(Sight(identity, by: rules))
            var seen: [PrimitiveName] = []
            var place = all.first
            while let here = place {
                let look = sight.look(at: here)
                if look.isSeen { seen.append(here) }
                let next = all.first { here < $0 }
                // An unseen latch leads to the next one that may be seen.
                place =
                    look.isSeen ? next : look.next.flatMap { first in all.first { first <= $0 } }
            }
            #expect(seen == all.filter { rules.allows(identity, .observe, on: $0) })
        }
    }

    @Test("a session exists only for its owner; snapshots keep owners and rules (attack 14)")
    func owners() throws {
        var machine = LatchMachine()
        var outcomes: [Outcome] = []
        func apply(_ command: Command, by caller: String) -> Answer? {
            outcomes = machine.apply(command, by: caller)
            guard case .answer(let answer)? = outcomes.last else { return nil }
            return answer
        }
        let demo = PrimitiveName.demo
        #expect(
            apply(.openSession(demo, timeoutMilliseconds: 60_000), by: "payments")
                == .sessionOpened(1))
        _ = apply(.join(demo, 1, requestID: 1, participant: "p"), by: "payments")
        let rule = line("*", .hold, "*")
        #expect(apply(.changeRules(of: 0, adding: [rule], removing: []), by: "admin") == .done)
        let before = machine.view(demo)?.state
        let renewal = Renewal(
            primitive: demo, session: 1, acknowledgedRequestID: 1, streams: [])
        for (command, answer) in [
            (Command.closeSession(demo, 1), Answer.closed), (.renew([renewal]), .renewed([false])),
            (.leave(demo, 1, requestID: 2, participant: "p"), .refused(.unknownSession)),
            (.join(demo, 1, requestID: 1, participant: "p"), .refused(.unknownSession)),
            (.openStream(demo, 1, requestID: 2, index: 0), .refused(.unknownSession)),
        ] {
            #expect(apply(command, by: "billing") == answer)
            #expect(outcomes.count == 1 && machine.view(demo)?.state == before)
        }
        let bytes = machine.encodeSnapshot()
        machine = try LatchMachine(snapshot: bytes)
        #expect(machine.encodeSnapshot() == bytes)
        #expect(machine.access.rules == [rule] && machine.access.changes.map(\.by) == ["admin"])
        #expect(apply(.renew([renewal]), by: "billing") == .renewed([false]))
        #expect(apply(.renew([renewal]), by: "payments") == .renewed([true]))
        _ = apply(.evict(demo, participant: "p", session: 0, fencingToken: 0), by: "oncall")
        #expect(machine.view(demo)?.ledger.last?.endedBy == "oncall")
    }

    @Test("identities that share a bucket of the table keep their own rights")
    func buckets() throws {
        let rules = try rules((0..<1_000).map { line("team-\($0)", .hold, "\($0)") })
        for latch in [0, 17, 999] {
            let allowed = (0..<5_000).filter {
                rules.allows("team-\($0)", .hold, on: name("\(latch)"))
            }
            #expect(allowed == [latch])
        }
    }

    @Test("an administrator who was dropped cannot come back with a call that is on its way")
    func droppedAdministrator() {
        var machine = LatchMachine()
        let alice = [line("alice", .admin, "*", in: "*")]
        machine.apply(.changeRules(of: 0, adding: alice, removing: []), by: "admin")
        machine.apply(.changeRules(of: 1, adding: [], removing: alice), by: "alice")
        machine.apply(.changeRules(of: 2, adding: alice, removing: []), by: "alice")
        #expect(machine.access.revision == 2 && machine.access.rules.isEmpty)
    }

    @Test("snapshots keep the authors of the newest 1,000 deletions")
    func deletions() throws {
        var machine = LatchMachine()
        let names = (0...1_000).map { name("job-\($0)") }
        for name in names { machine.apply(.openSession(name, timeoutMilliseconds: 1_000), by: "a") }
        machine.apply(.delete(names + [name("missing")]), by: "oncall")
        machine = try LatchMachine(snapshot: machine.encodeSnapshot())
        let asked = [names[0], names[1], names[1_000], name("missing")]
        #expect(asked.map(machine.deleter) == [nil, "oncall", "oncall", nil])
    }
}

extension LatchMachine {
    @discardableResult
    fileprivate mutating func apply(_ command: Command, by caller: String) -> [Outcome] {
        var outcomes: [Outcome] = []
        let record = LogRecord(
            origin: 1, number: lastApplied, logTimeMilliseconds: 0, envelope: .by(caller, command))
        apply(record, at: lastApplied + 1, raftTerm: 1, into: &outcomes)
        return outcomes
    }
}
