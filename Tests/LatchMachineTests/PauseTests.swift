import LatchCoding
import Testing

@testable import LatchMachine

@Suite("Pauses (I57)")
struct PauseTests {
    private var replica = Replica()
    private let lease: LeaseID

    init() { lease = replica.lasting() }

    @Test("the holder goes on, waiters keep their places, a try is busy, and a pause is no term")
    mutating func queue() {
        replica.ask(lease, 1)
        replica.ask(lease, 2)
        replica.pause()
        #expect(replica.holders() == ["p1"] && replica.losses(lease) == [])
        replica.release(lease, 1)
        let (waiter, attempt) = (replica.ask(lease, 3), replica.ask(lease, 4, wait: 0))
        #expect(waiter?.standing == .queued(position: 2) && waiter?.pause?.reason == "move")
        #expect(attempt?.standing == .busy && attempt?.holder == "" && attempt?.pause != nil)
        #expect(replica.state()?.holder == nil && replica.queue() == ["p2", "p3"])
        replica.resume()
        #expect(replica.holders() == ["p2"] && replica.state()?.term == 2)
        #expect(replica.machine.view(.demo)?.newestTerm?.began.cause == .joined)
    }

    @Test("a session of Atomix waits, and its stream shows the grant")
    mutating func session() {
        replica.pause()
        let session = replica.open()
        replica.events(session, 1)
        for _ in 0..<2 {
            #expect(replica.latch(session, 2, "s")?.latch == LatchState(participants: ["s"]))
        }
        let frames = replica.apply(.job(.demo, .resume)).frames.map(\.frame.content)
        let held = LatchState(term: 1, holder: "s", participants: ["s"], fencingToken: 7)
        #expect(frames == [.changed(held)])
    }

    @Test("no free slot and no further reader is granted before the end", arguments: [false, true])
    mutating func crowd(reads: Bool) {
        for number: UInt64 in 1...4 {
            replica.ask(lease, number, reads ? .reader : Mode(), slots: reads ? 1 : 3)
            replica.pause(for: 100)
        }
        replica.expire(at: 100)
        #expect(replica.holders() == ["p1"] && replica.machine.hasOverdueWork(at: 101))
        replica.expire(at: 101)
        #expect(replica.holders().count == (reads ? 4 : 3) && replica.job() == nil)
    }

    @Test("a group's try is busy and leaves nothing, also if the paused latch does not exist")
    mutating func groupTry() {
        replica.pause()
        let place = replica.ask(lease, 1, Mode(), [.other, .demo], wait: 0)
        #expect(place?.standing == .busy)
        #expect(place?.waitsFor == 1 && place?.pause != nil)
        #expect(replica.machine.acquisitionCount == 0)
    }

    @Test("a pause uses up no interval")
    mutating func interval() {
        replica.acquire(lease, 1, interval: 100)
        replica.release(lease, 1)
        replica.time = 100
        replica.pause()
        #expect(replica.acquire(lease, 2, wait: 0, interval: 100) == .busy)
        replica.resume()
        replica.acquire(lease, 3, wait: 0, interval: 100)
        #expect(replica.holders() == ["p3"])
    }

    @Test("a pause stops hand-overs and preemptions, and an eviction still drains the holder")
    mutating func drains() {
        replica.pause(.other)
        replica.ask(lease, 1, .hearing)
        replica.ask(lease, 2, .preempting(1))
        replica.drain(to: "p2")
        replica.pause()
        #expect(replica.drain(to: "p2") == .refused(.paused))
        let handOver = Command.handOverByOperator(.demo, fencingToken: 3, to: "p2")
        #expect(replica.answer(handOver) == .refused(.paused))
        replica.expire(at: 5_000)
        #expect(replica.machine.drains(of: lease) == [] && replica.losses(lease) == [])
        replica.resume()
        #expect(replica.machine.drains(of: lease).map(\.remainingMilliseconds) == [1_000])
        replica.pause()
        replica.drain()
        replica.expire(at: 6_001)
        #expect(replica.holders() == [] && replica.queue() == ["p2"])
    }

