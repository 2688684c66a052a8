import LatchMachine
import Testing

@Suite("Latches with several slots")
struct SlotTests {
    private var replica = Replica()

    /// Each holder as `slot:name`.
    private var holders: [String] {
        replica.machine.view(.demo)?.holders.map { "\($0.slot):\($0.name)" } ?? []
    }

    private mutating func fill(_ lease: LeaseID, _ numbers: ClosedRange<UInt64>, slots: Int = 3) {
        for number in numbers { replica.acquire(lease, number, slots: slots) }
    }

    @Test("three hold, and a waiter gets the slot that was freed")
    mutating func queue() {
        let lease = replica.grant()
        fill(lease, 1...4)
        #expect(replica.acquire(lease, 5, slots: 3) == .queued(position: 2))
        #expect(replica.acquire(lease, 6, wait: 0, slots: 3) == .busy)
        replica.release(lease, 2)
        #expect(holders == ["0:p1", "1:p4", "2:p3"])
        #expect(replica.acquire(lease, 4, slots: 3) == .holding(token: 8, term: 2))
        #expect(replica.acquire(lease, 5, slots: 3) == .queued(position: 1))
        #expect(replica.machine.holderCount == 3)
    }

    @Test("a newcomer gets the lowest free slot", arguments: 1..<32)
    mutating func lowestFreeSlot(freed: Int) {
        let lease = replica.grant()
        fill(lease, 1...5, slots: 6)
        let slots = (0..<5).filter { freed >> $0 & 1 == 1 }
        for slot in slots { replica.release(lease, UInt64(slot + 1)) }
        fill(lease, 6...6 + UInt64(slots.count), slots: 6)
        let expected = (slots + [5]).enumerated().map { "\($1):p\(6 + $0)" }
        #expect(holders.filter(expected.contains) == expected)
    }

    @Test("one expiry fills many slots, each with its own term and gap")
    mutating func expiry() throws {
        let (dead, live) = (replica.grant(timeout: 100), replica.grant())
        fill(dead, 1...1)
        fill(live, 2...2)
        fill(dead, 3...4)
        fill(live, 5...7)
        replica.expire(at: 500)
        #expect(holders == ["0:p5", "1:p2", "2:p6"])
        let view = try #require(replica.machine.view(.demo))
        #expect(view.holders.map(\.fencingToken) == [10, 4, 10])
        #expect(view.holders.map(\.term) == [2, 1, 2])
        #expect(view.ledger.map(\.holder) == ["p1", "p2", "p3", "p5", "p6"])
        #expect(view.ledger.suffix(2).map(\.gapMilliseconds) == [500, 500])
    }

    @Test("another number of slots is refused until the latch is empty")
    mutating func mismatch() throws {
        let (lease, session) = (replica.grant(), replica.open())
        fill(lease, 1...2)
        replica.release(lease, 1)
        let refusal = Answer.refused(.slotsMismatch("it has 3 slots, and the request asks for 1"))
        #expect(replica.latch(session, 1, "s") == refusal)
        #expect(replica.acquire(lease, 3, slots: 4) == nil)
        #expect(replica.acquire(lease, 4, wait: 0) == nil)
        #expect(holders == ["1:p2"] && replica.machine.view(.demo)?.state.fencingToken == 4)
        replica.release(lease, 2)
        #expect(replica.latch(session, 1, "s") == refusal)
        #expect(replica.latch(session, 2, "s")?.latch?.holder == "s")
        #expect(replica.acquire(lease, 5, slots: 3) == nil)
        #expect(replica.acquire(lease, 6) == .queued(position: 1))
        #expect(replica.machine.view(.demo)?.ledger.map(\.slot) == [0, 1, 0])
    }

