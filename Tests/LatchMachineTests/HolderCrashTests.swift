import Testing

@testable import LatchMachine

@Suite("The early expiry of a crashed lease")
struct HolderCrashTests {
    private var replica = Replica()

    private func crash(_ lease: LeaseID) -> Command { .revokeLease(lease, isCrash: true) }

    @Test("it has a code of its own, and needs cluster version 5")
    func bytes() throws {
        let envelope = crash(7).portioned
        #expect(envelope.encoded() == [23, 62, 0, 0, 0, 0, 0, 0, 0, 7])
        #expect(try CommandEnvelope(decoding: envelope.encoded()) == envelope)
        #expect(envelope.level == 5 && envelope.layout == 11)
    }

    @Test(
        "only a crash marks the terms of readers, slots and groups, also in portions",
        arguments: [1, 100], [false, true])
    mutating func marks(workPerEntry: Int, isCrash: Bool) throws {
        var limits = Limits()
        limits.workPerEntry = workPerEntry
        replica = Replica(limits)
        replica.beginLevel5()
        let names = (0..<6).map { PrimitiveName(namespace: "app", name: "n\($0)") }
        replica.start(Mode(), [names[5]])
        let lease = replica.start(Mode(isShared: true), [names[0]])
        replica.acquire(lease, 2, names[1], slots: 2)
        replica.ask(lease, 3, Mode(), [names[2], names[3]])
        replica.ask(lease, 5, Mode(), [names[4], names[5]])
        replica.apply(Command.revokeLease(lease, isCrash: isCrash).portioned)
        #expect(replica.machine.needsSweep == (workPerEntry == 1))
        for _ in 0..<10 { replica.apply(.sweep) }
        #expect(replica.machine.acquisitionCount == 1)
        for name in names.dropLast() {
            let term = try #require(replica.lastEnd(name))
            #expect(term.isCrashed == isCrash)
            #expect(term.ended?.cause == (isCrash ? Cause.expired : Cause.closed))
            #expect(term.isIncomplete == (name == names[4]))
            #expect(term.isAbandoned == (!isCrash && !term.isIncomplete))
        }
    }

    @Test("it is a failed start of a job, also during a drain", arguments: [false, true])
    mutating func failure(isDraining: Bool) {
        replica.beginLevel5()
        replica.expect(JobLimits(maxVacant: 100))
        let lease = replica.start()
        if isDraining { replica.drain() }
        replica.apply(crash(lease))
        #expect(replica.job()?.lastSuccess == nil)
        #expect(replica.job()?.tally?.failedStarts == 1)
        #expect(replica.machine.job(.demo)?.isLastTermCrashed == true)
        replica.term(status: 0)
        #expect(replica.machine.job(.demo)?.isLastTermCrashed == false)
    }

    @Test("only the owner of a lease can report its crash")
    mutating func owner() {
        replica.apply(.by("ada", .grantLease(timeoutMilliseconds: 9_000)))
        replica.acquire(1, 1)
        replica.apply(.by("bob", crash(1)))
        #expect(replica.machine.holderCount == 1)
        replica.apply(.by("ada", crash(1)))
        #expect(replica.lastEnd()?.isCrashed == true)
    }
}
