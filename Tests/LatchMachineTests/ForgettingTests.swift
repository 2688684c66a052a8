import LatchMachine
import SeededRandom
import Testing

@Suite("Latches that nobody uses")
struct ForgettingTests {
    private static func name(_ number: Int) -> PrimitiveName {
        PrimitiveName(namespace: "app", name: "order-\(number)")
    }

    /// Holds the latch once and closes the session.
    private func use(_ name: PrimitiveName, _ replica: inout Replica) -> LatchState? {
        let session = replica.open(name)
        let latch = replica.latch(session, 1, "p", of: name)?.latch
        replica.apply(.closeSession(name, session))
        return latch
    }

    @Test("names that are used once never fill the cluster, however many there are")
    func usedOnce() {
        var limits = Limits()
        limits.primitives = 20
        var replica = Replica(limits)
        let held = replica.open(.demo, timeout: 1_000_000)
        replica.latch(held, 1, "holder")
        let count = effort(short: 30, long: 200)
        for number in 0..<count {
            replica.time += 1
            #expect(use(Self.name(number), &replica)?.holder == "p", "latch \(number)")
        }
        #expect(replica.machine.primitiveCount == 20)
        // The latches that were used last still exist, and so does the held one.
        let kept = (count - 19..<count).map(Self.name) + [.demo]
        #expect(Set(replica.machine.primitives(namespace: nil)) == Set(kept))
        #expect(replica.state()?.holder == "holder")
    }

    @Test("an unused latch is forgotten after 8 days of log time, by the next expiry entry")
    func time() {
        let day: UInt64 = 86_400_000
        var replica = Replica()
        _ = use(.demo, &replica)
        _ = replica.open(.other, timeout: 9 * day)
        replica.time = 8 * day
        #expect(!replica.machine.hasOverdueWork(at: replica.time))
        replica.apply(.expire([]))
        #expect(replica.machine.view(.demo)?.ledger.count == 1)
        replica.time += 1
        #expect(replica.machine.hasOverdueWork(at: replica.time))
        #expect(replica.apply(.expire([])) == [.changed(.demo), .answer(.done)])
        #expect(replica.machine.primitives(namespace: nil) == [.other])
    }

    @Test("one entry forgets a bounded number of latches")
    func steps() {
        var limits = Limits()
        limits.sessionsPerExpiry = 10
        limits.forgetAfterMilliseconds = 100
        var replica = Replica(limits)
        for number in 0..<25 { _ = use(Self.name(number), &replica) }
        replica.time = 101
        for left in [15, 5, 0] {
            replica.apply(.expire([]))
            #expect(replica.machine.primitiveCount == left)
        }
        #expect(replica.machine.nextExpiryMilliseconds == nil)
    }

    @Test("neither tokens nor terms go back when a forgotten latch returns (I14)")
    func returns() throws {
        var limits = Limits()
        limits.forgetAfterMilliseconds = 100
        var replica = Replica(limits)
        for _ in 0..<5 { _ = use(.demo, &replica) }
        let last = try #require(use(.demo, &replica))
        #expect(last.term == 6)
        replica.time = 101
        replica.apply(.expire([]))
        #expect(replica.state() == nil)
        // Stock clients also read the term before they join.
        _ = replica.open()
        #expect(replica.state()?.term == 6)
        let next = try #require(use(.demo, &replica))
        #expect(next.term == 7)
        #expect(next.fencingToken > last.fencingToken)
        #expect(replica.machine.view(.demo)?.ledger.map(\.term) == [7])
    }

    @Test("a deletion reports a result for each latch, and deletes held latches only on request")
    func deletion() {
        var replica = Replica()
        let session = replica.open()
        replica.latch(session, 1, "holder")
        _ = replica.open(.other)
        let names: [PrimitiveName] = [.demo, .other, Self.name(1), .other]
        #expect(
            replica.answer(.delete(names, evenIfHeld: false))
                == .deleted([.spared, .deleted, .missing, .missing]))
        #expect(replica.state()?.holder == "holder")
        #expect(replica.answer(.delete([.demo])) == .deleted([.deleted]))
        #expect(replica.machine.sessionCount == 0)
    }

    @Test("an entry reports each latch that it has deleted once, by name, and with its holder")
    func report() {
        var replica = Replica.withLeases()
        replica.transact(.put("a/1", lease: 1))
        replica.latch(replica.open(), 1, "holder")
        _ = replica.open(.other)
        let names: [PrimitiveName] = [.lock("a"), .other, .demo, .other, Self.name(1)]
        let reports = [false, true].map { evenIfHeld -> [String] in
            var (machine, outcomes) = (replica.machine, [Outcome]())
            let record = LogRecord(
                origin: 1, number: 1, logTimeMilliseconds: 0,
                envelope: .by("ann", .delete(names, evenIfHeld: evenIfHeld)))
            return machine.apply(record, at: 20, raftTerm: 1, into: &outcomes).map {
                "\($0.latch.name.name) \($0.latch.head.holder ?? "-") \($0.author) \($0.edge.index)"
            }
        }
        #expect(reports[0] == ["other - ann 20"])
        #expect(reports[1] == ["demo holder ann 20", "other - ann 20", "a a/1 ann 20"])
    }
}
