import LatchMachine
import Testing

@Suite("Priorities and preemption")
struct PriorityTests {
    private var replica = Replica()
    private var pause: UInt64? { replica.machine.view(.demo)?.priorityPauseMilliseconds }

    @Test("a waiter stands before all of lower priority, and behind all others")
    mutating func order() {
        let lease = replica.grant()
        for (number, priority) in [-9, 0, 5, .min, 5, .max, 0, -1 as Int32].enumerated() {
            replica.ask(lease, UInt64(number + 1), Mode(priority: priority))
        }
        #expect(replica.queue() == ["p1", "p6", "p3", "p5", "p2", "p7", "p8", "p4"])
        #expect(replica.ask(lease, 5, Mode(priority: 5))?.standing == .queued(position: 3))
        #expect(replica.ask(lease, 5, Mode(priority: 6)) == nil)
    }

    @Test("the order and the held slots last while the queue counts its arrivals anew")
    mutating func renumbering() {
        let lease = replica.grant()
        for number: UInt64 in 1...6 {
            replica.ask(lease, number, Mode(priority: Int32(number / 5)), slots: 3)
        }
        let holders = replica.machine.view(.demo)?.holders
        (replica.checksRestore, replica.checksInvariants) = (false, false)
        for number: UInt64 in 7...3_600 {
            replica.ask(lease, number, slots: 3)
            replica.release(lease, number)
        }
        (replica.checksRestore, replica.checksInvariants) = (true, true)
        #expect(replica.machine.view(.demo)?.holders == holders)
        replica.ask(lease, 9_000, Mode(priority: 1), slots: 3)
        replica.release(lease, 2)
        #expect(replica.queue() == ["p1", "p5", "p3", "p6", "p9000", "p4"])
    }

    @Test(
        "only a holder that hears and has a lower priority is asked",
        arguments: [
            (Mode.hearing, true), (Mode(), false), (Mode(priority: 5, hearsDrain: true), false),
        ])
    mutating func asked(holder: Mode, isAsked: Bool) {
        let (low, high) = (replica.lasting(), replica.lasting())
        replica.ask(low, 1, holder)
        replica.ask(high, 2, .preempting(5))
        #expect(replica.machine.drains(of: low).map(\.kind) == (isAsked ? [.preemption] : []))
        replica.expire(at: 1_001)
        #expect(replica.losses(low) == (isAsked ? [.expired] : []))
    }

    @Test("a preempted holder keeps the latch until it releases, or its deadline has passed")
    mutating func neverTwoHolders() {
        let (low, high) = (replica.grant(), replica.lasting())
        replica.ask(low, 1, .hearing)
        replica.ask(high, 2, .preempting(5))
        replica.expire(at: 1_001)
        replica.renew(low, of: .lease)
        #expect(replica.ask(low, 1, .hearing)?.standing == .out(.evicted))
        replica.expire(at: 3_000)
        #expect(replica.holders() == ["p1"])
        var releasing = replica
        releasing.release(low, 1)
        replica.expire(at: 3_001)
        for one in [replica, releasing] {
            #expect(one.holders() == ["p2"])
            #expect(one.lastEnd()?.drain == DrainEnd(isForced: true, isPreemption: true))
        }
    }

    @Test("a preemption is called off when no preemptor waits")
    mutating func calledOff() {
        let (low, high) = (replica.lasting(), replica.lasting())
        replica.ask(low, 1, .hearing)
        replica.ask(high, 2, .preempting(5))
        replica.ask(high, 3, .preempting(4))
        replica.release(high, 2)
        #expect(replica.machine.drains(of: low).count == 1)
        replica.release(high, 3)
        replica.expire(at: 5_000)
        #expect(replica.machine.drains(of: low).isEmpty && replica.losses(low).isEmpty)
    }

    @Test("a preemptor asks the lowest holder of a semaphore, or all readers")
    mutating func severalHolders() {
        let lease = replica.lasting()
        for (number, priority): (UInt64, Int32) in [(1, 2), (2, 1), (3, 3)] {
            replica.ask(lease, number, Mode(priority: priority, hearsDrain: true), slots: 3)
            replica.ask(lease, 10 + number, .reader, [.other])
        }
        replica.ask(lease, 4, .preempting(9), slots: 3)
        replica.ask(lease, 14, .preempting(9), [.other])
        #expect(replica.machine.drains(of: lease).map(\.requestID) == [2, 11, 12, 13])
    }

