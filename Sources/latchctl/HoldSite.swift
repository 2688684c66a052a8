import CommandGuard
import Foundation
import LatchClient
import LatchConsole
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

/// The web server of `latchctl hold --http`. It answers from memory, and looks at the deadline of
/// the grant for each request.
final class HoldSite: Sendable {
    private struct State {
        var hold: LatchHold?
        /// Whether the answers promise nothing more, because the hold is about to leave.
        var isLeaving: Bool = false
        /// No answer has promised the latch beyond this moment.
        var promised: ContinuousClock.Instant = .now
        /// The newest observed state of the latch. Nil while no node reports it.
        var latch: LatchInfo?
        /// The error that has ended the observation. Nil after the next observed state.
        var failure: LatchError?
        /// The open connections, oldest first.
        var connections: [any Channel] = []
    }

    /// A further connection ends the oldest one, so that the lease never lacks descriptors.
    private static let mostConnections: Int = min(256, max(1, Int(getdtablesize()) / 4))
    /// The renewals use other threads, so no number of requests stands before them.
    private static let group: MultiThreadedEventLoopGroup = .init(numberOfThreads: 1)
    /// The longest life of a connection. Each has one request.
    private static let patience: TimeAmount = .seconds(10)

    private let endpoint: Endpoint
    /// The latches of the participant.
    private let names: [String]
    private let state: Mutex<State> = Mutex(State())

    /// Listens until the process ends.
    /// - Throws: `ListenFailure`.
    init(listeningOn endpoint: Endpoint, names: [String]) async throws {
        self.endpoint = endpoint
        self.names = names
        let group = Self.group
        _ = try await ServerBootstrap(group: group)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try self.admit(channel) }
            }
            .listen(on: endpoint, group: group)
    }

    private func admit(_ channel: any Channel) throws {
        let oldest = state.withLock { state -> (any Channel)? in
            state.connections.append(channel)
            return state.connections.count > Self.mostConnections
                ? state.connections.removeFirst() : nil
        }
        oldest?.close(promise: nil)
        let limit = channel.eventLoop.scheduleTask(in: Self.patience) {
            channel.close(promise: nil)
        }
        channel.closeFuture.whenComplete { _ in
            limit.cancel()
            self.state.withLock { $0.connections.removeAll { $0 === channel } }
        }
        try channel.pipeline.syncOperations.configureHTTPServerPipeline()
        try channel.pipeline.syncOperations.addHandler(OneRequest(site: self))
    }

    /// Shows `hold` from now on, and observes its latch until the task is cancelled.
    func show(_ hold: LatchHold, on cluster: LatchCluster) -> Task<Void, Never> {
        state.withLock { ($0.hold, $0.isLeaving) = (hold, false) }
        return Task {
            repeat {
                do {
                    for try await news in try cluster.observe(hold.name, namespace: hold.namespace)
                    {
                        note(news.interruption == nil ? news.latch : nil, failure: nil)
                    }
                } catch {
                    if !Task.isCancelled { note(nil, failure: error as? LatchError) }
                }
                // A missing right may come back.
            } while (try? await Task.sleep(for: .seconds(1))) != nil
        }
    }

    /// Answers 503 from now on. Returns the moment at which all its promises are over.
    func withdraw() -> ContinuousClock.Instant {
        state.withLock { state in
            state.isLeaving = true
            return state.promised
        }
    }

    /// Notes a promise. Returns false if it must not be made.
    private func promise(_ remaining: Duration) -> Bool {
        state.withLock { state in
            if !state.isLeaving { state.promised = max(state.promised, .now + remaining) }
            return !state.isLeaving
        }
    }

    /// Reports the beginning and the end of a failure, but not each repetition.
    private func note(_ latch: LatchInfo?, failure: LatchError?) {
        let before = state.withLock { state -> LatchError? in
            defer { (state.latch, state.failure) = (latch, failure) }
            return state.failure
        }
        guard failure?.code != before?.code else { return }
        guard let failure else { return Console.mention("latchctl: --http sees the latch again") }
        Console.mention(
            "\(explain(failure))\n--http cannot see the latch, and tries again every second.")
    }

    fileprivate func answer(_ request: HTTPRequestHead) -> (HTTPResponseStatus, JSONObject) {
        // HAProxy checks with OPTIONS unless it is told otherwise.
        guard [.GET, .HEAD, .OPTIONS].contains(request.method) else {
            return (.methodNotAllowed, ["error": "only GET, HEAD and OPTIONS are answered"])
        }
        let path = request.uri.prefix { $0 != "?" }
        guard path == "/" || path == "/leader" else {
            return (.notFound, ["error": "the paths are / and /leader"])
        }
        let (hold, latch, failure) = state.withLock { ($0.hold, $0.latch, $0.failure) }
        // Read the time first: after the signal of a drain, no answer may promise a later deadline.
        let own = hold?.grant
        let remaining = own?.remaining ?? .zero
        let grant = own?.isDraining == false && promise(remaining) ? own : nil
        let status: HTTPResponseStatus = path == "/" || grant != nil ? .ok : .serviceUnavailable
        guard let hold, !hasForeignHost(request) else { return (status, ["holding": grant != nil]) }
        // The observed state may still name this participant after the end of its grant.
        let other = latch?.holders.first { $0.sessionID != hold.sessionID }
        return (
            status,
            [
                "holding": grant != nil, "participant": hold.participant,
                "holder": grant == nil ? other?.name : hold.participant,
                "fencing_token": grant.map { String($0.fencingToken) }, "term": grant?.term,
                "slot": grant?.slot, "remaining_ms": grant.map { _ in milliseconds(remaining) },
                "latches": grant.flatMap { groupJSON($0.parts, names: names) },
                "latch": latch?.json, "latch_error": failure?.message,
            ]
        )
    }

    /// Whether the request may come from a web page that has pointed its own host name at the
    /// loopback address (DNS rebinding).
    private func hasForeignHost(_ request: HTTPRequestHead) -> Bool {
        // Another port shows a proxy or a tunnel, which gets the whole answer.
        guard endpoint.isLoopback, let host = request.headers.first(name: "host"),
            !host.contains(":") || host.hasSuffix(":\(endpoint.port)")
        else { return false }
        let name: String? = Endpoint.foreignName(
            at: endpoint.port, isHTTP10: request.version == .http1_0
        ) { request.headers.first(name: $0) }
        return name != nil
    }
}

/// Answers the first request of a connection, and closes it.
private final class OneRequest: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private let site: HoldSite
    private var request: HTTPRequestHead?
    private var isAnswered: Bool = false

    init(site: HoldSite) {
        self.site = site
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): request = head
        case .body: break
        case .end: if let request, !isAnswered { answer(request, context) }
        }
    }

    private func answer(_ request: HTTPRequestHead, _ context: ChannelHandlerContext) {
        isAnswered = true
        let (status, json) = site.answer(request)
        let body = ByteBuffer(string: json.text(pretty: false) + "\n")
        let headers: HTTPHeaders = [
            "content-type": "application/json", "content-length": "\(body.readableBytes)",
            "cache-control": "no-store", "allow": "GET, HEAD, OPTIONS", "connection": "close",
            "date": HTTPDate.now,
        ]
        let head = HTTPResponseHead(version: .http1_1, status: status, headers: headers)
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        if request.method != .HEAD {
            context.write(wrapOutboundOut(.body(.byteBuffer(body))), promise: nil)
        }
        let channel = context.channel
        context.writeAndFlush(wrapOutboundOut(.end(nil)))
            .whenComplete { _ in channel.close(promise: nil) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }
}
