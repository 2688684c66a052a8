import LatchMachine
import NIOCore
import NIOEmbedded
import RaftCore
import Sockets
import Stage
import Testing

@testable import LatchNode

private final class Sink: ReplySink, @unchecked Sendable {
    let loop: any EventLoop
    let renewsElsewhere: Bool
    private(set) var results: [NodeResult] = []

    init(on loop: any EventLoop, renewsElsewhere: Bool = true) {
        (self.loop, self.renewsElsewhere) = (loop, renewsElsewhere)
    }

    func complete(_ result: NodeResult) { results.append(result) }

    var isConfirmed: Bool {
        guard results.count == 1, case .lease(let report) = results[0] else { return false }
        return report.losses?.count == 0
    }

    var failure: NodeFailure? { if case .failed(let why)? = results.first { why } else { nil } }
    var answer: Answer? { if case .answer(let one, _)? = results.first { one } else { nil } }
}

extension StageCluster {
    fileprivate func send(_ command: Command, to number: Int) -> Sink {
        let sink = Sink(on: loop)
        self[number].node.submit(.command(command, sink), from: .unchecked)
        return sink
    }

    fileprivate func renew(_ lease: LeaseID, at number: Int, elsewhere: Bool = true) -> Sink {
        let sink = Sink(on: loop, renewsElsewhere: elsewhere)
        self[number].node.submit(.renew(Renewal(lease: lease), sink), from: .unchecked)
        return sink
    }

    /// Returns a lease that holds the latch of this name.
    fileprivate func hold(_ name: String, ttl: UInt64 = 10_000) -> LeaseID {
        let granted = send(.grantLease(timeoutMilliseconds: ttl), to: leader)
        pass(seconds: 0.05)
        guard case .leaseGranted(let lease)? = granted.answer else { return 0 }
        let latch = PrimitiveName(namespace: "app", name: name)
        _ = send(
            .acquire(
                Acquisition(
                    latch, lease: lease, requestID: 1, participant: "p",
                    mode: Mode(hearsDrain: true))), to: leader)
        pass(seconds: 0.3)
        return lease
    }

    fileprivate func isOver(_ lease: LeaseID) -> Bool {
        running.values.contains {
            $0.node.leadership.isServing && $0.node.machine.losses(of: lease) == nil
        }
    }

    fileprivate func stall(_ stalled: [Int]) {
        for (number, stage) in running { stage.disk.isBusy = stalled.contains(number) }
    }

    /// Lets all disks take so long for each of some syncs.
    fileprivate func sync(times: Int, seconds: Double, before check: () -> Void = {}) {
        stall(numbers)
        for _ in 0..<times {
            pass(seconds: seconds)
            check()
            for number in numbers { running[number]?.disk.finishWrites() }
        }
    }
}

@Suite("A cluster whose disks are slow or stand still")
struct SlownessTests {
    @Test(
        "every node confirms renewals during a stall, and a dead client's lease ends after it",
        arguments: [[0, 1, 2], [0, 1], [1, 2]])
    func stall(disks: [Int]) throws {
        let cluster = try StageCluster(leases: 1)
        let (living, dead) = (cluster.hold("a"), cluster.hold("b"))
        let nodes = [cluster.leader] + cluster.followers
        cluster.stall(disks.map { nodes[$0] })
        let grant = cluster.send(.grantLease(timeoutMilliseconds: 10_000), to: 1)
        for round in 0..<9 {
            let renewal = cluster.renew(living, at: nodes[round % 3])
            cluster.pass(seconds: 3)
            #expect(renewal.isConfirmed && cluster.isReady)
        }
        #expect(grant.failure == .outcomeUnknown && !cluster.isOver(dead))
        let last = cluster.renew(living, at: nodes[1])
        cluster.pass(seconds: 1)
        cluster.stall([])
        cluster.pass(seconds: 1)
        #expect(last.isConfirmed && !cluster.isOver(living) && cluster.isOver(dead))
        #expect(cluster.leader == nodes[0])
    }

    @Test("a confirmed renewal counts although all nodes lose it with their power (I16)")
    func powerCut() throws {
        let cluster = try StageCluster(leases: 1)
        let lease = cluster.hold("a")
        cluster.pass(seconds: 8)
        cluster.stall(cluster.numbers)
        let (sent, renewal) = (cluster.milliseconds, cluster.renew(lease, at: 1))
        #expect(cluster.passes { renewal.isConfirmed })
        for number in cluster.numbers { cluster.kill(number) }
        for number in cluster.numbers { try cluster.start(number) }
        #expect(cluster.passes(seconds: 15) { cluster.isOver(lease) })
        #expect(cluster.milliseconds > sent + 10_000)
    }

