import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import LatchServiceSupport
import SwiftProtobuf

// `latchd.v1.LatchService` (Docs/ClientAPI.md).
extension LatchService {
    var latchMethods: [Method] {
        let keepAlives = OpenCalls(node) { call, readiness in
            // The client continues on another node.
            if readiness == .stopping, call.isOpen { call.fail(Failure(.shuttingDown)) }
        }
        let observations = ObserveCache()
        return [
            method("LatchService/GrantLease", grantLease),
            method("LatchService/RevokeLease", revokeLease),
            method("LatchService/WatchLease", kind: .serverStreaming, watchLease),
            method("LatchService/Acquire", kind: .serverStreaming, acquire),
            method("LatchService/AcquireInMode", kind: .serverStreaming, acquireInMode),
            method("LatchService/AcquireExtra", kind: .serverStreaming, acquireExtra),
            method("LatchService/Release", release),
            method("LatchService/OpenSession", openSession),
            Method("/latchd.v1.LatchService/KeepAlive", kind: .bidirectional, connect: .latchd) {
                call, _ in
                KeepAliveStream(call, node: node, among: keepAlives).start()
            },
            method("LatchService/CloseSession", closeSession),
            method("LatchService/Join", kind: .serverStreaming, join),
            method("LatchService/Leave", leave),
            method("LatchService/HandOver", handOver),
            method("LatchService/Publish", publish),
            method("LatchService/Evict", evict),
            method("LatchService/Drain", drain),
            method("LatchService/Delete", delete),
            method("LatchService/Observe", kind: .serverStreaming) {
                call, request throws(Failure) in
                try observe(call, request, observations)
            },
            method("LatchService/History", history),
            method("LatchService/CheckToken", checkToken),
            method("LatchService/Identify", identify),
            method("LatchService/Renew", renew),
            method("LatchService/PollAcquire", pollAcquire),
            method("LatchService/PollLease", pollLease),
            method("LatchService/PollLatch", pollLatch),
        ]
    }

    /// Creates a method of `latchd.v1`. The call ends with the failure that `serve` throws.
    func method<Request: SwiftProtobuf.Message>(
        _ name: String, kind: Method.Kind = .unary, for access: Method.Access = .clients,
        _ serve: @escaping @Sendable (Call, Request) throws(Failure) -> Void
    ) -> Method {
        let hasOpenName: Bool = Request() is any OpenNameRequest
        let path: String = "/latchd.v1." + name
        return Method(path, kind: kind, for: access, connect: .latchd) { call, bytes in
            guard let request = call.decode(Request.self, from: bytes) else { return }
            if hasOpenName, call.speaksJSON, let named = request as? any OpenNameRequest {
                return checkNamespace(of: named, in: bytes, call) {
                    do throws(Failure) { try serve(call, request) } catch { call.fail(error) }
                }
            }
            do throws(Failure) {
                try serve(call, request)
            } catch {
                if let numbered = request as? any NumberedRequest,
                    let session = try? numbered.checkedSession()
                {
                    node.useUp(numbered.requestID, of: session.id, on: session.name, for: call)
                }
                call.fail(error)
            }
        }
    }
}

/// A request of a session.
protocol SessionRequest: SwiftProtobuf.Message {
    var session: Latchd_V1_Session { get }
    var hasSession: Bool { get }
}

extension SessionRequest {
    func checkedSession() throws(Failure) -> (name: PrimitiveName, id: SessionID) {
        try LatchRequest.session(session, isPresent: hasSession)
    }
}

/// A request with a request id of its session. A refusal uses up the id too.
protocol NumberedRequest: SessionRequest {
    var requestID: UInt64 { get }
}

extension Latchd_V1_CloseSessionRequest: SessionRequest {}
extension Latchd_V1_JoinRequest: NumberedRequest {}
extension Latchd_V1_LeaveRequest: NumberedRequest {}
extension Latchd_V1_HandOverRequest: NumberedRequest {}
extension Latchd_V1_PublishRequest: NumberedRequest {}

/// A response that shows the latch right after a change.
protocol ChangeResponse: SwiftProtobuf.Message {
    var state: Latchd_V1_LatchState { get set }
    var index: UInt64 { get set }
}

extension Latchd_V1_LeaveResponse: ChangeResponse {}
extension Latchd_V1_HandOverResponse: ChangeResponse {}
extension Latchd_V1_EvictResponse: ChangeResponse {}
extension Latchd_V1_DrainResponse: ChangeResponse {}
