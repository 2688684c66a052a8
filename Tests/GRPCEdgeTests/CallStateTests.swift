import Testing

@testable import GRPCEdge

extension AnswerState {
    /// Fills a frame of this size.
    fileprivate mutating func frame(_ size: Int) -> String {
        var frame = [UInt8](repeating: 0, count: size)
        switch frame.withUnsafeMutableBytes({ fill($0) }) {
        case .bytes(let count): return "bytes \(frame.prefix(count))"
        case .last(let count): return "last \(frame.prefix(count))"
        case .nothing: return "nothing"
        }
    }
}

extension RequestState {
    /// Delivers the messages of `bytes` that may be delivered now, and keeps the rest.
    fileprivate mutating func deliver(
        _ bytes: [UInt8], unreadBytes: Int = 0, holdingAfter last: UInt8? = nil
    ) -> [[UInt8]] {
        var messages: [[UInt8]] = []
        bytes.withUnsafeBytes { bytes in
            var rest = bytes
            while case .message(let message) = next(in: &rest, unreadBytes: unreadBytes) {
                messages.append(Array(message))
                if let last, message.first == last { hold() }
            }
            kept.keep(rest)
        }
        return messages
    }

    /// The step after the client's half-close.
    fileprivate mutating func afterHalfClose() -> String {
        switch finish() {
        case .wait: "wait"
        case .message, .compressed, .json: "message"
        case .end: "end"
        case .refuse(let failure): "\(failure.status.code)"
        }
    }
}

@Suite("The answer of a call")
struct AnswerStateTests {
    @Test("Messages leave in order, in frames of any size, and the end comes last")
    func order() {
        var answer = AnswerState(limit: 100)
        for message: [UInt8] in [[1, 2, 3], [4], [5, 6]] { answer.append(message) }
        #expect(answer.frame(2) == "bytes [1, 2]")
        #expect(answer.frame(3) == "bytes [3, 4, 5]")
        answer.append([7])
        answer.end = .ok
        #expect(!answer.isOpen && answer.bufferedBytes == 2)
        #expect(answer.frame(9) == "last [6, 7]")
    }

    @Test("A long queue keeps its order")
    func longQueue() {
        var answer = AnswerState(limit: 100)
        let bytes: [UInt8] = (0..<3_000).map { (number: Int) in UInt8(number % 251) }
        for byte in bytes { answer.append([byte]) }
        #expect(answer.frame(4_000) == "bytes \(bytes)")
    }

    @Test("HTTP/2 is told once that the answer starts, and again only after it had nothing to send")
    func signals() {
        var answer = AnswerState(limit: 100)
        answer.append([1])
        #expect(answer.wake() == .submit)
        answer.append([2])
        #expect(answer.wake() == .none)
        #expect(answer.frame(9) == "bytes [1, 2]")
        // HTTP/2 calls `fill` again by itself after a frame with bytes.
        answer.append([3])
        #expect(answer.wake() == .none)
        #expect(answer.frame(9) == "bytes [3]")
        #expect(answer.frame(9) == "nothing")
        answer.end = .ok
        #expect(answer.wake() == .resume)
        #expect(answer.frame(9) == "last []")
    }

    @Test("The queue reports once that it has room, when it falls below half of its limit")
    func writable() {
        var answer = AnswerState(limit: 8)
        answer.append([1, 2, 3, 4])
        _ = answer.frame(3)
        #expect(!answer.isWritableAgain)
        answer.append([5, 6, 7, 8])
        #expect(answer.takeWritable() == false)
        _ = answer.frame(2)
        #expect(answer.takeWritable() == true)
        #expect(answer.takeWritable() == false)
    }

    @Test("A cancelled answer has no last bytes, and its queue can be discarded")
    func cancelled() {
        var answer = AnswerState(limit: 100)
        answer.append([1, 2])
        answer.append([3])
        answer.end = .cancelled
        #expect(answer.discard() == 3)
        #expect(answer.discard() == 0)
        #expect(answer.frame(9) == "nothing")
    }
}

@Suite("The request of a call")
struct RequestStateTests {
    private static func framed(_ messages: [UInt8]...) -> [UInt8] {
        messages.flatMap { FramedMessage(prefixing: $0).bytes }
    }

    private func bidirectional() -> RequestState { RequestState(limit: 100, since: nil) }

