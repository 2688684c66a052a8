import LatchMachine
import NIOCore
import NIOEmbedded
import RaftCore
import Testing

@testable import LatchNode

@Suite("A busy leader gathers its proposals")
struct GatheringTests {
    private let stage: NodeStage

    /// The node leads, and commits when its disk lets it.
    init() throws {
        stage = try NodeStage()
        stage.node.startOnLoop()
        stage.apply(.closeSession(.demo, .max))
        stage.disk.isBusy = true
    }

    private var written: UInt64 { stage.node.raft.log.lastIndex.rawValue }

    /// Sends calls in one turn, and returns the number of entries that the turn has written.
    @discardableResult
    private func send(_ count: Int) -> UInt64 {
        let before = written
        for _ in 0..<count {
            stage.node.submit(.command(.closeSession(.demo, .max), ResultSink(loop: stage.loop)))
        }
        stage.loop.run()
        return written - before
    }

    private func millisecondsUntilWrite() -> Int64 {
        let (before, began) = (written, stage.loop.now)
        stage.wait { written > before }
        return (stage.loop.now - began).nanoseconds / 1_000_000
    }

    @Test("nothing waits after a small write")
    func small() {
        #expect([send(15), send(1), send(15)] == [15, 1, 15])
    }

    @Test(
        "after a large write, the next waits for its commit and as long again, 30 ms in all",
        arguments: [(3, 3), (10, 10), (25, 5)])
    func large(commit: Int64, wait: Int64) {
        #expect([send(16), send(1)] == [16, 0])
        stage.loop.advanceTime(by: .milliseconds(commit))
        stage.disk.isBusy = false
        #expect(send(1) == 0)
        #expect(millisecondsUntilWrite() == wait)
        #expect(send(1) == 1)
    }

    @Test("a write that is not committed delays the next for 30 ms")
    func uncommitted() {
        #expect([send(16), send(1)] == [16, 0])
        #expect(millisecondsUntilWrite() == 30)
    }

    @Test("128 proposals do not wait")
    func enough() {
        #expect([send(16), send(127), send(1)] == [16, 0, 128])
    }
}
