import NIOCore
import NIOHTTP1

#if canImport(Glibc)
import Glibc
#else
import Darwin
#endif

/// The server's side of one HTTP/1 connection. It has one call at a time.
///
/// The `Connection` passes the client's bytes on to NIO's decoder, and this handler gets the parts.
final class HTTP1Session: HTTPSession, ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart

    private enum Input {
        case part(HTTPServerRequestPart)
        /// Nothing can be read after it.
        case fault(HTTPResponseStatus, GRPCStatus)
    }

    private enum Answer {
        case none
        /// The head is not written yet.
        case submitted
        case begun
    }

    private let connection: Connection
    private let decoder: RequestDecoder
    /// The parts of later requests. The socket is not read while any wait.
    private var waiting = CircularBuffer<Input>()
    private var call: Call?
    private var answer = Answer.none
    private var isInviting = false
    /// Whether the newest request is incomplete.
    private var isInRequest = false
    /// Whether the connection ends with the next answer.
    private var isLast = false
    private var isInputClosed: Bool = false
    private(set) var isDone = false
    /// The PING intervals that have ended without a call since the newest request.
    private var idleIntervals = 0

    /// Adds the decoder and the session to the end of the channel's pipeline.
    init(connection: Connection, on channel: any Channel) throws {
        self.connection = connection
        let bytes: Int = connection.settings.maximumHeaderListBytes
        decoder = RequestDecoder(headBytes: bytes)
        let pipeline = channel.pipeline.syncOperations
        try pipeline.addHandler(ByteToMessageHandler(decoder, maximumBufferSize: 4 * bytes))
        try pipeline.addHandler(self)
        Self.probe(channel, after: connection.settings.pingIntervalSeconds)
    }

    /// Lets TCP notice a dead client as soon as the PING frames of HTTP/2 would.
    private static func probe(_ channel: any Channel, after seconds: Int) {
        channel.setOption(.socketOption(.so_keepalive), value: 1).whenFailure { _ in }
        #if canImport(Glibc)
        // The last option also ends a wait for an acknowledgement, during which no probe is sent.
        let options: [Int32: Int] = [
            TCP_KEEPIDLE: seconds, TCP_KEEPINTVL: max(1, seconds / 3),
            Int32(TCP_USER_TIMEOUT): 2_000 * seconds,
        ]
        for (name, value) in options {
            let option = ChannelOptions.Types.SocketOption(level: .tcp, name: .init(rawValue: name))
            channel.setOption(option, value: .init(clamping: value)).whenFailure { _ in }
        }
        #endif
    }

    /// Whether the socket should be read. This takes the place of HTTP/2's flow control.
    var wantsBytes: Bool {
        !isInputClosed && (isDone || waiting.isEmpty && call?.request.isWaiting != true)
    }

    /// Whether the client may still be sending. A close would then destroy the last answer.
    var hasUnreadInput: Bool { !isInputClosed && (isInRequest || !waiting.isEmpty) }

    /// Notes that the client sends no more. Returns whether an answer is still to come.
    ///
    /// That looks the same as a client that is gone. So only calls of Connect go on, which end
    /// soon. A waiter of etcd's gateway must leave its queue.
    func outlastsInput() -> Bool {
        isInputClosed = true
        guard let call, !isInRequest, !call.isOpen || call.method.connect != nil else {
            return false
        }
        call.onHalfClose?()
        return true
    }

    // MARK: - Requests

    /// Starts the time limit for a head, if these bytes belong to one.
    func willRead(_ bytes: ByteBuffer) {
        guard call == nil, bytes.readableBytesView.contains(where: { $0 > 0x20 }) else { return }
        connection.liveness.headContinues()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let part: HTTPServerRequestPart = unwrapInboundIn(data)
        decoder.note(part)
        take(.part(part))
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard error as? HTTPParserError == .headerOverflow else {
            let text = "the request is not valid HTTP/1: \(error)"
            return take(.fault(.badRequest, GRPCStatus(.invalidArgument, text)))
        }
        let text =
            "the request's header fields exceed the limit of "
            + "\(connection.settings.maximumHeaderListBytes) bytes, or are too many"
        take(.fault(.requestHeaderFieldsTooLarge, GRPCStatus(.resourceExhausted, text)))
    }

    func terminate() {
        guard call == nil else { return submitShutdownNotice() }
        let text = "the request's header fields did not arrive in time"
        take(.fault(.requestTimeout, GRPCStatus(.deadlineExceeded, text)))
    }

    private func take(_ input: Input) {
        guard !connection.isClosing else { return }
        waiting.append(input)
        proceed()
    }

    private func proceed() {
        while !isDone, call == nil || isInRequest, let input = waiting.popFirst() {
            switch input {
            case .part(.head(let head)):
                connection.liveness.headEnded()
                (isInRequest, idleIntervals) = (true, 0)
                // The decoder reads nothing after any other offer to upgrade.
                let isStuck: Bool =
                    head.headers.contains(name: "upgrade") && !RequestDecoder.isOffer(head)
                if !head.isKeepAlive || isStuck { isLast = true }
                connection.openGatewayCall(head, 0)
            case .part(.body(let bytes)):
                bytes.withUnsafeReadableBytes { call?.receive($0, isFinal: false) }
            case .part(.end):
                isInRequest = false
                call?.requestEnded()
            case .fault(let http, let status):
                (isInRequest, isLast) = (true, true)
                waiting.removeAll()
                connection.report(status.message)
                if let call { return call.interrupt(with: status) }
                let head = HTTPRequestHead(version: .http1_1, method: .GET, uri: "")
                let translation = Translation(head)
                translation.status = http
                connection.answer(translation, with: status, 0)
            }
        }
    }

    // MARK: - Answers

    func writeNext(to output: inout ByteBuffer) -> Int? {
        guard !isDone, let call, let translation = call.translation else { return 0 }
        let before: Int = output.readableBytes
        if isInviting, isInRequest, translation.status ?? .ok == .ok {
            output.writeString("HTTP/1.1 100 Continue\r\n\r\n")
        }
        isInviting = false
        if answer == .submitted {
            writeHead(of: translation, to: &output)
            answer = .begun
        }
        guard answer == .begun else { return output.readableBytes - before }
        var isComplete = false
        let room: Int = min(call.bufferedBytes, 16 << 10)
        output.writeWithUnsafeMutableBytes(minimumWritableBytes: room) { frame in
            switch call.fill(frame) {
            case .nothing: return 0
            case .bytes(let count): return count
            case .last(let count):
                isComplete = true
                return count
            }
        }
        if isComplete {
            if translation.isChunked { output.writeString("0\r\n\r\n") }
            (self.call, answer, isDone) = (nil, .none, isLast || isInRequest)
            connection.streamClosed(call)
            proceed()
            if isInputClosed, !outlastsInput() { isDone = true }
        }
        return output.readableBytes - before
    }

    private func writeHead(of translation: Translation, to output: inout ByteBuffer) {
        if let status = translation.status, status != .ok {
            output.writeString("HTTP/1.1 \(status.code) \(status.reasonPhrase)\r\n")
        } else {
            output.writeStaticString("HTTP/1.1 200 OK\r\n")
        }
        translation.forEachField { name, value in
            output.writeString(name)
            output.writeStaticString(": ")
            output.writeString(value)
            output.writeStaticString("\r\n")
        }
        if translation.isChunked {
            output.writeStaticString("transfer-encoding: chunked\r\n")
        } else if translation.isStreaming || isInRequest {
            // The end of the connection ends a stream of HTTP/1.0, or a body that nobody wants.
            isLast = true
        }
        output.writeString(isLast ? "connection: close\r\n\r\n" : "connection: keep-alive\r\n\r\n")
    }

    // MARK: - The session

    func adopt(_ call: Call) -> Bool {
        self.call = call
        return true
    }

    func release(_ call: Call) -> Call {
        self.call = nil
        return call
    }

    func invite(_ call: Call) { isInviting = call.translation?.request.version == .http1_1 }

    func submitAnswer(_ call: Call) { answer = .submitted }

    // Each write asks the call for bytes, and `wantsBytes` paces the client.
    func resume(_ call: Call) {}
    func credit(_ call: Call, _ count: Int) {}

    func reset(_ streamID: Int32, because reason: ResetReason) {
        isDone = true
        connection.loop.execute { [connection] in connection.close() }
    }

    /// TCP's probes stand in for it. They do not notice a connection that its program has
    /// forgotten, so an idle one ends after ten minutes.
    func ping() {
        connection.liveness.ponged()
        if call == nil { idleIntervals += 1 }
        if idleIntervals * connection.settings.pingIntervalSeconds > Liveness.idleSeconds {
            isDone = true
        }
    }

    func submitShutdownNotice() { isLast = true }

    func submitFinalGoAway() { if call == nil { isDone = true } }
}
