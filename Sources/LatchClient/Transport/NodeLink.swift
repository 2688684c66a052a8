import GRPCCore
import NIOCore
import NIOHTTP2
import NIOPosix
import Sockets
import Synchronization

/// The error of a call without a connection. The node has received nothing.
struct NotConnected: Error, CustomStringConvertible {
    /// The message for the user: it says what to do.
    let description: String
    /// Whether every attempt fails until one side gets other certificates.
    let isAboutCertificates: Bool

    /// - Parameter error: The error of the attempt to connect.
    init(_ error: any Error) {
        isAboutCertificates =
            (error as? NotConnected)?.isAboutCertificates
            ?? ((error as? TLSFailure)?.mayPass == false)
        description =
            switch error {
            case let known as NotConnected: known.description
            case ChannelError.eof:
                "the connection was closed at once (too many connections, or only one side has TLS?)"
            case is NIOHTTP2Errors.UnableToParseFrame:
                "this port does not speak gRPC (is it the node's client port?)"
            default:  // default: open set (errors)
                "\(ConnectFailure(error))"
            }
    }

    var asRPCError: RPCError { RPCError(code: .unavailable, message: description, cause: self) }
}

/// One HTTP/2 connection to a node, with the number of its open calls.
final class NodeLink: Sendable {
    typealias Stream = NIOAsyncChannel<RPCResponsePart<[UInt8]>, RPCRequestPart<[UInt8]>>

    private struct State {
        var openCalls = 0
        /// A connection has only 2³⁰ stream ids, and NIO traps when they are used up.
        var callsLeft = 1 << 29
        /// Whether the node or the client wants no more calls on this connection.
        var isRetired = false
        /// Whether the connection may lead to a failed node. A confirmed renewal takes that back.
        var isAvoided: Bool = false
        var readyAt: ContinuousClock.Instant = .now

        var isDone: Bool { (isRetired || isAvoided) && openCalls == 0 }
    }

    let channel: any Channel
    private let streams: NIOHTTP2Handler.AsyncStreamMultiplexer<Void>
    private let directStreams: NIOHTTP2Handler.StreamMultiplexer
    private let origin: CallHandler.Origin
    private let watch: NIOLoopBound<SilenceWatch>
    private let state = Mutex(State())

    private init(
        _ channel: any Channel, _ streams: NIOHTTP2Handler.AsyncStreamMultiplexer<Void>,
        _ origin: CallHandler.Origin
    ) throws {
        self.origin = origin
        self.channel = channel
        self.streams = streams
        directStreams = try channel.pipeline.syncOperations.handler(type: NIOHTTP2Handler.self)
            .syncMultiplexer()
        watch = NIOLoopBound(SilenceWatch(on: channel.eventLoop), eventLoop: channel.eventLoop)
    }

    /// An attempt to connect. It ends with a connection, or with ``NotConnected``.
    struct Attempt {
        let link: EventLoopFuture<NodeLink>
        let limit: Duration
        let began: ContinuousClock.Instant = .now
        fileprivate let made: EventLoopPromise<NodeLink>

        /// Closes what is there of the connection.
        func giveUp() { made.fail(ChannelError.alreadyClosed) }
    }

    /// Connects to a node. The time limit covers the look-up of the name, the connection, and the
    /// node's first frame.
    /// - Parameter isSpare: Whether it races with another connection, and so wants another address.
    static func connect(
        to endpoint: Endpoint, _ settings: NodeTransport.Settings, isSpare: Bool = false
    ) -> Attempt {
        let limit: Duration = max(settings.connectTimeout, settings.roundTrip() * 4)
        let loop = settings.loops.next()
        let made = loop.makePromise(of: NodeLink.self)
        let turn: EventLoopPromise<Void> = loop.makePromise()
        made.futureResult.cascadeFailure(to: turn)
        turn.futureResult.whenSuccess {
            dial(endpoint, settings, isSpare: isSpare, within: limit, made)
        }
        if let thread = settings.thread { thread.enqueue(turn: turn) } else { turn.succeed() }
        return Attempt(
            link: made.futureResult.flatMapErrorThrowing { throw NotConnected($0) }, limit: limit,
            made: made)
    }

