/// The request of one call: the bytes that wait, and the reason why they wait.
///
/// This value has only the rules. `Call` connects it with HTTP/2 and the service.
struct RequestState {
    /// The next thing to do with the request.
    enum Step {
        /// Nothing, until more bytes arrive or the messages may go on.
        case wait
        /// Give this message to the service.
        case message(UnsafeRawBufferPointer)
        /// Decompress this message, and give it to the service.
        case compressed(UnsafeRawBufferPointer)
        /// Make a message of this JSON object, and give it to the service.
        case json(UnsafeRawBufferPointer)
        /// Tell the service that the last message was delivered.
        case end
        /// End the call with this error.
        case refuse(GRPCStatusFailure)
    }

    /// The reason why whole messages wait.
    private enum Pause {
        case none
        /// The service holds the call.
        case held
        /// The client has too many unread answers.
        case unreadAnswers
    }

    private enum End {
        case awaited
        case received
        /// The service knows that there are no more messages.
        case delivered
    }

    /// The bytes of answers that a client may leave unread. Above this, its next messages wait.
    static let unreadAnswerBytes = 64 << 10

    /// The received bytes that no service has seen.
    var kept = MessageReader()
    private var pause = Pause.none
    private var end = End.awaited
    /// Whether the service is being called with messages. `kept` does not contain these.
    var isDelivering = false
    /// The received bytes for which the client has no new flow-control credit yet.
    private var uncreditedBytes = 0
    /// The sweep in which the incomplete message began. A sweep is a tick of ``Liveness``.
    private var incompleteSinceSweep: Int?
    /// The size limit of a message.
    let limit: Int
    /// Has looked at the first waiting message. Nil if the messages have gRPC's prefix.
    private var scanner: JSONScanner?

    /// - Parameter sweep: the current sweep, from which the time for a whole request counts. Nil
    ///   for a bidirectional call, where it counts for each message.
    init(limit: Int, since sweep: Int?, isJSON: Bool = false) {
        self.limit = isJSON ? min(limit, JSONScanner.mostBytes) : limit
        scanner = isJSON ? JSONScanner() : nil
        incompleteSinceSweep = sweep
    }

    /// Whether the call takes more bytes of its request.
    var isAwaited: Bool { end == .awaited }

    /// The client has sent its whole request.
    mutating func received() { end = .received }

    mutating func expectMessage(since sweep: Int) { incompleteSinceSweep = sweep }

    /// Returns whether the rest of a message is overdue.
    func isOverdue(_ liveness: Liveness) -> Bool {
        end == .awaited && incompleteSinceSweep.map(liveness.isOverdue) ?? false
    }

    // MARK: - One message

    /// Whether the kept bytes begin with a complete message.
    var hasWholeMessage: Bool {
        guard scanner == nil, case .message = kept.withKept({ first(in: $0) }) else { return false }
        return true
    }

    /// Returns the error that the first bytes of a single message already show.
    ///
    /// - Parameter seenBytes: the number of bytes that must be there to refuse a large message.
    mutating func earlyFailure(seeing seenBytes: Int) -> GRPCStatusFailure? {
        if let verdict = scanKept() {
            if case .bad(let failure) = verdict { return failure }
            return kept.count > limit ? JSONScanner.tooLarge(limit) : nil
        }
        switch kept.withKept({ MessageReader.prefix(of: $0, limit: limit) }) {
        case .incomplete:
            return nil
        case .bad(let failure):
            return failure.isForSize && kept.count < seenBytes ? nil : failure
        case .message(let length):
            guard kept.count > length + FramedMessage.prefixBytes else { return nil }
            return GRPCStatusFailure(.internalError, "the request has more than one message")
        }
    }

    /// Returns the first object of a whole request in JSON, or no bytes if it is blank. As in etcd,
    /// the rest is ignored.
    mutating func singleObject(
        in bytes: UnsafeRawBufferPointer
    ) -> Result<UnsafeRawBufferPointer, GRPCStatusFailure> {
        switch scanner?.scan(bytes, limit: limit) {
        case .blank, nil: .success(UnsafeRawBufferPointer(start: nil, count: 0))
        case .incomplete: .failure(JSONScanner.unfinished)
        case .object(let length): .success(UnsafeRawBufferPointer(rebasing: bytes[..<length]))
        case .bad(let failure): .failure(failure)
        }
    }