    @Test("an eviction, a withdrawal and a deletion report the token of each holder's slot")
    mutating func losses() {
        let lease = replica.grant()
        fill(lease, 1...4)
        let stale = Command.evict(.demo, participant: "p2", session: 0, fencingToken: 2)
        #expect(replica.answer(stale) == .refused(.tokenMoved))
        replica.apply(.evict(.demo, participant: "p2", session: 0, fencingToken: 3))
        replica.apply(.withdraw(lease, requestIDs: [3]))
        replica.release(lease, 1)
        #expect(replica.answer(.delete([.demo], evenIfHeld: false)) == .deleted([.spared]))
        replica.apply(.delete([.demo]))
        let losses = replica.machine.losses(of: lease)?.newest ?? []
        #expect(
            losses.map { [$0.requestID, $0.fencingToken] } == [[2, 3], [3, 4], [4, 7], [3, 4]])
        #expect(replica.machine.holderCount == 0 && replica.machine.acquisitionCount == 0)
    }

    @Test("slots count against the limit of latches, and their terms outlast forgetting")
    mutating func room() {
        var limits = Limits()
        limits.primitives = 3
        replica = Replica(limits)
        let lease = replica.grant()
        fill(lease, 1...3, slots: 4)
        #expect(replica.acquire(lease, 4, slots: 4) == nil)
        #expect(replica.acquire(lease, 5, .other) == nil)
        replica.release(lease, 3)
        fill(lease, 6...6, slots: 4)
        replica.apply(.revokeLease(lease))
        #expect(replica.acquire(replica.grant(), 1, .other) == .holding(token: 11, term: 3))
        #expect(replica.state() == nil)
    }

    @Test("1,000 slots keep a bounded history, and one more is invalid")
    mutating func many() {
        (replica.checksRestore, replica.checksInvariants) = (false, false)
        let lease = replica.grant()
        #expect(replica.acquire(lease, 9_000, slots: 1_001) == nil)
        fill(lease, 1...4_000, slots: 1_000)
        for number in 1..<3_000 as Range<UInt64> { replica.release(lease, number) }
        (replica.checksRestore, replica.checksInvariants) = (true, true)
        replica.release(lease, 3_000)
        #expect(holders == (0..<1_000).map { "\($0):p\($0 + 3_001)" })
        #expect(replica.machine.view(.demo)?.ledger.count == 2_000)
    }

    @Test("the snapshot stays in layout 7 until a command needs layout 8")
    mutating func layout() {
        let lease = replica.grant()
        replica.acquire(lease, 1)
        #expect(replica.machine.encodeSnapshot()[9] == 7)
        replica.apply(.release(ParticipantKey(lease: lease, requestID: 1), exitStatus: 3))
        #expect(replica.machine.encodeSnapshot()[9] == 8)
        replica.acquire(lease, 2)
        #expect(replica.machine.view(.demo)?.ledger.map(\.exitStatus) == [3, nil])
    }

    @Test("the commands of slots have one encoding, and a slot wraps only those that name a grant")
    func coding() throws {
        let handOver = Command.handOverByOperator(.demo, fencingToken: 4, to: "p")
        let publish = Command.publish(.demo, 1, requestID: 0, fencingToken: 4, value: "v").briefly
        let request = Acquisition(.demo, lease: 1, requestID: 2, participant: "p", slots: 2)
        for command in [
            .init(.acquire(request)), .init(.release(request.key, exitStatus: 0)),
            .init(handOver, slot: 999),
            .init(publish, caller: "ann", slot: 1), .by("", publish),
        ] as [CommandEnvelope] {
            #expect(try CommandEnvelope(decoding: command.encoded()) == command)
        }
        var plain = Command.acquire(request).encoded()
        plain[plain.count - 9] = 1
        let inner: [CommandEnvelope] = [
            .init(.acquire(request)), .init(handOver, slot: 1), .by("ann", handOver),
            Command.revokeLease(1).portioned,
        ]
        let wrongSlots: [[UInt8]] = [[21, 0, 0], [21, 3, 232]].map { $0 + handOver.encoded() }
        let twice: [UInt8] = [13, 0, 0, 0, 0] + inner[2].encoded()
        for bytes in [plain, twice] + wrongSlots + inner.map({ [21, 0, 1] + $0.encoded() }) {
            #expect(throws: (any Error).self) { try CommandEnvelope(decoding: bytes) }
        }
    }
}

@Suite("Minimum intervals")
struct IntervalTests {
    private var replica = Replica()