    private static func dial(
        _ endpoint: Endpoint, _ settings: NodeTransport.Settings, isSpare: Bool,
        within limit: Duration, _ made: EventLoopPromise<NodeLink>
    ) {
        let loop: any EventLoop = made.futureResult.eventLoop
        let resolver: RememberingResolver = RememberingResolver(
            resolver: NameResolver(on: loop, names: settings.names), known: settings.addresses,
            endpoint: endpoint, loop: loop, isSpare: isSpare)
        let credentials: EventLoopFuture<Credentials?> =
            settings.certificate?.newest(on: loop).map { $0 } ?? loop.makeSucceededFuture(nil)
        credentials
            .flatMap { credentials in
                let bootstrap: ClientBootstrap = ClientBootstrap(group: loop)
                    // The timer below ends the attempt long before.
                    .connectTimeout(.milliseconds(milliseconds(limit * 8)))
                    .channelOption(.tcpOption(.tcp_nodelay), value: 1)
                    .channelInitializer { channel in
                        channel.eventLoop.makeCompletedFuture {
                            try configure(
                                channel, to: endpoint, credentials, made, settings.roundTrip)
                        }
                    }
                return resolver.connect(bootstrap)
            }
            .whenFailure { made.fail(NotConnected($0)) }
        // A paused process accepts connections but sends nothing. The time counts in steps, so the
        // lateness of a library thread is not held against the node. The program may block others.
        let step: Duration = settings.connectTimeout / 8
        let began: ContinuousClock.Instant = .now
        let waited: NIOLoopBoundBox<Duration> = NIOLoopBoundBox(.zero, eventLoop: loop)
        let pause: TimeAmount = TimeAmount(step)
        let timer: RepeatedTask = loop.scheduleRepeatedTask(initialDelay: pause, delay: pause) {
            _ in
            waited.value = settings.thread == nil ? .now - began : waited.value + step
            // A longer limit lasts only while the renewals are slow.
            if waited.value >= step * 8, waited.value >= min(limit, settings.roundTrip() * 4) {
                // The error of an open look-up says more.
                resolver.cancelQueries()
                made.fail(ChannelError.connectTimeout(TimeAmount(waited.value)))
            }
        }
        made.futureResult.whenComplete { _ in timer.cancel() }
    }

    private static func configure(
        _ channel: any Channel, to endpoint: Endpoint, _ credentials: Credentials?,
        _ made: EventLoopPromise<NodeLink>, _ roundTrip: @escaping @Sendable () -> Duration
    ) throws {
        let pipeline = channel.pipeline.syncOperations
        if let credentials {
            // Any node of the cluster may answer. Its certificate says that it is one.
            try pipeline.addHandler(
                TLSHandler(diallingWith: credentials, .http2, to: nil, at: endpoint))
        }
        let streams = try pipeline.configureAsyncHTTP2Pipeline(mode: .client) {
            // Nodes open no streams to clients.
            $0.eventLoop.makeSucceededVoidFuture()
        }
        let origin = CallHandler.Origin(
            scheme: credentials == nil ? "http" : "https", authority: "\(endpoint)")
        try pipeline.addHandler(LinkKeeper(NodeLink(channel, streams, origin), made, roundTrip))
    }

    /// Succeeds when the connection is closed.
    var closed: EventLoopFuture<Void> { channel.closeFuture }

    /// The largest number of open calls on one connection. NIO searches all of them for each frame.
    private static let maximumCalls = 50

    var isOpen: Bool { channel.isActive }

    var openCalls: Int { state.withLock { $0.openCalls } }

    /// Counts a new call. Returns false if no call can begin here.
    func callBegan() -> Bool {
        guard channel.isActive else { return false }
        return state.withLock { state in
            guard !state.isRetired, !state.isAvoided, state.openCalls < Self.maximumCalls else {
                return false
            }
            state.openCalls += 1
            state.callsLeft -= 1
            state.isRetired = state.callsLeft == 0
            return true
        }
    }

    func callEnded() {
        let isDone = state.withLock { state in
            state.openCalls -= 1
            return state.isDone
        }
        if isDone { close() }
    }

    /// Takes no new calls, and closes the connection when the open ones have ended.
    func retire() {
        let isDone = state.withLock { state in
            state.isRetired = true
            return state.openCalls == 0
        }
        if isDone { close() }
    }

    /// The time since the node's first frame.
    var age: Duration { .now - state.withLock { $0.readyAt } }

    fileprivate func noteReady() { state.withLock { $0.readyAt = .now } }

