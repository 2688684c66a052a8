import NIOCore
import NIOHTTP1

// The events that the HTTP/2 session reports about its streams.

extension Connection {
    // MARK: - Request headers

    /// A header block starts. Blocks never interleave (RFC 9113 §4.3).
    func headersBegan(streamID: Int32, isRequest: Bool) {
        head = RequestHead()
        head.isRequest = isRequest
        headStreamID = streamID
        liveness.headBegan()
    }

    /// HTTP/2 closed a stream, with or without a call.
    ///
    /// nghttp2 does not report the end of a header block that it refuses for its content. The timer
    /// for the block must stop here.
    func streamClosed(streamID: Int32) {
        if streamID == headStreamID { liveness.headEnded() }
    }

    /// Takes one header field. Returns false if the header list is so long that the server
    /// does not read it to its end. A shorter one above the limit gets a status.
    func headerReceived(
        name: UnsafeBufferPointer<UInt8>, value: UnsafeBufferPointer<UInt8>
    ) -> Bool {
        head.take(
            name: name, value: value, methods: shared.methods, addressee: settings.addressee)
        let limit = settings.maximumHeaderListBytes
        return head.listBytes <= limit || head.isRequest && head.listBytes <= 4 * limit
    }

    /// A header block is complete. Returns false if it is malformed, and its stream is reset.
    func headersEnded(streamID: Int32, isFinal: Bool) -> Bool {
        liveness.headEnded()
        guard !head.form.isMalformed(asRequest: head.isRequest, isFinal: isFinal) else {
            session?.reset(streamID, because: .malformed)
            setNeedsFlush()
            return false
        }
        if head.isRequest, let http2 { requestBegan(streamID, http2) }
        return true
    }

    /// A request opens a call or is refused.
    private func requestBegan(_ streamID: Int32, _ session: HTTP2Session) {
        earnIdleFrames()
        guard head.listBytes <= settings.maximumHeaderListBytes else {
            let message =
                "the request has \(head.listBytes) bytes of metadata; the limit is "
                + "\(settings.maximumHeaderListBytes)"
            if let request = head.plainRequest(among: shared) {
                let translation = Translation(request)
                translation.connect = shared.methods.connect(at: request.path)
                translation.status = .requestHeaderFieldsTooLarge
                answer(translation, with: GRPCStatus(.resourceExhausted, message), streamID)
            } else {
                refuse(streamID, GRPCStatusFailure(.resourceExhausted, message), session)
            }
            return spendFaultyStream()
        }
        if let request = head.plainRequest(among: shared) {
            return openGatewayCall(request, streamID)
        }
        if let failure = head.refusal(by: settings.addressee) {
            return refuse(streamID, failure, session)
        }
        guard let index = head.methodIndex else { return }
        let refusal = open(index, streamID, until: head.deadline()) { call in
            call.isCompressible = head.encoding == .zlib
            call.needsLeader = head.needsLeader
            if call.deadline != nil { newDeadlines.append(call) }
        }
        if let refusal { refuse(streamID, refusal, session) }
    }

    /// Opens a call of the method at `index`, or returns why the caller may not have one now.
    ///
    /// - Parameter prepare: Runs before the method sees the call.
    func open(
        _ index: Int, _ streamID: Int32, until deadline: NIODeadline?,
        _ translation: Translation? = nil, prepare: (Call) -> Void
    ) -> GRPCStatusFailure? {
        let method = shared.methods.methods[index]
        if strangerReport == nil, let refusal = method.refusal(to: caller),
            case let isAdmitted = refusal.code == .unauthenticated
                ? settings.admitsStrangers() : false,
            isAdmitted != true
        {
            guard settings.servesStrangers else {
                return isAdmitted == nil
                    ? method.postponement(.unavailable, refusal.message)
                    : GRPCStatusFailure(refusal.code, refusal.message)
            }
            let report = EdgeEvent.strangerServed(
                method: method.path, reason: refusal.message, address: address)
            strangerReport = report
            shared.events.report(report)
        }
        let call = Call(
            streamID: streamID, method: method, deadline: deadline, connection: self,
            translation: translation)
        guard link(call) else {
            let message = "too many calls are open on this server; try again later"
            return method.postponement(method.overload, message)
        }
        guard session?.adopt(call) == true else {
            unlink(call)
            return nil
        }
        call.noteBegan(self, method: index)
        prepare(call)
        if method.kind == .bidirectional {
            method.handler(call, UnsafeRawBufferPointer(start: nil, count: 0))
        }
        return nil
    }

    private func refuse(_ streamID: Int32, _ failure: GRPCStatusFailure, _ session: HTTP2Session) {
        var block = answerHead
        block.append(failure.status, failure.trailers)
        session.submit(block, on: streamID)
        setNeedsFlush()
    }

    // MARK: - Open calls

    /// The calls that each connection may have open in any case.
    private static let assuredCalls: Int = 1024
    /// The memory that each further call takes from the server's limit for requests.
    private static let bytesOfCall: Int = 2 << 10

    /// Returns false if the server has no memory for the call.
    func link(_ call: Call) -> Bool {
        guard
            callCount < Self.assuredCalls
                || shared.reserveRequestBytes(Self.bytesOfCall, for: client)
        else { return false }
        callCount &+= 1
        call.next = firstCall
        firstCall?.previous = call
        firstCall = call
        return true
    }

    func unlink(_ call: Call) {
        callCount &-= 1
        if callCount >= Self.assuredCalls {
            shared.releaseRequestBytes(Self.bytesOfCall, of: client)
        }
        if let previous = call.previous {
            previous.next = call.next
        } else {
            firstCall = call.next
        }
        call.next?.previous = call.previous
        call.next = nil
        call.previous = nil
    }

    func streamClosed(_ call: Call) {
        unlink(call)
        call.streamClosed()
    }

    /// Cancels all calls because the connection is lost. nghttp2 runs no callbacks when it deletes
    /// a session, so this method releases the session's references.
    func cancelAllCalls() {
        while let call = firstCall {
            unlink(call)
            // `held` takes over the session's strong reference, the only one left.
            let held = session?.release(call)
            held?.streamClosed()
        }
        newDeadlines.removeAll()
        writableCalls.removeAll()
    }

    /// Calls `body` with each open call. `body` may end that call.
    func forEachCall(_ body: (Call) -> Void) {
        var current = firstCall
        while let call = current {
            current = call.next
            body(call)
        }
    }

    /// Ends the calls that have waited too long for their client, either for the rest of a request
    /// message or for the client to read.
    ///
    /// The check on reading covers the whole connection: HTTP/2 sends one answer after the other.
    func endOverdueCalls() {
        var waiting = 0
        forEachCall { call in
            call.submitDelayedAnswer()
            if call.request.isOverdue(liveness) {
                call.interrupt(
                    with: GRPCStatus(.deadlineExceeded, "the request did not arrive in time"))
            } else if call.isUpToReader {
                waiting += call.bufferedBytes
            }
        }
        guard readerPace.isAbandoned(taken: takenBytes, waiting: waiting, liveness) else { return }
        forEachCall { if $0.isUpToReader { dropSlowReader($0) } }
    }

    /// The client has left with a GOAWAY without an error, but the frame names a stream that cannot
    /// exist. Clients made with SwiftNIO name 2³¹ - 1. nghttp2 ends the session as for a violation,
    /// but the log needs no event.
    func farewellReceived() {
        isReported = true
    }
}
