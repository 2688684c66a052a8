import LatchMachine
import LatchNode
import NIOCore
import NIOEmbedded
import Stage
import Testing

@Suite("Gaps in the request ids of a session")
struct GapTests {
    /// Returns a leading node with a session, and a function that joins under a request id without
    /// waiting.
    private func stage() throws -> (NodeStage, join: (UInt64) -> ResultSink) {
        let stage = try NodeStage { $0.gapTimeoutMilliseconds = 1_000 }
        stage.node.startOnLoop()
        let session = stage.open()
        return (
            stage,
            { requestID in
                let sink = ResultSink(loop: stage.loop)
                let join = Command.join(
                    .demo, session, requestID: requestID, participant: "p\(requestID)")
                stage.node.submit(.command(join, sink))
                stage.loop.advanceTime(by: .milliseconds(400))
                return sink
            }
        )
    }

    private func isVoid(_ sink: ResultSink) -> Bool {
        if case .answer(.refused(.gap), _)? = sink.result { true } else { false }
    }

    @Test("when the first waiting id is overdue, all waiting ids become void (AQ8)")
    func allThatWait() throws {
        let (stage, join) = try stage()
        let (second, fourth) = (join(2), join(4))
        #expect(second.isWaiting && fourth.isWaiting)
        stage.loop.advanceTime(by: .milliseconds(300))
        #expect(isVoid(second) && isVoid(fourth))
        #expect(isVoid(join(3)))
        guard case .answer(.latched(let latch, _), _)? = join(5).result else {
            Issue.record("the session does not go on")
            return
        }
        #expect(latch.participants == ["p5"])
    }

    private func participants(_ result: NodeResult?) -> [String]? {
        switch result {
        case .latch(let latch, _), .answer(.latched(let latch, _), _): latch.participants
        default: nil
        }
    }

    @Test(
        "a Get gives up a refused request id; then no call of the session waits (AQ7)",
        arguments: [5_000, 600] as [UInt64])
    func getAfterRefusal(requestTimeout: UInt64) throws {
        let stage = try NodeStage {
            ($0.requestTimeoutMilliseconds, $0.tuning.maximumSubscribers) = (requestTimeout, 0)
        }
        stage.node.startOnLoop()
        let session = stage.open()
        stage.apply(.join(.demo, session, requestID: 1, participant: "a"))
        let watch = ConnectionSink(loop: stage.loop)
        stage.node.submit(.subscribe(.openStream(.demo, session, requestID: 2, index: 0), watch))
        let get = ReadQuery.get(.demo, session, requestID: 2)
        #expect(participants(stage.call { .read(get, $0) }) == ["a"])
        guard case .failed(.overloaded)? = watch.result else {
            Issue.record("the stream was not refused")
            return
        }
        let began = stage.loop.now
        #expect(participants(stage.call { .read(get, $0) }) == ["a"])
        let join = Command.join(.demo, session, requestID: 3, participant: "b")
        #expect(participants(stage.call { .command(join, $0) }) == ["a", "b"])
        #expect(stage.loop.now - began < .milliseconds(50))
    }

    @Test("a Get still sees a command that comes late, but in time")
    func getBeforeCommand() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        let session = stage.open()
        let read = ResultSink(loop: stage.loop)
        stage.node.submit(.read(.get(.demo, session, requestID: 1), read))
        stage.loop.advanceTime(by: .milliseconds(950))
        #expect(read.isWaiting)
        stage.apply(.join(.demo, session, requestID: 1, participant: "a"))
        stage.wait { !read.isWaiting }
        #expect(participants(read.result) == ["a"])
    }

    @Test("a gap ends also if a request has less time than the wait for a gap")
    func shortRequests() throws {
        let stage = try NodeStage { $0.requestTimeoutMilliseconds = 600 }
        stage.node.startOnLoop()
        let session = stage.open()
        #expect(
            stage.apply(.join(.demo, session, requestID: 2, participant: "a")) == .refused(.gap))
        let next = Command.join(.demo, session, requestID: 3, participant: "b")
        #expect(participants(stage.call { .command(next, $0) }) == ["b"])
    }

    @Test("each caller of a waiting id has its own deadline, and hears of the session's end")
    func sessionEnds() throws {
        let stage = try NodeStage { $0.requestTimeoutMilliseconds = 600 }
        stage.node.startOnLoop()
        let session = stage.open()
        let join = Command.join(.demo, session, requestID: 2, participant: "a")
        let sinks: [ResultSink] = (0..<2).map { _ in ResultSink(loop: stage.loop) }
        for sink in sinks {
            stage.node.submit(.command(join, sink))
            stage.loop.advanceTime(by: .milliseconds(100))
        }
        stage.disk.isBusy = true
        stage.node.submit(.command(.closeSession(.demo, session), ResultSink(loop: stage.loop)))
        stage.wait { !sinks[0].isWaiting }
        #expect(sinks[0].failure == .outcomeUnknown && sinks[1].isWaiting)
        stage.disk.isBusy = false
        stage.wait { !sinks[1].isWaiting }
        guard case .answer(.refused(.unknownSession), _)? = sinks[1].result else {
            Issue.record("the second caller does not hear of the end")
            return
        }
    }
}
