import Dispatch
import LatchMachine
import NIOCore
import NIOEmbedded
import RaftCore
import Testing

@testable import LatchNode

/// A loop whose thread loses the processor right after it has read the clock.
final class InterruptedLoop: EventLoop, @unchecked Sendable {
    private let base: EmbeddedEventLoop
    /// The time that has passed without a run of the loop.
    var skipped = TimeAmount.zero
    /// The event that happens once during this interruption, and its length.
    var interruption: (length: TimeAmount, body: () -> Void)?

    /// The time that each look at the clock takes. So work takes time, and a test can count it.
    var pace: TimeAmount = .zero

    init(_ base: EmbeddedEventLoop) { self.base = base }

    var now: NIODeadline {
        skipped = skipped + pace
        let read = base.now + skipped
        if let (length, body) = interruption {
            interruption = nil
            skipped = skipped + length
            body()
        }
        return read
    }

    var inEventLoop: Bool { true }
    func execute(_ task: @escaping @Sendable () -> Void) { base.execute(task) }

    @preconcurrency func scheduleTask<Value>(
        deadline: NIODeadline, _ task: @escaping @Sendable () throws -> Value
    ) -> Scheduled<Value> { base.scheduleTask(deadline: deadline - skipped, task) }

    @preconcurrency func scheduleTask<Value>(
        in delay: TimeAmount, _ task: @escaping @Sendable () throws -> Value
    ) -> Scheduled<Value> { base.scheduleTask(in: delay, task) }

    func shutdownGracefully(
        queue: DispatchQueue, _ callback: @escaping @Sendable ((any Error)?) -> Void
    ) { base.shutdownGracefully(queue: queue, callback) }
}

@Suite("The arrival time of a call")
struct ArrivalTests {
    @Test("a session opened while the node's thread waits for the processor has all of its TTL")
    func arrival() throws {
        var interrupted: InterruptedLoop?
        let stage = try NodeStage(running: { base in
            let loop = InterruptedLoop(base)
            interrupted = loop
            return loop
        })
        let loop = try #require(interrupted)
        stage.node.startOnLoop()
        stage.wait { stage.node.raft.isReadyToServe }
        #expect(stage.open(.other) > 0)
        let before = stage.node.machine.logTimeMilliseconds

        // The turn begins for another call. This call arrives 200 ms after the turn has read the
        // clock.
        let late = ResultSink(loop: stage.loop)
        loop.interruption = (
            .milliseconds(200),
            {
                stage.node.submit(
                    .command(.openSession(.demo, timeoutMilliseconds: 1_000), late))
            }
        )
        _ = stage.ask { .status($0) }
        stage.wait { late.result != nil }
        guard case .answer(.sessionOpened, _)? = late.result else {
            Issue.record("\(String(describing: late.result))")
            return
        }
        #expect(stage.node.machine.logTimeMilliseconds >= before + 200)
    }
}
