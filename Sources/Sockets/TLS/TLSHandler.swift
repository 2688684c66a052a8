package import NIOCore

/// Encrypts a connection with TLS 1.3, and tells who is at the other end.
///
/// A dialler checks that it has reached a node before it sends anything. A listener takes plaintext
/// as well: the first byte tells the two apart, and the handlers behind decide by ``caller``.
///
/// Before the end of the handshake it keeps what is written, and what one turn of the loop has
/// read.
package final class TLSHandler: ChannelDuplexHandler {
    package typealias InboundIn = ByteBuffer
    package typealias InboundOut = ByteBuffer
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer

    private enum Side {
        /// Nil stands for any node of the cluster.
        case dialler(wants: UInt16?)
        /// Nil stands for the event loop.
        case listener(handshakesOn: HandshakeThreads?)
    }

    private enum Phase {
        /// No byte was sent or received.
        case new
        case plaintext
        case shakingHands(TLSSession)
        case established(TLSSession)
        case closed
    }

    /// The first byte of a record with a handshake, and of one with an alert.
    private static let handshakeRecord: UInt8 = 22
    private static let alertRecord: UInt8 = 21
    /// How long the other side may take to read why it is refused. A connection that is closed with
    /// unread bytes loses the last ones that it has sent.
    private static let farewell = TimeAmount.milliseconds(250)

    private let credentials: Credentials
    private let side: Side
    private let application: ApplicationProtocol?
    private var endpoint: Endpoint?
    private var phase = Phase.new
    private var waitingWrites: [(ByteBuffer, EventLoopPromise<Void>?)] = []
    /// Whether another thread works on the handshake. Nothing is read meanwhile.
    private var isElsewhere = false
    private var isReadHeldBack = false
    /// The bytes that the same turn of the loop had read already.
    private var waitingReads: [ByteBuffer] = []
    /// Whether the first byte of the other side has arrived.
    private var hasHeard = false
    private var hasAnswered = false
    /// Whether the input has ended behind `waitingReads`.
    private var isEndWaiting: Bool = false
    private var failure: TLSFailure?
    /// The client at the other end with its address, and the ends of its certificates.
    private var client: (name: String, ends: NotedEnds, wasNear: Bool)?

    /// Whether the end of the other side's TLS is only `ChannelEvent.inputClosed`.
    package var allowsHalfClosure: Bool = false

    /// The party at the other end. It is known when the first bytes arrive.
    package private(set) var caller = Caller.nobody("the TLS handshake is not over")

    /// The authority of the other side's certificate, see `Authority.number`. 0 if there is none.
    package private(set) var authority: UInt64 = 0

    /// Whether the handshake has begun, and is not over.
    package var isShakingHands: Bool {
        if case .shakingHands = phase { true } else { false }
    }

    /// The epoch of the credentials. See ``Credentials/epoch``.
    package var epoch: Int { credentials.epoch }

    /// Creates the side that accepts a connection.
    ///
    /// - Parameter threads: The threads for its handshake. Nil: the event loop.
    package init(
        listeningWith credentials: Credentials, _ application: ApplicationProtocol? = nil,
        on threads: HandshakeThreads? = nil
    ) {
        self.credentials = credentials
        self.application = application
        side = .listener(handshakesOn: threads)
    }

    /// Creates the side that opens a connection.
    ///
    /// - Parameter node: The id of the node that must answer. Nil: any node of the cluster.
    /// - Parameter endpoint: The dialled address. Proxies choose the server by its host name.
    package init(
        diallingWith credentials: Credentials, _ application: ApplicationProtocol? = nil,
        to node: UInt16?, at endpoint: Endpoint? = nil
    ) {
        self.endpoint = endpoint
        self.credentials = credentials
        self.application = application
        side = .dialler(wants: node)
    }

    package func handlerAdded(context: ChannelHandlerContext) {
        if context.channel.isActive { dial(context) }
    }

    package func channelActive(context: ChannelHandlerContext) {
        dial(context)
        context.fireChannelActive()
    }

    package func channelInactive(context: ChannelHandlerContext) {
        end()
        if let failure { context.fireErrorCaught(failure) }
        context.fireChannelInactive()
    }

    package func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        // A whole request may have come with the last bytes of the handshake.
        guard isElsewhere, hasAnswered, event as? ChannelEvent == .inputClosed else {
            return context.fireUserInboundEventTriggered(event)
        }
        isEndWaiting = true
    }

    package func handlerRemoved(context: ChannelHandlerContext) { end() }

    private func end() {
        phase = .closed
        let writes = waitingWrites
        waitingWrites = []
        for (_, promise) in writes { promise?.fail(ChannelError.ioOnClosedChannel) }
    }
}

