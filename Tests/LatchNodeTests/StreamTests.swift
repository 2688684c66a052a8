import LatchMachine
import LatchNode
import NIOCore
import NIOEmbedded
import Stage
import Testing

/// One connection of an Events stream, from its client's point of view.
final class ConnectionSink: SubscriberSink, @unchecked Sendable {
    let loop: any EventLoop
    private(set) var result: NodeResult?
    private(set) var frames: [Frame] = []
    private(set) var ends: [AbandonReason] = []

    init(loop: any EventLoop) { self.loop = loop }
    func complete(_ result: NodeResult) { self.result = result }
    func deliver(_ frame: Frame) { frames.append(frame) }
    func abandon(_ reason: AbandonReason) { ends.append(reason) }
}

@Suite("Event streams of a node (AE4, AE8)")
struct StreamTests {
    /// Returns a node that serves a stream. If `isLost`, the latch's ring has lost frames that the
    /// client has not acknowledged.
    private func stage(isLost: Bool) throws -> (NodeStage, Command, ConnectionSink) {
        let stage = try NodeStage { settings in
            settings.limits.eventsPerLatch = isLost ? 2 : 128
            settings.requestTimeoutMilliseconds = 100
        }
        stage.node.startOnLoop()
        let session = stage.open()
        let open = Command.openStream(.demo, session, requestID: 1, index: 0)
        let first = ConnectionSink(loop: stage.loop)
        stage.node.submit(.subscribe(open, first))
        stage.wait { first.result != nil }
        for request in 2...7 as ClosedRange<UInt64> {
            stage.apply(.join(.demo, session, requestID: request, participant: "p\(request)"))
        }
        #expect(first.frames.count == 6 && first.ends.isEmpty)
        return (stage, open, first)
    }

    /// Opens the stream again, and lets the call expire before its entry is applied.
    private func reopenTooLate(_ stage: NodeStage, _ open: Command) {
        let second = ConnectionSink(loop: stage.loop)
        stage.disk.isBusy = true
        stage.node.submit(.subscribe(open, second))
        stage.wait { second.result != nil }
        guard case .failed(.outcomeUnknown)? = second.result else {
            Issue.record("the second connection got \(String(describing: second.result))")
            return
        }
        let applied = stage.node.machine.lastApplied
        stage.disk.isBusy = false
        stage.wait { stage.node.machine.lastApplied > applied }
    }

    @Test("a connection learns that its stream has ended when an abandoned re-opening is applied")
    func endedBehindItsBack() throws {
        let (stage, open, first) = try stage(isLost: true)
        reopenTooLate(stage, open)
        stage.wait { !first.ends.isEmpty }
        guard case .lagged(after: let last, let index)? = first.ends.first else {
            Issue.record("the connection was told \(first.ends)")
            return
        }
        #expect(last == first.frames.last?.responseID)
        // The reason names the entry at which the stream ended: the second opening.
        #expect(index == stage.node.machine.lastApplied)
        #expect(first.ends.count == 1)
    }

    @Test("an abandoned re-opening does not end a connection that can continue")
    func takesNothing() throws {
        let (stage, open, first) = try stage(isLost: false)
        reopenTooLate(stage, open)
        let session = stage.open()
        stage.apply(.join(.demo, session, requestID: 1, participant: "late"))
        stage.wait { first.frames.count > 6 }
        #expect(first.frames.count == 7 && first.ends.isEmpty)
    }
}
