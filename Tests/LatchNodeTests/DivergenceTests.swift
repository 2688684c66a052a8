import LatchMachine
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import Testing

@testable import LatchNode

@Suite("A node that finds an invariant broken (P12, I8)")
struct DivergenceTests {
    private func stage() throws -> NodeStage {
        let stage = try NodeStage(members: 3, mayHalt: true) { $0.digestEveryEntries = 1 }
        stage.node.startOnLoop()
        return stage
    }

    /// Server 2 leads term 1 and has committed one more entry.
    private func commit(_ index: UInt64, _ payload: [UInt8]?, _ stage: NodeStage) {
        let record = LogRecord(
            origin: 2, number: index, logTimeMilliseconds: index,
            command: .openSession(.demo, timeoutMilliseconds: 60_000))
        let entry = Entry(
            index: LogIndex(index), term: Term(1), payload: payload ?? record.encoded())
        let previous = LogPosition(index: LogIndex(index - 1), term: Term(index == 1 ? 0 : 1))
        stage.hearLeader(term: 1, after: previous, [entry], committed: index)
    }

    /// Checks that the node sends nothing: it answers no caller, and does not follow its leader any
    /// further.
    private func expectSilence(_ stage: NodeStage) {
        let applied = stage.node.machine.lastApplied
        let sink = ResultSink(loop: stage.loop)
        stage.node.submit(.read(.view(.demo), sink))
        stage.node.submit(.status(Reply(on: stage.loop) { _ in Issue.record("it answers") }))
        stage.loop.advanceTime(by: .seconds(20))
        commit(applied + 1, nil, stage)
        #expect(sink.result == nil)
        #expect(stage.node.machine.lastApplied == applied)
        #expect(stage.halts.reasons.count == 1)
    }

    @Test(
        "a node that differs from two peers says why, once, and stops; one different peer is not enough"
    )
    func oddOne() throws {
        let stage = try stage()
        commit(1, nil, stage)
        #expect(stage.node.machine.lastApplied == 1)
        let other = stage.node.machine.digest &+ 1
        stage.hear(.stateDigest(index: LogIndex(1), digest: other), from: 2)
        commit(2, nil, stage)
        #expect(stage.node.machine.lastApplied == 2)
        #expect(stage.halts.reasons == [])
        stage.hear(.stateDigest(index: LogIndex(1), digest: other), from: 3)
        #expect(stage.halts.reasons.first?.contains("a majority has another state") == true)
        expectSilence(stage)
    }

    @Test("a committed entry that is no command ends the node before it applies anything else")
    func undecodable() throws {
        let stage = try stage()
        commit(1, nil, stage)
        commit(2, [1, 2, 3], stage)
        #expect(stage.halts.reasons.first?.contains("entry 2 does not decode") == true)
        #expect(stage.node.machine.lastApplied == 1)
        expectSilence(stage)
    }

    @Test("a snapshot of the leader that does not decode ends the node")
    func unusableSnapshot() throws {
        let stage = try stage()
        stage.hearSnapshot([1, 2, 3], at: LogPosition(index: LogIndex(5), term: Term(1)))
        #expect(stage.halts.reasons.first?.contains("snapshot of 5 is not usable") == true)
        expectSilence(stage)
    }
}
