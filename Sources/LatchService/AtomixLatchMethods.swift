import AtomixAPI
import GRPCEdge
import LatchMachine
import LatchNode
import LatchServiceSupport
import SwiftProtobuf

// `atomix.leader.LeaderLatchService`, byte compatible (Docs/Reference/Atomix.md).
// A failure is status ERROR inside an OK call (AW3). Every reply has its header (AW1) and, where
// the contract says so, its latch (AW2).
extension LatchService {
    var atomixLatchMethods: [Method] {
        [
            unary("Create", Atomix_Leader_CreateResponse.self, create),
            unary("KeepAlive", Atomix_Leader_KeepAliveResponse.self, keepAlive),
            unary("Close", Atomix_Leader_CloseResponse.self, close),
            unary("Latch", Atomix_Leader_LatchResponse.self, latch),
            unary("Get", Atomix_Leader_GetResponse.self, get),
            method("Events", kind: .serverStreaming, refuse: refuseStream, events),
        ]
    }

    private func unary<Request: AtomixLatchMessage, Response: AtomixResponse>(
        _ name: String, _ response: Response.Type, _ serve: @escaping Serve<Request>
    ) -> Method {
        method(
            name, kind: .unary,
            refuse: { call, header, failure in
                call.reply(Response(header: .error(session: header.sessionID)), failure: failure)
            }, serve)
    }

    /// Serves a request with a valid header. Throws if the rest of the request is invalid.
    private typealias Serve<Request> =
        @Sendable (Call, Request, AtomixRequest) throws(Failure) -> Void

    /// Creates one of the six methods. Only bytes that are no valid message, and requests without a
    /// header, get a gRPC status (AQ9, AQ10).
    private func method<Request: AtomixLatchMessage>(
        _ name: String, kind: Method.Kind,
        refuse: @escaping @Sendable (Call, Atomix_Headers_RequestHeader, Failure) -> Void,
        _ serve: @escaping Serve<Request>
    ) -> Method {
        @Sendable func end(
            _ call: Call, _ request: Request, _ notText: Set<String>, _ failure: Failure
        ) {
            if Request.isNumbered, let header = try? AtomixRequest(request.header, notText: notText)
            {
                node.useUp(header.requestID, of: header.session, on: header.primitive, for: call)
            }
            refuse(call, request.header, failure)
        }
        let path = "/atomix.leader.LeaderLatchService/" + name
        return Method(path, kind: kind) { call, status, message in
            // The message is too large to read. Only its first field, the header, is decoded.
            var reader = WireReader(message)
            let start = (try? reader.read()) == nil ? [] : Array(message[..<reader.offset])
            let request = (try? Request(serializedBytes: start)) ?? Request()
            let reason: Failure.Reason = message.isEmpty ? .overloaded : .invalid
            end(call, request, [], Failure(reason, status.message))
        } handler: { call, bytes in
            guard let (request, notText) = call.decodeMending(Request.self, from: bytes) else {
                return
            }
            guard request.hasHeader else {
                return call.finish(GRPCStatus(.invalidArgument, "the request has no header"))
            }
            do throws(Failure) {
                let header = try AtomixRequest(request.header, notText: notText)
                try serve(call, request, header)
            } catch {
                end(call, request, notText, error)
            }
        }
    }

    /// Creates the sink of a unary call. `answer` returns nil for a failure.
    private func sink<Response: AtomixResponse>(
        _ call: Call, _ header: AtomixRequest, session: SessionID,
        answer: @escaping (NodeResult) -> Response?
    ) -> ResultSink {
        call.sink(
            about: Subject(name: header.primitive, session: session),
            refuse: { call, failure in
                call.reply(Response(header: .error(session: session)), failure: failure)
            }, answer: answer)
    }

    @Sendable private func create(
        _ call: Call, _ request: Atomix_Leader_CreateRequest, _ header: AtomixRequest
    ) throws(Failure) {
        let timeout = try AtomixRequest.timeoutMilliseconds(
            request.timeout, isPresent: request.hasTimeout)
        let sink = sink(call, header, session: 0) { result -> Atomix_Leader_CreateResponse? in
            guard case .answer(.sessionOpened(let session), let index) = result else { return nil }
            // AS1: session id and index must be above 0, or the client keeps session 0 for ever.
            return .init(header: .init(session: session, index: index))
        }
        let command = Command.openSession(header.primitive, timeoutMilliseconds: timeout)
        node.submit(.command(command, sink), from: call.caller)
    }