    @Test("an election keeps its short grace after an earlier stall and a follower's restart")
    func shortGrace() throws {
        let cluster = try StageCluster(leases: 1)
        let lease = cluster.hold("a")
        cluster.stall(cluster.numbers)
        let renewal = cluster.renew(lease, at: 1)
        #expect(cluster.passes { renewal.isConfirmed })
        cluster.stall([])
        let follower = cluster.followers[0]
        cluster.kill(follower)
        try cluster.start(follower)
        cluster.pass(seconds: 9)
        try #require(!cluster.isOver(lease))
        cluster.kill(cluster.leader)
        #expect(cluster.passes(seconds: 3) { cluster.isOver(lease) })
    }

    @Test("a renewal waits for the disk behind an expiry or an eviction, or with a long TTL (I41)")
    func notPromised() throws {
        let cluster = try StageCluster(leases: 1)
        let waiting = [
            cluster.hold("evicted"), cluster.hold("long", ttl: 302_000),
            cluster.hold("expired", ttl: 2_000),
        ]
        let other = cluster.hold("other", ttl: 300_000)
        cluster.stall(cluster.numbers)
        let latch = PrimitiveName(namespace: "app", name: "evicted")
        _ = cluster.send(.evict(latch, participant: "p", session: 0, fencingToken: 0), to: 1)
        cluster.pass(seconds: 2)
        let renewals = (waiting + [other]).map { cluster.renew($0, at: cluster.followers[0]) }
        cluster.pass(seconds: 3)
        #expect(renewals.map(\.results.count) == [0, 0, 0, 1])
        cluster.stall([])
        cluster.pass(seconds: 1)
        #expect(renewals.map(\.isConfirmed) == [false, true, false, true])
    }

