import LatchMachine
import Testing

@Suite("Readers and writers")
struct ReaderTests {
    private var replica = Replica()

    @Test("readers hold together, and do not pass a waiting writer")
    mutating func fairness() {
        let lease = replica.grant()
        for (number, mode) in [Mode.reader, .reader, Mode(), .reader, .reader].enumerated() {
            replica.ask(lease, UInt64(number + 1), mode)
        }
        #expect(replica.holders() == ["p1", "p2"] && replica.machine.view(.demo)?.isShared == true)
        #expect(replica.ask(lease, 6, .reader, wait: 0)?.standing == .busy)
        replica.release(lease, 1)
        #expect(replica.holders() == ["p2"])
        replica.release(lease, 2)
        #expect(replica.holders() == ["p3"] && replica.machine.view(.demo)?.isShared == false)
        replica.release(lease, 3)
        #expect(replica.holders() == ["p4", "p5"])
        let terms = replica.machine.view(.demo)?.ledger
        #expect(terms?.map(\.isShared) == [true, true, false, true, true])
    }

    @Test("the readers behind a writer that gives up join the holders")
    mutating func departedWriter() {
        let lease = replica.grant()
        replica.ask(lease, 1, .reader)
        replica.ask(lease, 2, wait: 100)
        replica.ask(lease, 3, .reader)
        replica.expire(at: 101)
        #expect(replica.holders() == ["p1", "p3"])
    }

    @Test("a session is a writer, and a semaphore takes no reader")
    mutating func others() {
        let (lease, session) = (replica.grant(), replica.open())
        replica.ask(lease, 1, .reader)
        replica.latch(session, 1, "s")
        #expect(replica.holders() == ["p1"])
        replica.release(lease, 1)
        #expect(replica.holders() == ["s"])
        replica.ask(lease, 2, Mode(), [.other], slots: 2)
        #expect(replica.ask(lease, 3, .reader, [.other]) == nil)
    }

    @Test("an evicted holder's overlap bound reaches those that exclude it, in any slot")
    mutating func overlap() {
        let lease = replica.grant()
        for (number, mode) in [Mode.reader, .reader, Mode(), .reader, .reader].enumerated() {
            replica.ask(lease, UInt64(number + 1), mode)
        }
        replica.evict("p2")
        replica.time = 1_000
        replica.release(lease, 1)
        replica.time = 2_500
        replica.evict("p3")
        let terms = replica.machine.view(.demo)?.ledger
        #expect(terms?.map(\.overlapBoundMilliseconds) == [0, 0, 2_000, 500, 500])
        #expect(terms?.allSatisfy { $0.gapMilliseconds == 0 } == true)
    }

    @Test("a reader gets its ledger when it comes, or is refused then")
    func room() {
        var limits = Limits()
        limits.primitives = 2
        var replica = Replica(limits)
        let lease = replica.grant()
        replica.ask(lease, 1)
        #expect((2...4).map { replica.ask(lease, $0, .reader) != nil } == [true, true, false])
        replica.release(lease, 1)
        #expect(replica.holders() == ["p2", "p3"])
    }

    @Test("one entry wakes 1,000 readers, and the next one waits for a slot")
    mutating func thousand() {
        (replica.checksRestore, replica.checksInvariants) = (false, false)
        let lease = replica.grant()
        replica.ask(lease, 1)
        for number: UInt64 in 2...1_002 { replica.ask(lease, number, .reader) }
        replica.release(lease, 1)
        #expect(replica.holders().count == 1_000 && replica.queue().last == "p1002")
        (replica.checksRestore, replica.checksInvariants) = (true, true)
        replica.release(lease, 500)
        #expect(replica.ask(lease, 1_002, .reader)?.slot == 498)
    }
}
