import Dispatch
import NIOCore
import RaftCore
import Testing

@testable import LatchNode
@testable import StatusSite

@Suite("Health")
struct HealthTests {
    @Test("a node that does not answer fails every check, and says the bound")
    func dead() {
        let health = Health(nil)
        #expect(!health.passes)
        #expect(health.failing == [.alive, .ready, .quorum, .progress])
        #expect(health.text(verbose: false).contains("did not answer within 1000 ms"))
    }

    @Test("the page's data is unavailable while the node's loop hangs")
    func hanging() async throws {
        let node = try await RealNode.start(1, patience: .milliseconds(10))[0]
        let gate = DispatchGroup()
        gate.enter()
        node.node.loop.execute { gate.wait() }
        let answer = try? await node.get("/api/latches")
        gate.leave()
        #expect(answer?.status == 503 && answer?.body == "the node did not answer\n")
        await node.stop()
    }

    @Test("a leader that is behind and a follower without a link say why they are not ready")
    func reasons() async throws {
        let node = try await RealNode.start(1)[0]
        try await node.becomes(200)
        var reading = try await node.node.read()
        await node.stop()
        reading.status.readiness = .notReady
        reading.status.problems = []
        reading.status.lastApplied = 7
        reading.status.raft.commitIndex = LogIndex(9)
        #expect(Health(reading).checks[1].reason == "elected, but has applied 7 of 9 entries")
        reading.status.raft.role = .follower
        reading.status.raft.leader = ServerID(2)
        #expect(Health(reading).checks[1].reason == "no link to the leader, node 2")
    }

    @Test("the page tells of other leaders and of snapshots")
    func events() {
        let cases: [(NodeEvent, String)] = [
            (
                .leadership(role: .follower, term: Term(3), leader: ServerID(2)),
                "node 2 leads in Raft term 3"
            ),
            (.snapshotTaken(LogIndex(9), bytes: 5), "took a snapshot of 5 bytes through entry 9"),
            (
                .snapshotInstalled(LogIndex(9), bytes: 5),
                "got the leader's snapshot of 5 bytes through entry 9"
            ),
        ]
        for (event, text) in cases {
            let timed = TimedEvent(number: 1, nanoseconds: 0, event: event)
            #expect(Overview.Event(timed, at: 0).text == text)
        }
    }
}
