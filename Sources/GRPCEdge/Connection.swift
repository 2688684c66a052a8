import NIOCore
import Sockets

/// One client's connection: the channel handler between the socket and its `HTTPSession`.
///
/// Only its event loop may touch it. All frames of one turn of the loop leave in one write: at the
/// end of a burst of reads, or else in a task at the end of the loop's queue.
final class Connection: @unchecked Sendable {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = Never
    typealias OutboundOut = ByteBuffer

    let loop: any EventLoop
    let shared: EdgeShared
    let settings: EdgeSettings
    let shard: ConnectionShard
    /// The client's address, under which the server counts this connection.
    let client: ClientAddress
    /// Nil if the server has no certificates.
    let tls: TLSHandler?

    // The greeting makes one of them.
    private(set) var http2: HTTP2Session?
    private var http1: HTTP1Session?
    private var context: ChannelHandlerContext?
    private var greeting = Greeting()
    private(set) var address = "an unknown address"

    /// The bytes that calls have queued and HTTP/2 has not taken yet.
    var queuedBytes = 0
    /// The bytes of answers that HTTP/2 has taken, because the client's window had room.
    var takenBytes = 0
    /// The call whose request still lies in the read buffer, not copied.
    unowned(unsafe) var borrower: Call?
    // The streams, see Connection+Streams.swift.
    var head = RequestHead()
    /// The stream of the newest header block.
    var headStreamID: Int32 = 0
    unowned(unsafe) var firstCall: Call?
    var callCount = 0
    var newDeadlines: [Call] = []
    var writableCalls: [Call] = []

    // Liveness and the end, see Connection+Lifetime.swift.
    var liveness: Liveness
    var readerPace = ReaderPace()
    var allowances: Allowances
    var isDraining = false
    var isClosing = false
    var isReported = false
    /// The report that the client was served although its certificate does not allow it. It is
    /// repeated daily.
    var strangerReport: EdgeEvent?
    /// Whether the connection ends soon, so that the client comes again with its newest
    /// certificate.
    var endsForRenewal = false

    // Writing.
    private var output = ByteBuffer()
    private var isReading = false
    private var isFlushing = false
    private var isFlushScheduled = false
    private var isReadHeldBack = false
    /// Above zero while the connection stands in the ``ReadQueue``.
    var turnsToWait: Int = 0

    /// The size limit of one write to the socket, in bytes.
    private static let writeBytes = 64 << 10

    init(
        shared: EdgeShared, shard: ConnectionShard, client: ClientAddress, tls: TLSHandler? = nil
    ) {
        self.client = client
        self.tls = tls
        tls?.allowsHalfClosure = true
        self.shared = shared
        self.shard = shard
        settings = shared.settings
        loop = shard.loop
        allowances = Allowances(settings)
        liveness = Liveness(settings)
    }

    var session: (any HTTPSession)? {
        if let http2 { http2 } else { http1 }
    }

    /// Whether the client has sent nothing, or only a whole TLS handshake.
    var isUnused: Bool { session == nil && greeting.bytes.isEmpty && tls?.isShakingHands != true }

    var caller: Caller { tls?.caller ?? .unchecked }

    /// Returns whether a call that has `queued` bytes waiting may queue `count` more.
    func allowsQueueing(_ count: Int, behind queued: Int) -> Bool {
        if queued > 0, queued &+ count > settings.maximumBufferedBytesPerCall { return false }
        return queuedBytes == 0
            || queuedBytes &+ count <= settings.maximumBufferedBytesPerConnection
    }

    /// Resets a call whose client does not read the queued bytes.
    func dropSlowReader(_ call: Call) {
        session?.reset(call.streamID, because: call.method.isResumable ? .refused : .slowReader)
        call.cancel()
        call.discardQueue()
        setNeedsFlush()
    }

    /// Remembers a call, to notify it after the current frame is built.
    func becameWritable(_ call: Call) {
        writableCalls.append(call)
    }
}

// MARK: - The channel

