import LatchMachine
import Testing

extension Replica {
    mutating func beginLevel5() {
        var envelope = CommandEnvelope(.renew([]))
        envelope.beginsLevel5 = true
        apply(envelope)
    }

    /// Acquires for the participant `p1`, under a lease of its own.
    @discardableResult
    mutating func start(
        _ mode: Mode = Mode(), _ names: [PrimitiveName] = [.demo], timeout: UInt64 = 600_000
    ) -> LeaseID {
        let lease = grant(timeout: timeout)
        ask(lease, 1, mode, names)
        return lease
    }

    mutating func finish(_ lease: LeaseID, status: UInt8) {
        apply(.release(ParticipantKey(lease: lease, requestID: 1), exitStatus: status))
    }

    mutating func term(status: UInt8, _ mode: Mode = Mode()) { finish(start(mode), status: status) }

    mutating func renew(lease: LeaseID, at milliseconds: UInt64) {
        time = milliseconds
        apply(.renew([Renewal(lease: lease)]))
    }
}

@Suite("The failures of jobs from cluster version 5 on (I58)")
struct JobFailureTests {
    private var replica = Replica()
    private var violations: [JobViolation.Kind]? { replica.violations(at: 0) }
    private var text: String {
        replica.machine.job(.demo)?.violations(atWallTime: 0).first?.description ?? ""
    }

    init() { replica.beginLevel5() }

    @Test("failed starts end no vacancy, except before version 5", arguments: [false, true])
    mutating func crashLoop(isOld: Bool) {
        if isOld { replica = Replica() }
        replica.expect(JobLimits(maxVacant: 100))
        for time: UInt64 in [50, 100, 101] {
            #expect(violations == [])
            replica.time = time
            replica.term(status: 1)
        }
        #expect(isOld ? text.isEmpty : text.hasPrefix("no holder but 3 failed starts for "))
    }

    @Test(
        "a late holder proves itself by signs of life for the grace, and for a minute at most",
        arguments: zip([100, 90_000] as [UInt64], [100, 60_000] as [UInt64]))
    mutating func proof(grace: UInt64, proof: UInt64) {
        replica.expect(JobLimits(maxVacant: grace))
        replica.term(status: 1)
        replica.time = grace + 1
        let lease = replica.start()
        replica.renew(lease: lease, at: grace + proof)
        replica.expire(at: replica.time + 1)
        #expect(violations == [.vacant])
        replica.renew(lease: lease, at: replica.time)
        #expect(violations == [])
        replica.finish(lease, status: 1)
        #expect(violations == [])
    }

    @Test("a killed holder proves nothing, although its term lasts for a TTL")
    mutating func killed() {
        replica.expect(JobLimits(maxVacant: 100))
        replica.start(timeout: 3_000)
        for round: UInt32 in 1...3 {
            replica.time += 3_001
            replica.start(timeout: 3_000)
            replica.expire(at: replica.time)
            #expect(replica.holders() == ["p1"])
            #expect(violations == [.vacant])
            #expect(replica.job()?.tally?.failedStarts == round)
        }
    }

    @Test("a failover raises no alarm, nor does one failed start with a successor in time")
    mutating func healthy() {
        replica.expect(JobLimits(maxVacant: 100))
        let (first, second) = (replica.start(timeout: 3_000), replica.start())
        replica.start()
        replica.renew(lease: first, at: 1_000)
        replica.expire(at: 4_001)
        #expect(violations == [])
        replica.time = 4_100
        replica.finish(second, status: 1)
        replica.expire(at: 9_000)
        #expect(replica.job()?.tally?.failedStarts == 1)
        #expect(violations == [])
    }

    @Test("a holder that makes way for an operator's drain is no failed start")
    mutating func drained() {
        replica.expect(JobLimits(maxVacant: 100))
        for time: UInt64 in [60, 120] {
            let lease = replica.start()
            replica.drain()
            replica.time = time
            replica.finish(lease, status: 143)
        }
        #expect(violations == [])
    }

    @Test("the wait of a group for its other latch proves nothing")
    mutating func group() {
        replica.expect(JobLimits(maxVacant: 100))
        replica.pause(.other)
        let lease = replica.start(Mode(), [.demo, .other])
        replica.time = 500
        replica.resume(.other)
        replica.finish(lease, status: 1)
        #expect(violations == [.vacant])
    }

    @Test("a limit of 2 is violated by the third failure in a row, and a success clears it")
    mutating func inARow() {
        replica.term(status: 1)
        replica.expect(JobLimits(maxFailures: 2))
        for status: UInt8 in [1, 0, 1, 1, 1] {
            #expect(violations == [])
            replica.term(status: status)
        }
        #expect(text == "3 failures in a row, and the limit is 2")
        replica.term(status: 0, Mode(isExtra: true))
        #expect(violations == [])
    }

    @Test(
        "a term that is cut off is a failure",
        arguments: [Command.delete([.demo]), .restore(incarnation: 1), .revokeLease(2)])
    mutating func cutOff(command: Command) {
        replica.start()
        replica.expect(JobLimits(maxFailures: 0))
        #expect(violations == [])
        replica.apply(command)
        #expect(text == "1 failure, and the limit is 0")
    }

    @Test("readers count unless the last writer has failed")
    mutating func readers() {
        replica.expect(JobLimits(successEvery: 100, maxVacant: 100, maxFailures: 0))
        replica.term(status: 1, .reader)
        #expect(violations == [.failed])
        replica.term(status: 0, .reader)
        #expect(violations == [])
        replica.term(status: 3)
        replica.time = 101
        replica.term(status: 0, .reader)
        #expect(violations == [.late, .vacant, .failed])
        #expect(replica.job()?.lastExitStatus == 3)
        replica.term(status: 0)
        replica.time = 300
        replica.term(status: 0, .reader)
        #expect(violations == [])
        replica.term(status: 1, .reader)
        #expect(violations == [.failed])
    }

    @Test(
        "a job of version 4 learns its failures and its writer from the history, each term once",
        arguments: [false, true])
    mutating func upgrade(isReader: Bool) {
        replica = Replica()
        replica.expect(JobLimits(successEvery: 100))
        for status: UInt8 in [0, 1, 1] { replica.term(status: status) }
        replica.beginLevel5()
        #expect(replica.job()?.tally == nil)
        replica.time = 101
        replica.term(status: isReader ? 0 : 1, Mode(isShared: isReader))
        let failures: UInt32 = isReader ? 2 : 3
        #expect(replica.job()?.tally?.failures == failures)
        #expect(violations == [.late])
    }

    @Test("limits that only a term can exceed are violated after a day without any term")
    mutating func unused() {
        replica.expect(JobLimits(maxHeld: 100))
        replica.expire(at: 86_400_000)
        #expect(violations == [])
        replica.expire(at: 86_400_001)
        #expect(violations == [.unused])
        replica.start()
        #expect(violations == [])
        replica.apply(.delete([.demo]))
        #expect(violations == [])
    }
}
