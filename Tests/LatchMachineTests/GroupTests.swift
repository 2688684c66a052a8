import Testing

@testable import LatchMachine

@Suite("Several latches at once")
struct GroupTests {
    private var replica = Replica()
    private let both: [PrimitiveName] = [.demo, .other]

    private static func names(_ count: Int) -> [PrimitiveName] {
        (0..<count).map { PrimitiveName(namespace: "app", name: "l\($0)") }
    }

    @Test("groups in opposite orders follow each other, and any id releases all")
    mutating func order() {
        let lease = replica.grant()
        replica.ask(lease, 1, Mode(), [.other])
        #expect(replica.ask(lease, 10, Mode(), both)?.waitsFor == 1)
        replica.ask(lease, 20, Mode(), both.reversed())
        let first = ParticipantKey(lease: lease, requestID: 10)
        let outcomes = replica.apply(.release(ParticipantKey(lease: lease, requestID: 1)))
        #expect(outcomes.contains(.groupChanged(first)))
        let place = replica.machine.place(of: first, named: "p10", in: .demo)
        #expect(place.isHolding && place.grants.map(\.fencingToken) == [3, 5])
        #expect(replica.ask(lease, 10, Mode(), both) == place)
        replica.release(lease, 11)
        #expect(replica.ask(lease, 20, Mode(), both.reversed())?.grants.count == 2)
        #expect(replica.ask(lease, 10, Mode(), both)?.standing == .out(nil))
    }

    @Test("a try or a wait that fails holds nothing")
    mutating func allOrNone() {
        let lease = replica.grant()
        replica.ask(lease, 1, Mode(), [.other])
        #expect(replica.ask(lease, 10, Mode(), both, wait: 0)?.standing == .busy)
        #expect(replica.state() == nil)
        replica.ask(lease, 20, Mode(), both, wait: 100)
        replica.time = 101
        let first = ParticipantKey(lease: lease, requestID: 20)
        #expect(replica.apply(.expire([])).contains(.departed(first, .timedOut)))
        #expect(replica.queue().isEmpty && replica.queue(.other) == ["p1"])
    }

    @Test("a group without room leaves nothing behind")
    func room() {
        var limits = Limits()
        limits.primitives = 2
        var replica = Replica(limits)
        let lease = replica.grant()
        #expect(replica.ask(lease, 1, Mode(), Self.names(3)) == nil)
        #expect(replica.ask(lease, 10, Mode(), both)?.isHolding == true)
    }

    @Test("a request that reuses an id of a group, or comes after its release, takes nothing")
    mutating func repetitions() {
        let lease = replica.grant()
        replica.ask(lease, 1, Mode(), both)
        #expect(replica.ask(lease, 1) == nil)
        #expect(replica.ask(lease, 1, Mode(), both.reversed()) == nil)
        #expect(replica.ask(lease, 2, Mode(), both) == nil)
        replica.release(lease, 11)
        #expect(replica.ask(lease, 10, Mode(), both)?.standing == .out(nil))
        #expect(replica.machine.acquisitionCount == 2)
    }

