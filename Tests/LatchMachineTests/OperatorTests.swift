import LatchMachine
import Testing

@Suite("Pauses, forced holders, hand-overs and extra runs from cluster version 5 on")
struct OperatorTests {
    private var replica = Replica()
    private var pausedBy: String? { replica.machine.view(.demo)?.pause?.reason }

    init() { replica.beginLevel5() }

    private mutating func pause(by person: String, as caller: String? = nil, for time: UInt64) {
        let order = JobOrder.pause(reason: person, by: person, milliseconds: time)
        replica.apply(CommandEnvelope(.job(.demo, order), caller: caller))
    }

    private func overlap(_ name: PrimitiveName = .demo) -> UInt64 {
        replica.machine.history(of: name).overlapUntilMilliseconds
    }

    @Test(
        "a person shortens only their own pause, also under a shared certificate (I57)",
        arguments: [nil, "admin"] as [String?], ["ada", ""])
    mutating func people(caller: String?, first: String) {
        pause(by: first, as: caller, for: 1_000)
        replica.start()
        pause(by: "bo", as: caller, for: 2_000)
        #expect(pausedBy == "bo")
        pause(by: "bo", as: caller, for: 10)
        replica.expire(at: 500)
        #expect(pausedBy == first)
        pause(by: first, as: caller, for: 10)
        replica.expire(at: 511)
        #expect(replica.holders() == ["p1"])
        let trace = replica.machine.history(of: .demo).pauses
        #expect(trace.map(\.milliseconds) == [1_000, 2_000, 10, 10, 0])
        #expect(trace.last?.kind == .expired)
        #expect(trace.dropFirst().first?.author == (caller == nil ? "bo" : "admin (bo)"))
    }

    @Test(
        "a pause of version 4 is shortened only if its person is known (I57)",
        arguments: [nil, "admin"] as [String?])
    mutating func olderPause(caller: String?) {
        replica = Replica()
        pause(by: "ada", as: caller, for: 1_000)
        replica.beginLevel5()
        pause(by: "ada", as: caller, for: 10)
        let end: UInt64 = caller == nil ? 10 : 1_000
        #expect(replica.job()?.pause?.end?.logMilliseconds == end)
    }

    @Test("many people and many changes take bounded room, and one resume ends all pauses (I19)")
    mutating func crowd() {
        replica.pause(.other)
        replica.checksRestore = false
        for number: UInt64 in 1...999 { pause(by: "p\(number)", for: 1_000 - number) }
        replica.checksRestore = true
        #expect(replica.job()?.pause?.author == "p1")
        #expect(replica.job()?.shorterPauses.count == 7)
        #expect(replica.machine.history(of: .other).pauses.count == 1)
        replica.resume()
        #expect(replica.job() == nil)
        #expect(replica.machine.history(of: .other).pauses.isEmpty)
        let trace = replica.machine.history(of: .demo).pauses
        #expect(trace.count == 64 && trace.last?.kind == .resumed)
    }

    @Test(
        "a forced holder outlasts later holders and its latch, until its deadline (I57)",
        arguments: [
            Command.delete([.demo]), .evict(.demo, participant: "p1", session: 0, fencingToken: 3),
            .handOverByOperator(.demo, fencingToken: 3, to: "p1"),
            .drain(DrainOrder(.demo, fencingToken: 3, successor: nil, milliseconds: 1)),
        ])
    mutating func forced(command: Command) {
        replica.start(timeout: 5_000)
        replica.start(timeout: 1_000)
        replica.apply(command)
        replica.expire(at: 2)
        replica.apply(.delete([.demo]))
        replica.term(status: 0)
        replica.expire(at: 4_999)
        #expect([overlap(), overlap(.other)] == [5_000, 0])
        replica.expire(at: 5_000)
        #expect(overlap() == 0)
    }