    @Test("a preemptor that fails again and again must wait longer and longer")
    mutating func preemptingLoop() {
        let (steady, looping) = (replica.lasting(), replica.lasting())
        replica.ask(steady, 1, .hearing)
        var pauses: [UInt64] = []
        for round: UInt64 in 1...10 {
            replica.ask(looping, 100 + round, .preempting(5))
            if let pause, pause > 0 {
                replica.expire(at: replica.time + pause)
                #expect(replica.machine.drains(of: steady).isEmpty)
                replica.expire(at: replica.time + 1)
            }
            #expect(replica.machine.drains(of: steady).count == 1)
            replica.release(steady, round)
            replica.ask(steady, round + 1, .hearing)
            replica.release(looping, 100 + round)
            pauses.append((pause ?? 0) / 1_000)
        }
        #expect(pauses == [0, 10, 20, 40, 80, 160, 320, 640, 640, 640])
        replica.expire(at: replica.time + 1_240_001)
        replica.ask(looping, 200, .preempting(5))
        replica.release(looping, 200)
        #expect(pause == 0)
    }

    @Test("a preemptor that dies before its grant counts too")
    mutating func dyingWaiter() {
        replica.ask(replica.lasting(), 1, .hearing)
        for number: UInt64 in 2...3 {
            replica.ask(replica.grant(timeout: 100), number, .preempting(5))
            replica.expire(at: replica.time + 101)
        }
        #expect(pause == 10_000)
    }

    @Test("dead participants of high priority do not keep the latch from an ordinary waiter")
    mutating func deadHead() {
        for number: UInt64 in 1...4 {
            replica.ask(replica.grant(timeout: 1_000 * number), number, Mode(priority: 5))
        }
        replica.ask(replica.lasting(), 9)
        replica.expire(at: 1_001)
        #expect(replica.holders() == ["p2"])
        replica.expire(at: 2_001)
        #expect(replica.queue() == ["p9", "p3", "p4"])
    }

    @Test("short jobs of high priority are no failures")
    mutating func shortJobs() {
        let lease = replica.lasting()
        for number: UInt64 in 1...4 { replica.ask(lease, number, Mode(priority: 5)) }
        replica.ask(lease, 9)
        for number: UInt64 in 1...3 { replica.release(lease, number) }
        #expect(replica.holders() == ["p4"] && pause == 0)
    }

    /// Runs a job twice, each time in the way of an ordinary participant. Returns whether
    /// priorities pause.
    private mutating func pauses(after mode: Mode, status: UInt8?, work: UInt64 = 0) -> Bool {
        let lease = replica.lasting()
        replica.ask(lease, 1, .hearing)
        for round: UInt64 in 1...2 {
            replica.ask(lease, 100 + round, mode)
            replica.release(lease, round)
            replica.ask(lease, round + 1, .hearing)
            replica.time += work
            let key = ParticipantKey(lease: lease, requestID: 100 + round)
            replica.apply(.release(key, exitStatus: status))
        }
        return pause != 0
    }

    @Test("a job's exit status says whether it has failed", arguments: [false, true], [0, 1, nil])
    mutating func exitStatus(preempts: Bool, status: UInt8?) {
        let hasPaused = pauses(after: preempts ? .preempting(5) : Mode(priority: 5), status: status)
        #expect(hasPaused == (status == nil ? preempts : status == 1))
    }

    @Test("a job that has worked for a minute has not failed", arguments: [59_999, 60_000])
    mutating func proven(work: UInt64) {
        let hasPaused = pauses(after: .preempting(5), status: 1, work: work)
        #expect(hasPaused == (work < 60_000))
    }

    @Test("a preemptor that is in nobody's way has not failed", arguments: [1, nil])
    mutating func alone(status: UInt8?) {
        let lease = replica.lasting()
        for number: UInt64 in 1...3 {
            replica.ask(lease, number, .preempting(5))
            let key = ParticipantKey(lease: lease, requestID: number)
            replica.apply(.release(key, exitStatus: status))
        }
        #expect(pause == 0)
    }
}
