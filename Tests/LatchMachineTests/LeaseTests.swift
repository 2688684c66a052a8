import LatchMachine
import SeededRandom
import Testing

extension Replica {
    mutating func grant(timeout: UInt64 = 3_000) -> LeaseID {
        guard case .leaseGranted(let id)? = answer(.grantLease(timeoutMilliseconds: timeout)) else {
            return 0
        }
        return id
    }

    /// Acquires for the participant `p<number>`. Nil if the command is refused.
    @discardableResult
    mutating func acquire(
        _ lease: LeaseID, _ number: UInt64, _ name: PrimitiveName = .demo, value: String = "",
        wait: UInt64 = Acquisition.withoutLimit, slots: Int = 1, interval: UInt64 = 0
    ) -> Place.Standing? {
        let request = Acquisition(
            name, lease: lease, requestID: number, participant: "p\(number)", value: value,
            waitMilliseconds: wait, slots: slots, intervalMilliseconds: interval)
        guard case .placed(let place)? = answer(.acquire(request)) else { return nil }
        return place.standing
    }

    mutating func release(_ lease: LeaseID, _ number: UInt64) {
        apply(.release(ParticipantKey(lease: lease, requestID: number)))
    }

    /// Applies the expiry entry that a leader would propose at this log time.
    mutating func expire(at milliseconds: UInt64) {
        time = milliseconds
        apply(.expire(machine.expiredSessions(at: time)))
    }
}

@Suite("Leases and acquisitions")
struct LeaseTests {
    private var replica = Replica()
    private var queue: [String] { replica.state()?.participants ?? [] }

