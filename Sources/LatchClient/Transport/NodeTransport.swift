package import GRPCCore
import NIOCore
import NIOPosix
package import Sockets
import Synchronization

/// Carries gRPC calls to one node over HTTP/2. It opens further connections while
/// many calls are open.
///
/// The first call makes the connection, and so does the first call after a break. A pause follows
/// every failed attempt to connect. In the pause, calls with the option `waitForReady` wait, and
/// the others fail at once.
package final class NodeTransport: ClientTransport {
    package typealias Bytes = [UInt8]

    /// The time limits for connections.
    package struct Settings: Sendable {
        /// The time limit for one attempt, with the look-up of the name.
        package var connectTimeout = Duration.seconds(2)
        /// The pause after the first failed attempt. It doubles with every further one.
        package var initialBackoff = Duration.milliseconds(100)
        package var maximumBackoff = Duration.seconds(1)
        package var names = HostNames.system
        /// Nil: plaintext.
        package var certificate: OwnCertificate?
        /// The thread of the connections. Nil: NIO's shared threads.
        var thread: LibraryThread?
        var loops: any EventLoopGroup { thread?.loop ?? MultiThreadedEventLoopGroup.singleton }
        var addresses: KnownAddresses = KnownAddresses()
        /// An attempt has the time of four round trips, if that is more than `connectTimeout`.
        var roundTrip: @Sendable () -> Duration = { .zero }

        package init() {}
    }

    private enum Phase {
        /// There is no connection. The next attempt may begin at `restsUntil`.
        case idle(restsUntil: ContinuousClock.Instant, lastFailure: NotConnected?)
        case connecting(NodeLink.Attempt)
        case connected(NodeLink)
        case shutDown
    }

    private struct State {
        var phase = Phase.idle(restsUntil: .now, lastFailure: nil)
        /// Further connections. Each was full, avoided or spare at some time.
        var others: [NodeLink] = []
        /// The number of failed attempts to connect since the last success.
        var failures = 0
        var wasConnected: Bool = false
        /// The last moment at which the calls were sent another way.
        var changedAt: ContinuousClock.Instant?
        /// The calls that wait for a connection, oldest first. Some may have given up.
        var waiting: ArraySlice<EventLoopPromise<NodeLink>> = []
    }

    let endpoint: Endpoint
    private let settings: Settings
    private let state = Mutex(State())
    /// Succeeds when the last connection is closed after ``beginGracefulShutdown()``.
    private let end: EventLoopPromise<Void>

    package init(endpoint: Endpoint, settings: Settings = Settings()) {
        self.endpoint = endpoint
        self.settings = settings
        end = settings.loops.next().makePromise()
    }

    deinit {
        let last = state.withLock { $0 }
        switch last.phase {
        case .connected(let link): link.close()
        case .connecting(let attempt): attempt.giveUp()
        case .idle, .shutDown: break
        }
        for link in last.others { link.close() }
        end.succeed()
    }

    package var retryThrottle: RetryThrottle? { nil }

    package func config(forMethod descriptor: MethodDescriptor) -> MethodConfig? { nil }

    var wasConnected: Bool { state.withLock { $0.wasConnected } }

    /// The failure of the last attempt to connect, unless another attempt has begun.
    var lastFailure: NotConnected? {
        state.withLock { if case .idle(_, let failure) = $0.phase { failure } else { nil } }
    }

    /// The number of calls that are open or wait for a connection.
    var load: Int {
        state.withLock { state in
            let load: Int = state.others.reduce(state.waiting.count) { $0 + $1.openCalls }
            return if case .connected(let link) = state.phase { load + link.openCalls } else {
                load
            }
        }
    }

    // MARK: Another way

    /// Gives the next call a new connection. Open calls go on.
    /// - Parameters:
    ///   - moment: The beginning of a call that has failed. Of many such calls only one has an
    ///     effect, and at most one in each `initialBackoff`.
    ///   - use: How long a connection serves at least.
    func avoid(unchangedSince moment: ContinuousClock.Instant? = nil, after use: Duration = .zero) {
        let links: [NodeLink] = state.withLock { state in
            if let moment, let last = state.changedAt,
                last > min(moment, .now - max(settings.initialBackoff, use))
            {
                return []
            }
            (state.changedAt, settings.addresses.working) = (.now, nil)
            guard case .connected(let link) = state.phase else { return state.others }
            return state.others + [link]
        }
        // On a slow link the handshake may have taken most of the call's time.
        let fairChance: Duration = moment.map { (.now - $0) / 2 } ?? .zero
        for link in links where link.age >= fairChance { link.isAvoided = true }
    }

    /// Makes a connection for one call, whatever other attempts do. No other call uses it.
    func spareLink() async throws -> NodeLink {
        let attempt: NodeLink.Attempt = NodeLink.connect(to: endpoint, settings, isSpare: true)
        let link: NodeLink = try await withTaskCancellationHandler {
            try await attempt.link.get()
        } onCancel: {
            attempt.giveUp()
        }
        let isCounted: Bool = link.callBegan()
        link.isAvoided = true
        let isKept: Bool = state.withLock { state in
            if case .shutDown = state.phase { return false }
            state.others = state.others.filter(\.isOpen) + [link]
            return isCounted
        }
        if isKept { return link }
        link.close()
        throw NotConnected(ChannelError.eof)
    }

    /// Sends the next calls over a spare or avoided connection, which has just proved to work.
    func prefer(_ link: NodeLink) {
        guard link.isAvoided else { return }
        avoid()
        link.isAvoided = false
        connected(.success(link), by: nil)
    }

    // MARK: Its life

    /// Returns when the transport is shut down and its connection is closed. A cancellation closes
    /// the connection at once. Calls work without it.
    package func connect() async throws {
        await withTaskCancellationHandler {
            try? await end.futureResult.get()
        } onCancel: {
            shutDown(cutsCalls: true)
        }
    }

    package func beginGracefulShutdown() { shutDown(cutsCalls: false) }

    /// Closes the connection, cuts off its calls, and waits until the connection is closed.
    func close() async {
        shutDown(cutsCalls: true)
        try? await end.futureResult.get()
    }

    private func shutDown(cutsCalls: Bool) {
        let (phase, others) = state.withLock { state in
            defer { (state.phase, state.others) = (.shutDown, []) }
            return (state.phase, state.others)
        }
        for link in others {
            if cutsCalls { link.close() } else { link.retire() }
        }
        switch phase {
        case .connected(let link):
            link.closed.whenComplete { _ in self.end.succeed() }
            if cutsCalls { link.close() } else { link.retire() }
        case .connecting(let attempt):
            attempt.giveUp()
            attempt.link.whenComplete { result in
                guard case .success(let link) = result else { return self.end.succeed() }
                link.closed.whenComplete { _ in self.end.succeed() }
                link.close()
            }
        case .idle: end.succeed()
        case .shutDown: break
        }
    }

    // MARK: Calls

    package func withStream<Result: Sendable>(
        descriptor: MethodDescriptor, options: CallOptions,
        _ body: (RPCStream<Inbound, Outbound>, ClientContext) async throws -> Result
    ) async throws -> Result {
        let (link, stream) = try await openStream(descriptor, waits: options.waitForReady ?? true)
        defer { link.callEnded() }
        return try await run(stream, as: descriptor, body)
    }

    func run<Result: Sendable>(
        _ stream: NodeLink.Stream, as descriptor: MethodDescriptor,
        _ body: (RPCStream<Inbound, Outbound>, ClientContext) async throws -> Result
    ) async throws -> Result {
        let context = ClientContext(
            descriptor: descriptor, remotePeer: "\(endpoint)", localPeer: "")
        return try await stream.executeThenClose { inbound, outbound in
            let stream = RPCStream(
                descriptor: descriptor, inbound: Inbound(wrapping: inbound),
                outbound: Outbound(wrapping: CallWriter(outbound, stream.channel)))
            return try await body(stream, context)
        }
    }

    /// Makes a call, and waits until it ends or is late.
    /// - Parameter onStart: Receives the means to drop the call, before the request is sent.
    func perform(_ call: DirectCall, onStart: (DirectCall.End) -> Void) async throws {
        let link: NodeLink
        do {
            link = try await self.link(within: call.timeout)
        } catch let failure as NotConnected {
            throw failure.asRPCError
        }
        let end = link.channel.eventLoop.makePromise(of: Void.self)
        onStart(end)
        let wait: DirectCall.End = call.overlap.add(end)
        link.start(call, end: end)
        try await wait.getOrFailOnCancel()
    }

    /// - Parameter waits: Whether to try again while there is no connection.
    private func openStream(
        _ method: MethodDescriptor, waits: Bool
    ) async throws -> (NodeLink, NodeLink.Stream) {
        while true {
            do {
                let link = try await link()
                do {
                    return (link, try await link.open(method))
                } catch {
                    link.callEnded()
                    throw error
                }
            } catch let failure as NotConnected {
                guard waits else { throw failure.asRPCError }
                try await Task.sleep(for: settings.initialBackoff, clock: .continuous)
            }
        }
    }

    /// Returns a connection that has counted one more call.
    /// - Throws: ``NotConnected``, `CancellationError`, or an `RPCError` after a shutdown.
    func link(within timeout: Duration? = nil) async throws -> NodeLink {
        if let link = try state.withLock({ try beginCall(&$0) }) { return link }
        let turn = settings.loops.next().makePromise(of: NodeLink.self)
        let limit: Duration = state.withLock { state in
            do {
                // The attempt to connect may have ended in the meantime.
                let link: NodeLink? = try beginCall(&state)
                if let link { turn.succeed(link) } else { state.waiting.append(turn) }
            } catch {
                turn.fail(error)
            }
            return if case .connecting(let attempt) = state.phase { attempt.limit } else { .zero }
        }
        // An attempt to connect has its own limit, so only a shorter one needs a timer.
        if let timeout, timeout < limit {
            turn.futureResult.eventLoop.scheduleTask(in: TimeAmount(timeout)) {
                turn.fail(NotConnected(ChannelError.connectTimeout(TimeAmount(timeout))))
            }
        }
        return try await turn.getOrFailOnCancel()
    }

    /// Counts a call on a connection that has room. Nil: an attempt to connect is under way.
    private func beginCall(_ state: inout State) throws -> NodeLink? {
        switch state.phase {
        case .connected(let link) where link.callBegan():
            return link
        case .connecting:
            // A full connection may have room again.
            return state.others.last { $0.callBegan() }
        case .shutDown:
            throw RPCError(code: .failedPrecondition, message: "the client was shut down")
        case .idle(let restsUntil, let failure?) where restsUntil > .now:
            throw failure
        case .idle, .connected:
            if case .connected(let full) = state.phase { state.others.append(full) }
            if let free = state.others.lastIndex(where: { $0.callBegan() }) {
                let link = state.others.remove(at: free)
                state.phase = .connected(link)
                return link
            }
            state.others.removeAll { !$0.isOpen }
            state.phase = .connecting(startConnecting())
            return nil
        }
    }

    private func startConnecting() -> NodeLink.Attempt {
        let attempt = NodeLink.connect(to: endpoint, settings)
        // The caller has the lock, so the callback must not run at once.
        attempt.link.eventLoop.execute { [weak self, made = attempt.link] in
            made.whenComplete { [weak self] result in
                guard let self else {
                    if case .success(let link) = result { link.close() }
                    return
                }
                connected(result, by: attempt)
            }
        }
        return attempt
    }

    /// Notes the end of an attempt to connect. Wakes only as many calls as there is room for, and
    /// connects again for the others.
    /// - Parameter attempt: Nil for a preferred connection, which overtakes any attempt.
    private func connected(_ result: Result<NodeLink, any Error>, by attempt: NodeLink.Attempt?) {
        var turns: [(EventLoopPromise<NodeLink>, Result<NodeLink, any Error>)] = []
        state.withLock { state in
            switch (state.phase, attempt) {
            case (.shutDown, _), (.idle, nil), (.connecting, nil): break
            case (.connecting(let own), let attempt?) where own.link === attempt.link: break
            case (.connected(let old), nil): state.others.append(old)
            case (_, .some):
                if case .success(let overtaken) = result { overtaken.close() }
                return
            }
            settings.addresses.working = try? result.get().channel.remoteAddress
            switch (state.phase, result) {
            case (.shutDown, .success(let link)): link.close()
            case (.shutDown, .failure): break
            case (_, .success(let link)):
                state.failures = 0
                state.wasConnected = true
                state.others.removeAll { $0 === link }
                state.phase = .connected(link)
            case (_, .failure(let error)):
                let pause = min(
                    settings.initialBackoff * (1 << min(state.failures, 16)),
                    settings.maximumBackoff)
                state.failures += 1
                state.phase = .idle(
                    restsUntil: (attempt?.began ?? .now) + pause, lastFailure: NotConnected(error))
            }
            do {
                _ = try result.get()
                while !state.waiting.isEmpty, let link = try beginCall(&state) {
                    turns.append((state.waiting.removeFirst(), .success(link)))
                }
            } catch {
                turns += state.waiting.map { ($0, .failure(error)) }
                state.waiting = []
            }
            if state.waiting.isEmpty { state.waiting = [] }
        }
        for (turn, result) in turns {
            turn.completeWith(result)
            // A call that has given up does not use its room.
            if case .success(let link) = result {
                turn.futureResult.whenFailure { _ in link.callEnded() }
            }
        }
    }
}

extension EventLoopPromise where Value: Sendable {
    /// Waits for the result. The cancellation of the task fails the promise.
    func getOrFailOnCancel() async throws -> Value {
        try await withTaskCancellationHandler {
            try await futureResult.get()
        } onCancel: {
            fail(CancellationError())
        }
    }
}
