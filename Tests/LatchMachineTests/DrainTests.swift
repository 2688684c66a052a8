import LatchMachine
import Testing

@Suite("A hand-over with notice")
struct DrainTests {
    private var replica = Replica()
    private let (holder, waiters): (LeaseID, LeaseID)

    init() {
        holder = replica.grant()
        waiters = replica.lasting()
        replica.ask(holder, 1, .hearing)
        replica.ask(waiters, 2)
        replica.ask(waiters, 3)
    }

    @Test("the grant stays valid, and the release passes the latch to the successor")
    mutating func inTime() {
        let order = DrainOrder(.demo, fencingToken: 3, successor: "p3", milliseconds: 1_000)
        #expect(replica.apply(.drain(order)).contains(.leaseChanged(holder)))
        #expect(replica.holders() == ["p1"] && replica.losses(holder).isEmpty)
        replica.expire(at: 400)
        let drains = replica.machine.drains(of: holder)
        #expect(drains.map(\.successor) == ["p3"] && drains.map(\.remainingMilliseconds) == [600])
        #expect(replica.machine.drains(of: waiters).isEmpty)
        replica.release(holder, 1)
        #expect(replica.queue() == ["p3", "p2"])
        #expect(replica.lastEnd()?.drain == DrainEnd(isForced: false, isPreemption: false))
        #expect(replica.machine.view(.demo)?.newestTerm?.overlapBoundMilliseconds == 0)
        #expect(!replica.machine.hasOverdueWork(at: 2_000))
    }

    @Test("an expiry during the drain passes the latch to the successor too")
    mutating func expiry() {
        replica.drain(to: "p3", within: 9_000)
        replica.expire(at: 3_001)
        #expect(replica.queue() == ["p3", "p2"])
    }

    @Test("after its time the holder is handed over or evicted", arguments: ["p3", nil])
    mutating func forced(successor: String?) {
        replica.drain(to: successor)
        replica.time = 900
        replica.drain(to: successor)
        replica.expire(at: 1_000)
        #expect(replica.holders() == ["p1"] && replica.machine.nextExpiryMilliseconds == 1_000)
        replica.expire(at: 1_001)
        #expect(replica.queue() == (successor == nil ? ["p2", "p3"] : ["p3", "p2", "p1"]))
        #expect(replica.losses(holder) == [successor == nil ? .evicted : .handedOver])
        #expect(replica.lastEnd()?.drain == DrainEnd(isForced: true, isPreemption: false))
        #expect(replica.lastEnd()?.endedBy == "op")
        #expect(replica.machine.view(.demo)?.newestTerm?.overlapBoundMilliseconds == 1_999)
    }

    @Test("a hand-over lapses if its successor has left")
    mutating func lapse() {
        replica.drain(to: "p3")
        replica.release(waiters, 3)
        #expect(replica.machine.drains(of: holder).map(\.successor) == [""])
        replica.expire(at: 1_001)
        #expect(replica.holders() == ["p1"] && replica.machine.drains(of: holder).isEmpty)
    }

    @Test("a session cannot hear, and is forced")
    mutating func session() {
        let session = replica.open(.other)
        replica.latch(session, 1, "s", of: .other)
        replica.drain(.other)
        replica.expire(at: 1_001)
        #expect(replica.lastEnd(.other)?.ended?.cause == .evicted)
    }

    @Test("a drain ends with an earlier eviction, and with its latch")
    mutating func overtaken() {
        replica.drain(to: "p3")
        replica.evict("p1")
        #expect(replica.holders() == ["p3"] && replica.lastEnd()?.drain == nil)
        replica.drain()
        replica.apply(.delete([.demo]))
        #expect(replica.machine.drains(of: waiters).isEmpty)
        #expect(!replica.machine.hasOverdueWork(at: 2_000))
    }

    @Test("a drain that cannot work is refused")
    mutating func refusals() {
        replica.ask(waiters, 4, .reader)
        replica.ask(waiters, 5, Mode(), [.demo, .other])
        #expect(replica.drain(within: 0) == .refused(.invalid))
        #expect(replica.drain(to: "nobody") == .refused(.noSuchParticipant))
        let stale = DrainOrder(.demo, fencingToken: 2, successor: nil, milliseconds: 1)
        #expect(replica.answer(.drain(stale)) == .refused(.tokenMoved))
        for (name, kind) in [("p4", "is a reader"), ("p5", "waits for several latches")] {
            let text = "the successor \(kind), and cannot pass the queue"
            #expect(replica.drain(to: name) == .refused(.wrongMode(text)))
        }
        #expect(replica.machine.view(.demo)?.drains == [])
    }
}
