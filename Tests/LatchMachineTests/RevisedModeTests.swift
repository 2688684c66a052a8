import Testing

@testable import LatchMachine

@Suite("The modes from cluster version 4 on")
struct RevisedModeTests {
    private var replica = Replica()
    private let low, high: LeaseID

    init() {
        low = replica.lasting()
        high = replica.lasting()
    }

    /// Applies a command of level 4 that changes no latch.
    private mutating func upgrade() {
        let order = DrainOrder(.demo, fencingToken: 0, successor: nil, milliseconds: 1)
        replica.apply(Command.drain(order).revised)
    }

    private var left: [UInt64] { replica.machine.drains(of: low).map(\.remainingMilliseconds) }
    private var pause: UInt64? { replica.machine.view(.demo)?.priorityPauseMilliseconds }

    private mutating func pass(_ time: UInt64) { replica.expire(at: replica.time + time) }

    private mutating func job(_ number: UInt64) -> Place.Standing? {
        let request = Acquisition(
            .demo, lease: high, requestID: number, participant: "job", intervalMilliseconds: 5_000)
        guard case .placed(let place)? = replica.answer(.acquire(request)) else { return nil }
        return place.standing
    }

    @Test("a holder that keeps its grant is asked, and only an operator forces it")
    mutating func onlyAsked() {
        replica.ask(low, 1, Mode(keepsGrant: true))
        replica.ask(high, 2, .preempting(1, within: 100))
        pass(60_000)
        #expect(left == [0] && replica.losses(low).isEmpty && replica.holders() == ["p1"])
        replica.drain(within: 500)
        #expect(left == [500])
        pass(501)
        #expect(replica.holders() == ["p2"] && replica.losses(low) == [.evicted])
    }

    @Test("no reader is asked while another one refuses")
    mutating func refusingReader() {
        upgrade()
        replica.ask(low, 1, .reader)
        replica.ask(low, 2, Mode(isShared: true))
        replica.ask(high, 3, .preempting(1, within: 100))
        #expect(left.isEmpty)
        replica.release(low, 2)
        #expect(left == [100])
    }

    @Test("the failures of those who do not preempt pause nothing", arguments: [Int32(0), 5])
    mutating func plainFailures(priority: Int32) {
        upgrade()
        for number: UInt64 in 1...4 { replica.ask(high, number, Mode(priority: priority)) }
        replica.ask(low, 9, Mode(priority: -1))
        for number: UInt64 in 1...3 {
            replica.apply(.release(ParticipantKey(lease: high, requestID: number), exitStatus: 1))
        }
        #expect(pause == 0 && replica.holders() == ["p4"])
    }

    @Test("a pause keeps the order, and spares a higher preemptor", arguments: [true, false])
    mutating func pausing(beganBefore: Bool) {
        if !beganBefore { upgrade() }
        for number: UInt64 in 1...2 { replica.ask(low, number, .hearing) }
        for number: UInt64 in 3...5 {
            replica.ask(high, number, .preempting(1))
            if number < 5 { replica.release(high, number) }
        }
        upgrade()
        #expect(pause == 10_000 && left.isEmpty)
        replica.release(low, 1)
        #expect(replica.holders() == ["p5"])
        replica.ask(high, 6, .preempting(2))
        #expect(replica.machine.drains(of: high).map(\.successor) == ["p6"])
    }

    @Test(
        "the earliest deadline of those who still ask counts", arguments: [Int32(1), 9],
        [true, false])
    mutating func deadlines(urgent: Int32, beganBefore: Bool) {
        if !beganBefore { upgrade() }
        replica.ask(low, 1, .hearing)
        replica.ask(high, 2, .preempting(5, within: 9_000))
        pass(1_000)
        upgrade()
        replica.ask(high, 3, .preempting(urgent, within: 100))
        replica.drain(within: 20_000)
        #expect(left == [100])
        replica.release(high, 3)
        #expect(left == [8_000])
        replica.release(high, 2)
        #expect(left == [20_000])
    }

    @Test("an operator's deadline holds after a preemptor has withdrawn the grant")
    mutating func bothDeadlines() {
        upgrade()
        replica.ask(low, 1, .hearing)
        replica.drain(within: 500)
        replica.ask(high, 2, .preempting(1, within: 100))
        pass(101)
        #expect(replica.losses(low) == [.expired] && replica.holders() == ["p1"])
        pass(400)
        #expect(replica.holders() == ["p2"])
    }

    @Test("a preemptor that was handed over disturbs nobody until it asks again")
    mutating func handedOver() {
        upgrade()
        replica.ask(high, 1, .preempting(2, within: 100))
        replica.ask(low, 2, .hearing)
        let token = replica.state(.demo)?.fencingToken ?? 0
        replica.apply(.handOverByOperator(.demo, fencingToken: token, to: "p2"))
        #expect(replica.queue() == ["p2", "p1"] && left.isEmpty)
        replica.ask(high, 1, .preempting(2, within: 100))
        #expect(left == [100])
    }

