import NIOCore
import NIOHTTP1

/// NIO's decoder of HTTP/1, which goes on after a declined offer of HTTP/2.
///
/// NIO reads nothing after an offer to upgrade, and Java's client makes one with each request.
final class RequestDecoder: ByteToMessageDecoder {
    typealias InboundOut = HTTPServerRequestPart

    private let limits: NIOHTTPDecoderLimitConfiguration
    private var inner: HTTPRequestDecoder
    private var isInOffer: Bool = false
    private var hasStopped: Bool = false

    init(headBytes: Int) {
        var limits: NIOHTTPDecoderLimitConfiguration = NIOHTTPDecoderLimitConfiguration()
        (limits.maxHeaderFieldSize, limits.maxHeaderListSize) = (headBytes, headBytes)
        self.limits = limits
        inner = HTTPRequestDecoder(limitConfiguration: limits)
    }

    /// Whether a request offers HTTP/2 in a usual spelling. Only then is it sure that NIO stops
    /// exactly at its end.
    static func isOffer(_ head: HTTPRequestHead) -> Bool {
        guard head.headers.first(name: "upgrade") == "h2c",
            let options = head.headers.first(name: "connection")?.lowercased()
        else { return false }
        return options == "upgrade" || options.utf8.starts(with: "upgrade,".utf8)
            || options == "http2-settings,upgrade" || options == "http2-settings, upgrade"
    }

    /// The next handler calls this with each part, as soon as it gets it.
    func note(_ part: HTTPServerRequestPart) {
        switch part {
        case .head(let head): isInOffer = Self.isOffer(head)
        case .body: break
        case .end: hasStopped = isInOffer
        }
    }

    func decode(context: ChannelHandlerContext, buffer: inout ByteBuffer) throws -> DecodingState {
        let state: DecodingState = try inner.decode(context: context, buffer: &buffer)
        guard hasStopped else { return state }
        inner.decoderRemoved(context: context)
        (inner, hasStopped) = (HTTPRequestDecoder(limitConfiguration: limits), false)
        inner.decoderAdded(context: context)
        return .continue
    }

    func decodeLast(context: ChannelHandlerContext, buffer: inout ByteBuffer, seenEOF: Bool) throws
        -> DecodingState
    {
        try inner.decodeLast(context: context, buffer: &buffer, seenEOF: seenEOF)
    }

    func decoderAdded(context: ChannelHandlerContext) { inner.decoderAdded(context: context) }
    func decoderRemoved(context: ChannelHandlerContext) { inner.decoderRemoved(context: context) }
}
