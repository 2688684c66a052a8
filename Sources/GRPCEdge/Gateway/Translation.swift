import NIOHTTP1
import Sockets

/// Stands between one call of the ``Gateway`` and its method. It makes messages of the client's
/// JSON, and the bytes of an HTTP answer of the method's messages and status.
final class Translation {
    let request: HTTPRequestHead
    /// Nil if the request reaches no method.
    var conversions: (request: Gateway.Conversion, response: Gateway.Conversion)?
    /// Whether the answer has any number of messages. Its head leaves with the first one.
    var isStream: Bool = false
    /// Nil until the method has answered, unless the server has its own.
    var status: HTTPResponseStatus?
    /// The body of an answer that is no stream. It waits for the status.
    var body: [UInt8] = []
    var headers: HTTPHeaders = ["content-type": "application/json"]
    private(set) var isStreaming: Bool = false

    init(_ request: HTTPRequestHead) { self.request = request }

    /// Whether the body is in the chunks of HTTP/1.1.
    var isChunked: Bool { isStreaming && request.version == .http1_1 }

    /// Takes a message of the method, and returns the bytes to send now.
    func bytes(for message: FramedMessage) throws -> [UInt8] {
        let json: [UInt8]? = try message.bytes.withUnsafeBytes { bytes in
            try conversions?.response(
                UnsafeRawBufferPointer(rebasing: bytes[FramedMessage.prefixBytes...]))
        }
        guard isStream else {
            body = json ?? []
            return []
        }
        (status, isStreaming) = (.ok, true)
        return line("result", json ?? [])
    }

    /// Takes the status of the call, and returns the last bytes.
    ///
    /// An error has the fields of all versions of grpc-gateway, because clients differ.
    func lastBytes(for end: GRPCStatus) -> [UInt8] {
        let http: HTTPResponseStatus = end.code.httpStatus
        if end.code != .ok {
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
        headers.add(name: "content-length", value: String(body.count))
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
