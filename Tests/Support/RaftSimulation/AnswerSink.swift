import LatchMachine
import LatchNode
import NIOCore

/// The client's connection to one node, for one attempt of a call or one connection of a stream.
final class AnswerSink: SubscriberSink, @unchecked Sendable {
    let loop: any EventLoop
    let call: GivenCall
    let shownLatch: PrimitiveName?
    private let onResult: (NodeResult) -> Void
    private let onFrame: (Frame) -> Void
    private let onAbandon: (AbandonReason) -> Void
    private(set) var isCompleted = false
    private let onTwice: () -> Void
    /// The index of the answer that opened the stream.
    private(set) var openedAt: UInt64 = 0
    /// The stream of this connection and its newest frame. Nil until the stream is open.
    private(set) var stream: StreamKey?
    private(set) var lastResponseID: UInt64?
    /// Whether the stream is closed, abandoned, or cancelled by its client.
    var isEnded = false { didSet { call.end() } }
    /// Describes a frame that does not follow the one before it. Nil if there was none.
    private(set) var gap: String?

    init(
        _ call: GivenCall, loop: any EventLoop, showing shownLatch: PrimitiveName? = nil,
        onTwice: @escaping () -> Void,
        onFrame: @escaping (Frame) -> Void = { _ in },
        onAbandon: @escaping (AbandonReason) -> Void = { _ in },
        onResult: @escaping (NodeResult) -> Void
    ) {
        self.call = call
        self.loop = loop
        self.shownLatch = shownLatch
        self.onTwice = onTwice
        self.onResult = onResult
        self.onFrame = onFrame
        self.onAbandon = onAbandon
    }

    var canAskElsewhere: Bool { call.canAskElsewhere }
    var renewsElsewhere: Bool { call.renewsElsewhere }
    var isSteady: Bool { renewsElsewhere && !call.number.isMultiple(of: 8) }

    /// Takes the result. A second result is a violation.
    func complete(_ result: NodeResult) {
        if isCompleted { return onTwice() }
        isCompleted = true
        var result = result
        // This refusal is the node's own, and not in the log.
        if case .answer(.keyed(.refused(.limit(let text)), _), _) = result,
            text.hasPrefix("the large requests")
        {
            result = .failed(.overloaded(text))
        }
        if case .answer(.streamOpened(let key, let replay), let index) = result {
            (stream, openedAt) = (key, index)
            for frame in replay { note(frame) }
        }
        onResult(result)
        call.judge(result)
    }

    func deliver(_ frame: Frame) {
        call.judgeNews()
        note(frame)
        onFrame(frame)
    }

    func abandon(_ reason: AbandonReason) {
        call.judge(reason, on: self)
        isEnded = true
        onAbandon(reason)
    }

    private func note(_ frame: Frame) {
        if let last = lastResponseID, frame.responseID != last + 1 {
            gap = "frame \(frame.responseID) after \(last)"
        }
        lastResponseID = frame.responseID
        if case .close = frame.content { isEnded = true }
    }
}
