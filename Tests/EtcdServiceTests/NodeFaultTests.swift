import EtcdService
import Foundation
import LatchMachine
import RaftCore
import SwiftProtobuf
import Testing

@testable import LatchNode

@Suite("etcd's API: waiters and observers when nodes fail")
struct NodeFaultTests {
    enum Cut: CaseIterable {
        case inbound, outbound, both
    }

    private static let sentAway = "14 latchd: use another node"

    /// Lease 1 holds the lock `a`. Lease 2 waits at a follower, and then lease 3 at the leader.
    private struct Queue {
        let cluster: StageCluster
        let leader: Int
        let follower: Int
        let waiter: EtcdCall
        let behind: EtcdCall

        init() throws {
            let cluster = try StageCluster()
            let (leader, follower) = (cluster.leader, cluster.followers[0])
            try cluster.finish(cluster[leader].lock(lease: 1))
            waiter = cluster[follower].open("Lock/Lock", needsLeader: true)
            waiter.send(Etcd_LockRequest.with { ($0.name, $0.lease) = ("a".bytes, 2) })
            cluster.pass(seconds: 0.1)
            behind = cluster[leader].lock(lease: 3)
            cluster.pass(seconds: 0.1)
            try #require(cluster.queue() == ["a/1", "a/2", "a/3"])
            (self.cluster, self.leader, self.follower) = (cluster, leader, follower)
        }

        func cut(_ cut: Cut) {
            let (inbound, outbound) = (cluster.links(to: follower), cluster.links(from: follower))
            cluster.cut = (cut == .outbound ? [] : inbound).union(cut == .inbound ? [] : outbound)
        }

        func unlock() throws {
            let request = Etcd_UnlockRequest.with { $0.key = "a/1".bytes }
            try cluster.finish(cluster[leader].open("Lock/Unlock").send(request))
        }
    }

    @Test(
        "a node that is cut off sends its waiters away, and deletes their keys when it is back",
        arguments: Cut.allCases)
    func cutNode(cut: Cut) throws {
        let queue = try Queue()
        let cluster = queue.cluster
        let watch = cluster[queue.follower].open("Watch/Watch").send(watchRequest("a/1", from: 1))
        queue.cut(cut)
        try queue.unlock()
        cluster.pass(seconds: 9)
        #expect(queue.waiter.end == nil && watch.end == nil)
        cluster.pass(seconds: 4)
        #expect(queue.waiter.end == Self.sentAway && watch.end == Self.sentAway)
        cluster.pass(seconds: 20)
        cluster.cut = []
        try cluster.finish(queue.behind)
    }

    @Test("a call that is cancelled on a cut-off node loses its key, however long the cut lasts")
    func cancelledInCut() throws {
        let queue = try Queue()
        queue.cut(.both)
        queue.waiter.cancel()
        queue.cluster.pass(seconds: 120)
        queue.cluster.cut = []
        try queue.unlock()
        try queue.cluster.finish(queue.behind)
    }

    @Test("a waiter that was sent away keeps its place if it calls again soon after the quorum")
    func repetition() throws {
        let queue = try Queue()
        let cluster = queue.cluster
        cluster.cut = Set(cluster.numbers.flatMap { cluster.links(to: $0) })
        cluster.pass(seconds: 20)
        try #require(queue.waiter.end == Self.sentAway)
        cluster.cut = []
        try cluster.awaitReadiness()
        cluster.pass(seconds: 1.5)
        let again = cluster[queue.leader].lock(lease: 2)
        cluster.pass(seconds: 5)
        // The last waiter has not called again.
        #expect(cluster.queue() == ["a/1", "a/2"] && again.end == nil)
        let pairs = try cluster[queue.leader].open("KV/Range").send(
            Etcd_RangeRequest.with { ($0.key, $0.serializable) = ("a/2".bytes, true) }
        ).read(Etcd_RangeResponse.self).flatMap(\.kvs)
        #expect(pairs.map(\.version) == [2])
    }

    @Test("a waiter keeps its call while the peers are down, also with hasleader, but not for ever")
    func noQuorum() throws {
        let queue = try Queue()
        let cluster = queue.cluster
        let others = cluster.numbers.filter { $0 != queue.follower }
        for number in others { cluster.kill(number) }
        cluster.pass(seconds: 60)
        for number in others { try cluster.start(number) }
        try cluster.awaitReadiness()
        #expect(queue.waiter.end == nil)
        for number in others { cluster.kill(number) }
        cluster.pass(seconds: 73)
        #expect(queue.waiter.end == Self.sentAway)
    }

    @Test("a pause of the process counts as a short absence")
    func pause() {
        var absence = Absence()
        let verdicts = [0, 60_000, 62_000, 64_000, 66_000, 68_000].map { (moment: UInt64) in
            absence.isTooLong(at: .init(milliseconds: moment), othersMayLead: true, unit: 2_000)
        }
        #expect(verdicts == [false, false, false, false, false, true])
    }