    private mutating func scanKept() -> JSONScanner.Verdict? {
        guard var scanner else { return nil }
        defer { self.scanner = scanner }
        return kept.withKept { scanner.scan($0, limit: limit) }
    }

    // MARK: - Many messages

    /// Makes the next messages wait until `release`.
    mutating func hold() { pause = .held }

    /// Returns false if the call is not held.
    mutating func release() -> Bool {
        guard pause == .held else { return false }
        pause = .none
        return true
    }

    /// Whether messages wait only until the client reads its answers.
    var awaitsReader: Bool { pause == .unreadAnswers && !kept.isEmpty }

    /// Whether bytes wait because of a pause, not because a message is incomplete.
    var isWaiting: Bool { pause != .none && !kept.isEmpty }

    private mutating func isPaused(_ unreadBytes: Int) -> Bool {
        if pause != .held { pause = unreadBytes > Self.unreadAnswerBytes ? .unreadAnswers : .none }
        return pause != .none
    }

    /// Removes the first message from `bytes` and returns it, if the service may have it now.
    ///
    /// - Parameter unreadBytes: the bytes of answers that the client has not read.
    mutating func next(in bytes: inout UnsafeRawBufferPointer, unreadBytes: Int) -> Step {
        guard !isPaused(unreadBytes) else { return .wait }
        switch scanner?.scan(bytes, limit: limit) {
        case nil: break
        case .incomplete: return .wait
        case .bad(let failure): return .refuse(failure)
        case .blank:
            (bytes, scanner) = (UnsafeRawBufferPointer(start: nil, count: 0), JSONScanner())
            return .wait
        case .object(let length):
            let object = UnsafeRawBufferPointer(rebasing: bytes[..<length])
            (bytes, scanner) = (UnsafeRawBufferPointer(rebasing: bytes[length...]), JSONScanner())
            return .json(object)
        }
        let step = first(in: bytes)
        guard case .message(let message) = step else { return step }
        let isCompressed = MessageReader.isCompressed(bytes)
        let end = message.count + FramedMessage.prefixBytes
        bytes = UnsafeRawBufferPointer(rebasing: bytes[end...])
        return isCompressed ? .compressed(message) : step
    }

    /// Takes the kept bytes out if the service may have a message of them now.
    ///
    /// They stay while their first message is incomplete. So a large message in many small frames
    /// is copied once and not with each frame.
    mutating func takeMessages(unreadBytes: Int) -> MessageReader? {
        guard !isPaused(unreadBytes) else { return nil }
        if let verdict = scanKept() {
            if case .incomplete = verdict { return nil }
        } else if case .wait = kept.withKept({ first(in: $0) }) {
            return nil
        }
        return kept.take()
    }

    private func first(in bytes: UnsafeRawBufferPointer) -> Step {
        switch MessageReader.prefix(of: bytes, limit: limit) {
        case .incomplete:
            return .wait
        case .bad(let failure):
            return .refuse(failure)
        case .message(let length):
            let rest = bytes[FramedMessage.prefixBytes...]
            guard rest.count >= length else { return .wait }
            return .message(UnsafeRawBufferPointer(rebasing: rest.prefix(length)))
        }
    }

    /// Returns `end` once, after the last message.
    mutating func finish() -> Step {
        guard end == .received, !isDelivering, !isWaiting else { return .wait }
        guard kept.isEmpty else {
            if scanner != nil { return .refuse(JSONScanner.unfinished) }
            return .refuse(GRPCStatusFailure(.internalError, "the request ends inside a message"))
        }
        end = .delivered
        return .end
    }

    // MARK: - Flow control

    /// Counts received bytes. The client gets credit for them from `takeCredit`.
    mutating func count(_ bytes: Int) { uncreditedBytes &+= bytes }

    /// Returns the credit for all received bytes, or 0 while messages wait. Also starts or stops
    /// the time limit for an incomplete message.
    mutating func takeCredit(in sweep: Int) -> Int {
        incompleteSinceSweep = kept.isEmpty || isWaiting ? nil : incompleteSinceSweep ?? sweep
        guard !isWaiting else { return 0 }
        defer { uncreditedBytes = 0 }
        return uncreditedBytes
    }

    /// Discards the request, because the call needs no more of it. Returns the credit for it.
    mutating func discard() -> Int {
        kept = MessageReader()
        return takeCredit(in: 0)
    }
}
