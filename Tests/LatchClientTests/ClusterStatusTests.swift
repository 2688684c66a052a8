import ClusterHarness
import ClusterSharing
import Dispatch
import NIOCore
import NIOPosix
import Testing

@testable import LatchClient

/// Functions that build statuses.
enum Sample {
    static func node(
        _ id: UInt32, role: NodeRole = .follower, term: UInt64 = 5, leader: UInt32? = 1,
        applied: UInt64 = 100, heard: [UInt32: Duration] = [:], links: Set<UInt32> = [],
        members: UInt32 = 3
    ) -> NodeStatus {
        NodeStatus(
            cluster: "test", id: id, version: "1", role: role, isReady: leader != nil,
            uptime: .seconds(61), currentTerm: term, leaderID: leader, commitIndex: applied,
            lastApplied: applied, lastLogIndex: applied, snapshotIndex: 0, sessions: 2, latches: 1,
            stateDigest: 0xAB,
            members: (1...members).map { member in
                MemberStatus(
                    id: member, peerAddress: "n\(member):7301", clientAddress: "n\(member):7401",
                    isLinked: member == id || links.contains(member),
                    replication: heard[member].map {
                        .init(matchIndex: 100, nextIndex: 101, pace: .replicate, sinceHeard: $0)
                    })
            })
    }

    static func answer(_ id: UInt32, _ result: Result<NodeStatus, LatchError>)
        -> ClusterStatus.Answer?
    {
        Endpoint("n\(id):7401").map { ClusterStatus.Answer(endpoint: $0, result: result) }
    }

    static func status(_ nodes: [NodeStatus]) -> ClusterStatus {
        ClusterStatus(answers: nodes.compactMap { answer($0.id, .success($0)) })
    }
}

@Suite("The health of a cluster", .working)
struct ClusterStatusTests {
    @Test("a silent name server does not delay the status, which the other nodes report")
    func silentNameServer() async throws { try await withShortTime(2_000, silentNameServer) }

    private func silentNameServer(timeout: UInt64) async throws {
        let gate = DispatchSemaphore(value: 0)
        defer { gate.signal() }
        var settings = LatchSettings.patient()
        settings.timeout = .milliseconds(timeout)
        settings.names = HostNames { name in
            gate.wait()
            return .failure(.init(name: name, reason: "the test is over"))
        }
        let node = ScriptedNode()
        try await node.start()
        let cluster = try LatchCluster(
            endpoints: ["gone.example:7401", node.endpoint], settings: settings)
        let status = try await cluster.status()
        await cluster.shutdown()
        await node.stop()
        try inTime(status.nodes.contains { $0.status != nil }, "no node has answered")
        #expect(status.nodes.count { $0.status != nil } == 1)
        let gone = try #require(status.nodes.first { $0.status == nil })
        #expect(gone.endpoint?.host == "gone.example" && gone.failure != nil)
    }

    @Test(
        "a shutdown gives up a connection that is being made, and closes it")
    func shutdownWhileConnecting() async throws {
        let group = MultiThreadedEventLoopGroup.singleton
        let accepted = group.next().makePromise(of: (any Channel).self)
        // It accepts the connection, and says nothing.
        let listener = try await ServerBootstrap(group: group)
            .childChannelInitializer { channel in
                accepted.succeed(channel)
                return channel.eventLoop.makeSucceededVoidFuture()
            }
            .bind(host: "127.0.0.1", port: 0).get()
        var settings = LatchSettings.patient()
        settings.timeout = .seconds(300)
        settings.attemptTimeout = .seconds(300)
        let port = try #require(listener.localAddress?.port)
        let cluster = try LatchCluster(endpoints: ["127.0.0.1:\(port)"], settings: settings)
        let call = Task { try await cluster.latch("a") }
        let connection = try await accepted.futureResult.get()
        await cluster.shutdown()
        try await connection.closeFuture.get()
        await #expect(throws: LatchError.self) { _ = try await call.value }
        try await listener.close()
    }

    @Test("a cluster whose leader has a majority is healthy, even with a silent node")
    func healthy() {
        let status = Sample.status([Sample.node(1, role: .leader), Sample.node(2)])
        #expect(status.health == .healthy(leader: 1))
        #expect(status.nodes.map(\.id) == [1, 2, 3])
        #expect(status.nodes[2].status == nil)
    }

    @Test(
        "followers that the leader heard lately count, even if the client reaches only the leader")
    func heardByTheLeader() {
        let lately = Sample.node(1, role: .leader, heard: [2: .milliseconds(50)])
        #expect(Sample.status([lately]).health == .healthy(leader: 1))
        let longAgo = Sample.node(1, role: .leader, heard: [2: .seconds(9)])
        #expect(
            Sample.status([longAgo]).health == .noQuorum(leader: 1, followers: 1, needed: 2))
    }

    @Test("a leader that cannot be reached from here leads, if a follower has a link to it")
    func unreachedLeader() {
        // Behind a port forward to one node of five, a client can ask no other node.
        let one = Sample.status([Sample.node(3, links: [1, 2, 4], members: 5)])
        #expect(one.health == .healthy(leader: 1))
        #expect(one.nodes.map { one.links(to: $0) } == [[3], [3], [], [3], []])
        // The leader was killed a moment ago. So far only the links show it.
        let gone = Sample.status([Sample.node(2, links: [3]), Sample.node(3, links: [2])])
        #expect(gone.health == .noLeader)
    }

    @Test("a leader of an older term does not count")
    func deposedLeader() {
        let status = Sample.status([
            Sample.node(1, role: .leader, term: 5),
            Sample.node(2, role: .leader, term: 6, leader: 2),
            Sample.node(3, term: 6, leader: 2),
        ])
        #expect(status.health == .healthy(leader: 2))
        #expect(status.leader?.id == 2)
    }

    @Test("nobody leads the highest term")
    func noLeader() {
        let status = Sample.status([
            Sample.node(1, role: .follower, term: 5, leader: 3),
            Sample.node(2, role: .candidate, term: 6, leader: nil),
        ])
        #expect(status.health == .noLeader)
        #expect(ClusterStatus(answers: []).health == .unreachable)
    }

    @Test("the lag is measured against the highest committed index that anyone knows")
    func lag() {
        let status = Sample.status([
            Sample.node(1, role: .leader, applied: 120), Sample.node(2, applied: 90),
        ])
        #expect(status.nodes.map { status.lag(of: $0) } == [0, 30, nil])
    }

    @Test("a single node is its own majority")
    func single() {
        let status = Sample.status([Sample.node(1, role: .leader, members: 1)])
        #expect(status.health == .healthy(leader: 1))
    }
}