// MARK: - The handshake

extension TLSHandler {
    private func dial(_ context: ChannelHandlerContext) {
        guard case .dialler = side, case .new = phase else { return }
        guard let session = makeSession(.dialler, context) else { return }
        if let endpoint { session.nameServer(at: endpoint) }
        finish(session.shakeHands(), of: session, context)
    }

    private func makeSession(
        _ side: TLSSession.Side, _ context: ChannelHandlerContext
    ) -> TLSSession? {
        do throws(TLSFailure) {
            let session = try TLSSession(credentials, side, application)
            phase = .shakingHands(session)
            return session
        } catch {
            fail(error, context)
            return nil
        }
    }

    /// Takes the first bytes of a connection that this side accepted.
    private func accept(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) {
        hasHeard = true
        guard bytes.readableBytesView.first == Self.handshakeRecord else {
            caller = .plaintext
            phase = .plaintext
            sendWaitingWrites(context)
            context.fireChannelRead(wrapInboundOut(bytes))
            return
        }
        guard let session = makeSession(.listener, context) else { return }
        goOn(session, bytes, context)
    }

    /// Takes further bytes of a handshake.
    private func goOn(
        _ session: TLSSession, _ bytes: ByteBuffer, _ context: ChannelHandlerContext
    ) {
        guard !isElsewhere else { return waitingReads.append(bytes) }
        session.take(bytes)
        guard case .listener(let threads?) = side else {
            return finish(session.shakeHands(), of: session, context)
        }
        isElsewhere = true
        let step = threads.run(session, of: context.channel, hasBegun: hasAnswered)
        step.assumeIsolated().whenSuccess { [self] step in
            isElsewhere = false
            guard case .shakingHands = phase else { return }
            finish(step, of: session, context)
            let reads = waitingReads
            waitingReads = []
            for bytes in reads { receive(bytes, context) }
            if case .established = phase { context.fireChannelReadComplete() }
            if isEndWaiting {
                userInboundEventTriggered(context: context, event: ChannelEvent.inputClosed)
            }
            guard isReadHeldBack, !isElsewhere else { return }
            isReadHeldBack = false
            context.read()
        }
    }

    private func finish(
        _ step: TLSSession.Step, of session: TLSSession, _ context: ChannelHandlerContext
    ) {
        sendOutput(of: session, context)
        switch step {
        case .incomplete: break
        case .done: finishHandshake(session, context)
        case .ended:
            let reason: String = "it ended the connection during the TLS handshake"
            fail(TLSFailure(reason, mayPass: true), context)
        case .failed(let failure): fail(failure, context)
        }
    }

    private func finishHandshake(_ session: TLSSession, _ context: ChannelHandlerContext) {
        caller = session.caller(of: credentials.identity.cluster)
        authority = session.authority
        if let objection { return fail(TLSFailure(objection), context) }
        if case .known(let identity) = caller, case .client = identity.role {
            let address: String = context.remoteAddress?.ipAddress ?? "an unknown address"
            let name: String = "\(identity.name) at \(address)"
            let ends: [CertificateEnd] = session.ends(of: name, beside: credentials.trust)
            client = (name, NotedEnds(ends), ends.contains(where: \.isNear))
            credentials.note(ends, ofClient: name)
        }
        phase = .established(session)
        sendWaitingWrites(context)
        read(session, context)
    }

    /// Looks again at the certificates of a client that stays connected. If they were near their
    /// end when it came, `own` goes on warning of them.
    ///
    /// - Returns: Whether they have come near their end since. Only a new connection shows whether
    ///   the client has newer ones.
    package func reviewClient(for own: Credentials) -> Bool {
        guard let client else { return false }
        let ends: [CertificateEnd] = client.ends.current
        if client.wasNear { own.note(ends, ofClient: client.name) }
        // Close to an end, the client may not get a new connection.
        return !client.wasNear && ends.contains(where: \.isNear) && own.secondsLeft > 600
            && ends.allSatisfy { $0.secondsLeft > $0.notice / 2 }
    }

