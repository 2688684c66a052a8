import LatchMachine
import NIOCore
import NIOEmbedded
import RaftCore
import Testing

@testable import LatchNode

@Suite("Keep-alives on their way to the log")
struct KeepAliveTests {
    private func renew(_ session: SessionID, _ stage: NodeStage, isSteady: Bool = false)
        -> ResultSink
    {
        let sink = ResultSink(loop: stage.loop)
        sink.isSteady = isSteady
        let renewal = Renewal(
            primitive: .demo, session: session, acknowledgedRequestID: 0, streams: [])
        stage.node.submit(.renew(renewal, sink))
        return sink
    }

    private func isAlive(_ sink: ResultSink) -> Bool {
        if case .renewed(true, _, _)? = sink.result { true } else { false }
    }

    /// Renews many sessions at once, so that the node collects further keep-alives.
    private func crowd(_ stage: NodeStage, isSteady: Bool = false) {
        let sinks = (0..<20).map { _ in stage.open() }.map { renew($0, stage, isSteady: isSteady) }
        stage.wait { sinks.allSatisfy(isAlive) }
    }

    @Test(
        "keep-alives of a few sessions wait for nothing, however often they come, also after a crowd"
    )
    func lone() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        let sessions = (0..<3).map { _ in stage.open() }
        for _ in 0..<2 {
            for step in 0..<200 {
                let sink = renew(sessions[step % 3], stage, isSteady: step % 2 == 0)
                stage.loop.run()
                #expect(isAlive(sink))
                stage.loop.advanceTime(by: .milliseconds(7))
            }
            crowd(stage)
            stage.loop.advanceTime(by: .seconds(2))
        }
    }

    @Test(
        "a keep-alive that comes alone waits for nothing, however many sessions came a while ago",
        arguments: [1_000, 5_000, 60_000] as [UInt64], [false, true])
    func afterCrowd(timeout: UInt64, isSteady: Bool) throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        let session = stage.open(timeout: timeout)
        for _ in 0..<3 {
            crowd(stage, isSteady: true)
            for _ in 0..<3 {
                stage.loop.advanceTime(by: .milliseconds(isSteady ? 333 : 100))
                let sink = renew(session, stage, isSteady: isSteady)
                stage.loop.run()
                #expect(isAlive(sink))
            }
        }
    }

    @Test(
        "the last keep-alive of a crowd waits only until nobody follows", arguments: [false, true])
    func endOfCrowd(isSteady: Bool) throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        let session = stage.open(timeout: 60_000)
        crowd(stage, isSteady: isSteady)
        let sink = renew(session, stage, isSteady: isSteady)
        stage.loop.advanceTime(by: .milliseconds(isSteady ? 332 : 61))
        #expect(sink.isWaiting)
        stage.loop.advanceTime(by: .milliseconds(1))
        #expect(isAlive(sink))
    }

    @Test(
        "thirty holders share entries, and a client that renews its sessions in turn keeps up",
        arguments: [(0, false), (4, false), (60, false), (25, true), (60, true)])
    func thinCrowd(count: Int, claimsToBeSteady: Bool) throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        let holders = (0..<30).map { _ in stage.open(timeout: 10_000) }
        let own = (0..<count).map { _ in stage.open(timeout: 10_000) }
        let before = stage.node.raft.log.lastIndex.rawValue
        var (sinks, turns): ([ResultSink], [ResultSink]) = ([], [])
        var (next, waited) = (0, 0)
        for now in stride(from: 0, to: 30_000, by: 10) {
            if now % 100 == 0 {
                sinks.append(renew(holders[now / 100 % 30], stage, isSteady: true))
            }
            // No holder waits longer than a thirtieth of its TTL.
            if now % 100 == 40, sinks.count > 3 { #expect(isAlive(sinks[sinks.count - 4])) }
            if turns.last?.isWaiting == true {
                (next, waited) = (next + 10, waited + 10)
            } else if count > 0, now >= next {
                let isSteady = claimsToBeSteady && turns.count >= count
                turns.append(renew(own[turns.count % count], stage, isSteady: isSteady))
                // An answer travels for 50 ms, and a rest follows each round.
                next = now + (turns.count % count == 0 ? 1_000 : 50)
            }
            stage.loop.advanceTime(by: .milliseconds(10))
        }
        stage.loop.advanceTime(by: .milliseconds(333))
        #expect((sinks + turns).allSatisfy(isAlive))
        #expect(turns.count >= (count < 60 ? 5 : 3) * count)
        if count == 4 { #expect(waited == 0) }
        if count == 0 { #expect(stage.node.raft.log.lastIndex.rawValue - before <= 100) }
    }

    @Test("keep-alives of long sessions share an entry, and each is answered within half a second")
    func shared() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        let sessions = (0..<20).map { _ in stage.open(timeout: 20_000) }
        crowd(stage)
        let before = stage.node.raft.log.lastIndex.rawValue
        var sinks: [(sink: ResultSink, sent: NIODeadline)] = []
        var longest = TimeAmount.zero
        for step in 0..<1_500 {
            if step < 1_000 { sinks.append((renew(sessions[step % 20], stage), stage.loop.now)) }
            stage.loop.advanceTime(by: .milliseconds(1))
            sinks.removeAll { sink, sent in
                guard isAlive(sink) else { return false }
                longest = max(longest, stage.loop.now - sent)
                return true
            }
        }
        #expect(sinks.isEmpty)
        #expect(longest <= .milliseconds(500))
        // These entries include the log time, once a second.
        #expect(stage.node.raft.log.lastIndex.rawValue - before <= 6)
    }

    @Test("a keep-alive of a session that is short or near its end does not wait for others")
    func urgent() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        let (long, short) = (stage.open(timeout: 60_000), stage.open(timeout: 500))
        crowd(stage)
        let patient = renew(long, stage)
        stage.loop.advanceTime(by: .milliseconds(1))
        let urgent = renew(short, stage)
        stage.loop.advanceTime(by: .milliseconds(60))
        #expect(isAlive(urgent))
        // The patient keep-alive shares the entry of the urgent one.
        #expect(isAlive(patient))
    }

    @Test("a silent session of a single idle node ends right after its TTL")
    func singleNode() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        #expect(stage.open(timeout: 30_000) > 0)
        stage.loop.advanceTime(by: .milliseconds(29_900))
        #expect(stage.node.machine.sessionCount == 1)
        stage.loop.advanceTime(by: .milliseconds(200))
        #expect(stage.node.machine.sessionCount == 0)
    }

    @Test("a stop refuses the keep-alives that wait for their entry, and later ones")
    func stop() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        let (early, late) = (renew(stage.open(), stage), ResultSink(loop: stage.loop))
        stage.node.stopOnLoop()
        stage.node.submit(.keyed(.renew(1, late)))
        stage.loop.run()
        #expect(early.failure == .shuttingDown && late.failure == .shuttingDown)
    }
}
