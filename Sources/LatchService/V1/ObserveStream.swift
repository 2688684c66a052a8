import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import LatchServiceSupport
import NIOCore
import SwiftProtobuf
import Synchronization

extension LatchService {
    func observe(
        _ call: Call, _ request: Latchd_V1_ObserveRequest, _ cache: ObserveCache
    ) throws(Failure) {
        let name = try LatchRequest.name(request.latch, isPresent: request.hasLatch)
        let heartbeat = try LatchRequest.heartbeat(request.heartbeatMs)
        let stream = ObserveStream(
            call, node: node, name, cache,
            ObserveProgress(afterToken: request.afterToken, afterIndex: request.afterIndex),
            heartbeatMilliseconds: heartbeat)
        stream.start(from: request.afterIndex)
    }
}

/// One Observe call. The terms are complete even for a client that reads slowly, because they
/// continue from the client's own position.
final class ObserveStream: ViewStream, ObserverSink, @unchecked Sendable {
    private let name: PrimitiveName
    private let cache: ObserveCache
    private var progress: ObserveProgress
    private var last: (view: LatchView?, index: UInt64)?

    /// The time limit for the first answer of a node that is behind or knows no leader.
    private static let patience = TimeAmount.seconds(5)

    init(
        _ call: Call, node: LatchNode, _ name: PrimitiveName, _ cache: ObserveCache,
        _ progress: ObserveProgress, heartbeatMilliseconds: Int64
    ) {
        self.name = name
        self.cache = cache
        self.progress = progress
        super.init(call, node: node, heartbeatMilliseconds: heartbeatMilliseconds)
    }

    func start(from index: UInt64) {
        call.onCancel = { [self] in stop() }
        node.submit(.observe(name, minimumIndex: index, self), from: call.caller)
        loop.scheduleTask(in: Self.patience) { [weak self] in self?.giveUpWaiting(for: index) }
    }

    override var farewell: NodeRequest? { .cancel(.observer(name, self)) }

    func show(_ view: LatchView?, index: UInt64) {
        whenRead { [self] in tell(view, index) }
    }

    private func tell(_ view: LatchView?, _ index: UInt64) {
        last = (view, index)
        guard let message = cache.message(name, view, index, &progress) else {
            stop()
            return call.fail(.invalid("the latch's state does not encode"))
        }
        call.send(message)
        noteSent()
    }

    override var heartbeat: (any SwiftProtobuf.Message)? {
        last.map { last in
            Latchd_V1_ObserveResponse.with {
                if let view = last.view { $0.state = Latchd_V1_LatchState(view) }
                $0.index = last.index
                $0.heartbeat = true
            }
        }
    }

    private func giveUpWaiting(for index: UInt64) {
        guard call.isOpen, last == nil else { return }
        stop()
        call.fail(
            Failure(
                .noLeader,
                "this node has not reached index \(index) in time, or knows no leader; nothing is lost, "
                    + "observe from another node"))
    }
}

/// The newest message to observers. All observers with the same position share one encoded copy.
final class ObserveCache: Sendable {
    private struct Entry {
        let name: PrimitiveName
        let index: UInt64
        let before: ObserveProgress
        let after: ObserveProgress
        let message: FramedMessage
    }

    private let newest = Mutex<Entry?>(nil)

    /// Returns the message for an observer and advances its position. Returns nil if the message
    /// cannot be encoded.
    func message(
        _ name: PrimitiveName, _ view: LatchView?, _ index: UInt64,
        _ progress: inout ObserveProgress
    ) -> FramedMessage? {
        let found = newest.withLock { entry -> Entry? in
            guard let entry, entry.index == index, entry.before == progress, entry.name == name
            else { return nil }
            return entry
        }
        if let found {
            progress = found.after
            return found.message
        }
        let before = progress
        let (terms, isReset) = progress.advance(to: view)
        let response = Latchd_V1_ObserveResponse.with {
            if let view { $0.state = Latchd_V1_LatchState(view) }
            $0.index = index
            $0.terms = terms
            $0.reset = isReset
        }
        guard let message = try? FramedMessage(response) else { return nil }
        let entry = Entry(
            name: name, index: index, before: before, after: progress, message: message)
        newest.withLock { $0 = entry }
        return message
    }
}