    @Test("a node that stops deletes the keys of its waiters, also one that is on its way")
    func cleanStop() throws {
        let queue = try Queue()
        let cluster = queue.cluster
        for link in cluster.links(to: queue.follower) { cluster.delays[link] = 100 }
        let newcomer = cluster[queue.follower].lock(lease: 4)
        cluster.stop(queue.follower)
        #expect([queue.waiter, newcomer].allSatisfy { $0.end == "14 etcdserver: server stopped" })
        cluster.pass(seconds: 1)
        #expect(cluster.queue() == ["a/1", "a/3"])
        cluster.stop(queue.leader)
        #expect(cluster.queue() == ["a/1"])
    }

    @Test("a node that is cut off stops in time, although it cannot delete a key")
    func stopInCut() throws {
        let queue = try Queue()
        queue.cut(.both)
        queue.cluster.stop(queue.follower)
        #expect(queue.waiter.end == "14 etcdserver: server stopped")
    }

    @Test("the late write of a cancelled call leaves the key of its repetition alone")
    func lateWrite() throws {
        let queue = try Queue()
        let cluster = queue.cluster
        for link in cluster.links(from: queue.follower) { cluster.delays[link] = 500 }
        cluster[queue.follower].lock(lease: 4).cancel()
        let again = cluster[queue.leader].lock(lease: 4)
        cluster.pass(seconds: 3)
        #expect(again.end == nil && cluster.queue().last == "a/4")
    }

    @Test("a key that is written although its call has timed out is deleted")
    func unknownOutcome() throws {
        let queue = try Queue()
        let cluster = queue.cluster
        queue.cut(.inbound)
        let call = cluster[queue.follower].lock("b", lease: 4)
        cluster.pass(seconds: 6)
        #expect(call.end == "14 etcdserver: request timed out" && cluster.queue("b") == ["b/4"])
        cluster.cut = []
        cluster.pass(seconds: 5)
        #expect(cluster.queue("b") == [])
    }

    @Test("a waiter whose win cannot be confirmed in time asks again")
    func slowConfirmation() throws {
        let queue = try Queue()
        queue.cut(.outbound)
        try queue.unlock()
        queue.cluster.pass(seconds: 7)
        queue.cluster.cut = []
        try queue.cluster.finish(queue.waiter)
    }

    // MARK: Observers

    private func makeNoise(_ cluster: StageCluster, at number: Int, events: Int) throws {
        for step in 0..<events {
            let request = putRequest("other-\(step)", lease: 1)
            try cluster.finish(cluster[number].open("KV/Put").send(request))
        }
    }

    private func expectLeader(_ watch: ResumingWatch, _ cluster: StageCluster, at number: Int)
        throws
    {
        try cluster.finish(cluster[number].lock("quiet", lease: 2))
        for _ in 0..<2 {
            try watch.goOn(at: cluster[number])
            cluster.pass(seconds: 0.5)
        }
        #expect(!watch.isCompacted && watch.keys == ["quiet/2"])
    }

    @Test(
        "an observer of a quiet range survives kill -9, and hears of progress only for a snapshot",
        arguments: [true, false])
    func killedObserver(takesSnapshots: Bool) throws {
        let cluster = try StageCluster(nodes: 1) {
            $0.limits.keyEvents = 8
            if takesSnapshots { $0.tuning.snapshotEveryEntries = 25 }
        }
        let watch = ResumingWatch("quiet", from: 1)
        try watch.goOn(at: cluster[1])
        try makeNoise(cluster, at: 1, events: 60)
        try watch.goOn(at: nil)
        #expect(watch.emptyResponses == (takesSnapshots ? 2 : 0))
        cluster.kill(1)
        try cluster.start(1)
        try expectLeader(watch, cluster, at: 1)
    }

    @Test("a node that stops reports progress, so an observer resumes at a node that knows no past")
    func stoppedObserver() throws {
        let cluster = try StageCluster {
            $0.limits.keyEvents = 8
            if $0.server.number == 2 { $0.tuning.snapshotEveryEntries = 10 }
        }
        let watch = ResumingWatch("quiet", from: 1)
        try watch.goOn(at: cluster[1])
        try makeNoise(cluster, at: 1, events: 40)
        cluster.stop(2)
        try cluster.start(2)
        try cluster.awaitReadiness()
        let forgotten = cluster[2].open("Watch/Watch").send(watchRequest("q", "r", from: 1))
        cluster.stop(1)
        try expectLeader(watch, cluster, at: 2)
        #expect(try forgotten.lines().last?.contains("compacted") == true)
    }
}
