import LatchMachine
import NIOCore
import NIOEmbedded
import RaftCore
import Stage
import Testing

@testable import LatchNode

@Suite("The calls whose work goes on in portions (I39)")
struct UnfinishedCallTests {
    private static let latches: UInt64 = 40
    private let stage: NodeStage
    private let lease: LeaseID

    init() throws {
        stage = try NodeStage { settings in
            settings.introduction = Member(id: ServerID(1), disk: 7)
            settings.limits.workPerEntry = 1
            // Each portion takes at least a millisecond, so all of them take longer.
            settings.requestTimeoutMilliseconds = 20
        }
        stage.node.startOnLoop()
        stage.wait { [stage] in stage.node.status.readiness == .ready }
        guard case .leaseGranted(let id)? = stage.apply(.grantLease(timeoutMilliseconds: 900))
        else {
            throw CancellationError()
        }
        lease = id
        for number in 1...Self.latches {
            let name = PrimitiveName(namespace: "app", name: "\(number)")
            stage.apply(.acquire(Acquisition(name, lease: id, requestID: number, participant: "p")))
        }
    }

    /// Returns after the entry that ends the lease.
    private func revoke() -> ResultSink {
        let sink = ResultSink(loop: stage.loop)
        stage.node.submit(.command(.revokeLease(lease), sink))
        stage.wait { stage.node.machine.leaseCount == 0 }
        return sink
    }

    @Test("a crash in portions counts each acquisition once as expired")
    func crash() {
        for _ in 0..<2 {
            #expect(stage.apply(.revokeLease(lease, isCrash: true)) == .closed)
            #expect(stage.node.machine.holderCount == 0)
            #expect(stage.node.meters.expiries == Self.latches)
        }
    }

    @Test("a revocation and its repetition are answered when the last latch is free")
    func answer() {
        let first = revoke()
        #expect(first.isWaiting && stage.node.machine.holderCount > 0)
        #expect(stage.apply(.revokeLease(lease)) == .closed)
        #expect(stage.node.machine.holderCount == 0)
        guard case .answer(.closed, _)? = first.result else {
            Issue.record("the first call gets \(String(describing: first.result))")
            return
        }
    }

    @Test("the outcome is unknown when no portion comes for the time of a call")
    func overdue() {
        let sink = revoke()
        stage.disk.isBusy = true
        stage.wait { !sink.isWaiting }
        guard case .failed(.outcomeUnknown)? = sink.result else {
            Issue.record("the call gets \(String(describing: sink.result))")
            return
        }
        stage.disk.isBusy = false
        stage.wait { stage.node.machine.holderCount == 0 }
        #expect(stage.node.machine.holderCount == 0)
    }

    @Test("an expiry frees the latches one portion after the other")
    func expiry() {
        stage.wait { stage.node.machine.leaseCount == 0 }
        #expect(stage.node.machine.needsSweep)
        stage.wait { !stage.node.machine.needsSweep }
        #expect(stage.node.machine.holderCount == 0)
    }
}
