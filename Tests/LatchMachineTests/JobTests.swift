import LatchMachine
import Testing

extension Replica {
    @discardableResult
    mutating func expect(_ expectation: JobLimits?, _ name: PrimitiveName = .demo) -> Answer? {
        answer(.job(name, .expect(expectation)))
    }

    @discardableResult
    mutating func pause(_ name: PrimitiveName = .demo, for time: UInt64 = 0) -> Answer? {
        answer(.job(name, .pause(reason: "move", by: "ada", milliseconds: time)))
    }

    mutating func resume(_ name: PrimitiveName = .demo) { apply(.job(name, .resume)) }

    func job(_ name: PrimitiveName = .demo) -> Job? { machine.job(name)?.job }

    func violations(at wall: UInt64) -> [JobViolation.Kind]? {
        machine.job(.demo)?.violations(atWallTime: wall).map(\.kind)
    }
}

@Suite("Expectations (I58)")
struct JobTests {
    private var replica = Replica()
    private let hourly = JobLimits(successEvery: 3_600_000)

    init() { replica.wallTime = 1_000 }

    private mutating func run(_ lease: LeaseID, _ number: UInt64, status: UInt8?) {
        replica.acquire(lease, number)
        replica.apply(.release(ParticipantKey(lease: lease, requestID: number), exitStatus: status))
    }

    @Test(
        "an expectation creates no latch, can be listed and dropped, and a repetition resets no clock"
    )
    mutating func life() {
        #expect(replica.expect(hourly, .other) == .applied(index: 1))
        replica.expect(hourly)
        #expect(replica.machine.primitiveCount == 0 && replica.machine.needsLogTime)
        #expect(replica.machine.jobs().map(\.name) == [.demo, .other])
        replica.wallTime = 3_000_000
        replica.expect(hourly)
        #expect(replica.violations(at: 3_601_000) == [])
        #expect(replica.violations(at: 3_601_001) == [.late])
        for name in [PrimitiveName.demo, .other, .other] { replica.expect(nil, name) }
        #expect(replica.machine.jobs().isEmpty && !replica.machine.needsLogTime)
    }

    @Test("the last success outlasts 64 terms, a deletion, a snapshot and a restore")
    mutating func lastSuccess() throws {
        let lease = replica.lasting()
        replica.expect(hourly)
        (replica.time, replica.wallTime) = (5, 1_005)
        run(lease, 1, status: nil)
        (replica.time, replica.wallTime) = (9, 1_009)
        (replica.checksRestore, replica.checksInvariants) = (false, false)
        for number: UInt64 in 2...66 { run(lease, number, status: 3) }
        #expect(replica.machine.view(.demo)?.ledger.allSatisfy { $0.exitStatus == 3 } == true)
        replica.apply(.delete([.demo]))
        replica.machine = try LatchMachine(snapshot: replica.machine.encodeSnapshot())
        replica.apply(.restore(incarnation: 1))
        #expect(replica.job()?.lastSuccess == Stamp(log: 5, wall: 1_005))
        #expect(replica.job()?.lastExitStatus == 3)
    }

    enum End: CaseIterable {
        case release, zero, failure, abandon, revocation, expiry, eviction, drain, withdrawal
    }

    @Test(
        "only a release without a failure is a success, also in the history of a new job",
        arguments: End.allCases, [false, true])
    mutating func success(end: End, isExpectedLater: Bool) {
        replica.expect(hourly, isExpectedLater ? .other : .demo)
        let lease = replica.grant()
        replica.acquire(lease, 1)
        let key = ParticipantKey(lease: lease, requestID: 1)
        switch end {
        case .release: break
        case .zero: replica.apply(.release(key, exitStatus: 0))
        case .failure: replica.apply(.release(key, exitStatus: 118))
        case .abandon: replica.apply(.release(key, exitStatus: 0, isAbandoned: true))
        case .revocation: replica.apply(.revokeLease(lease))
        case .expiry: replica.expire(at: 3_001)
        case .eviction: replica.evict("p1")
        case .drain: replica.drain()
        case .withdrawal: replica.apply(.withdraw(lease, requestIDs: [1]))
        }
        replica.release(lease, 1)
        replica.expect(hourly)
        let status: [End: UInt8] = [.release: 0, .zero: 0, .drain: 0, .failure: 118]
        #expect(replica.job()?.lastExitStatus == status[end])
        #expect((replica.job()?.lastSuccess != nil) == (status[end] == 0))
    }

    @Test("a group that never had all its latches, or has lost one, is no success")
    mutating func groups() {
        var limits = Limits()
        limits.workPerEntry = 1
        replica = Replica(limits)
        replica.expect(hourly)
        let (lease, third) = (replica.lasting(), PrimitiveName(namespace: "app", name: "third"))
        replica.acquire(lease, 1, .other)
        replica.ask(lease, 2, Mode(), [.demo, .other])
        replica.release(lease, 2)
        replica.apply(.sweep)
        replica.release(lease, 1)
        #expect(replica.ask(lease, 4, Mode(), [.other, third, .demo])?.isHolding == true)
        // The portion of this entry does not reach the last member.
        replica.evict("p4", from: .other)
        replica.release(lease, 4)
        replica.apply(.sweep)
        #expect(replica.lastEnd()?.term == 2 && replica.job()?.lastSuccess == nil)
    }

