package import NIOCore
package import Sockets

/// One call, as the service sees it.
///
/// Only `loop` may touch a call. To answer from another thread, switch to `loop` first. Send many
/// answers in one `execute`: their bytes then leave in one write.
package final class Call: @unchecked Sendable {
    /// The event loop of this call.
    package let loop: any EventLoop

    /// The time at which the client gives up, from grpc-timeout or connect-timeout-ms. The server
    /// then answers DEADLINE_EXCEEDED and calls `onCancel`.
    package let deadline: NIODeadline?

    /// Runs when the call ends early, at most once, and never after `finish`.
    ///
    /// The reason is a reset by the client, a lost connection, the deadline, a client that reads
    /// too slowly, or the end of a drain.
    package var onCancel: (() -> Void)?

    /// Receives the messages of a bidirectional call, one at a time and in order. The bytes are
    /// valid only until it returns.
    ///
    /// Messages wait while the service holds the call (`hold`), and while the client has more than
    /// 64 KiB of answers to read. The client gets no more flow-control credit during that time.
    package var onMessage: ((UnsafeRawBufferPointer) -> Void)?

    /// Runs once, after the last message of a bidirectional call. For a call of Connect it runs
    /// when a client of HTTP/1 closes its side of the connection.
    package var onHalfClose: (() -> Void)?

    /// Runs when `bufferedBytes` falls below half of the limit after it was above half.
    package var onWritable: (() -> Void)?

    /// Runs when HTTP/2 has taken all queued bytes, for senders that send only the newest state.
    package var onDrained: (() -> Void)?

    /// Whether the call can still send. False after it is finished or cancelled.
    package var isOpen: Bool { answer.isOpen }

    /// The party that has called.
    package internal(set) var caller: Caller

    /// Whether the request has the metadata `hasleader: true`.
    package internal(set) var needsLeader: Bool = false

    /// Whether the same request does no harm if this one has taken effect. The service clears it.
    package var isRepeatable: Bool = true

    /// The certificates of the server and its clients. Nil if the server has none.
    package var certificates: CertificateReport? { connection?.shard.certificates }

    /// Whether the server also serves strangers.
    package var servesStrangers: Bool { connection?.settings.servesStrangers ?? false }

    /// The bytes that `send` has queued and HTTP/2 has not taken yet.
    package var bufferedBytes: Int { answer.bufferedBytes }

    let streamID: Int32
    package let method: Method
    /// Nil for a call of gRPC.
    let translation: Translation?
    /// Nil after the HTTP/2 stream is closed.
    var connection: Connection?

    // The rules are in these two values. This class connects them with HTTP/2 and the service.
    var request: RequestState
    var answer: AnswerState
    /// The bytes of the request that still lie in the connection's read buffer.
    var borrowed: UnsafeRawBufferPointer?
    /// Whether the request has announced a compression.
    var isCompressible = false
    /// Whether HTTP/2 has taken bytes of the answer.
    private(set) var isAnswered = false
    private var expiry: NIOScheduledCallback?

    // For the method's meter, see MethodMeter.swift. `methodIndex` is nil after the end is counted.
    var methodIndex: Int?
    var began = NIODeadline.uptimeNanoseconds(0)

    // The connection's list of calls. HTTP/2 holds the strong reference to each one.
    unowned(unsafe) var next: Call?
    unowned(unsafe) var previous: Call?

    init(
        streamID: Int32, method: Method, deadline: NIODeadline?, connection: Connection,
        translation: Translation? = nil
    ) {
        self.translation = translation
        self.streamID = streamID
        self.method = method
        self.deadline = deadline
        self.connection = connection
        caller = connection.caller
        loop = connection.loop
        let settings = connection.settings
        request = RequestState(
            limit: settings.maximumRequestBytes,
            since: method.kind == .bidirectional ? nil : connection.liveness.sweeps,
            isJSON: translation?.format == .json)
        answer = AnswerState(limit: settings.maximumBufferedBytesPerCall)
    }

    /// Queues a message. Does nothing if the call is not open.
    ///
    /// If the client does not read and the queue exceeds the limit in the settings, the server
    /// resets the call with ENHANCE_YOUR_CALM. To end the call with a status instead, check
    /// `bufferedBytes` before sending.
    package func send(_ message: FramedMessage) {
        guard isOpen, let connection else { return }
        guard let translation else { return queue(message.bytes, connection) }
        guard let bytes = translation.bytes(for: message) else {
            return interrupt(with: GRPCStatus(.internalError, "the answer has no JSON"))
        }
        if !bytes.isEmpty { queue(bytes, connection) }
    }

    private func queue(_ bytes: [UInt8], _ connection: Connection) {
        guard connection.allowsQueueing(bytes.count, behind: bufferedBytes) else {
            connection.dropSlowReader(self)
            return
        }
        answer.append(bytes)
        connection.queuedBytes &+= bytes.count
        wake(connection)
    }

    /// Ends the call with `status`. Does nothing if the call is not open.
    ///
    /// Trailer names must be ASCII. The values may be any text; they are percent-encoded.
    package func finish(
        _ status: GRPCStatus = .ok, trailers: [(name: String, value: String)] = []
    ) {
        guard isOpen, let connection else { return }
        settle(status, trailers, connection)
        forgetCallbacks()
    }

    /// Ends the call with OK and an empty `grpc-message`, as servers in Go do. Erlang's client
    /// for etcd expects it.
    package func finishWithEmptyMessage() {
        guard isOpen, let connection, translation == nil else { return finish() }
        settle(.trailers(.emptyMessage), .ok, connection)
        forgetCallbacks()
    }

    package func reply(
        _ message: FramedMessage, trailers: [(name: String, value: String)] = []
    ) {
        send(message)
        finish(.ok, trailers: trailers)
    }
}

