// The request: its bytes become messages for the service.

extension Call {
    /// Takes a part of the request's body. `isFinal` is true for the last DATA frame.
    func receive(_ chunk: UnsafeRawBufferPointer, isFinal: Bool) {
        guard isOpen, request.isAwaited, let connection else {
            // The call discards the bytes, so the client gets its credit back.
            connection?.session?.credit(self, chunk.count)
            return
        }
        if method.kind == .bidirectional {
            receiveMessages(chunk, connection)
            return
        }
        connection.session?.credit(self, chunk.count)
        if isFinal, borrowed == nil, request.kept.isEmpty {
            // The whole request is in one piece. It needs no copy if its frame ends here.
            borrowed = chunk
            connection.borrower = self
            return
        }
        keepBorrowed()
        keep(chunk, connection)
        if method.startsAtFirstMessage, request.hasWholeMessage { return requestEnded() }
        refuseEarly(connection)
    }

    /// Takes the length that a request in plain HTTP announces. The time limit for it begins.
    func expect(bytes: Int) {
        guard bytes > 0, let connection else { return }
        request.expectMessage(since: connection.liveness.sweeps)
        guard method.kind != .bidirectional, bytes > request.limit else { return }
        refuse(oversize)
    }

    /// Copies the borrowed bytes, because the read buffer will be freed before the frame ends.
    func keepBorrowed() {
        guard let chunk = borrowed, let connection else { return }
        borrowed = nil
        connection.borrower = nil
        keep(chunk, connection)
    }

    /// The client has sent its whole request.
    func requestEnded() {
        guard request.isAwaited else { return }
        request.received()
        guard isOpen, let connection else { return submitDelayedAnswer() }
        if method.kind == .bidirectional {
            endMessages()
            return
        }
        if let chunk = borrowed {
            borrowed = nil
            connection.borrower = nil
            dispatch(chunk, connection)
        } else {
            let taken = request.kept.take()
            release(taken.storedBytes, connection)
            taken.withKept { dispatch($0, connection) }
        }
    }

    private func dispatch(_ request: UnsafeRawBufferPointer, _ connection: Connection) {
        if let translation {
            guard translation.connect == nil else { return dispatch(body: request, connection) }
            switch self.request.singleObject(in: request) {
            case .success(let json): return translate(json) { method.handler(self, $0) }
            case .failure(let failure): return refuse(failure)
            }
        }
        let limit = connection.settings.maximumRequestBytes
        let ignoresRest = method.startsAtFirstMessage
        switch MessageReader.single(in: request, limit: limit, ignoresRest: ignoresRest) {
        case .success(let message) where MessageReader.isCompressed(request):
            inflate(message) { method.handler(self, $0) }
        case .success(let message): method.handler(self, message)
        case .failure(let failure): refuse(failure, seeing: visibleMessage(of: request))
        }
    }