    @Test("a group that still waits fills no vacancy, and its wait does not make it hung")
    mutating func waitingGroup() {
        let lease = replica.lasting()
        replica.expect(JobLimits(maxHeld: 100, maxVacant: 100))
        replica.pause(.other)
        replica.ask(lease, 1, Mode(), [.demo, .other])
        replica.expire(at: 500)
        #expect(replica.violations(at: 1_500) == [.vacant])
        replica.resume(.other)
        #expect(replica.violations(at: 1_500) == [])
        replica.expire(at: 601)
        #expect(replica.violations(at: 1_601) == [.hung])
    }

    @Test("a job that was missed in an outage is late, and a clock that is set back hides nothing")
    mutating func clocks() {
        replica.expect(hourly)
        run(replica.lasting(), 1, status: 0)
        #expect(replica.machine.logTimeMilliseconds == 0)
        #expect(replica.violations(at: 7_200_000) == [.late])
        replica.expire(at: 3_600_000)
        #expect(replica.violations(at: 0) == [])
        replica.expire(at: 3_600_001)
        #expect(replica.violations(at: 0) == [.late])
        run(replica.lasting(), 1, status: 0)
        #expect(replica.violations(at: 0) == [])
    }

    @Test("the oldest holder makes a job hung, and only a long gap makes it vacant")
    mutating func heldAndVacant() {
        let lease = replica.lasting()
        replica.expect(JobLimits(maxHeld: 500, maxVacant: 100))
        replica.acquire(lease, 1, slots: 2)
        (replica.time, replica.wallTime) = (400, 1_400)
        replica.acquire(lease, 2, slots: 2)
        #expect(replica.violations(at: 1_500) == [] && replica.violations(at: 1_501) == [.hung])
        replica.release(lease, 1)
        #expect(replica.violations(at: 1_501) == [])
        (replica.time, replica.wallTime) = (800, 1_800)
        replica.apply(.delete([.demo]))
        #expect(replica.violations(at: 1_900) == [] && replica.violations(at: 1_901) == [.vacant])
    }

    @Test("a latch with an expectation is not forgotten, until the expectation is dropped (I26)")
    mutating func notForgotten() {
        let patience = replica.limits.forgetAfterMilliseconds + 1
        run(replica.grant(), 1, status: 0)
        replica.expect(hourly)
        replica.expire(at: patience)
        replica.expect(nil)
        replica.expire(at: 2 * patience - 1)
        #expect(replica.state() != nil)
        replica.expire(at: 2 * patience)
        #expect(replica.state() == nil)
    }

    @Test("an expectation never changes a grant, however it is violated")
    func harmless() {
        let outcomes = [JobLimits(successEvery: 1, maxHeld: 1, maxVacant: 1), nil].map { wish in
            var replica = Replica()
            let lease = replica.lasting()
            return (1...4).flatMap { (number: UInt64) in
                replica.expect(wish)
                replica.time += 1_000
                let commands: [Command] = [
                    .acquire(Acquisition(.demo, lease: lease, requestID: number, participant: "p")),
                    .expire([]), .release(ParticipantKey(lease: lease, requestID: number / 2)),
                ]
                return commands.flatMap { replica.apply($0) }
            }
        }
        #expect(outcomes[0] == outcomes[1])
    }

    @Test("a cluster takes 10,000 expectations, and as many pauses beside them (I19)")
    mutating func limit() {
        var limits = Limits()
        #expect(limits.jobs == 10_000)
        limits.jobs = 1
        replica = Replica(limits)
        for _ in 0..<2 {
            #expect(replica.expect(hourly)?.appliedAt != nil)
            #expect(replica.pause(.other)?.appliedAt != nil)
        }
        let texts = [
            "expectations: 1 exist, which is the limit; drop some",
            "pauses: 1 exist, which is the limit; resume some latches",
        ]
        #expect(replica.expect(hourly, .other) == .refused(.limit(texts[0])))
        #expect(replica.pause() == .refused(.limit(texts[1])))
        replica.expect(nil)
        #expect(replica.expect(hourly, .other)?.appliedAt != nil)
    }

    @Test("an expectation without a limit, and a time of more than 400 days, are refused")
    mutating func invalid() {
        let long = Limits.maximumIntervalMilliseconds + 1
        #expect(replica.expect(JobLimits()) == .refused(.invalid))
        #expect(replica.expect(JobLimits(successEvery: 1, maxVacant: long)) == .refused(.invalid))
        #expect(replica.pause(for: long) == .refused(.invalid))
        #expect(replica.job() == nil)
    }

    @Test(
        "the commands of jobs need cluster version 4, and no part of one is a command (I37)",
        arguments: [
            Command.job(.demo, .resume), .job(.demo, .expect(nil)),
            .job(.demo, .expect(JobLimits(successEvery: 1, maxHeld: 2, maxVacant: 3))),
            .job(.demo, .pause(reason: "é\n", by: "ada", milliseconds: 4)),
            .release(ParticipantKey(lease: 1, requestID: 2), isAbandoned: true),
            .release(ParticipantKey(lease: 1, requestID: 2), exitStatus: 0, isAbandoned: true),
        ])
    mutating func coding(command: Command) throws {
        let record = LogRecord(origin: 1, number: 2, logTimeMilliseconds: 3, command: command)
        let bytes = record.encoded()
        #expect(try LogRecord(decoding: bytes) == record)
        #expect(bytes.indices.allSatisfy { (try? LogRecord(decoding: Array(bytes[..<$0]))) == nil })
        replica.apply(command)
        #expect(command.level == 4 && replica.machine.encodeSnapshot()[9] == 10)
    }
}
