import CLatchNGHTTP2
import NIOCore
import NIOHTTP1

/// The server's side of one HTTP/2 connection. Only this file drives libnghttp2.
///
/// nghttp2 holds one strong reference to the `Call` of each open stream, as the stream's user data.
/// `adopt` takes the reference, and the stream-close callback releases it. nghttp2 runs no
/// callbacks when it deletes a session; then `Connection.cancelAllCalls` releases the references.
final class HTTP2Session: HTTPSession {
    private let session: OpaquePointer
    /// Nil if the library counts these frames itself.
    private var continuations: ContinuationCounter? =
        http2_can_limit_continuations() ? nil : ContinuationCounter()

    /// Calls the library once. So one that is too old ends the start, and not the first connection.
    static func prepareLibrary() { _ = optionTable }

    /// Returns nil if memory is short or a setting is outside of the range that HTTP/2 allows.
    init?(connection: Connection) {
        let settings = connection.settings
        var created: OpaquePointer?
        let user = Unmanaged.passUnretained(connection).toOpaque()
        guard nghttp2_session_server_new2(&created, callbackTable, user, optionTable) == 0,
            let created
        else { return nil }
        session = created
        var entries = [
            entry(NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, settings.maximumConcurrentStreams),
            entry(NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, settings.maximumHeaderListBytes),
            entry(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, Self.streamWindowBytes),
            // SETTINGS_NO_RFC7540_PRIORITIES, which older versions pass on without a name for it.
            nghttp2_settings_entry(settings_id: 9, value: 1),
        ]
        let none = UInt8(NGHTTP2_FLAG_NONE.rawValue)
        guard nghttp2_submit_settings(session, none, &entries, entries.count) == 0,
            nghttp2_session_set_local_window_size(session, none, 0, Self.connectionWindowBytes) == 0
        else { return nil }
    }

    deinit { nghttp2_session_del(session) }

    /// The flow-control window of one stream, in bytes.
    private static let streamWindowBytes = 1 << 20
    /// The flow-control window of the connection, in bytes. The default of 64 KiB is slow.
    private static let connectionWindowBytes: Int32 = 8 << 20

    // MARK: - Bytes

    /// Processes bytes from the client. Returns the reason if the connection must end.
    func receive(_ bytes: UnsafeRawBufferPointer) -> String? {
        if continuations?.accepts(bytes) == false { return "too many CONTINUATION frames" }
        let base = bytes.assumingMemoryBound(to: UInt8.self).baseAddress
        let result = nghttp2_session_mem_recv(session, base, bytes.count)
        return result < 0 ? reason(Int32(truncatingIfNeeded: result)) : nil
    }

    /// Appends the next frame.
    func writeNext(to output: inout ByteBuffer) -> Int? {
        var bytes: UnsafePointer<UInt8>?
        let count = nghttp2_session_mem_send(session, &bytes)
        guard count > 0 else { return count < 0 ? nil : 0 }
        return output.writeBytes(UnsafeRawBufferPointer(start: bytes, count: count))
    }

    var isDone: Bool {
        nghttp2_session_want_read(session) == 0 && nghttp2_session_want_write(session) == 0
    }

    private func reason(_ code: Int32) -> String {
        nghttp2_strerror(code).map { String(cString: $0) } ?? "HTTP/2 error \(code)"
    }

    // MARK: - Streams

    /// Stores `call` as the user data of its stream, with a strong reference. Returns false if the
    /// stream does not exist.
    func adopt(_ call: Call) -> Bool {
        let held = Unmanaged.passRetained(call)
        let opaque = held.toOpaque()
        guard nghttp2_session_set_stream_user_data(session, call.streamID, opaque) == 0 else {
            held.release()
            return false
        }
        return true
    }

    /// Releases the reference that `adopt` took. Only for a session that will be deleted.
    func release(_ call: Call) -> Call {
        Unmanaged.passUnretained(call).takeRetainedValue()
    }

    func invite(_ call: Call) {
        var block = HeaderBlock()
        block.append(":status", "100")
        withFields(block) {
            _ = nghttp2_submit_headers(session, 0, call.streamID, nil, $0, $1, nil)
        }
    }