extension Connection: ChannelInboundHandler, ChannelOutboundHandler {
    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        address = Endpoint(context.remoteAddress).map { "\($0)" } ?? address
        shard.insert(self)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        tearDown()
    }

    func channelInactive(context: ChannelHandlerContext) {
        tearDown()
        context.fireChannelInactive()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event as? ChannelEvent == .inputClosed else {
            return context.fireUserInboundEventTriggered(event)
        }
        if isClosing || http1?.outlastsInput() != true { close() }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Clients often leave with a connection reset. That is no event for the log.
        if !(error is IOError || error is ChannelError) {
            shared.events.report(.connectionFailed(reason: "\(error)", address: address))
        }
        close()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        isReading = true
        let buffer = unwrapInboundIn(data)
        let isBacklog: Bool = buffer.readableBytes > ReadQueue.firstBytes
        // A hang-up brings a read out of turn. All clients of a flood can hang up at once.
        if isBacklog, turnsToWait > 0, shard.readQueue.isLong {
            dropAbandonedBacklog(of: context.channel)
        }
        guard !isClosing else { return }
        liveness.ponged()
        if http2 != nil {
            buffer.withUnsafeReadableBytes { receive($0) }
            if isBacklog { dropAbandonedBacklog(of: context.channel) }
        } else if let http1 {
            shard.readQueue.note(buffer.readableBytes, of: self, withCall: false)
            http1.willRead(buffer)
            context.fireChannelRead(data)
        } else {
            greet(buffer, context)
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        isReading = false
        flushNow()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        guard context.channel.isWritable else { return }
        flushNow()
        readOn()
    }

    /// Stops reading while the socket takes no bytes. Otherwise a client that sends but does not
    /// read could make the session grow without limit.
    func read(context: ChannelHandlerContext) {
        isReadHeldBack =
            !context.channel.isWritable || http1?.wantsBytes == false || turnsToWait > 0
        if !isReadHeldBack { context.read() }
    }

    func readOn() {
        if isReadHeldBack, let context { read(context: context) }
    }

    private func greet(_ buffer: ByteBuffer, _ context: ChannelHandlerContext) {
        greeting.bytes.append(contentsOf: buffer.readableBytesView)
        switch greeting.verdict {
        case .undecided:
            break
        case .http2:
            http2 = HTTP2Session(connection: self)
            guard http2 != nil else { return close() }
            let bytes = greeting.bytes
            greeting.bytes = []
            bytes.withUnsafeBytes { receive($0) }
        case .http1:
            http1 = try? HTTP1Session(connection: self, on: context.channel)
            guard http1 != nil else { return close() }
            liveness.greeted()
            let bytes = ByteBuffer(bytes: greeting.bytes)
            greeting.bytes = []
            channelRead(context: context, data: wrapInboundOut(bytes))
        case .foreign:
            report("no HTTP/2 preface")
            close()
        }
    }

    private func receive(_ bytes: UnsafeRawBufferPointer) {
        guard let session = http2 else { return }
        let before: Int32 = headStreamID
        let failure = session.receive(bytes)
        shard.readQueue.note(bytes.count, of: self, withCall: headStreamID != before)
        borrower?.keepBorrowed()
        if !newDeadlines.isEmpty {
            for call in newDeadlines { call.armDeadline() }
            newDeadlines.removeAll(keepingCapacity: true)
        }
        guard let failure else { return }
        report(failure)
        // For some floods the session only returns an error. `terminate` adds the GOAWAY frame, and
        // does nothing if the session has already sent one.
        session.terminate()
        flushNow(evenWhileReading: true)
        close()
    }
}

// MARK: - Writing

extension Connection {
    private enum WriteResult {
        /// The session has nothing more to send.
        case drained
        /// The socket takes no more bytes for now.
        case blocked
        case broken
    }

    /// Schedules a write in this turn of the loop.
    func setNeedsFlush() {
        guard !isReading, !isFlushing, !isFlushScheduled else { return }
        isFlushScheduled = true
        loop.execute {
            self.isFlushScheduled = false
            self.flushNow()
        }
    }

    func flushNow(evenWhileReading: Bool = false) {
        guard let session, let context, !isFlushing, !isClosing else { return }
        guard evenWhileReading || !isReading else { return }
        isFlushing = true
        defer { isFlushing = false }
        repeat {
            let result = writeAll(session, context)
            // If the socket failed during the flush, the session's calls are gone.
            guard self.session === session else { return }
            switch result {
            case .broken: return close()
            case .drained where writableCalls.isEmpty: break
            case .blocked where !context.channel.isWritable && writableCalls.isEmpty: return
            case .drained, .blocked:
                tellWritable()
                continue
            }
            break
        } while true
        if session.isDone { closeAfterWrites() }
        readOn()
    }

    /// Moves frames to the socket until the socket is full or no frames are left.
    private func writeAll(_ session: any HTTPSession, _ context: ChannelHandlerContext)
        -> WriteResult
    {
        var result = WriteResult.blocked
        while result == .blocked, context.channel.isWritable {
            output.clear()
            while output.readableBytes < Self.writeBytes {
                guard let count = session.writeNext(to: &output) else { return .broken }
                if count == 0 {
                    result = .drained
                    break
                }
            }
            if output.readableBytes > 0 { context.write(wrapOutboundOut(output), promise: nil) }
        }
        context.flush()
        return result
    }

    /// Notifies the calls outside of the callbacks of nghttp2, so that services may send at once.
    private func tellWritable() {
        let calls = writableCalls
        writableCalls.removeAll()
        for call in calls where call.isOpen { call.readerCaughtUp(self) }
    }

    func close() {
        isClosing = true
        context?.close(promise: nil)
    }

    /// Closes once the socket has taken all written bytes, or after a time limit.
    func closeAfterWrites() {
        guard !isClosing, let context else { return }
        isClosing = true
        liveness.beginClosing()
        let written = context.eventLoop.makePromise(of: Void.self)
        // A socket that is closed with unread bytes loses the last ones that it has sent.
        let mode: CloseMode = http1?.hasUnreadInput == true ? .output : .all
        written.futureResult.assumeIsolated().whenComplete { _ in
            context.close(mode: mode, promise: nil)
        }
        context.writeAndFlush(wrapOutboundOut(ByteBuffer()), promise: written)
    }

    /// Reports why this connection ends. Only the first reason is reported.
    func report(_ reason: String) {
        guard !isReported else { return }
        isReported = true
        shared.events.report(.hostilePeer(reason: reason, address: address))
    }

    func reportSilence() {
        guard !isReported else { return }
        isReported = true
        shared.events.report(.silentPeer(address: address))
    }

    /// Cancels all calls and removes the connection from the counts.
    func tearDown() {
        guard context != nil else { return }
        isClosing = true
        cancelAllCalls()
        (http2, http1) = (nil, nil)
        context = nil
        shared.releaseConnection(from: client)
        shard.remove(self)
    }
}
