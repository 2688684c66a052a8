import Foundation
import NIOCore
import NIOHTTP1
import Sockets

/// One request for a page.
struct PageRequest: Sendable {
    let path: String
    /// The parameters of the query. If a name is there twice, the first one counts.
    let query: [String: String]
    /// See `Routes.isForeign`.
    let isForeign: Bool

    /// - Parameter uri: The path with its query, from the request line.
    init(uri: String, isForeign: Bool) {
        self.isForeign = isForeign
        // Browsers send a space as "+".
        let parts = URLComponents(string: uri.replacing("+", with: "%20"))
        // The absolute form, which proxies send, may have no path.
        path = parts.map { $0.path.isEmpty ? "/" : $0.path } ?? ""
        let pairs = (parts?.queryItems ?? []).map { ($0.name, $0.value ?? "") }
        query = Dictionary(pairs) { first, _ in first }
    }
}

/// The answer to one request.
struct PageAnswer: Sendable {
    var status: HTTPResponseStatus
    var headers: HTTPHeaders
    var body: ByteBuffer
}

/// Answers the requests of one connection, one after the other.
final class PageHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    /// The time in which a client must read its answer.
    private static let patience = TimeAmount.seconds(10)

    private let routes: Routes
    private let tls: TLSHandler?
    private var isAnswering = false
    /// Whether the client has closed its half of the connection. It may still read.
    private var isInputClosed = false
    /// Succeeds when the socket has taken the newest answer.
    private var lastAnswer: EventLoopFuture<Void>?
    /// Closes the connection unless the client reads its answer in time.
    private var deadline: Scheduled<Void>?

    init(_ routes: Routes, behind tls: TLSHandler?) {
        self.routes = routes
        self.tls = tls
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        // No request needs a body, so a body is ignored.
        guard case .head(let head) = unwrapInboundIn(data) else { return }
        isAnswering = true
        // HAProxy checks the health with OPTIONS.
        guard [.GET, .HEAD, .OPTIONS].contains(head.method) else {
            var answer = routes.plain(
                .methodNotAllowed, "this site only answers GET, HEAD and OPTIONS\n")
            answer.headers.add(name: "allow", value: "GET, HEAD, OPTIONS")
            return send(answer, to: head, keepsAlive: false, context)
        }
        guard isCurrent(context) else { return context.close(promise: nil) }
        let isForeign: Bool = routes.isForeign(head, at: context.localAddress?.port)
        let (routes, request) = (routes, PageRequest(uri: head.uri, isForeign: isForeign))
        let caller: Caller = tls?.caller ?? .unchecked
        if let refusal = routes.refusal(ofForeign: request)
            ?? routes.refusal(of: request, by: caller)
        {
            return send(refusal, to: head, keepsAlive: false, context)
        }
        context.eventLoop.makeFutureWithTask { await routes.answer(request, for: caller) }
            .assumeIsolated()
            .whenSuccess { self.send($0, to: head, keepsAlive: self.keepsAlive(head), context) }
    }

    /// Returns false if an authority has left the files since the connection began, because the
    /// reader's certificate may stand on it. Also notes who shows an old certificate.
    private func isCurrent(_ context: ChannelHandlerContext) -> Bool {
        guard let tls, let credentials = routes.settings.credentials else { return true }
        if case .known(let identity) = tls.caller, case .client(let name) = identity.role {
            let address = context.remoteAddress?.ipAddress ?? "an unknown address"
            credentials.note("\(name) at \(address)", of: tls.authority)
        }
        return tls.epoch == credentials.current.epoch
    }

    /// Whether the connection goes on after the answer. During a rotation of certificates each
    /// request begins a new one, so that readers show their newest certificate.
    private func keepsAlive(_ head: HTTPRequestHead) -> Bool {
        let isRotating = tls != nil && routes.settings.credentials?.current.isRotating == true
        let hasBody =
            head.headers["content-length"].contains { Int($0) != 0 }
            || head.headers.contains(name: "transfer-encoding")
        // The decoder reads nothing after an offer to upgrade, such as Java's offer of HTTP/2.
        return head.isKeepAlive && !isRotating && !hasBody
            && !head.headers.contains(name: "upgrade")
    }

    private func send(
        _ answer: PageAnswer, to request: HTTPRequestHead, keepsAlive: Bool,
        _ context: ChannelHandlerContext
    ) {
        isAnswering = false
        var headers = answer.headers
        headers.add(name: "date", value: HTTPDate.now)
        headers.add(name: "content-length", value: "\(answer.body.readableBytes)")
        let closes = !keepsAlive || isInputClosed || headers["connection"].contains("close")
        if closes || request.version == .http1_0 {
            headers.replaceOrAdd(name: "connection", value: closes ? "close" : "keep-alive")
        }
        let head = HTTPResponseHead(version: .http1_1, status: answer.status, headers: headers)
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        if request.method != .HEAD {
            context.write(wrapOutboundOut(.body(.byteBuffer(answer.body))), promise: nil)
        }
        let sent = context.eventLoop.makePromise(of: Void.self)
        lastAnswer = sent.futureResult
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: sent)
        if closes { close(after: sent.futureResult, context) }
    }

    private func close(after answer: EventLoopFuture<Void>?, _ context: ChannelHandlerContext) {
        guard let answer else { return context.close(promise: nil) }
        answer.assumeIsolated().whenComplete { _ in context.close(promise: nil) }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        let channel = context.channel
        deadline?.cancel()
        deadline =
            channel.isWritable
            ? nil
            : context.eventLoop.scheduleTask(in: Self.patience) { channel.close(promise: nil) }
        context.fireChannelWritabilityChanged()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is IdleStateHandler.IdleStateEvent, !isAnswering { context.close(promise: nil) }
        if event as? ChannelEvent == .inputClosed {
            isInputClosed = true
            if !isAnswering { close(after: lastAnswer, context) }
        }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }
}