    /// Starts an answer: headers, then the bytes from `Call.fill`, then trailers. A call that has
    /// ended without a message gets Trailers-Only, a single HEADERS frame.
    func submitAnswer(_ call: Call) {
        let source = nghttp2_data_source(ptr: Unmanaged.passUnretained(call).toOpaque())
        var provider = nghttp2_data_provider(source: source, read_callback: fillFrame)
        if let translation = call.translation {
            guard !call.delayAnswer() else { return }
            var block = HeaderBlock()
            block.append(":status", String((translation.status ?? .ok).code))
            translation.forEachField { block.append($0, $1) }
            return withFields(block) {
                _ = nghttp2_submit_response(session, call.streamID, $0, $1, &provider)
            }
        }
        if call.bufferedBytes == 0 {
            var block = answerHead
            switch call.answer.end {
            case .open, .cancelled: break
            case .ok: block.append("grpc-status", "0")
            case .trailers(let trailers): block.append(contentsOf: trailers)
            }
            submit(block, on: call.streamID)
            return
        }
        nghttp2_submit_response(session, call.streamID, headFields, 2, &provider)
    }

    /// Answers a stream with one HEADERS frame.
    func submit(_ block: HeaderBlock, on streamID: Int32) {
        withFields(block) { fields, count in
            _ = nghttp2_submit_response(session, streamID, fields, count, nil)
        }
    }

    /// Returns flow-control credit for `count` processed bytes, for the stream and the connection.
    func credit(_ call: Call, _ count: Int) {
        nghttp2_session_consume(session, call.streamID, count)
    }

    /// Tells nghttp2 to ask `Call.fill` for bytes again, after `fill` had none.
    func resume(_ call: Call) {
        nghttp2_session_resume_data(session, call.streamID)
    }

    func reset(_ streamID: Int32, because reason: ResetReason) {
        let code = reason.code.rawValue
        nghttp2_submit_rst_stream(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), streamID, code)
    }

    // MARK: - The connection

    func ping() {
        nghttp2_submit_ping(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), nil)
    }

    /// Asks the client to open no more streams: the first half of a drain.
    func submitShutdownNotice() {
        nghttp2_submit_shutdown_notice(session)
    }

    /// Tells the client which streams the server will still answer: the second half of a drain.
    func submitFinalGoAway() {
        let last = nghttp2_session_get_last_proc_stream_id(session)
        let none = UInt8(NGHTTP2_FLAG_NONE.rawValue)
        nghttp2_submit_goaway(session, none, last, NGHTTP2_NO_ERROR.rawValue, nil, 0)
    }

    /// Sends GOAWAY with ENHANCE_YOUR_CALM. The session ignores all further input.
    func terminate() {
        nghttp2_session_terminate_session(session, NGHTTP2_ENHANCE_YOUR_CALM.rawValue)
    }
}

private func entry(_ id: nghttp2_settings_id, _ value: Int) -> nghttp2_settings_entry {
    nghttp2_settings_entry(settings_id: Int32(id.rawValue), value: UInt32(clamping: value))
}

// MARK: - Options and callbacks

/// Limits on the work that a hostile client can cause in the library. All are set here because some
/// distributions ship versions with other defaults.
nonisolated(unsafe) private let optionTable: OpaquePointer? = {
    var options: OpaquePointer?
    guard nghttp2_option_new(&options) == 0 else { return nil }
    // The library counts every reset. `Connection.resetReceived` knows which ones are rapid.
    http2_limit_resets(options, 1 << 40, 1 << 40)
    // Frames that the library discards without a callback.
    http2_limit_glitches(options, 10_000, 2_000)
    // PING and SETTINGS acknowledgements that may wait for a client that does not read.
    nghttp2_option_set_max_outbound_ack(options, 1000)
    nghttp2_option_set_max_settings(options, 32)
    http2_limit_continuations(options, ContinuationCounter.limit)
    nghttp2_option_set_no_closed_streams(options, 1)
    // `RequestForm` does these checks.
    nghttp2_option_set_no_http_messaging(options, 1)
    // `credit` returns flow-control credit after the bytes are processed.
    nghttp2_option_set_no_auto_window_update(options, 1)
    return options
}()

