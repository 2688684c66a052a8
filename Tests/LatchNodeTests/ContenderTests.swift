import LatchMachine
import NIOCore
import NIOEmbedded
import RaftCore
import SeededRandom
import Testing

@testable import LatchNode

/// Records what a node tells one participant.
final class PlaceRecorder: PlaceSink, @unchecked Sendable {
    let loop: any EventLoop
    let interest: Interest
    let canAskElsewhere = true
    var isPoll = false
    private(set) var standings: [Place.Standing] = []
    private(set) var failure: NodeFailure?
    private(set) var isAnswered = false

    init(_ loop: any EventLoop, _ interest: Interest) {
        self.loop = loop
        self.interest = interest
    }

    var holds: Bool { if case .holding? = standings.last { true } else { false } }

    func complete(_ result: NodeResult) {
        isAnswered = true
        if case .failed(let failure) = result { self.failure = failure }
    }
    func show(_ place: Place, index: UInt64) { standings.append(place.standing) }
    func end(_ failure: NodeFailure) { self.failure = failure }
}

extension NodeStage {
    /// A started node of a new cluster.
    static func atNewestLevel(_ change: (inout NodeSettings) -> Void = { _ in }) throws -> Self {
        let stage = try NodeStage { settings in
            settings.introduction = Member(id: ServerID(1), disk: 7)
            change(&settings)
        }
        stage.node.startOnLoop()
        stage.apply(.delete([]))
        return stage
    }

    /// Returns 0 if the lease was refused.
    func grantLease(timeout: UInt64 = 600_000) -> LeaseID {
        let sink = ResultSink(loop: loop, canAskElsewhere: true)
        node.submit(.command(.grantLease(timeoutMilliseconds: timeout), sink))
        wait { sink.result != nil }
        guard case .answer(.leaseGranted(let lease), _)? = sink.result else { return 0 }
        return lease
    }

    func submitAcquire(
        _ name: PrimitiveName, _ lease: LeaseID, _ number: UInt64,
        wait: UInt64 = Acquisition.withoutLimit, slots: Int = 1, interval: UInt64 = 0
    ) -> PlaceRecorder {
        let request = Acquisition(
            name, lease: lease, requestID: number, participant: "p\(number)",
            waitMilliseconds: wait,
            slots: slots, intervalMilliseconds: interval)
        let sink = PlaceRecorder(
            loop, Interest(name, request.key, participant: "p\(number)", reportsPosition: false))
        node.submit(.join(.acquire(request), sink))
        return sink
    }

    func acquire(
        _ name: PrimitiveName, _ lease: LeaseID, _ number: UInt64,
        wait limit: UInt64 = Acquisition.withoutLimit, slots: Int = 1, interval: UInt64 = 0
    ) -> PlaceRecorder {
        let sink = submitAcquire(name, lease, number, wait: limit, slots: slots, interval: interval)
        wait { sink.isAnswered }
        return sink
    }

    func join(_ session: SessionID, _ requestID: UInt64) -> PlaceRecorder {
        let sink = PlaceRecorder(
            loop, Interest(.demo, ParticipantKey(session: session), participant: "p\(session)"))
        let command = Command.join(.demo, session, requestID: requestID, participant: "p\(session)")
        node.submit(.join(command.briefly, sink))
        wait { sink.isAnswered }
        return sink
    }
}