    @Test("the interval counts from the beginning of the newest term, to the millisecond")
    mutating func arrival() {
        let lease = replica.grant(timeout: 60_000)
        replica.time = 100
        replica.acquire(lease, 1)
        replica.time = 600
        #expect(
            replica.acquire(lease, 2, wait: 0, interval: 1_000) == .skipped(sinceMilliseconds: 500))
        replica.release(lease, 1)
        replica.time = 1_099
        #expect(replica.acquire(lease, 3, interval: 1_000) == .skipped(sinceMilliseconds: 999))
        replica.time = 1_100
        #expect(replica.acquire(lease, 3, interval: 1_000) == .out(nil))
        #expect(replica.acquire(lease, 4, interval: 1_000) == .holding(token: 7, term: 2))
        #expect(replica.machine.acquisitionCount == 1)
    }

    @Test("a waiter is judged again at its turn, and a hand-over cannot get around that")
    mutating func turn() {
        let lease = replica.grant(timeout: 60_000)
        replica.acquire(lease, 1)
        replica.time = 2_000
        for number in 2...4 as ClosedRange<UInt64> {
            replica.acquire(lease, number, wait: 9_000, interval: 1_000)
        }
        replica.acquire(lease, 5, interval: 300)
        replica.release(lease, 1)
        replica.time = 2_400
        let handOver = Command.handOverByOperator(.demo, fencingToken: 7, to: "p3")
        #expect(replica.answer(handOver) == .refused(.noSuchParticipant))
        #expect(replica.state()?.holder == "p2")
        let outcomes = replica.apply(.release(ParticipantKey(lease: lease, requestID: 2)))
        for number in 3...4 as ClosedRange<UInt64> {
            let key = ParticipantKey(lease: lease, requestID: number)
            #expect(outcomes.contains(.departed(key, .skipped(sinceMilliseconds: 400))))
        }
        #expect(replica.state()?.participants == ["p5"] && replica.machine.acquisitionCount == 1)
    }

    @Test("departures and frames keep their released order, because it is in the digest")
    mutating func order() {
        let (waiter, holder) = (replica.grant(), replica.grant())
        for name in [PrimitiveName.demo, .other] { replica.events(replica.open(name), 1, of: name) }
        replica.acquire(waiter, 1)
        replica.acquire(holder, 2, .other)
        replica.time = 50
        replica.acquire(holder, 1)
        replica.acquire(waiter, 2, interval: 40)
        replica.release(waiter, 1)
        let orders: [(Command, String)] = [
            (.release(ParticipantKey(lease: holder, requestID: 1)), "frame 2/1 1/2 answer"),
            (
                .evict(.demo, participant: "p1", session: 0, fencingToken: 0),
                "2/1 lease frame 1/2 answer"
            ),
            (.revokeLease(holder), "lease 2/1 2/2 frame frame 1/2 answer"),
        ]
        for (command, expected) in orders {
            var copy = replica
            let words: [Substring] = copy.apply(command).filter { !$0.isChange }.map {
                Transcript.line($0).split(separator: " ")[$0.isDeparture ? 1 : 0]
            }
            let found: String = words.joined(separator: " ")
            #expect(found == expected)
        }
    }

    @Test("a term of any slot counts, also one that the same entry begins")
    mutating func slots() {
        let (dead, live) = (replica.grant(timeout: 1_500), replica.grant(timeout: 60_000))
        replica.acquire(dead, 1, slots: 2)
        replica.time = 500
        replica.acquire(dead, 2, slots: 2)
        replica.time = 1_200
        #expect(
            replica.acquire(live, 3, slots: 2, interval: 1_000) == .skipped(sinceMilliseconds: 700))
        replica.time = 1_500
        for number in [4, 5] as [UInt64] {
            replica.acquire(live, number, slots: 2, interval: 1_000)
        }
        replica.expire(at: 2_000)
        #expect(replica.state()?.participants == ["p4"])
    }

    @Test("a latch is not forgotten within its interval, neither by age nor for room")
    mutating func kept() {
        var limits = Limits()
        (limits.primitives, limits.forgetAfterMilliseconds) = (1, 100)
        replica = Replica(limits)
        let first = replica.grant()
        replica.acquire(first, 1, interval: 10_000)
        replica.apply(.revokeLease(first))
        replica.expire(at: 9_000)
        #expect(replica.machine.needsLogTime)
        let second = replica.grant()
        #expect(replica.acquire(second, 1, .other) == nil)
        #expect(replica.acquire(second, 2, interval: 20_000) == .skipped(sinceMilliseconds: 9_000))
        replica.apply(.revokeLease(second))
        replica.expire(at: 20_100)
        #expect(replica.state() != nil && !replica.machine.needsLogTime)
        replica.expire(at: 20_101)
        #expect(replica.state() == nil)
    }
}