    private func sendWaitingWrites(_ context: ChannelHandlerContext) {
        let writes = waitingWrites
        waitingWrites = []
        for (plain, promise) in writes {
            write(context: context, data: wrapOutboundOut(plain), promise: promise)
        }
        context.flush()
    }

    /// The reason why a dialler does not want this listener.
    private var objection: String? {
        guard case .dialler(let wanted) = side else { return nil }
        let name = wanted.map { "node \($0)" } ?? "a node"
        switch caller {
        case .known(let identity):
            if case .node(let id) = identity.role, id == wanted ?? id { return nil }
            return "it is not \(name): the certificate is for \(identity)"
        case .nobody(let reason): return "it is not \(name): \(reason)"
        case .plaintext, .unchecked: return "it is not \(name)"
        }
    }

    /// Closes the connection. The handlers behind get the error when it is closed.
    private func fail(_ failure: TLSFailure, _ context: ChannelHandlerContext) {
        end()
        self.failure = failure
        guard case .listener = side else { return context.close(promise: nil) }
        context.close(mode: .output, promise: nil)
        context.eventLoop.assumeIsolated().scheduleTask(in: Self.farewell) {
            context.close(promise: nil)
        }
    }
}

// MARK: - Reading and writing

extension TLSHandler {
    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        receive(unwrapInboundIn(data), context)
    }

    private func receive(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) {
        switch phase {
        case .new: accept(bytes, context)
        case .plaintext: context.fireChannelRead(wrapInboundOut(bytes))
        case .shakingHands(let session):
            let first = bytes.readableBytesView.first
            guard hasHeard || first == Self.handshakeRecord || first == Self.alertRecord else {
                let reason = "it speaks no TLS; does its configuration lack the key tls?"
                return fail(TLSFailure(reason), context)
            }
            hasHeard = true
            goOn(session, bytes, context)
        case .established(let session):
            session.take(bytes)
            read(session, context)
        case .closed: break
        }
    }

    private func read(_ session: TLSSession, _ context: ChannelHandlerContext) {
        var plain = context.channel.allocator.buffer(capacity: 0)
        let step = session.read(into: &plain)
        // An answer of TLS itself, for example to a change of keys.
        sendOutput(of: session, context)
        if plain.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(plain)) }
        switch step {
        case .done, .incomplete: break
        case .ended where allowsHalfClosure:
            context.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        case .ended: context.close(promise: nil)
        case .failed(let failure): fail(failure, context)
        }
    }

    private func sendOutput(of session: TLSSession, _ context: ChannelHandlerContext) {
        var encrypted = context.channel.allocator.buffer(capacity: 0)
        session.moveOutput(to: &encrypted)
        guard encrypted.readableBytes > 0 else { return }
        hasAnswered = true
        context.writeAndFlush(wrapOutboundOut(encrypted), promise: nil)
    }

    package func read(context: ChannelHandlerContext) {
        if isElsewhere { isReadHeldBack = true } else { context.read() }
    }

    package func write(
        context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?
    ) {
        switch phase {
        case .plaintext: context.write(data, promise: promise)
        case .established(let session):
            write(unwrapOutboundIn(data), to: session, context, promise)
        case .new, .shakingHands: waitingWrites.append((unwrapOutboundIn(data), promise))
        case .closed: promise?.fail(ChannelError.ioOnClosedChannel)
        }
    }

    private func write(
        _ plain: ByteBuffer, to session: TLSSession, _ context: ChannelHandlerContext,
        _ promise: EventLoopPromise<Void>?
    ) {
        guard let encrypted = session.encrypt(plain, context.channel.allocator) else {
            promise?.fail(ChannelError.ioOnClosedChannel)
            return fail(TLSFailure("TLS cannot write"), context)
        }
        context.write(wrapOutboundOut(encrypted), promise: promise)
    }

    package func flush(context: ChannelHandlerContext) {
        switch phase {
        case .plaintext, .established: context.flush()
        case .new, .shakingHands, .closed: break
        }
    }

    package func close(
        context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?
    ) {
        if case .established(let session) = phase, mode == .all {
            phase = .closed
            session.end()
            sendOutput(of: session, context)
        }
        context.close(mode: mode, promise: promise)
    }
}