nonisolated(unsafe) private let callbackTable: OpaquePointer? = {
    var table: OpaquePointer?
    guard nghttp2_session_callbacks_new(&table) == 0 else { return nil }
    nghttp2_session_callbacks_set_on_begin_headers_callback(table) { _, frame, user in
        guard let frame, let user else { return callbackFailure }
        let isRequest = frame.pointee.headers.cat == NGHTTP2_HCAT_REQUEST
        with(user) { $0.headersBegan(streamID: frame.pointee.hd.stream_id, isRequest: isRequest) }
        return 0
    }
    nghttp2_session_callbacks_set_on_header_callback(table) {
        _, _, name, nameCount, value, valueCount, _, user in
        guard let user else { return callbackFailure }
        let name = UnsafeBufferPointer(start: name, count: nameCount)
        let value = UnsafeBufferPointer(start: value, count: valueCount)
        // nghttp2 advertises the limit on header lists but does not enforce it.
        let isWithinLimit = with(user) { $0.headerReceived(name: name, value: value) }
        return isWithinLimit ? 0 : streamFailure
    }
    nghttp2_session_callbacks_set_on_frame_recv_callback(table) { session, frame, user in
        guard let frame, let user else { return callbackFailure }
        with(user) { frameReceived(session, frame, $0) }
        return 0
    }
    nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(table) { _, frame, _, user in
        guard let frame, let user else { return 0 }
        let isGoAway = UInt32(frame.pointee.hd.type) == NGHTTP2_GOAWAY.rawValue
        if isGoAway, frame.pointee.goaway.error_code == NGHTTP2_NO_ERROR.rawValue {
            with(user) { $0.farewellReceived() }
        }
        return 0
    }
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(table) {
        session, flags, streamID, bytes, count, user in
        let chunk = UnsafeRawBufferPointer(start: bytes, count: count)
        let isFinal = flags & endStream != 0
        let isTaken = withCall(session, streamID) { $0.receive(chunk, isFinal: isFinal) }
        // The stream has no call, for example because its method is unknown. Discard the bytes.
        if !isTaken { nghttp2_session_consume(session, streamID, count) }
        return 0
    }
    nghttp2_session_callbacks_set_on_frame_send_callback(table) { session, frame, user in
        guard let frame, let user else { return callbackFailure }
        frameSent(session, frame, user)
        return 0
    }
    nghttp2_session_callbacks_set_on_stream_close_callback(table) { session, streamID, _, user in
        guard let user else { return 0 }
        with(user) { $0.streamClosed(streamID: streamID) }
        guard let held = nghttp2_session_get_stream_user_data(session, streamID) else { return 0 }
        nghttp2_session_set_stream_user_data(session, streamID, nil)
        let call = Unmanaged<Call>.fromOpaque(held).takeRetainedValue()
        with(user) { $0.streamClosed(call) }
        return 0
    }
    return table
}()

private let callbackFailure = NGHTTP2_ERR_CALLBACK_FAILURE.rawValue
private let streamFailure = NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue
private let endStream = UInt8(NGHTTP2_FLAG_END_STREAM.rawValue)
private let acknowledgement = UInt8(NGHTTP2_FLAG_ACK.rawValue)

private func with<Result>(
    _ user: UnsafeMutableRawPointer, _ body: (Connection) -> Result
) -> Result {
    Unmanaged<Connection>.fromOpaque(user)._withUnsafeGuaranteedRef(body)
}

/// Runs `body` with the call of the stream. Returns false if the stream has no call.
@discardableResult
private func withCall(
    _ session: OpaquePointer?, _ streamID: Int32, _ body: (Call) -> Void
) -> Bool {
    guard let held = nghttp2_session_get_stream_user_data(session, streamID) else { return false }
    body(Unmanaged<Call>.fromOpaque(held).takeUnretainedValue())
    return true
}

private func isOpen(_ streamID: Int32, in session: OpaquePointer?) -> Bool {
    nghttp2_session_get_stream_remote_close(session, streamID) >= 0
}