    @Test("the loss of one latch withdraws the others", arguments: 0..<5, [false, true])
    mutating func loss(way: Int, releases: Bool) {
        let (lease, next) = (replica.grant(), replica.lasting())
        replica.ask(lease, 1, .hearing, both)
        replica.ask(next, 5, way == 0 ? .preempting(1, within: 1) : Mode())
        replica.ask(next, 6, Mode(), [.other])
        if way == 1 { replica.evict("p1") }
        if way == 2 { replica.apply(.delete([.demo])) }
        if way == 3 { replica.apply(.withdraw(lease, requestIDs: [1])) }
        if way == 4 { replica.apply(.handOverByOperator(.demo, fencingToken: 3, to: "p5")) }
        replica.expire(at: 2_000)
        replica.renew(lease, of: .lease)
        #expect(replica.machine.losses(of: lease)?.newest.map(\.requestID) == [1, 2])
        #expect(replica.ask(lease, 1, .hearing, both)?.isHolding == false)
        replica.expire(at: 3_000)
        #expect(replica.holders(.other) == ["p1"])
        if releases { replica.release(lease, 1) } else { replica.expire(at: 3_001) }
        #expect(
            replica.holders(.other) == ["p6"] && replica.machine.acquisitionCount(of: lease) == 0)
    }

    @Test("a member that its own entry has granted goes with the next one (I14)")
    mutating func grantsOnce() {
        let (dying, lease) = (replica.grant(timeout: 100), replica.grant())
        replica.ask(dying, 1)
        replica.ask(lease, 2, Mode(), [.other])
        replica.ask(lease, 10, Mode(), both, wait: 100)
        replica.ask(lease, 20)
        replica.expire(at: 101)
        #expect(replica.queue() == ["p10", "p20"] && replica.machine.needsSweep)
        #expect(replica.ask(lease, 10, Mode(), both)?.standing == .busy)
        replica.apply(.sweep)
        #expect(replica.queue() == ["p20"] && !replica.machine.needsSweep)
    }

    @Test("a release that wakes more readers than one entry may is answered after its sweeps")
    func portions() {
        var limits = Limits()
        limits.workPerEntry = 4
        var replica = Replica(limits)
        let (lease, names) = (replica.grant(), Self.names(3))
        replica.ask(lease, 1, Mode(), names)
        for number: UInt64 in 1...4 { replica.ask(lease, 10 * number, .reader, names) }
        let release = Command.release(ParticipantKey(lease: lease, requestID: 1))
        for (woken, command) in [release, .sweep, .sweep].enumerated() {
            replica.apply(command)
            #expect(names.count { replica.holders($0).count == 4 } == woken + 1)
            #expect(replica.machine.isUnfinished(release) == (woken < 2))
        }
    }

    @Test("a group holds nothing while the end of its lease has freed only some of its latches")
    func halfSwept() {
        var limits = Limits()
        limits.workPerEntry = 2
        var replica = Replica(limits)
        let lease = replica.grant()
        replica.ask(lease, 1, Mode(), Self.names(3))
        replica.apply(Command.revokeLease(lease).portioned)
        replica.apply(.sweep)
        let (machine, first) = (replica.machine, ParticipantKey(lease: lease, requestID: 1))
        #expect(machine.holderCount == 1)
        #expect(machine.place(ofGroup: first) == Place(.out(nil)))
        let claim = GrantClaim(requestID: 1, fencingToken: 2)
        #expect(machine.verdict(on: claim, of: lease) == .gone(.ended))
    }

    @Test("one entry takes 64 latches, and one releases them")
    mutating func largest() {
        let lease = replica.grant()
        #expect(replica.ask(lease, 1, Mode(), Self.names(64))?.grants.count == 64)
        replica.release(lease, 64)
        #expect(replica.machine.holderCount == 0)
    }

    @Test("a combination that makes no sense is refused, with a sentence")
    mutating func conflicts() {
        let lease = replica.grant()
        func request(
            _ mode: Mode = Mode(), also: [PrimitiveName] = [], id: UInt64 = 1, wait: UInt64 = 1,
            slots: Int = 1, interval: UInt64 = 0
        ) -> Acquisition {
            Acquisition(
                .demo, lease: lease, requestID: id, participant: "p", waitMilliseconds: wait,
                slots: slots, intervalMilliseconds: interval, mode: mode, also: also)
        }
        let requests: [(Acquisition, String)] = [
            (request(.reader, slots: 2), "a reader cannot have several slots"),
            (request(.reader, interval: 1), "a reader cannot have a minimum interval"),
            (request(Mode(isShared: true, priority: 1)), "a reader cannot have a priority"),
            (request(.preempting(0), also: [.other]), "a group of latches cannot preempt"),
            (request(.preempting(1), wait: 0), "a try cannot preempt"),
            (request(.preempting(1), interval: 1), "a participant with a minimum interval"),
            (request(.preempting(1, within: 0)), "the drain time must be"),
            (request(also: [.other, .demo]), "the group names the latch app/demo twice"),
            (request(also: Self.names(64)), "a group has at most 64 latches, not 65"),
            (request(also: [.other], id: .max), "the request id leaves no ids"),
        ]
        for (refused, sentence) in requests {
            #expect(refused.conflict?.hasPrefix(sentence) == true)
            #expect(replica.answer(.acquire(refused)) == .refused(.invalid))
        }
    }

    @Test("the digest covers each number of a group's place (I8)")
    func digests() {
        var places = (0..<2).map { member in
            var place = Place(.queued(position: 1))
            place.waitsFor = member
            return place
        }
        for (token, term, slot): (UInt64, UInt64, Int) in [
            (1, 1, 0), (2, 1, 0), (1, 2, 0), (1, 1, 1),
        ] {
            var place = Place(.holding(token: 1, term: 1))
            place.grants = [GroupGrant(fencingToken: token, term: term, slot: slot)]
            places.append(place)
        }
        let digests = places.map { place in
            var digest = RollingDigest()
            digest.write(Outcome.answer(.placed(place)))
            return digest
        }
        #expect(Set(digests).count == places.count)
    }
}