    @Test(
        "a stall takes no time from a drain, and no renewal from its holder",
        arguments: [false, true])
    func unheardDrain(preempts: Bool) throws {
        let cluster = try StageCluster(leases: 1)
        let (holder, rival) = (cluster.hold("a"), cluster.hold("b", ttl: 60_000))
        let latch = PrimitiveName(namespace: "app", name: "a")
        let token = try #require(cluster[1].node.machine.view(latch)?.state.fencingToken)
        let order = DrainOrder(latch, fencingToken: token, successor: nil, milliseconds: 6_000)
        let claim = Acquisition(
            latch, lease: rival, requestID: 2, participant: "q",
            mode: Mode(priority: 1, preemptMilliseconds: 6_000))
        cluster.stall(cluster.numbers)
        _ = cluster.send(preempts ? .acquire(claim) : .drain(order), to: 1)
        for _ in 0..<4 {
            let renewal = cluster.renew(holder, at: 1)
            cluster.pass(seconds: 3)
            #expect(renewal.isConfirmed)
        }
        cluster.stall([])
        cluster.pass(seconds: 0.2)
        #expect(
            cluster[1].node.machine.drains(of: holder).first?.remainingMilliseconds ?? 0 > 5_500)
        cluster.pass(seconds: 5.3)
        #expect(cluster[1].node.machine.losses(of: holder)?.count == 0)
        #expect(
            cluster.passes(seconds: 1) { cluster[1].node.machine.losses(of: holder)?.count == 1 })
    }

    @Test("a leader stays if it falls silent for a moment during a stall")
    func silence() throws {
        let cluster = try StageCluster(leases: 1)
        let (lease, leader) = (cluster.hold("a"), cluster.leader)
        cluster.stall(cluster.numbers)
        cluster.pass(seconds: 5)
        cluster.cut = cluster.links(from: leader).union(cluster.links(to: leader))
        cluster.pass(seconds: 2)
        cluster.cut = []
        let renewal = cluster.renew(lease, at: cluster.followers[0])
        #expect(cluster.passes { renewal.isConfirmed } && cluster.leader == leader)
    }

    @Test(
        "a leader with clients and no disk hands over late, and only if the other disks work",
        arguments: [(64 << 20, 119.5, 0), (64 << 20, 119.5, 1), (2_000, 10, 0)]
            as [(Int, Double, Int)])
    func handOver(backlog: Int, seconds: Double, furtherDisks: Int) throws {
        let cluster = try StageCluster(leases: 1) { $0.raft.maximumUncommittedBytes = backlog }
        let (_, leader) = (cluster.hold("a", ttl: 600_000), cluster.leader)
        cluster.stall([leader])
        _ = cluster.send(.renew([]), to: leader)
        cluster.pass(seconds: seconds)
        #expect(cluster.leader == leader)
        cluster.stall([leader] + cluster.followers.suffix(furtherDisks))
        cluster.pass(seconds: 40)
        #expect(cluster.leader != 0 && (cluster.leader == leader) == (furtherDisks == 1))
    }

    @Test("a leader that stops on slow disks confirms renewals to its end")
    func slowStop() throws {
        let cluster = try StageCluster(leases: 1)
        let lease = cluster.hold("a", ttl: 60_000)
        cluster.sync(times: 6, seconds: 2.5)
        let stop = cluster.loop.makePromise(of: Void.self)
        cluster[cluster.leader].node.retire(within: .milliseconds(1_500), completing: stop)
        cluster.pass(seconds: 0.1)
        let renewal = cluster.renew(lease, at: cluster.followers[0])
        cluster.pass(seconds: 1.5)
        #expect(renewal.isConfirmed)
    }

    @Test("all nodes restart on slow disks, and elect a leader", arguments: [3, 5])
    func slowRestart(nodes: Int) throws {
        let cluster = try StageCluster(nodes: nodes, leases: 1)
        for number in cluster.numbers { cluster.kill(number) }
        for number in cluster.numbers { try cluster.start(number) }
        cluster.sync(times: 6, seconds: 2.5)
        #expect(cluster.isReady)
    }

    @Test("before cluster version 5 a renewal waits for the disk, and is not given up")
    func olderCluster() throws {
        let cluster = try StageCluster(leases: 1) { $0.level = 4 }
        let lease = cluster.hold("a")
        cluster.stall(cluster.numbers)
        let renewals = cluster.numbers.map { cluster.renew(lease, at: $0) }
        cluster.pass(seconds: 4.5)
        #expect(renewals.allSatisfy { $0.results.isEmpty })
        cluster.stall([])
        #expect(cluster.passes { renewals.allSatisfy(\.isConfirmed) })
    }

    @Test(
        "a node that is cut off confirms nothing, and gives a short TTL up first",
        arguments: [true, false])
    func cutOff(isLeader: Bool) throws {
        let cluster = try StageCluster(leases: 1)
        let (long, short) = (cluster.hold("a"), cluster.hold("b", ttl: 3_000))
        let node = isLeader ? cluster.leader : cluster.followers[0]
        cluster.cut = cluster.links(from: node).union(cluster.links(to: node))
        let first = cluster.renew(long, at: node)
        #expect(cluster.passes(seconds: 2) { first.failure == .outcomeUnknown })
        let renewals = [
            cluster.renew(short, at: node), cluster.renew(long, at: node),
            cluster.renew(short, at: node, elsewhere: false),
        ]
        for expected in [[0, 0, 0], [1, 0, 0], [1, 1, 0]] {
            cluster.pass(seconds: 0.4)
            #expect(renewals.map(\.results.count) == expected)
        }
    }

    @Test(
        "slow disks are named, keep their nodes ready, and elect a leader in one term (D20)",
        arguments: [0.7, 2.5, 7])
    func slowSyncs(seconds: Double) throws {
        let cluster = try StageCluster(leases: 1)
        let term = cluster[1].node.raft.currentTerm
        for _ in 0..<3 {
            _ = cluster.send(.renew([]), to: 1)
            cluster.sync(times: 1, seconds: seconds) { #expect(cluster.isReady) }
        }
        let grant = cluster.send(.grantLease(timeoutMilliseconds: 60_000), to: 1)
        cluster.sync(times: 2, seconds: seconds) {
            #expect(cluster[cluster.leader].node.status.problems.map(\.kind) == [.slow])
        }
        #expect(grant.answer != nil)
        cluster.kill(cluster.leader)
        cluster.sync(times: 4, seconds: seconds)
        try #require(cluster.leader != 0)
        #expect(cluster[cluster.leader].node.status.readiness == .ready)
        #expect(cluster[cluster.leader].node.raft.currentTerm == term.next())
    }

    @Test("slow links elect a leader, and a follower answers a read", arguments: [3, 5])
    func slowLinks(nodes: Int) throws {
        let cluster = try StageCluster(nodes: nodes, leases: 1)
        for link in cluster.numbers.flatMap(cluster.links(from:)) { cluster.delays[link] = 1_000 }
        cluster.kill(cluster.leader)
        let isElected = cluster.passes(seconds: 20) {
            cluster.running.values.allSatisfy { $0.node.status.readiness == .ready }
                && cluster.leader != 0
        }
        try #require(isElected)
        let follower = try #require(cluster.followers.first { cluster.running[$0] != nil })
        let read = Sink(on: cluster.loop)
        cluster[follower].node.submit(.read(.access, read), from: .unchecked)
        #expect(cluster.passes { !read.results.isEmpty } && read.failure == nil)
    }
}