    /// Calls `body` with the message of a JSON object, or ends the call. Without an object the
    /// message is empty.
    private func translate(_ json: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) -> Void)
    {
        guard !json.isEmpty, let convert = translation?.conversions?.request else {
            return body(json)
        }
        do {
            try convert(json).withUnsafeBytes(body)
        } catch {
            refuse(GRPCStatusFailure(.invalidArgument, "\(error)"))
        }
    }

    /// Calls `body` with the decompressed message, or ends the call.
    private func inflate(
        _ message: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) -> Void
    ) {
        guard isCompressible else {
            let text = "a message is compressed, but the request names no grpc-encoding"
            return refuse(GRPCStatusFailure(.internalError, text))
        }
        guard let inflation = connection?.inflate(message) else { return }
        inflation.bytes.withUnsafeBytes { bytes in
            if let failure = inflation.failure {
                refuse(failure, seeing: bytes)
            } else {
                body(bytes)
            }
        }
    }

    /// Returns the message of a request, or nothing if a service cannot read it.
    private func visibleMessage(of request: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        let hidden = MessageReader.isCompressed(request) ? request.count : FramedMessage.prefixBytes
        return UnsafeRawBufferPointer(rebasing: request.dropFirst(hidden))
    }

    /// The limit on the bytes that a service sees of a request that is refused for its size.
    private static let refusedBytes = 8 << 10

    /// Refuses a request as soon as its first bytes show an error.
    private func refuseEarly(_ connection: Connection) {
        guard translation?.connect == nil else {
            if request.kept.count > request.limit { refuse(oversize) }
            return
        }
        let seenBytes = method.refusal == nil ? 0 : Self.refusedBytes
        guard let failure = request.earlyFailure(seeing: seenBytes) else { return }
        let taken = request.kept.take()
        taken.withKept { refuse(failure, seeing: visibleMessage(of: $0)) }
        release(taken.storedBytes, connection)
    }

    /// Ends the call with an error of the server itself.
    ///
    /// - Parameter message: the received part of the message.
    func refuse(
        _ failure: GRPCStatusFailure,
        seeing message: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0)
    ) {
        guard isOpen, failure.isForSize, let refusal = method.refusal else {
            return interrupt(with: failure.status, trailers: failure.trailers)
        }
        let start = UnsafeRawBufferPointer(rebasing: message.prefix(Self.refusedBytes))
        refusal(self, failure.status, start)
    }

    // MARK: - Memory

    private func keep(_ chunk: UnsafeRawBufferPointer, _ connection: Connection) {
        guard isOpen, !chunk.isEmpty else { return }
        guard connection.shared.reserveRequestBytes(chunk.count, for: connection.client) else {
            let message = "too many bytes of incomplete requests; try again later"
            refuse(method.postponement(method.overload, message))
            return
        }
        request.kept.keep(chunk)
    }

    /// Returns the bytes that `keep` reserved to the server's memory limit.
    private func release(_ count: Int, _ connection: Connection) {
        connection.shared.releaseRequestBytes(count, of: connection.client)
    }

    /// Discards the request, because the call needs no more of it.
    func dropRequest() {
        guard let connection else { return }
        borrowed = nil
        if connection.borrower === self { connection.borrower = nil }
        release(request.kept.storedBytes, connection)
        credit(request.discard(), connection)
    }
}

// MARK: - Bidirectional calls

// The service gets whole messages, one at a time. A client that sends faster than it reads, or than
// the service works, runs out of credit.

extension Call {
    /// Makes the client's further messages wait until `release`. `onMessage` may call this.
    package func hold() {
        request.hold()
    }

    /// Continues with the waiting messages. Does nothing if the call is not held.
    package func release() {
        if request.release() { goOn() }
    }

    /// Takes a part of the request's body.
    func receiveMessages(_ chunk: UnsafeRawBufferPointer, _ connection: Connection) {
        connection.earnIdleFrames()
        request.count(chunk.count)
        if request.kept.isEmpty {
            keep(deliver(chunk), connection)
        } else {
            keep(chunk, connection)
            deliverKept(connection)
        }
        settleCredit(connection)
    }

    /// Delivers the waiting messages, as far as the limits allow now.
    func goOn() {
        guard isOpen, !request.isDelivering, let connection, method.kind == .bidirectional else {
            return
        }
        deliverKept(connection)
        settleCredit(connection)
        endMessages()
        connection.setNeedsFlush()
    }

    private func deliverKept(_ connection: Connection) {
        // Take the bytes out first: the service may end the call while it handles a message.
        guard isOpen, var taken = request.takeMessages(unreadBytes: bufferedBytes) else { return }
        let rest = taken.withKept { deliver($0).count }
        guard isOpen else { return release(taken.storedBytes, connection) }
        release(taken.drop(allBut: rest), connection)
        request.kept = taken
    }

    /// Delivers whole messages while the rules allow it, and returns the remaining bytes.
    private func deliver(_ bytes: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        var rest = bytes
        request.isDelivering = true
        defer { request.isDelivering = false }
        while isOpen, perform(request.next(in: &rest, unreadBytes: bufferedBytes)) {}
        return rest
    }

    /// Calls `onHalfClose` after the client's last message is delivered.
    private func endMessages() {
        if isOpen { _ = perform(request.finish()) }
    }

    /// Returns false if there is nothing to do for now.
    private func perform(_ step: RequestState.Step) -> Bool {
        switch step {
        case .wait: return false
        case .message(let message): onMessage?(message)
        case .compressed(let message): inflate(message) { onMessage?($0) }
        case .json(let object): translate(object) { onMessage?($0) }
        case .end: onHalfClose?()
        case .refuse(let failure): refuse(failure)
        }
        return true
    }

    private func settleCredit(_ connection: Connection) {
        if isOpen { credit(request.takeCredit(in: connection.liveness.sweeps), connection) }
    }

    private func credit(_ count: Int, _ connection: Connection) {
        if count > 0 { connection.session?.credit(self, count) }
    }
}