    @Test(
        "the end of a pause calls off only the evictions of its time", arguments: [false, true],
        [false, true])
    mutating func evictions(isOlder: Bool, runsOut: Bool) {
        // The first job brings the rules of cluster version 4.
        replica.pause(.other)
        replica.ask(lease, 1, .hearing)
        replica.ask(lease, 2)
        if isOlder { replica.drain() }
        replica.time = 10
        replica.pause(for: runsOut ? 100 : 0)
        replica.drain()
        if runsOut { replica.expire(at: 200) } else { replica.resume() }
        #expect(replica.machine.drains(of: lease).count == (isOlder ? 1 : 0))
        replica.expire(at: 5_000)
        #expect(replica.holders() == [isOlder ? "p2" : "p1"])
    }

    @Test(
        "the time of a holder that was forced out outlasts the next term",
        arguments: [false, true],
        [false, true])
    mutating func overlap(isShared: Bool, isFollowed: Bool) {
        let brief = replica.grant(timeout: 3_000)
        replica.ask(brief, 1, isShared ? .reader : Mode())
        #expect(overlapUntil == 0)
        replica.evict("p1")
        if isFollowed {
            replica.time = 1_000
            replica.ask(lease, 1)
            replica.release(lease, 1)
        }
        #expect(overlapUntil == 3_000)
    }

    private var overlapUntil: UInt64? {
        replica.machine.view(.demo).map { $0.overlapUntilMilliseconds(in: $0.ledger) }
    }

    @Test("the last token guards the eviction of a waiter, and a mild deletion spares waiters")
    mutating func waiters() {
        replica.pause()
        for number: UInt64 in 1...2 { replica.ask(lease, number) }
        #expect(replica.answer(.delete([.demo], evenIfHeld: false)) == .deleted([.spared]))
        replica.apply(.evict(.demo, participant: "p1", session: 0, fencingToken: 1))
        replica.resume()
        replica.apply(.evict(.demo, participant: "p2", session: 0, fencingToken: 1))
        #expect(replica.holders() == ["p2"])
    }

    @Test("a pause outlasts the deletion of its latch, and a restore")
    mutating func outlasts() {
        replica.ask(lease, 1)
        replica.pause()
        replica.apply(.delete([.demo]))
        replica.apply(.restore(incarnation: 1))
        let new = replica.grant()
        #expect(replica.acquire(new, 1, wait: 0) == .busy)
    }

    @Test("a pause silences the expectation, and one without an end is a violation after a day")
    mutating func violations() {
        replica.wallTime = 1
        replica.expect(JobLimits(successEvery: 10, maxVacant: 10))
        replica.pause()
        replica.wallTime = 500
        replica.apply(.by("op", .job(.demo, .pause(reason: "more", by: "eve", milliseconds: 0))))
        #expect(replica.job()?.pause?.author == "op" && replica.job()?.pause?.reason == "more")
        #expect(replica.violations(at: 86_400_001) == [])
        #expect(replica.violations(at: 86_400_002) == [.paused])
        replica.pause(for: 200_000_000)
        #expect(replica.violations(at: 86_400_002) == [])
        replica.resume()
        #expect(replica.violations(at: 510) == [.late])
    }

    @Test("a lock of etcd's API takes an expectation, and no pause")
    mutating func keys() {
        let name = PrimitiveName(key: ByteString("lock"))
        #expect(replica.pause(name) == .refused(.onlyForKeys))
        #expect(replica.expect(JobLimits(maxHeld: 1), name)?.appliedAt != nil)
    }

    @Test("a snapshot whose jobs cannot be, or do not fit their latch, is refused")
    mutating func damage() {
        replica.pause()
        for number: UInt64 in 1...2 { replica.ask(lease, number, slots: 2) }
        let (sound, job) = (replica.machine, replica.job())
        func refusal(_ change: (inout ReplicatedState) -> Void) -> String? {
            var (machine, limits) = (sound, Limits())
            limits.jobs = 1
            change(&machine.state)
            do throws(DecodingFailure) {
                _ = try LatchMachine(snapshot: machine.encodeSnapshot(), limits: limits)
                return nil
            } catch {
                return String(error.description.prefix { $0 != ":" })
            }
        }
        let fields: [String?] = [
            refusal { _ in }, refusal { $0.jobs.value[.demo] = nil },
            refusal { $0.change(.demo) { $0.changeExtras { $0.slots = SortedTable() } } },
            refusal { $0.jobs.value[.demo]?.expectation = JobLimits() },
            refusal { $0.jobs.value[PrimitiveName(key: ByteString("lock"))] = job },
            refusal { $0.jobs.value[.other] = job },
        ]
        #expect(fields == [nil, "slots", "slots", "job", "job", "jobs"])
    }
}