    /// An avoided connection acts as a retired one.
    var isAvoided: Bool {
        get { state.withLock { $0.isAvoided } }
        set {
            let isDone: Bool = state.withLock { state in
                state.isAvoided = newValue
                return state.isDone
            }
            if isDone { close() }
        }
    }

    fileprivate func ping() {
        let ping: HTTP2Frame.FramePayload = .ping(HTTP2PingData(withInteger: 1), ack: false)
        channel.writeAndFlush(HTTP2Frame(streamID: .rootStream, payload: ping), promise: nil)
    }

    func close() { channel.close(promise: nil) }

    /// Opens the HTTP/2 stream for one call.
    /// - Throws: ``NotConnected`` if the connection is gone.
    func open(_ method: MethodDescriptor) async throws -> Stream {
        do {
            return try await streams.openStream { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(
                        CallHandler(method, origin: self.origin))
                    return try NIOAsyncChannel(
                        wrappingChannelSynchronously: channel,
                        configuration: .init(isOutboundHalfClosureEnabled: true))
                }
            }
        } catch {
            try Task.checkCancellation()
            throw NotConnected(error)
        }
    }

    /// Starts a call that ``callBegan()`` has counted. It counts until its stream is closed.
    func start(_ call: DirectCall, end: DirectCall.End) {
        let opened = directStreams.createStreamChannel { channel in
            channel.closeFuture.whenComplete { _ in self.callEnded() }
            return channel.eventLoop.makeCompletedFuture {
                // A stream on a closed connection would neither begin nor end.
                guard self.isOpen else { throw ChannelError.ioOnClosedChannel }
                try channel.pipeline.syncOperations.addHandlers(
                    CallHandler(call.method, origin: self.origin),
                    DirectCallHandler(call, end: end, channel: channel, watch: self.watch.value))
            }
        }
        opened.whenFailure { end.fail(NotConnected($0).asRPCError) }
    }
}

/// Reports when the connection is ready, and closes it when the node no longer answers.
private final class LinkKeeper: ChannelInboundHandler {
    typealias InboundIn = HTTP2Frame

    /// The time between two pings. They are sent only while calls are open.
    private static let interval = TimeAmount.seconds(10)
    private static let patience = TimeAmount.seconds(3)

    private let link: NodeLink
    private let ready: EventLoopPromise<NodeLink>
    /// That of the renewals. A node that answers them slowly answers a ping slowly too.
    private let roundTrip: @Sendable () -> Duration
    private var pings: RepeatedTask?
    private var deadline: Scheduled<Void>?

    init(
        _ link: NodeLink, _ ready: EventLoopPromise<NodeLink>,
        _ roundTrip: @escaping @Sendable () -> Duration
    ) {
        self.roundTrip = roundTrip
        self.link = link
        self.ready = ready
    }

    func handlerAdded(context: ChannelHandlerContext) {
        let channel = context.channel
        ready.futureResult.whenFailure { _ in channel.close(promise: nil) }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data).payload {
        case .settings(.settings):
            // This first frame shows that the node speaks HTTP/2. Only now is the connection ready.
            guard pings == nil else { return }
            startPings(context)
            link.noteReady()
            ready.succeed(link)
        case .goAway: link.retire()
        case .ping(_, ack: true):
            deadline?.cancel()
            deadline = nil
        default:  // default: open set (frame types)
            break
        }
    }

    private func startPings(_ context: ChannelHandlerContext) {
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        pings = context.eventLoop.scheduleRepeatedTask(
            initialDelay: Self.interval, delay: Self.interval
        ) { _ in
            let (keeper, context) = bound.value
            guard keeper.link.openCalls > 0, keeper.deadline == nil else { return }
            keeper.link.ping()
            let channel = context.channel
            let patience: TimeAmount = max(Self.patience, TimeAmount(keeper.roundTrip() * 4))
            keeper.deadline = context.eventLoop.scheduleTask(in: patience) {
                channel.close(promise: nil)
            }
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        switch error {
        case is NIOHTTP2Errors.NoSuchStream, is NIOHTTP2Errors.StreamClosed,
            is NIOHTTP2Errors.StreamError:
            // The frame belongs to a call that has ended. The other calls continue.
            return
        default: break  // default: open set (errors)
        }
        ready.fail(error)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        pings?.cancel()
        deadline?.cancel()
        ready.fail(ChannelError.eof)
        context.fireChannelInactive()
    }
}
