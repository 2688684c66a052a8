import LatchMachine
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import Sockets
import Testing

@testable import LatchNode

@Suite("A node that meets another cluster of its name")
struct RivalryTests {
    private func rival(_ number: UInt16, life: UInt64? = 9, isFormer: Bool = false) -> Rival {
        Rival(number: number, address: "host:\(number)", life: life, isFormer: isFormer)
    }

    @Test("only a cluster with one voter stands back, and never for one stray node")
    func rule() {
        let alone = ClusterConfiguration(voters: [ServerID(1)])
        let growing = alone.with(Member(id: ServerID(4), kind: .learner))
        func standsBack(_ rivals: [Rival], _ members: ClusterConfiguration, listed: Bool) -> Bool {
            Rivalry(rivals, of: members, listed: listed ? [1, 2, 3] : [1]).standsBack
        }
        let old = [rival(2, isFormer: true), rival(3, isFormer: true)]
        #expect(standsBack([rival(2)], alone, listed: true))
        #expect(standsBack(old, alone, listed: false))
        #expect(standsBack(old, growing, listed: true))
        #expect(!standsBack([rival(2)], alone, listed: false))
        #expect(!standsBack([old[0]], alone, listed: true))
        #expect(!standsBack([rival(2), rival(3, life: 10)], growing, listed: true))
        #expect(!standsBack([rival(2, life: nil), rival(3, life: nil)], alone, listed: true))
        #expect(!standsBack((4...8).map { rival($0) }, .three, listed: true))
    }

    @Test(
        "a new single voter grants nothing before its look-out is over", arguments: [false, true])
    func lookout(meetsRivals: Bool) throws {
        let stage = try NodeStage(members: 1, { $0.lookoutMilliseconds = 1_100 })
        stage.node.startOnLoop()
        let sink = ResultSink(loop: stage.loop)
        stage.node.submit(
            .command(.openSession(.demo, timeoutMilliseconds: 9_000), sink), from: .unchecked)
        for _ in 0..<109 { stage.loop.advanceTime(by: .milliseconds(10)) }
        #expect(sink.isWaiting && stage.node.leadership.readiness == .notReady)
        if meetsRivals { stage.node.handle(.rivals([rival(2), rival(3)])) }
        for _ in 0..<10 { stage.loop.advanceTime(by: .milliseconds(10)) }
        #expect(stage.node.machine.sessionCount == (meetsRivals ? 0 : 1))

        stage.node.handle(.rivals([]))
        stage.wait { stage.node.leadership.readiness == .ready }
        #expect(stage.node.leadership.readiness == .ready)
    }

    @Test("it refuses calls and ends no session, until the rivals are gone")
    func standingBack() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        stage.wait { stage.node.leadership.readiness == .ready }
        _ = stage.open(timeout: 1_000)
        stage.node.handle(.rivals([rival(2), rival(3)]))
        let result = stage.call { .command(.openSession(.demo, timeoutMilliseconds: 1_000), $0) }
        guard case .failed(.standsBack(let reason))? = result else {
            Issue.record("\(String(describing: result))")
            return
        }
        #expect(reason.hasSuffix("node 2 at host:2, node 3 at host:3"))
        for _ in 0..<500 { stage.loop.advanceTime(by: .milliseconds(10)) }
        #expect(stage.node.leadership.readiness == .notReady)
        #expect(stage.node.status.problems.map(\.kind) == [.rival])
        #expect(stage.node.machine.sessionCount == 1)

        stage.node.handle(.rivals([]))
        stage.wait { stage.node.machine.sessionCount == 0 }
        #expect(stage.node.machine.sessionCount == 0 && stage.node.leadership.readiness == .ready)
    }
}