private func frameReceived(
    _ session: OpaquePointer?, _ frame: UnsafePointer<nghttp2_frame>, _ connection: Connection
) {
    let head = frame.pointee.hd
    let isFinal = head.flags & endStream != 0
    switch UInt32(head.type) {
    case NGHTTP2_DATA.rawValue:
        if isFinal {
            withCall(session, head.stream_id) { $0.requestEnded() }
        } else if head.length <= frame.pointee.data.padlen {
            connection.spendIdleFrame()
        }
    case NGHTTP2_HEADERS.rawValue:
        if !connection.headersEnded(streamID: head.stream_id, isFinal: isFinal) {
            withCall(session, head.stream_id) { $0.cancel() }
        }
        if isFinal { withCall(session, head.stream_id) { $0.requestEnded() } }
    case NGHTTP2_SETTINGS.rawValue where head.flags & acknowledgement != 0:
        break
    case NGHTTP2_SETTINGS.rawValue:
        connection.settingsReceived()
        connection.spendIdleFrame()
    case NGHTTP2_RST_STREAM.rawValue where isOpen(head.stream_id, in: session):
        let isCall = withCall(session, head.stream_id) { connection.resetReceived(of: $0) }
        if !isCall { connection.resetReceived(of: nil) }
    default:  // default: open set (frame types)
        connection.spendIdleFrame()
    }
}

private func frameSent(
    _ session: OpaquePointer?, _ frame: UnsafePointer<nghttp2_frame>,
    _ user: UnsafeMutableRawPointer
) {
    let head = frame.pointee.hd
    if UInt32(head.type) == NGHTTP2_HEADERS.rawValue || UInt32(head.type) == NGHTTP2_DATA.rawValue {
        guard head.flags & endStream != 0 else { return }
        // RFC 9113 §8.1: the answer is complete before the request. The reset without an error
        // tells the client to stop sending.
        guard nghttp2_session_get_stream_remote_close(session, head.stream_id) == 0 else { return }
        let none = UInt8(NGHTTP2_FLAG_NONE.rawValue)
        nghttp2_submit_rst_stream(session, none, head.stream_id, NGHTTP2_NO_ERROR.rawValue)
    } else if UInt32(head.type) == NGHTTP2_RST_STREAM.rawValue {
        let code = frame.pointee.rst_stream.error_code
        // REFUSED_STREAM: no call had begun. A client that has not seen the server's SETTINGS yet
        // may open too many streams.
        guard code != NGHTTP2_NO_ERROR.rawValue, code != NGHTTP2_REFUSED_STREAM.rawValue else {
            return
        }
        with(user) { $0.spendFaultyStream() }
    } else if UInt32(head.type) == NGHTTP2_GOAWAY.rawValue {
        let goAway = frame.pointee.goaway
        guard goAway.error_code != NGHTTP2_NO_ERROR.rawValue else { return }
        let text = UnsafeBufferPointer(start: goAway.opaque_data, count: goAway.opaque_data_len)
        let code = nghttp2_http2_strerror(goAway.error_code).map { String(cString: $0) } ?? ""
        with(user) { $0.report("\(code) \(String(decoding: text, as: UTF8.self))") }
    }
}

/// Fills the next DATA frame of a stream when nghttp2 asks for it.
private let fillFrame: nghttp2_data_source_read_callback = {
    session, streamID, buffer, length, flags, source, _ in
    guard let held = source?.pointee.ptr, let buffer, let flags else {
        return Int(callbackFailure)
    }
    let call = Unmanaged<Call>.fromOpaque(held).takeUnretainedValue()
    switch call.fill(UnsafeMutableRawBufferPointer(start: buffer, count: length)) {
    case .nothing:
        return Int(NGHTTP2_ERR_DEFERRED.rawValue)
    case .bytes(let count):
        return count
    case .last(let count):
        flags.pointee |= NGHTTP2_DATA_FLAG_EOF.rawValue
        guard call.translation == nil else { return count }
        flags.pointee |= NGHTTP2_DATA_FLAG_NO_END_STREAM.rawValue
        var result: Int32 = 0
        if case .trailers(let block) = call.answer.end {
            withFields(block) { result = nghttp2_submit_trailer(session, streamID, $0, $1) }
        } else {
            result = nghttp2_submit_trailer(session, streamID, okTrailer, 1)
        }
        return result == 0 ? count : Int(streamFailure)
    }
}