    @Test("a full table of forced holders hides nobody (I19)")
    mutating func fullTable() {
        var limits = Limits()
        limits.jobs = 1
        replica = Replica(limits)
        replica.beginLevel5()
        replica.start(.reader, timeout: 1_000)
        replica.start(Mode(), [.other], timeout: 2_000)
        replica.evict("p1")
        replica.evict("p1", from: .other)
        let names: [PrimitiveName] = [.demo, .other, PrimitiveName(namespace: "app", name: "idle")]
        #expect(names.map { overlap($0) } == [1_000, 2_000, 1_000])
        replica.expire(at: 1_000)
        #expect(names.map { overlap($0) } == [0, 2_000, 0])
    }

    @Test("the holders in a backup may act for a whole TTL after the restore (I48)")
    mutating func restore() {
        for timeout: UInt64 in [5_000, 1_000] { replica.start(.reader, timeout: timeout) }
        replica.finish(replica.start(Mode(), [.other]), status: 0)
        replica.time = 900
        replica.apply(.restore(incarnation: 1))
        #expect([overlap(), overlap(.other)] == [5_900, 0])
    }

    @Test(
        "the namesake with the newest sign of life inherits, and before version 5 the first",
        arguments: [false, true])
    mutating func namesake(isOld: Bool) {
        if isOld { replica = Replica() }
        let leases: [LeaseID] = (0..<4).map { _ in replica.start() }
        for lease in leases.suffix(2) { replica.renew(lease: lease, at: 10) }
        let token: UInt64 = replica.state()?.fencingToken ?? 0
        replica.apply(.handOverByOperator(.demo, fencingToken: token, to: "p1"))
        #expect(replica.machine.view(.demo)?.owner(of: 0)?.owner == leases[isOld ? 1 : 2])
    }

    @Test("a repeated drain goes to a newer namesake, and keeps its deadline (I55)")
    mutating func repeatedDrain() {
        for _ in 0..<2 { replica.start() }
        replica.drain(to: "p1")
        replica.time = 500
        let restarted = replica.start()
        replica.drain(to: "p1")
        replica.expire(at: 1_001)
        #expect(replica.machine.view(.demo)?.owner(of: 0)?.owner == restarted)
    }

    @Test(
        "an extra run begins no minimum interval and ends none, also as a reader or a group (I51)",
        arguments: [false, true], [[.demo], [.other, .demo]] as [[PrimitiveName]])
    mutating func extra(isReader: Bool, names: [PrimitiveName]) {
        let (nightly, mode) = (replica.lasting(), Mode(isShared: isReader, isExtra: true))
        replica.finish(replica.start(mode, names), status: 0)
        replica.acquire(nightly, 1, interval: 1_000)
        #expect(replica.holders() == ["p1"])
        replica.release(nightly, 1)
        replica.time = 900
        let byHand = replica.start(mode, names)
        #expect(replica.acquire(nightly, 2, interval: 1_000) == .skipped(sinceMilliseconds: 900))
        replica.time = 1_000
        #expect(replica.acquire(nightly, 3, interval: 1_000) == .queued(position: 1))
        replica.finish(byHand, status: 0)
        #expect(replica.holders() == ["p3"])
        #expect(replica.acquire(nightly, 4, interval: 1_000) == .skipped(sinceMilliseconds: 0))
    }

    @Test("the mark, a limit of failures and an extra run need version 5, and layout 11 (I37)")
    func coding() throws {
        var marked = Command.expire([]).portioned
        marked.beginsLevel5 = true
        #expect(marked.encoded() == [61, 23, 8, 0, 0, 0, 0])
        #expect((try? CommandEnvelope(decoding: [61] + marked.encoded())) == nil)
        let extra = Acquisition(
            .demo, lease: 1, requestID: 1, participant: "p", mode: Mode(isExtra: true))
        let limit = Command.job(.demo, .expect(JobLimits(maxFailures: 0)))
        for envelope in [marked, .by("ada", limit), CommandEnvelope(.acquire(extra))] {
            var fresh = Replica()
            fresh.apply(envelope)
            #expect(try CommandEnvelope(decoding: envelope.encoded()) == envelope)
            #expect(envelope.level == 5)
            #expect(fresh.machine.encodeSnapshot()[9] == 11)
        }
    }
}