@Suite("The participants that wait on a node")
struct ContenderTests {
    @Test(
        "a hand-off by Leave sends three messages, however long the queue is; positions follow (I25)",
        arguments: [10, effort(short: 250, long: 1_000)])
    func joins(count: Int) throws {
        let stage = try NodeStage.atNewestLevel()
        let sessions = (0..<count).map { _ in stage.open(timeout: 600_000) }
        let sinks = sessions.map { stage.join($0, 1) }
        func messages() -> Int { sinks.reduce(0) { $0 + $1.standings.count } }
        func leave(_ position: Int) {
            let session = sessions[position]
            stage.apply(
                Command.leave(.demo, session, requestID: 2, participant: "p\(session)").briefly)
            #expect(sinks[position].standings.last == .out(.resigned))
            #expect(sinks[position + 1].holds)
            #expect(sinks[position + 2].standings.last == .queued(position: 1))
        }
        // After a quiet second, everybody learns of a change at once.
        for _ in 0..<2 { stage.loop.advanceTime(by: .seconds(1)) }
        leave(0)
        #expect(sinks[count - 1].standings.last == .queued(position: count - 2))
        let before = messages()
        for position in 1...5 { leave(position) }
        #expect(messages() - before == 5 * 3)
        stage.loop.advanceTime(by: .seconds(1))
        #expect(sinks[count - 1].standings.last == .queued(position: count - 7))
        stage.loop.advanceTime(by: .seconds(3))
        #expect(messages() - before == 5 * 3 + count - 8)
    }