    @Test("Whole messages are delivered, and the rest waits for its end")
    func messages() {
        var request = bidirectional()
        let bytes = Self.framed([1, 2], [], [3])
        #expect(request.deliver(bytes.dropLast()) == [[1, 2], []])
        #expect(request.kept.count == 5)
        #expect(request.takeMessages(unreadBytes: 0) == nil)
        bytes.suffix(1).withUnsafeBytes { request.kept.keep($0) }
        let taken = request.takeMessages(unreadBytes: 0)
        #expect(taken?.withKept { Array($0) } == Self.framed([3]))
        #expect(request.kept.isEmpty)
    }

    @Test("Messages wait while the service holds the call; the client gets no credit meanwhile")
    func held() {
        var request = bidirectional()
        request.count(12)
        #expect(request.deliver(Self.framed([1], [2]), holdingAfter: 1) == [[1]])
        #expect(request.takeCredit(in: 1) == 0)
        #expect(!request.awaitsReader)
        #expect(request.takeMessages(unreadBytes: 0) == nil)
        #expect(request.release() == true)
        #expect(request.release() == false)
        #expect(request.takeMessages(unreadBytes: 0)?.count == 6)
        #expect(request.takeCredit(in: 1) == 12)
        #expect(request.takeCredit(in: 1) == 0)
    }

    @Test("Messages wait while the client leaves more than 64 KiB of answers unread")
    func unreadAnswers() {
        var request = bidirectional()
        request.count(6)
        #expect(request.deliver(Self.framed([1]), unreadBytes: 65_537) == [])
        #expect(request.awaitsReader)
        #expect(request.takeCredit(in: 1) == 0)
        #expect(request.takeMessages(unreadBytes: 65_537) == nil)
        #expect(request.takeMessages(unreadBytes: 65_536)?.count == 6)
        #expect(!request.awaitsReader)
    }

    @Test("The service learns of the end once, after the last message")
    func end() {
        var request = bidirectional()
        #expect(request.afterHalfClose() == "wait")
        #expect(request.deliver(Self.framed([1], [2]), holdingAfter: 1) == [[1]])
        request.received()
        #expect(request.afterHalfClose() == "wait")
        _ = request.release()
        _ = request.takeMessages(unreadBytes: 0)
        request.isDelivering = true
        #expect(request.afterHalfClose() == "wait")
        request.isDelivering = false
        #expect(request.afterHalfClose() == "end")
        #expect(request.afterHalfClose() == "wait")
    }

    @Test("An end inside a message is an error")
    func endInside() {
        var request = bidirectional()
        #expect(request.deliver([0, 0, 0, 0, 2, 1]) == [])
        request.received()
        #expect(request.afterHalfClose() == "internalError")
    }

    @Test("The time limit is for an incomplete message, not for messages that wait")
    func overdue() {
        var settings = EdgeSettings()
        settings.requestTimeoutMilliseconds = 1000
        var liveness = Liveness(settings)
        var chat = bidirectional()
        var unary = RequestState(limit: 100, since: 0)
        _ = chat.deliver([0, 0])
        _ = chat.takeCredit(in: 0)
        for _ in 0..<4 { _ = liveness.sweep() }
        #expect(!chat.isOverdue(liveness) && !unary.isOverdue(liveness))
        _ = liveness.sweep()
        #expect(chat.isOverdue(liveness) && unary.isOverdue(liveness))
        unary.received()
        #expect(!unary.isOverdue(liveness))
        chat.hold()
        _ = chat.takeCredit(in: 5)
        #expect(!chat.isOverdue(liveness))
    }

    @Test("A single message is refused as soon as its bytes show an error")
    func earlyFailure() {
        func code(_ bytes: [UInt8], seeing seenBytes: Int = 0) -> GRPCStatusCode? {
            var request = RequestState(limit: 100, since: 0)
            bytes.withUnsafeBytes { request.kept.keep($0) }
            return request.earlyFailure(seeing: seenBytes)?.status.code
        }
        #expect(code([0, 0, 0, 0]) == nil)
        #expect(code([0, 0, 0, 0, 1, 7]) == nil)
        #expect(code([0, 0, 0, 0, 1, 7, 7]) == .internalError)
        #expect(code([2, 0, 0, 0, 1]) == .internalError)
        #expect(code([0, 0, 0, 0, 101]) == .resourceExhausted)
        // If a service answers such a request itself, it sees the first bytes.
        #expect(code([0, 0, 0, 0, 101], seeing: 6) == nil)
        #expect(code([0, 0, 0, 0, 101, 1], seeing: 6) == .resourceExhausted)
    }
}