    @Test("a group that was never complete uses up no interval", arguments: [true, false])
    mutating func idleGroup(isRevoked: Bool) {
        upgrade()
        replica.ask(high, 1, Mode(), [.other])
        replica.ask(low, 2, Mode(), [.demo, .other])
        #expect(replica.machine.view(.demo)?.modes().map(\.waitsFor) == [.other])
        #expect(job(5) == .queued(position: 1))
        if isRevoked { replica.apply(.revokeLease(low)) } else { replica.release(low, 2) }
        #expect(replica.holders() == ["job"] && replica.lastEnd()?.isIncomplete == true)
    }

    @Test("an interval counts from the moment at which a group is complete")
    mutating func workingGroup() {
        upgrade()
        replica.ask(high, 1, Mode(), [.other])
        replica.ask(low, 2, Mode(), [.demo, .other])
        pass(9_000)
        replica.release(high, 1)
        pass(30)
        #expect(job(5) == .skipped(sinceMilliseconds: 30))
        replica.apply(.revokeLease(low))
        #expect(job(6) == .skipped(sinceMilliseconds: 30))
        #expect(replica.lastEnd()?.isIncomplete == false)
    }

    @Test(
        "an eviction and a hand-over keep their own deadlines", arguments: [true, false],
        [UInt64(100), 9_000])
    mutating func twoOperators(evictsFirst: Bool, time: UInt64) {
        upgrade()
        replica.ask(low, 1, .hearing)
        replica.ask(high, 2)
        if evictsFirst { replica.drain(within: 500) }
        replica.drain(to: "p2", within: time)
        if !evictsFirst { replica.drain(within: 500) }
        #expect(left == [min(time, 500)])
        replica.release(high, 2)
        #expect(left == [500])
        pass(501)
        #expect(replica.losses(low) == [.evicted])
        #expect(replica.lastEnd()?.drains.map(\.isCalledOff) == [!evictsFirst, evictsFirst])
    }

    @Test("a hand-over is called off when it is replaced, or when its successor leaves")
    mutating func vainHandOvers() {
        upgrade()
        for number: UInt64 in 1...4 { replica.ask(low, number, .hearing) }
        replica.drain(to: "p2")
        replica.release(low, 2)
        #expect(left.isEmpty)
        replica.drain(to: "p3", within: 100)
        for time: UInt64 in [500, 900] { replica.drain(to: "p4", within: time) }
        #expect(left == [500])
        replica.release(low, 1)
        #expect(replica.lastEnd()?.drains.map(\.isCalledOff) == [true, true, false])
    }

    @Test("a crash loop does not pause a higher preemptor that has failed before")
    mutating func earlierFailure() {
        upgrade()
        replica.ask(low, 1, .hearing)
        for number: UInt64 in 2...3 {
            replica.ask(high, number, .preempting(number == 2 ? 100 : 1))
            replica.release(high, number)
        }
        replica.ask(high, 4, .preempting(100))
        #expect(pause == 10_000 && left == [1_000])
    }

    @Test("a preemptor that moves to another holder gives it its whole time")
    mutating func moving() {
        upgrade()
        for number: UInt64 in 1...2 { replica.ask(low, number, .hearing, slots: 2) }
        replica.ask(high, 3, .preempting(2, within: 9_000), slots: 2)
        replica.ask(high, 4, .preempting(1, within: 100), slots: 2)
        pass(101)
        #expect(left == [100, 0] && replica.losses(low) == [.expired])
    }

    @Test("each of several preemptors leaves its own trace")
    mutating func rivalTraces() {
        upgrade()
        replica.ask(low, 1, .hearing)
        for number: UInt64 in 2...4 {
            replica.ask(high, number, .preempting(1, within: number * 100))
        }
        replica.release(high, 2)
        replica.release(low, 1)
        #expect(replica.lastEnd()?.drains.map(\.participant) == ["p2", "p3", "p4"])
        #expect(replica.lastEnd()?.drains.map(\.isCalledOff) == [true, false, false])
    }

    @Test("a term keeps its first drain and the newest ones, with who asked")
    mutating func traces() {
        upgrade()
        replica.apply(.by("guest", .grantLease(timeoutMilliseconds: 60_000)))
        let guest = replica.machine.lastApplied
        replica.ask(low, 1, .hearing)
        for number: UInt64 in 2...6 {
            replica.ask(guest, number, .preempting(Int32(number)))
            replica.release(guest, number)
        }
        replica.drain()
        replica.release(low, 1)
        let drains = replica.lastEnd()?.drains ?? []
        #expect(drains.map(\.participant) == ["p2", "p5", "p6", ""])
        #expect(drains.map(\.author) == ["guest", "guest", "guest", "op"])
        #expect(drains.map(\.isCalledOff) == [true, true, true, false])
    }
}
