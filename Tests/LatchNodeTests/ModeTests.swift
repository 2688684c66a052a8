import LatchMachine
import NIOCore
import NIOEmbedded
import RaftCore
import Sockets
import Testing

@testable import LatchNode

private final class DrainRecorder: LeaseSink, @unchecked Sendable {
    let loop: any EventLoop
    private(set) var reports: [LeaseReport] = []

    init(_ loop: any EventLoop) { self.loop = loop }
    func show(_ report: LeaseReport) { reports.append(report) }
    func end(_ failure: NodeFailure) {}
}

extension NodeStage {
    fileprivate func submit(
        _ names: [PrimitiveName], _ lease: LeaseID, _ number: UInt64, _ mode: Mode = Mode(),
        wait: UInt64 = Acquisition.withoutLimit, isCurious: Bool = false,
        as caller: Caller = .unchecked
    ) -> PlaceRecorder {
        let request = Acquisition(
            names[0], lease: lease, requestID: number, participant: "p\(number)",
            waitMilliseconds: wait, mode: mode, also: Array(names.dropFirst()))
        let interest = Interest(
            names[0], request.key, participant: request.participant, reportsPosition: isCurious,
            groupSize: names.count)
        let sink = PlaceRecorder(loop, interest)
        node.submit(.join(.acquire(request), sink), from: caller)
        return sink
    }

    @discardableResult
    fileprivate func take(
        _ names: [PrimitiveName], _ lease: LeaseID, _ number: UInt64, _ mode: Mode = Mode(),
        wait limit: UInt64 = Acquisition.withoutLimit, isCurious: Bool = false,
        as caller: Caller = .unchecked
    ) -> PlaceRecorder {
        let sink = submit(names, lease, number, mode, wait: limit, isCurious: isCurious, as: caller)
        wait { sink.isAnswered }
        return sink
    }

    fileprivate func release(_ lease: LeaseID, _ number: UInt64) {
        apply(.release(ParticipantKey(lease: lease, requestID: number)))
    }
}

@Suite("Readers, priorities, groups and drains on a node")
struct ModeTests {
    private let third = PrimitiveName(namespace: "app", name: "third")
    private let largeGroup = (0..<64).map {
        PrimitiveName(namespace: "app", name: String(repeating: "x", count: 200) + "\($0)")
    }