    @Sendable private func keepAlive(
        _ call: Call, _ request: Atomix_Leader_KeepAliveRequest, _ header: AtomixRequest
    ) throws(Failure) {
        let session = header.session
        let renewal = Renewal(
            primitive: header.primitive, session: session,
            acknowledgedRequestID: header.requestID,
            streams: try AtomixRequest.streams(request.header))
        // AS11: never a gRPC error, or the client repeats its keep-alive without a pause.
        let sink = sink(call, header, session: session) {
            result -> Atomix_Leader_KeepAliveResponse? in
            guard case .renewed(true, _, _) = result else { return nil }
            return .init(header: .init(session: session))
        }
        node.submit(.renew(renewal, sink), from: call.caller)
    }

    @Sendable private func close(
        _ call: Call, _ request: Atomix_Leader_CloseRequest, _ header: AtomixRequest
    ) {
        let command: Command =
            request.delete
            ? .delete([header.primitive]) : .closeSession(header.primitive, header.session)
        // AS9, AS10: the reply to a delete has an empty header, the reply to a close has its
        // session.
        let session = request.delete ? 0 : header.session
        let sink = sink(call, header, session: session) { result -> Atomix_Leader_CloseResponse? in
            switch result {
            case .answer(.closed, _), .answer(.deleted, _):
                .init(header: .init(session: session))
            case .answer, .renewed, .lease, .latch, .unknownSession, .view, .history, .latches,
                .jobs,
                .primitives,
                .access,
                .failed:
                nil
            }
        }
        node.submit(.command(command, sink), from: call.caller)
    }

    @Sendable private func latch(
        _ call: Call, _ request: Atomix_Leader_LatchRequest, _ header: AtomixRequest
    ) throws(Failure) {
        let session = header.session
        let command = Command.join(
            header.primitive, session, requestID: header.requestID,
            participant: try header.participant(request.participantID))
        let sink = sink(call, header, session: session) { result -> Atomix_Leader_LatchResponse? in
            guard case .answer(.latched(let state, let index), _) = result else { return nil }
            return .with {
                $0.header = .init(session: session, index: header.indexPrefix | index)
                // As in the original server, the stream id of a unary command is its session id.
                $0.header.streamID = session
                $0.header.responseID = 1
                $0.latch = Atomix_Leader_Latch(state)
            }
        }
        node.submit(.command(command, sink), from: call.caller)
    }

    @Sendable private func get(
        _ call: Call, _: Atomix_Leader_GetRequest, _ header: AtomixRequest
    ) {
        let session = header.session
        let query = ReadQuery.get(header.primitive, session, requestID: header.requestID)
        let sink = sink(call, header, session: session) { result -> Atomix_Leader_GetResponse? in
            guard case .latch(let state, let index) = result else { return nil }
            return .with {
                $0.header = .init(session: session, index: header.indexPrefix | index)
                $0.latch = Atomix_Leader_Latch(state)
            }
        }
        node.submit(.read(query, sink), from: call.caller)
    }

    @Sendable private func events(
        _ call: Call, _: Atomix_Leader_EventRequest, _ header: AtomixRequest
    ) throws(Failure) {
        guard header.requestID > 0 else { throw .invalid("a stream needs a request id above 0") }
        let key = StreamKey(session: header.session, stream: header.requestID)
        let command = Command.openStream(
            header.primitive, header.session, requestID: header.requestID, index: header.index)
        let stream = EventsStream(call, header, key: key, node: node)
        node.submit(.subscribe(command, stream), from: call.caller)
    }

    @Sendable private func refuseStream(
        _ call: Call, _ header: Atomix_Headers_RequestHeader, _ failure: Failure
    ) {
        let key = StreamKey(session: header.sessionID, stream: header.requestID)
        call.refuseStream(key, failure, index: node.status.lastApplied)
    }
}
