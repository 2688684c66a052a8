import LatchMachine
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import Sockets
import Stage
import Testing

@testable import LatchNode

@Suite("A node whose settings change while it runs")
struct ReloadTests {
    @Test("new limits and addresses count at once; a refused file changes nothing and is reported")
    func reload() throws {
        let stage = try NodeStage(members: 3)
        stage.node.startOnLoop()
        stage.loop.run()
        #expect(stage.links.peers.map(\.endpoints) == [[.loopback(port: 1)], [.loopback(port: 1)]])

        var settings = stage.node.settings
        let moved = Member(id: ServerID(2), peer: .loopback(port: 3), client: .loopback(port: 4))
        settings.tuning.addresses = [2: moved]
        settings.tuning.maximumPendingCalls = 1
        settings.tuning.graceMilliseconds = 7
        settings.raft.maximumUncommittedBytes = 8
        settings.raft.entriesKeptBehindSnapshot = 9
        settings.raft.heartbeatIntervalMilliseconds = 10
        stage.loop.advanceTime(by: .milliseconds(100))
        stage.node.reload(settings)
        stage.loop.run()
        #expect(stage.links.peers.first?.endpoints == [.loopback(port: 3)])
        #expect(stage.node.duties.firstCommand == .leaderElected(graceMilliseconds: 7))
        #expect(stage.node.raft.settings.maximumUncommittedBytes == 8)
        #expect(stage.node.raft.settings.entriesKeptBehindSnapshot == 9)
        #expect(stage.node.raft.settings.heartbeatIntervalMilliseconds == 50)

        let sinks = (0..<2).map { _ in ResultSink(loop: stage.loop) }
        for sink in sinks { stage.node.submit(.command(.renew([]), sink)) }
        stage.loop.run()
        guard case .failed(.overloaded("this node has 1 call waiting"))? = sinks[1].result else {
            Issue.record("the second call got \(String(describing: sinks[1].result))")
            return
        }

        let read = try #require(stage.ask { .status($0) }).file
        #expect(read.refusal.isEmpty)
        stage.loop.advanceTime(by: .milliseconds(100))
        stage.node.refuseReload("line 3")
        stage.loop.run()
        let refused = try #require(stage.ask { .status($0) }).file
        #expect(refused.readAt == read.readAt && refused.refusal == "line 3")
    }
}