    @Test("the release of a writer wakes 1,000 readers with one entry and one message each")
    func readers() throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        stage.take([.demo], lease, 1)
        let readers = (2...1_002).map { stage.submit([.demo], lease, $0, Mode(isShared: true)) }
        stage.wait { readers.allSatisfy(\.isAnswered) }
        let index = stage.node.machine.lastApplied
        stage.release(lease, 1)
        stage.wait { readers.dropLast().allSatisfy(\.holds) }
        #expect(readers.dropLast().allSatisfy { $0.holds && $0.standings.count == 2 })
        #expect(stage.node.machine.lastApplied == index + 1)
        #expect(stage.node.watchers.contenders.count == 1)
        stage.release(lease, 500)
        #expect(readers[1_000].holds)
    }

    @Test("a waiter learns that another one has passed it")
    func passed() throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        stage.take([.demo], lease, 1)
        let ordinary = stage.take([.demo], lease, 2, isCurious: true)
        let preferred = stage.take([.demo], lease, 3, Mode(priority: 5))
        stage.loop.advanceTime(by: .seconds(1))
        #expect(ordinary.standings == [.queued(position: 1), .queued(position: 2)])
        stage.release(lease, 1)
        #expect(preferred.holds && ordinary.standings.last == .queued(position: 1))
    }

    @Test("a group is told that it holds in the turn of its last grant", arguments: [1, 2, 3])
    func lastGrant(last: UInt64) throws {
        let stage = try NodeStage.atNewestLevel()
        let (lease, names) = (stage.grantLease(), [PrimitiveName.demo, .other, third])
        for (number, name) in zip(1...3 as ClosedRange<UInt64>, names) {
            stage.take([name], lease, number)
        }
        let group = stage.take(names, lease, 10)
        for number in 1...3 as ClosedRange<UInt64> where number != last {
            stage.release(lease, number)
        }
        #expect(group.standings == [.queued(position: 1)])
        stage.release(lease, last)
        #expect(group.holds && stage.node.watchers.contenders.count == 0)
    }

    @Test("a group follows its position in the latch for which it waits")
    func groupPosition() throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        stage.take([.other], lease, 1)
        for number in 2...4 as ClosedRange<UInt64> { stage.take([third], lease, number) }
        let group = stage.take([.demo, .other, third], lease, 10, isCurious: true)
        for number in 1...3 as ClosedRange<UInt64> {
            stage.release(lease, number)
            stage.loop.advanceTime(by: .seconds(1))
        }
        #expect(group.standings == [1, 3, 2, 1].map { .queued(position: $0) })
        stage.node.submit(.cancel(.participant(group)))
        stage.loop.run()
        #expect(stage.node.watchers.contenders.count == 0)
    }

    @Test("a waiting group learns of its end, whichever latch causes it")
    func groupEnds() throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        stage.take([.other], lease, 1)
        let hasty = stage.take([.demo, .other], lease, 10, wait: 100)
        stage.wait { hasty.standings.count > 1 }
        #expect(hasty.standings.last == .busy)
        let evicted = stage.take([.demo, .other], lease, 20)
        stage.apply(.evict(.other, participant: "p20", session: 0, fencingToken: 0))
        #expect(evicted.standings.last == .out(.evicted))
        let deleted = stage.take([.demo, .other], lease, 30)
        stage.apply(.delete([.other]))
        stage.wait { deleted.standings.count > 1 }
        #expect(deleted.standings.last == .out(.deleted))
        #expect(stage.node.watchers.contenders.count == 0)
    }

    @Test("the watch of a lease hears of a preemption, and that it is called off, but of no loss")
    func watching() throws {
        let stage = try NodeStage.atNewestLevel()
        let (lease, other) = (stage.grantLease(), stage.grantLease())
        stage.take([.demo], lease, 1, Mode(hearsDrain: true))
        let watcher = DrainRecorder(stage.loop)
        _ = stage.call { .read(.lease(lease, watcher), $0) }
        stage.take([.demo], other, 2, Mode(priority: 1, preemptMilliseconds: 30_000))
        #expect(watcher.reports.last?.drains.map(\.successor) == ["p2"])
        stage.release(other, 2)
        #expect(watcher.reports.map(\.drains.count) == [1, 0])
        #expect(watcher.reports.allSatisfy { $0.losses?.count == 0 })
    }

    @Test(
        "a holder that keeps its grant is asked only from version 4 on", arguments: [UInt8(3), 4])
    func keeping(level: UInt8) throws {
        let stage = try NodeStage.atNewestLevel { $0.level = level }
        let lease = stage.grantLease()
        #expect(stage.take([.demo], lease, 1, Mode(keepsGrant: true)).holds)
        stage.take([.demo], lease, 2, Mode(priority: 1, preemptMilliseconds: 30_000))
        #expect(stage.node.machine.drains(of: lease).count == (level == 4 ? 1 : 0))
        #expect(stage.node.machine.encodeSnapshot()[9] == level + 6)
        // Version 3 knows no abandoned release, and gets a plain one.
        let key = ParticipantKey(lease: lease, requestID: 1)
        #expect(stage.apply(.release(key, exitStatus: 3, isAbandoned: true)) == .closed)
        #expect(stage.node.machine.view(.demo)?.lastClosedTerm(of: 0)?.exitStatus == 3)
    }

    @Test("at cluster version 2 every mode is refused, and a holder that would hear is deaf")
    func olderCluster() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        #expect(stage.open() != 0)
        _ = stage.ask { (reply: Reply<MemberAnswer>) in .changeMembers(.raise(to: 2), reply) }
        let lease = stage.grantLease()
        let refused = [
            stage.take([.demo], lease, 1, Mode(isShared: true, hearsDrain: true)),
            stage.take([.demo], lease, 2, Mode(priority: -1)),
            stage.take([.demo], lease, 3, Mode(preemptMilliseconds: 5)),
            stage.take([.demo, .other], lease, 4),
        ]
        #expect(refused.allSatisfy { $0.failure == .notUnderstood && $0.standings.isEmpty })
        #expect(stage.take([.demo], lease, 9, Mode(hearsDrain: true)).holds)
        #expect(stage.node.machine.view(.demo)?.modes().isEmpty == true)
        let order = DrainOrder(.demo, fencingToken: 1, successor: nil, milliseconds: 5)
        guard case .failed(.notUnderstood)? = stage.call({ .command(.drain(order), $0) }) else {
            Issue.record("older members could not apply a drain")
            return
        }
    }

    @Test("a group needs the right to each latch, to preempt needs no more, and a drain does")
    func rights() throws {
        let stage = try NodeStage.atNewestLevel()
        let caller = Caller.known(try #require(PeerIdentity(cluster: "test", .client("shop"))))
        let rule = AccessRule(identity: "shop", right: .hold, namespace: "app", latch: "demo")
        stage.apply(.changeRules(of: 0, adding: [rule], removing: []))
        let granted = stage.call(as: caller) {
            .command(.grantLease(timeoutMilliseconds: 60_000), $0)
        }
        guard case .answer(.leaseGranted(let lease), _)? = granted else {
            Issue.record("\(String(describing: granted))")
            return
        }
        for names in [[PrimitiveName.demo, .other], [.other, .demo]] {
            let denial = Denial(caller: "shop", right: .hold, latch: .other)
            #expect(stage.take(names, lease, 1, as: caller).failure == .denied(denial))
        }
        #expect(stage.node.machine.acquisitionCount == 0)
        #expect(stage.take([.demo], lease, 5, Mode(preemptMilliseconds: 5), as: caller).holds)
        let order = DrainOrder(.demo, fencingToken: 1, successor: nil, milliseconds: 5)
        guard case .failed(let failure)? = stage.call(as: caller, { .command(.drain(order), $0) })
        else {
            Issue.record("a holder drains others")
            return
        }
        #expect(failure == .denied(Denial(caller: "shop", right: .operate, latch: .demo)))
    }

    @Test("groups with long names count among the large requests, and their room returns")
    func room() throws {
        let stage = try NodeStage(members: 3) { $0.thresholds.pendingBytes = 20_000 }
        stage.node.startOnLoop()
        for _ in 0..<2 {
            let sinks = (1...5).map { stage.submit(largeGroup, 1, 100 * $0) }
            stage.loop.run()
            #expect(sinks.map(\.isAnswered) == [false, false, true, true, true])
            stage.loop.advanceTime(by: .seconds(6))
        }
    }

    @Test("the node forgets a large group whose client is gone")
    func largeCancel() throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        stage.take([largeGroup[63]], lease, 1)
        let group = stage.take(largeGroup, lease, 2)
        #expect(stage.node.watchers.contenders.count == 1 && stage.node.inbox.room.isEmpty)
        stage.node.submit(.cancel(.participant(group)))
        stage.loop.run()
        #expect(stage.node.watchers.contenders.count == 0)
    }

    @Test("at its limit a node follows no more waiters and leases, but still grants")
    func mostContenders() throws {
        let stage = try NodeStage.atNewestLevel { $0.maximumContenders = 0 }
        let lease = stage.grantLease()
        #expect(stage.take([largeGroup[63]], lease, 1).holds)
        let group = stage.take(largeGroup, lease, 2)
        #expect(group.failure == .overloaded("this node serves 0 participants"))
        let sink = ResultSink(loop: stage.loop)
        stage.node.submit(.read(.lease(lease, DrainRecorder(stage.loop)), sink))
        stage.wait { !sink.isWaiting }
        #expect(sink.failure == .overloaded("this node serves 0 watches of leases"))
    }
}
