import NIOCore
import NIOHTTP1
import Sockets

// A request in plain HTTP, of any version, becomes a call.

extension Connection {
    /// Stands in for a method if the server itself answers. It is in no meter.
    private static let noMethod: Method = Method("", kind: .unary) { _, _ in }

    /// Opens the call of a request, or answers it.
    func openGatewayCall(_ request: HTTPRequestHead, _ streamID: Int32) {
        let translation = Translation(request.trimmed)
        do {
            try route(translation, streamID)
        } catch {
            answer(translation, with: error.status, trailers: error.trailers, streamID)
        }
    }

    /// Answers a request that reaches no method.
    func answer(
        _ translation: Translation, with status: GRPCStatus, trailers: ConnectAPI.Trailers = [],
        _ streamID: Int32
    ) {
        let call = Call(
            streamID: streamID, method: Self.noMethod, deadline: nil, connection: self,
            translation: translation)
        guard link(call) else {
            session?.reset(streamID, because: .refused)
            return setNeedsFlush()
        }
        guard session?.adopt(call) == true else { return unlink(call) }
        call.finish(status, trailers: trailers)
    }

    private func route(_ translation: Translation, _ streamID: Int32) throws(GRPCStatusFailure) {
        let (request, table): (HTTPRequestHead, MethodTable) = (translation.request, shared.methods)
        let exact: Int? = table.index(ofText: request.uri)
        let path: String = exact == nil ? request.path : request.uri
        translation.connect = table.connect(at: path)
        guard !request.isFromForeignPage else {
            throw GRPCStatusFailure(
                .permissionDenied, "web pages may not use this port: send no Origin header")
        }
        switch translation.connect == nil ? settings.gateway?.route(path) : nil {
        case nil:
            guard let index = exact ?? table.index(ofText: path) else {
                translation.status = .notFound
                throw GRPCStatusFailure(
                    translation.connect == nil ? .notFound : .unimplemented,
                    "there is no path \(quoted(shortened(path, to: 100))); gRPC needs HTTP/2, and "
                        + "JSON a path in /v3/ or a method such as /latchd.v1.Cluster/Status")
            }
            try admit(translation)
            guard table.methods[index].connect != nil else {
                // The gRPC specification demands this status.
                translation.status = .unsupportedMediaType
                throw GRPCStatusFailure(.unimplemented, "this method takes only gRPC, in HTTP/2")
            }
            let timeout: TimeAmount? = try translation.negotiate(with: table.methods[index])
            try open(index, translation, streamID, within: timeout)
        case .page(let json, let isWell):
            // HAProxy checks the health with OPTIONS.
            guard [.GET, .HEAD, .OPTIONS].contains(request.method) else {
                throw translation.refusal(allowing: "GET, HEAD, OPTIONS")
            }
            translation.body = Array(json.utf8)
            translation.status = isWell ? .ok : .serviceUnavailable
            answer(translation, with: .ok, streamID)
        case .method(let path, let decode, let encode):
            try admit(translation)
            guard let index = table.index(ofText: path) else {
                throw GRPCStatusFailure(.unimplemented, "this server has no such method")
            }
            translation.conversions = (decode, encode)
            translation.isStream = table.methods[index].kind != .unary
            try open(index, translation, streamID, within: grpcTimeout(of: request))
        }
    }

    /// Checks what all calls in plain HTTP have in common.
    private func admit(_ translation: Translation) throws(GRPCStatusFailure) {
        let request: HTTPRequestHead = translation.request
        guard request.method == .POST else { throw translation.refusal(allowing: "POST") }
        if let text = request.objectionToHost { throw GRPCStatusFailure(.invalidArgument, text) }
        guard !hasForeignHost(request) else {
            throw GRPCStatusFailure(
                .permissionDenied,
                "this port does not answer under that host name: use localhost or 127.0.0.1. "
                    + "A proxy must send one of them as Host, or add a Via header")
        }
        if let addressee = settings.addressee, request.isMisdirected(at: addressee) {
            throw addressee.refusal
        }
    }

    /// With TLS the browser checks the name itself, and it speaks HTTP/2 only there.
    private func hasForeignHost(_ request: HTTPRequestHead) -> Bool {
        switch caller {
        case .known, .nobody: return false
        case .unchecked, .plaintext: break
        }
        guard shared.isOnLoopback, let name = request.foreignName(at: settings.endpoint.port) else {
            return false
        }
        return settings.gateway?.isOwnHost(name) != true
    }

    private func grpcTimeout(of request: HTTPRequestHead) throws(GRPCStatusFailure) -> TimeAmount? {
        guard let text = request.headers.first(name: "grpc-timeout") else { return nil }
        guard let timeout = Array(text.utf8).withUnsafeBufferPointer(GRPCTimeout.parse) else {
            throw GRPCStatusFailure(.invalidArgument, "grpc-timeout is malformed")
        }
        return timeout
    }

    private func open(
        _ index: Int, _ translation: Translation, _ streamID: Int32, within timeout: TimeAmount?
    ) throws(GRPCStatusFailure) {
        let headers: HTTPHeaders = translation.request.headers
        let deadline: NIODeadline? = timeout.map { loop.now + $0 }
        let refusal: GRPCStatusFailure? = open(index, streamID, until: deadline, translation) {
            call in
            call.needsLeader = headers.first(name: "grpc-metadata-hasleader") == "true"
            call.armDeadline()
            call.expect(bytes: headers.first(name: "content-length").flatMap { Int($0) } ?? 0)
            if call.isOpen, translation.takeInvitation() {
                session?.invite(call)
                setNeedsFlush()
            }
        }
        if let refusal { throw refusal }
    }
}

extension MethodTable {
    fileprivate func index(ofText path: String) -> Int? {
        var path: String = path
        return path.withUTF8 { index(of: $0) }
    }

    /// Returns the API to which a path belongs, even if it names no method.
    func connect(at path: String) -> ConnectAPI? {
        methods.first { $0.connect.map { path.utf8.starts(with: $0.prefix.utf8) } == true }?.connect
    }
}