    @Test(
        "a hand-off by Release is one entry and one message, however long the queue is",
        arguments: [10, effort(short: 250, long: 1_000)])
    func acquisitions(count: UInt64) throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        let sinks = (1...count).map { stage.acquire(.demo, lease, $0) }
        let index = stage.node.machine.lastApplied
        for number in 1...5 as ClosedRange<UInt64> {
            stage.apply(.release(ParticipantKey(lease: lease, requestID: number)))
            #expect(sinks[Int(number)].holds)
        }
        #expect(stage.node.machine.lastApplied == index + 5)
        stage.loop.advanceTime(by: .seconds(3))
        #expect(sinks.reduce(0) { $0 + $1.standings.count } == Int(count) + 5)
        // Holders need no stream.
        #expect(stage.node.watchers.contenders.count == Int(count) - 6)
    }

    @Test("with 1,000 slots a hand-off is one entry and one message, and a lease's end fills many")
    func slots() throws {
        let stage = try NodeStage.atNewestLevel()
        let leases = [stage.grantLease(), stage.grantLease()]
        let sinks = (1...1_100 as ClosedRange<UInt64>).map {
            stage.acquire(.demo, leases[$0 % 20 == 0 && $0 <= 1_000 ? 1 : 0], $0, slots: 1_000)
        }
        func messages() -> Int { sinks.reduce(0) { $0 + $1.standings.count } }
        let index = stage.node.machine.lastApplied
        stage.apply(.release(ParticipantKey(lease: leases[0], requestID: 777)))
        #expect(sinks[1_000].holds && messages() == 1_101)
        stage.apply(.revokeLease(leases[1]))
        #expect(sinks.filter(\.holds).count == 1_051 && messages() == 1_151)
        #expect(stage.node.machine.lastApplied == index + 2)
        #expect(stage.node.currentStatus.holders == 1_000)
    }

    @Test("a waiter that gets a slot and loses it in one turn learns why")
    func briefGrant() throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        let sinks = [1, 2, 3].map { stage.acquire(.demo, lease, $0, slots: 2) }
        for name in ["p2", "p3"] {
            let eviction = Command.evict(.demo, participant: name, session: 0, fencingToken: 0)
            stage.node.submit(.command(eviction, ResultSink(loop: stage.loop)))
        }
        stage.wait { sinks[2].standings.count > 1 }
        #expect(sinks[2].standings == [.queued(position: 1), .out(.evicted)])
    }

    @Test("a waiter learns that it was skipped at its turn")
    func skippedWaiter() throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        _ = stage.acquire(.demo, lease, 1)
        stage.loop.advanceTime(by: .seconds(6))
        let waiters = [2, 3].map { stage.acquire(.demo, lease, $0, interval: 5_000) }
        for number in [1, 2] as [UInt64] {
            stage.apply(.release(ParticipantKey(lease: lease, requestID: number)))
        }
        #expect(waiters[0].holds)
        guard case .skipped(let since)? = waiters[1].standings.last else {
            Issue.record("\(waiters[1].standings)")
            return
        }
        #expect(
            since < 1_000 && stage.node.watchers.contenders.count == 0
                && stage.node.meters.skips == 1)
    }

    @Test("an idle leader records log time while an interval runs, and then writes nothing")
    func idleInterval() throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        _ = stage.acquire(.demo, lease, 1, interval: 20_000)
        let began = stage.node.machine.logTimeMilliseconds
        stage.apply(.revokeLease(lease))
        stage.loop.advanceTime(by: .seconds(10))
        #expect((8_900...10_100).contains(stage.node.machine.logTimeMilliseconds - began))
        stage.loop.advanceTime(by: .seconds(12))
        let index = stage.node.machine.lastApplied
        stage.loop.advanceTime(by: .seconds(10))
        #expect(stage.node.machine.logTimeMilliseconds >= began + 20_000)
        #expect(stage.node.machine.lastApplied == index)
    }

    @Test("an acquisition of a busy latch shares the write of the next release, or waits 5 ms")
    func sharedWrite() throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        for number in 1...3 as ClosedRange<UInt64> {
            stage.apply(
                .acquire(Acquisition(.demo, lease: lease, requestID: number, participant: "p")))
        }
        stage.apply(.release(ParticipantKey(lease: lease, requestID: 1)))
        let next = stage.submitAcquire(.demo, lease, 4)
        stage.loop.run()
        #expect(!next.isAnswered)
        stage.node.submit(
            .command(
                .release(ParticipantKey(lease: lease, requestID: 2)), ResultSink(loop: stage.loop)))
        stage.loop.run()
        #expect(next.standings == [.queued(position: 2)])
        let lone = stage.submitAcquire(.demo, lease, 5)
        stage.loop.run()
        #expect(!lone.isAnswered)
        stage.loop.advanceTime(by: .milliseconds(5))
        #expect(lone.isAnswered)
        // The latch has not changed hands for a while, so nothing is gained by waiting.
        stage.loop.advanceTime(by: .milliseconds(1))
        let cold = stage.submitAcquire(.demo, lease, 6)
        stage.loop.run()
        #expect(cold.isAnswered)
    }

    @Test("a waiter learns why it is out: its time, an eviction, or the end of its lease")
    func departures() throws {
        let stage = try NodeStage.atNewestLevel()
        let (lease, other) = (stage.grantLease(), stage.grantLease())
        #expect(stage.acquire(.demo, lease, 1).holds)
        let hasty = stage.acquire(.demo, lease, 2, wait: 250)
        let evicted = stage.acquire(.demo, lease, 3)
        let revoked = stage.acquire(.demo, other, 1)
        stage.loop.advanceTime(by: .milliseconds(200))
        #expect(hasty.standings == [.queued(position: 1)])
        for _ in 0..<55 { stage.loop.advanceTime(by: .milliseconds(1)) }
        #expect(hasty.standings.last == .busy)
        stage.apply(.evict(.demo, participant: "p3", session: 0, fencingToken: 0))
        #expect(evicted.standings.last == .out(.evicted))
        stage.apply(.revokeLease(other))
        #expect(revoked.standings.last == .out(.closed))
        #expect(stage.node.watchers.contenders.count == 0)
    }

    private final class Watcher: LeaseSink, @unchecked Sendable {
        let loop: any EventLoop
        private(set) var counts: [UInt64?] = []
        init(_ loop: any EventLoop) { self.loop = loop }
        func show(_ report: LeaseReport) { counts.append(report.losses?.count) }
        func end(_ failure: NodeFailure) {}
    }

    @Test("the watch of a lease hears of an eviction and of the end in the same turn")
    func watching() throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        _ = stage.acquire(.demo, lease, 1)
        let watcher = Watcher(stage.loop)
        _ = stage.call { .read(.lease(lease, watcher), $0) }
        stage.apply(.evict(.demo, participant: "p1", session: 0, fencingToken: 0))
        #expect(watcher.counts == [1])
        stage.apply(.revokeLease(lease))
        #expect(watcher.counts == [1, nil])
        #expect(stage.node.watchers.leases.count == 0)
    }
}