// MARK: - The way to the client

extension Call {
    /// Tells HTTP/2 that the call has something to send.
    private func wake(_ connection: Connection) {
        switch answer.wake() {
        case .none: break
        case .submit: connection.session?.submitAnswer(self)
        case .resume: connection.session?.resume(self)
        }
        connection.setNeedsFlush()
    }

    /// Copies queued bytes into a DATA frame. HTTP/2 calls this when the windows have room.
    func fill(_ frame: UnsafeMutableRawBufferPointer) -> AnswerState.Filled {
        let before = bufferedBytes
        let filled = answer.fill(frame)
        if bufferedBytes < before, let connection {
            connection.queuedBytes &-= before &- bufferedBytes
            connection.takenBytes &+= before &- bufferedBytes
            connection.earnIdleFrames(bytes: before &- bufferedBytes)
            if !isAnswered { connection.earnResets() }
            isAnswered = true
            if isOpen, hasNews { connection.becameWritable(self) }
        }
        return filled
    }

    /// Whether the service or the request waits for this progress of the client.
    private var hasNews: Bool {
        answer.isWritableAgain || (bufferedBytes == 0 && onDrained != nil)
            || (request.awaitsReader && bufferedBytes <= RequestState.unreadAnswerBytes / 2)
    }

    /// Continues after the client has read. Runs outside of the callbacks of nghttp2, so that
    /// services may send at once.
    func readerCaughtUp(_ connection: Connection) {
        if answer.takeWritable() { onWritable?() }
        if bufferedBytes == 0 { onDrained?() }
        goOn()
    }

    /// Whether the call waits only for the client to read. Either it is finished, or it keeps
    /// messages of the client until their answers have room.
    var isUpToReader: Bool {
        bufferedBytes > 0 && (!isOpen || request.awaitsReader)
    }

    /// Discards the unsent bytes. Only for a stream that will be reset.
    func discardQueue() {
        connection?.queuedBytes &-= answer.discard()
    }
}

// MARK: - The ways to end

extension Call: NIOScheduledCallbackHandler {
    /// Starts the timer for the deadline.
    func armDeadline() {
        guard isOpen, expiry == nil, let deadline else { return }
        // Scheduling fails only while the loop shuts down. The connection ends then anyway.
        expiry = try? loop.scheduleCallback(at: deadline, handler: self)
    }

    /// Ends the call at its deadline.
    package func handleScheduledCallback(eventLoop: some EventLoop) {
        expiry = nil
        interrupt(with: GRPCStatus(.deadlineExceeded, "the call's deadline has passed"))
    }

    /// Ends a call that had no effect with REFUSED_STREAM. gRPC's clients repeat such a call by
    /// themselves, at another server if they know one.
    package func turnAway() {
        guard translation != nil else { return reset(because: .refused) }
        interrupt(with: GRPCStatus(.unavailable, "the call had no effect; use another server"))
    }

    func reset(because reason: ResetReason) {
        guard isOpen, let connection else { return }
        connection.session?.reset(streamID, because: reason)
        cancel()
        connection.setNeedsFlush()
    }

    /// Ends the call with a status, and calls `onCancel` to tell the service.
    package func interrupt(
        with status: GRPCStatus, trailers: [(name: String, value: String)] = []
    ) {
        guard isOpen, let connection else { return }
        let cancelled = onCancel
        var trailers: ConnectAPI.Trailers = trailers
        if trailers.isEmpty, isRepeatable, [.unavailable, .deadlineExceeded].contains(status.code) {
            trailers = method.connect?.retryHint(status.code) ?? []
        }
        settle(status, trailers, connection)
        forgetCallbacks()
        cancelled?()
    }

    /// Ends the call without an answer, because its stream is closed or will be reset.
    func cancel() {
        guard isOpen else { return }
        answer.end = .cancelled
        noteEnded(connection, .cancelled)
        let cancelled = onCancel
        discardQueue()
        dropRequest()
        forgetCallbacks()
        cancelled?()
    }

    /// Releases everything after HTTP/2 has closed the stream.
    func streamClosed() {
        cancel()
        discardQueue()
        dropRequest()
        connection = nil
    }

    private func settle(
        _ status: GRPCStatus, _ trailers: [(name: String, value: String)], _ connection: Connection
    ) {
        if let bytes = translation?.lastBytes(for: status, trailers) {
            guard bytes.isEmpty || connection.allowsQueueing(bytes.count, behind: 0) else {
                onCancel = nil
                return connection.dropSlowReader(self)
            }
            if !bytes.isEmpty { answer.append(bytes) }
            connection.queuedBytes &+= bytes.count
            return settle(.ok, status.code, connection)
        }
        if status.code == .ok, status.message.isEmpty, trailers.isEmpty {
            return settle(.ok, .ok, connection)
        }
        var block = HeaderBlock()
        block.append(status, trailers)
        settle(.trailers(block), status.code, connection)
    }

    private func settle(_ end: AnswerState.End, _ code: GRPCStatusCode, _ connection: Connection) {
        answer.end = end
        noteEnded(connection, code)
        dropRequest()
        wake(connection)
    }

    private func forgetCallbacks() {
        expiry?.cancel()
        expiry = nil
        onCancel = nil
        onMessage = nil
        onHalfClose = nil
        onWritable = nil
        onDrained = nil
    }
}
