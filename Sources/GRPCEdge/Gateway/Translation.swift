import NIOHTTP1
import Sockets

/// Stands between one call in plain HTTP and its method. It makes the bytes of an HTTP answer of
/// the method's messages and status, in the form of the ``Gateway`` or of the Connect protocol.
final class Translation {
    /// The form of both bodies.
    enum Format {
        case json
        case protobuf
        /// A stream of Connect, which is only refused.
        case envelopes
    }

    static let json: String = "application/json"

    let request: HTTPRequestHead
    /// Nil if the answer has the form of the gateway.
    var connect: ConnectAPI?
    var format: Format = .json
    /// Whether the body of the request is compressed.
    var isCompressed: Bool = false
    /// Nil unless the request reaches a method through the gateway.
    var conversions: (request: Gateway.Conversion, response: Gateway.Conversion)?
    /// Whether the answer has any number of messages. Its head leaves with the first one.
    var isStream: Bool = false
    /// Nil until the method has answered, unless the server has its own.
    var status: HTTPResponseStatus?
    /// The body of an answer that is no stream. It waits for the status.
    var body: [UInt8] = []
    var contentType: String = Translation.json
    /// The fields that only some answers have.
    var headers: HTTPHeaders = HTTPHeaders()
    /// See Call+EarlyAnswer.swift.
    var delayedSinceSweep: Int?
    private var contentLength: Int?
    private var isInvited: Bool = false
    private(set) var isStreaming: Bool = false

    init(_ request: HTTPRequestHead) { self.request = request }

    /// Whether the body is in the chunks of HTTP/1.1.
    var isChunked: Bool { isStreaming && request.version == .http1_1 }

    /// Calls `body` with each header field of the answer.
    func forEachField(_ body: (_ name: String, _ value: String) -> Void) {
        body("content-type", contentType)
        body("date", HTTPDate.now)
        // RFC 9110 §15.5.2 demands a challenge, although TLS has no registered scheme.
        if status == .unauthorized { body("www-authenticate", #"Certificate realm="latchd""#) }
        for (name, value) in headers { body(name, value) }
        if let contentLength { body("content-length", String(contentLength)) }
    }

    /// Returns whether the client waits for the status 100, only once.
    func takeInvitation() -> Bool {
        defer { isInvited = true }
        return !isInvited && request.headers.first(name: "expect")?.lowercased() == "100-continue"
    }

    /// Returns the failure for another method of HTTP, and sets its status.
    func refusal(allowing methods: String) -> GRPCStatusFailure {
        status = .methodNotAllowed
        headers.add(name: "allow", value: methods)
        return GRPCStatusFailure(.unimplemented, "this path answers only \(methods)")
    }

    /// Takes a message of the method, and returns the bytes to send now. Nil if it has no JSON.
    func bytes(for message: FramedMessage) -> [UInt8]? {
        guard format == .json else {
            body = Array(message.bytes[FramedMessage.prefixBytes...])
            return []
        }
        let json: [UInt8]? = try? message.bytes.withUnsafeBytes { bytes in
            try conversions?.response(
                UnsafeRawBufferPointer(rebasing: bytes[FramedMessage.prefixBytes...]))
        }
        guard let json else { return nil }
        guard isStream else {
            body = json
            return []
        }
        (status, isStreaming) = (.ok, true)
        return line("result", json)
    }

    /// Takes the status of the call, and returns the last bytes.
    ///
    /// The gateway's error has the fields of all versions of grpc-gateway, because clients differ.
    func lastBytes(for end: GRPCStatus, _ trailers: ConnectAPI.Trailers) -> [UInt8] {
        let http: HTTPResponseStatus = end.code.httpStatus
        if end.code != .ok, let connect {
            describe(end, trailers, of: connect)
        } else if end.code != .ok {
            let (text, code) = (jsonString(end.message), end.code.rawValue)
            let fields: String = #""code":\#(code),"message":\#(text)"#
            if isStreaming {
                let older: String =
                    #""grpc_code":\#(code),"http_code":\#(http.code),"http_status":"\#(http.reasonPhrase)""#
                return line("error", Array("{\(older),\(fields)}".utf8))
            }
            body = Array(#"{"error":\#(text),\#(fields)}"#.utf8)
        }
        guard !isStreaming else { return [] }
        status = status ?? http
        contentLength = body.count
        defer { body = [] }
        return request.method == .HEAD ? [] : body
    }

    /// Returns one message of a stream. Some clients parse each chunk by itself.
    private func line(_ name: String, _ json: [UInt8]) -> [UInt8] {
        var line: [UInt8] = Array("{\"\(name)\":".utf8)
        line += json
        line += "}\n".utf8
        guard isChunked else { return line }
        line.insert(contentsOf: "\(String(line.count, radix: 16))\r\n".utf8, at: 0)
        line += "\r\n".utf8
        return line
    }
}

extension GRPCStatusCode {
    fileprivate var httpStatus: HTTPResponseStatus {
        switch self {
        case .ok: .ok
        case .invalidArgument, .failedPrecondition, .outOfRange: .badRequest
        case .unauthenticated: .unauthorized
        case .permissionDenied: .forbidden
        case .notFound: .notFound
        case .cancelled: .requestTimeout
        case .alreadyExists, .aborted: .conflict
        case .resourceExhausted: .tooManyRequests
        case .unknown, .internalError, .dataLoss: .internalServerError
        case .unimplemented: .notImplemented
        case .unavailable: .serviceUnavailable
        case .deadlineExceeded: .gatewayTimeout
        }
    }
}
