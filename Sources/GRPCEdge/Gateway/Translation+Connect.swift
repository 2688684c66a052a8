import NIOCore
import NIOHTTP1
import Sockets

// The header fields and the errors of the Connect protocol.

extension Translation {
    /// Takes the form of the body from the header fields, and returns the timeout.
    func negotiate(with method: Method) throws(GRPCStatusFailure) -> TimeAmount? {
        let type: String = request.mediaType
        guard method.kind == .unary else {
            if type == "application/connect+json" || type == "application/connect+proto" {
                (format, contentType) = (.envelopes, type)
            }
            let twin: String = connect?.unaryTwins[method.path].map { "call \($0), or " } ?? ""
            throw GRPCStatusFailure(
                .unimplemented, "this method is a stream, which Connect lacks here: \(twin)use gRPC"
            )
        }
        if type == "application/proto" {
            (format, contentType) = (.protobuf, type)
        } else if type != Self.json {
            status = .unsupportedMediaType
            headers.add(name: "accept-post", value: "application/json, application/proto")
            throw GRPCStatusFailure(
                .invalidArgument,
                "Content-Type is \(type.isEmpty ? "missing" : quoted(type)): send application/json "
                    + "(curl --json) or application/proto; gRPC needs HTTP/2")
        }
        if let version = request.headers.first(name: "connect-protocol-version"), version != "1" {
            throw GRPCStatusFailure(
                .invalidArgument, "connect-protocol-version is \(quoted(version)): send 1")
        }
        try takeEncoding()
        guard let text = request.headers.first(name: "connect-timeout-ms") else { return nil }
        guard text.utf8.count <= 10, let milliseconds = UInt64(text) else {
            throw GRPCStatusFailure(
                .invalidArgument, "connect-timeout-ms is \(quoted(text)): send at most ten digits")
        }
        return .milliseconds(Int64(milliseconds))
    }

    private func takeEncoding() throws(GRPCStatusFailure) {
        guard let name = request.headers.first(name: "content-encoding") else { return }
        switch Array(name.lowercased().utf8).withUnsafeBufferPointer(MessageEncoding.init) {
        case .identity: break
        case .zlib: isCompressed = true
        case .unknown:
            headers.add(name: "accept-encoding", value: "gzip, deflate")
            throw GRPCStatusFailure(
                .unimplemented, "Content-Encoding is \(quoted(name)): use gzip, deflate or none")
        }
    }

    /// Sets the body and the header fields of a failure.
    func describe(_ failure: GRPCStatus, _ trailers: ConnectAPI.Trailers, of api: ConnectAPI) {
        var trailers: ConnectAPI.Trailers = trailers
        let detail: String = api.detail(failure.code, &trailers)
        let (code, text): (String, String) = (failure.code.word, jsonString(failure.message))
        let error: String = #"{"code":"\#(code)","message":\#(text),"details":[\#(detail)]}"#
        guard format != .envelopes else {
            // The client of a stream reads an error only from the closing message, whose flag is 2.
            body = FramedMessage(prefixing: Array(#"{"error":\#(error)}"#.utf8)).bytes
            body[0] = 2
            status = .ok
            return
        }
        (body, contentType) = (Array(error.utf8), Self.json)
        if failure.code == .cancelled { status = .custom(code: 499, reasonPhrase: "Cancelled") }
        for (name, value) in trailers {
            var block: HeaderBlock = HeaderBlock()
            block.append("", encoding: value)
            let encoded: String = String(decoding: block.bytes, as: UTF8.self)
            headers.add(name: "trailer-" + name, value: encoded)
        }
    }
}

extension GRPCStatusCode {
    fileprivate var word: String {
        switch self {
        case .ok, .unknown: "unknown"
        case .cancelled: "canceled"
        case .invalidArgument: "invalid_argument"
        case .deadlineExceeded: "deadline_exceeded"
        case .notFound: "not_found"
        case .alreadyExists: "already_exists"
        case .permissionDenied: "permission_denied"
        case .resourceExhausted: "resource_exhausted"
        case .failedPrecondition: "failed_precondition"
        case .aborted: "aborted"
        case .outOfRange: "out_of_range"
        case .unimplemented: "unimplemented"
        case .internalError: "internal"
        case .unavailable: "unavailable"
        case .dataLoss: "data_loss"
        case .unauthenticated: "unauthenticated"
        }
    }
}
