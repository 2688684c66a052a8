import NIOCore
import NIOHTTP1
import Sockets

// A request in plain HTTP, of any version, becomes a call.

extension Connection {
    /// Stands in for a method if the server itself answers. It is in no meter.
    private static let noMethod: Method = Method("", kind: .unary) { _, _ in }

    /// Opens the call of a request, or answers it.
    func openGatewayCall(_ request: HTTPRequestHead, _ streamID: Int32) {
        let translation = Translation(request)
        func end(_ code: GRPCStatusCode, _ text: String = "", as status: HTTPResponseStatus? = nil)
        {
            translation.status = status
            answer(translation, with: GRPCStatus(code, text), streamID)
        }
        func allow(_ methods: String) {
            translation.headers.add(name: "allow", value: methods)
            end(.unimplemented, "this path answers only \(methods)", as: .methodNotAllowed)
        }
        guard !request.isFromForeignPage else {
            return end(.permissionDenied, "web pages may not use this port: send no Origin header")
        }
        switch settings.gateway?.route(request.path) {
        case nil:
            let path: String = quoted(shortened(request.path, to: 100))
            end(.notFound, "there is no path \(path); gRPC needs HTTP/2, and JSON a path in /v3/")
        case .page(let json, let isWell):
            // HAProxy checks the health with OPTIONS.
            guard [.GET, .HEAD, .OPTIONS].contains(request.method) else {
                return allow("GET, HEAD, OPTIONS")
            }
            translation.body = Array(json.utf8)
            end(.ok, as: isWell ? .ok : .serviceUnavailable)
        case .method(let path, let decode, let encode):
            guard request.method == .POST else { return allow("POST") }
            translation.conversions = (decode, encode)
            if let refusal = refusal(toHostOf: request) ?? open(path, translation, streamID) {
                end(refusal.code, refusal.message)
            }
        }
    }

    /// Answers a request that reaches no method.
    func answer(_ translation: Translation, with status: GRPCStatus, _ streamID: Int32) {
        let call = Call(
            streamID: streamID, method: Self.noMethod, deadline: nil, connection: self,
            translation: translation)
        guard link(call) else {
            session?.reset(streamID, because: .refused)
            return setNeedsFlush()
        }
        guard session?.adopt(call) == true else { return unlink(call) }
        call.finish(status)
    }

    /// With TLS the browser checks the name itself, and it speaks HTTP/2 only there.
    private func refusal(toHostOf request: HTTPRequestHead) -> GRPCStatus? {
        switch caller {
        case .known, .nobody: return nil
        case .unchecked, .plaintext: break
        }
        guard settings.endpoint.isLoopback,
            let name = request.foreignName(at: settings.endpoint.port),
            settings.gateway?.isOwnHost(name) != true
        else { return nil }
        return GRPCStatus(
            .permissionDenied,
            "this port does not answer under that host name: use localhost or 127.0.0.1. "
                + "A proxy must send one of them as Host, or add a Via header")
    }

    /// Returns the reason if the call is not opened.
    private func open(_ path: String, _ translation: Translation, _ streamID: Int32) -> GRPCStatus?
    {
        let headers: HTTPHeaders = translation.request.headers
        var deadline: NIODeadline?
        if let text = headers.first(name: "grpc-timeout") {
            guard let timeout = Array(text.utf8).withUnsafeBufferPointer(GRPCTimeout.parse) else {
                return GRPCStatus(.invalidArgument, "grpc-timeout is malformed")
            }
            deadline = loop.now + timeout
        }
        guard let index = Array(path.utf8).withUnsafeBufferPointer(shared.methods.index) else {
            return GRPCStatus(.unimplemented, "this server has no such method")
        }
        translation.isStream = shared.methods.methods[index].kind != .unary
        return open(index, streamID, until: deadline, translation) { call in
            call.needsLeader = headers.first(name: "grpc-metadata-hasleader") == "true"
            call.armDeadline()
            call.expect(bytes: headers.first(name: "content-length").flatMap { Int($0) } ?? 0)
            if call.isOpen, headers.first(name: "expect")?.lowercased() == "100-continue" {
                session?.invite(call)
                setNeedsFlush()
            }
        }
    }
}

extension HTTPRequestHead {
    /// The path without a query and without empty parts. Proxies may send a whole URL.
    fileprivate var path: String {
        let slash: UInt8 = UInt8(ascii: "/")
        let parts = uri.utf8.prefix { $0 != UInt8(ascii: "?") }.split(separator: slash)
        let own = parts.dropFirst(uri.utf8.first == slash ? 0 : 2)
        return "/" + own.map { String(decoding: $0, as: UTF8.self) }.joined(separator: "/")
    }
}