    @Test("acquisitions and sessions stand in one queue, with one sequence of tokens and terms")
    mutating func oneQueue() {
        let (lease, session) = (replica.grant(), replica.open())
        #expect(replica.acquire(lease, 1, value: "here") == .holding(token: 3, term: 1))
        replica.latch(session, 1, "s")
        #expect(replica.acquire(lease, 2, value: "there") == .queued(position: 2))
        #expect(replica.state()?.value == "here")
        replica.release(lease, 1)
        #expect(
            replica.state()
                == LatchState(term: 2, holder: "s", participants: ["s", "p2"], fencingToken: 6))
        replica.apply(.closeSession(.demo, session))
        #expect(replica.acquire(lease, 2) == .holding(token: 7, term: 3))
        #expect(replica.state()?.value == "there")
        #expect(replica.machine.view(.demo)?.ledger.map(\.session) == [3, session, 5])
    }

    @Test("a late copy has no effect: after the release, before it, or after a failed try")
    mutating func lateCopies() {
        let lease = replica.grant()
        replica.acquire(lease, 2)
        #expect(replica.acquire(lease, 3, wait: 0) == .busy)
        replica.release(lease, 5)
        replica.release(lease, 2)
        for number in [2, 3, 5] as [UInt64] { #expect(replica.acquire(lease, number) == .out(nil)) }
        #expect(queue == [])
        // These numbers were left out, and are still free.
        for number in [4, 1] as [UInt64] { replica.acquire(lease, number) }
        #expect(queue == ["p4", "p1"])
        let other = Acquisition(.other, lease: lease, requestID: 4, participant: "p4")
        #expect(replica.answer(.acquire(other)) == .refused(.requestMismatch))
    }

    @Test("numbers with more gaps than a lease keeps never become free again")
    mutating func manyGaps() {
        (replica.checksRestore, replica.checksInvariants) = (false, false)
        let lease = replica.grant()
        for number in 1...4_200 as ClosedRange<UInt64> { replica.release(lease, 2 * number) }
        #expect((1...200).allSatisfy { replica.acquire(lease, 2 * $0) == .out(nil) })
        #expect(replica.acquire(lease, 8_399) != .out(nil))
        #expect(replica.machine.brokenInvariants() == [])
    }

    @Test("one renewal keeps all latches of a lease, and one entry frees them all")
    mutating func together() {
        let (lease, heir) = (replica.grant(), replica.grant(timeout: 60_000))
        for (number, name) in [PrimitiveName.demo, .demo, .other].enumerated() {
            replica.acquire(lease, UInt64(number + 1), name)
        }
        replica.acquire(heir, 9)
        replica.time = 2_000
        #expect(replica.answer(.renew([Renewal(lease: lease)])) == .renewed([true]))
        replica.expire(at: 5_000)
        #expect(queue == ["p1", "p2", "p9"])
        replica.expire(at: 5_001)
        #expect(queue == ["p9"] && replica.state(.other)?.holder == nil)
        #expect(replica.machine.view(.demo)?.ledger.map(\.gapMilliseconds) == [0, 3_001])
        #expect(replica.acquire(lease, 4) == nil)
        #expect((replica.machine.leaseCount, replica.machine.sessionCount) == (1, 1))
    }

    @Test("a wait ends at its limit and leaves nothing; a grant within the limit stays")
    mutating func timeouts() {
        let lease = replica.grant()
        replica.acquire(lease, 1)
        replica.acquire(lease, 2, wait: 100)
        replica.acquire(lease, 3, wait: 100)
        #expect(replica.machine.nextExpiryMilliseconds == 100)
        replica.release(lease, 1)
        replica.expire(at: 100)
        #expect(queue == ["p2", "p3"])
        replica.expire(at: 101)
        #expect(queue == ["p2"])
        #expect(!replica.machine.hasOverdueWork(at: 2_000))
    }

    @Test("an eviction, a hand-over and a deletion are losses of the holder's lease")
    mutating func losses() {
        let lease = replica.grant()
        for number in 1...3 as ClosedRange<UInt64> { replica.acquire(lease, number) }
        replica.apply(.evict(.demo, participant: "p1", session: 0, fencingToken: 0))
        replica.apply(.handOverByOperator(.demo, fencingToken: 5, to: "p3"))
        #expect(replica.acquire(lease, 2) == .queued(position: 1))
        #expect(replica.machine.view(.demo)?.ledger.last?.overlapBoundMilliseconds == 3_000)
        replica.apply(.delete([.demo]))
        let news = replica.machine.losses(of: lease)?.after(0).losses ?? []
        #expect(news.map(\.cause) == [.evicted, .handedOver, .deleted])
        #expect(news.map(\.requestID) == [1, 2, 3] && news.map(\.fencingToken) == [2, 5, 6])
        #expect(replica.machine.sessionCount == 0)
    }

    @Test("a client that has missed more losses than a lease keeps is told so")
    mutating func missedLosses() {
        replica.checksRestore = false
        let lease = replica.grant()
        for number in 1...257 as ClosedRange<UInt64> {
            replica.acquire(lease, number)
            replica.apply(.delete([.demo]))
        }
        replica.checksRestore = true
        replica.release(lease, 1)
        #expect(replica.machine.losses(of: lease)?.after(0).isIncomplete == true)
        #expect(replica.machine.losses(of: lease)?.after(1).isIncomplete == false)
    }

    @Test(
        "a withdrawn grant lasts until the deadline that its holder knows, and no renewal keeps it")
    mutating func withdrawn() {
        let lease = replica.grant()
        for number in 1...3 as ClosedRange<UInt64> { replica.acquire(lease, number) }
        for time in [0, 1_000] as [UInt64] {
            replica.time = time
            replica.apply(.withdraw(lease, requestIDs: [1, 2]))
            replica.apply(.renew([Renewal(lease: lease)]))
        }
        #expect(replica.machine.losses(of: lease)?.newest.map(\.cause) == [.expired])
        replica.expire(at: 3_000)
        #expect(queue == ["p1", "p3"])
        replica.expire(at: 3_001)
        #expect(queue == ["p3"])
        // A repetition shows that the right is back.
        replica.apply(.withdraw(lease, requestIDs: [3]))
        #expect(replica.acquire(lease, 3) == .holding(token: 10, term: 2))
        replica.apply(.renew([Renewal(lease: lease)]))
        replica.expire(at: 5_000)
        #expect(queue == ["p3"])
    }

    @Test("another caller finds no lease, and a restore ends even a lease without latches")
    mutating func ownersAndRestore() {
        replica.apply(.by("ann", .grantLease(timeoutMilliseconds: 1_000)))
        let request = Acquisition(.demo, lease: 1, requestID: 1, participant: "p")
        #expect(replica.answer(.by("bob", .acquire(request))) == .refused(.unknownSession))
        replica.apply(.by("ann", .acquire(request)))
        let publish = Command.publish(.demo, 1, requestID: 0, fencingToken: 3, value: "v").briefly
        #expect(replica.answer(.by("bob", publish)) == .refused(.unknownSession))
        #expect(replica.answer(.by("ann", publish)) == .applied(index: 5))
        // A node that does not know of level 2 yet sends the full form.
        let full = Command.publish(.demo, 1, requestID: 0, fencingToken: 3, value: "w")
        #expect(replica.answer(full) == .applied(index: 6))
        replica.apply(.by("bob", .release(request.key)))
        replica.apply(.by("bob", .revokeLease(1)))
        #expect(queue == ["p"])
        _ = replica.grant()
        replica.apply(.restore(incarnation: 1))
        #expect(queue == [] && replica.machine.leaseCount == 0)
    }

    @Test("each limit gives a refusal that names it")
    func limits() {
        func refusal(_ change: (inout Limits) -> Void, _ name: PrimitiveName = .demo) -> String {
            var limits = Limits()
            change(&limits)
            var replica = Replica(limits)
            let lease = replica.grant()
            replica.acquire(lease, 1)
            let second = Acquisition(name, lease: lease, requestID: 2, participant: "p")
            guard case .refused(.limit(let text))? = replica.answer(.acquire(second)) else {
                return ""
            }
            return String(text.prefix { $0 != "," })
        }
        #expect(refusal { $0.contendersPerLatch = 1 } == "participants: the latch has 1")
        #expect(refusal { $0.acquisitionsPerLease = 1 } == "acquisitions: the lease has 1")
        #expect(refusal { $0.acquisitions = 1 } == "acquisitions: all leases have 1")
        #expect(refusal({ $0.primitives = 1 }, .other).hasPrefix("latches: 1"))
    }

    @Test(
        "a queue takes at most 2 kB a contender in a snapshot, however often they take turns",
        arguments: [10, effort(short: 30, long: 1_000)], [false, true])
    func size(count: Int, byLease: Bool) {
        // These numbers are as long as those after a restore.
        var replica = Replica(incarnation: 400)
        replica.machine.skip(to: 1 << 41)
        (replica.checksRestore, replica.checksInvariants) = (false, false)
        let owners = (0..<count).map { _ in byLease ? replica.grant() : replica.open() }
        // A session keeps 64 answers, so 33 turns fill it.
        for turn in 0...33 as ClosedRange<UInt64> {
            for owner in owners {
                let name = "host-\(owner % 10_000)-4711-9c1e"
                if byLease {
                    if turn > 0 { replica.release(owner, turn) }
                    replica.apply(
                        .acquire(
                            Acquisition(.demo, lease: owner, requestID: turn + 1, participant: name)
                        ))
                } else {
                    if turn > 0 {
                        replica.apply(
                            Command.leave(.demo, owner, requestID: 2 * turn, participant: name)
                                .briefly)
                    }
                    replica.apply(
                        Command.join(.demo, owner, requestID: 2 * turn + 1, participant: name)
                            .briefly)
                }
            }
        }
        #expect(replica.state()?.participants.count == count)
        #expect(replica.state()?.term ?? 0 > 33 * UInt64(count))
        #expect(replica.machine.encodeSnapshot().count <= 2_000 * count)
    }

    @Test(
        "random commands keep the invariants, and a restored machine does the same",
        arguments: 0..<effort(short: 2, long: 24) as Range<UInt64>)
    func random(seed: UInt64) {
        var generator = SplitMix(seed: seed)
        var limits = Limits()
        (limits.contendersPerLatch, limits.participantsPerLatch, limits.primitives) = (6, 4, 2)
        // Half of the seeds use slots and minimum intervals too.
        let isPlain = seed.isMultiple(of: 2)
        if !isPlain { limits.primitives = 5 }
        (limits.sessionsPerExpiry, limits.forgetAfterMilliseconds) = (2, 100)
        var replica = Replica(limits)
        var (leases, sessions) = ([replica.grant(timeout: 200)], [replica.open(timeout: 200)])
        func draw(_ range: Range<UInt64>) -> UInt64 { .random(in: range, using: &generator) }
        for step in 0..<250 as Range<UInt64> {
            replica.time += draw(0..<12)
            let name = [.demo, .demo, .other, PrimitiveName(namespace: "", name: "c")][
                Int(draw(0..<4))]
            let lease = leases[leases.count - 1 - Int(draw(0..<UInt64(min(3, leases.count))))]
            let (session, number) = (sessions[sessions.count - 1], step / 8 + draw(1..<6))
            let slot = isPlain ? 0 : Int(draw(0..<3))
            let token = replica.machine.view(name)?.newestTerm(of: slot)?.fencingToken ?? 0
            switch draw(0..<24) {
            case 0, 1: leases.append(replica.grant(timeout: draw(10..<400)))
            case 2: sessions.append(replica.open(timeout: draw(10..<400)))
            case 3..<10:
                replica.acquire(
                    lease, number, name, value: "v\(step % 2)",
                    wait: [0, 30, .max][Int(draw(0..<3))],
                    slots: isPlain ? 1 : [3, 3, 3, 3, 2, 1][Int(draw(0..<6))],
                    interval: isPlain ? 0 : [0, 0, 20, 150][Int(draw(0..<4))])
            case 10, 11: replica.release(lease, number)
            case 12: replica.apply(.renew([Renewal(lease: lease)]))
            case 13: replica.apply(.withdraw(lease, requestIDs: [number, number + 1]))
            case 14:
                replica.apply(.evict(name, participant: "p\(number)", session: 0, fencingToken: 0))
            case 15:
                let command = Command.handOverByOperator(
                    name, fencingToken: token, to: "p\(number)")
                replica.apply(CommandEnvelope(command, slot: slot))
            case 16:
                replica.apply(
                    Command.handOver(name, lease, requestID: 0, fencingToken: token, to: "s")
                        .briefly)
            case 17:
                replica.apply(
                    Command.join(.demo, session, requestID: draw(0..<4), participant: "s").briefly)
            case 18: replica.events(session, draw(1..<4), seen: 0)
            case 19: replica.apply(draw(0..<2) == 0 ? .delete([name]) : .revokeLease(lease))
            default: replica.expire(at: replica.time)
            }
        }
        #expect(replica.machine.lastApplied == 252)
    }
}
