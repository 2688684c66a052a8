import AtomixAPI
import GRPCEdge
import LatchNode
import LatchServiceSupport
import Sockets
import SwiftProtobuf

// The standard `grpc.health.v1.Health`. A node is SERVING while it has a link to the leader and
// keeps up with it, so that it can decide calls.
extension LatchService {
    var healthMethods: [Method] {
        let path = "/grpc.health.v1.Health/"
        let watchers = OpenCalls(node) { call, readiness in
            call.send(Grpc_Health_V1_HealthCheckResponse(readiness))
            // An open Watch would only delay the end of the process.
            if readiness == .stopping { call.finish() }
        }
        return [
            Method(path + "Check", kind: .unary, for: .everybody) { check($0, $1) },
            Method(path + "Watch", kind: .serverStreaming, for: .everybody) {
                watch($0, $1, watchers)
            },
        ]
    }

    private func check(_ call: Call, _ bytes: UnsafeRawBufferPointer) {
        guard let request = call.decode(Grpc_Health_V1_HealthCheckRequest.self, from: bytes) else {
            return
        }
        guard request.isKnown else {
            return call.finish(
                GRPCStatus(.notFound, "this server has no service \(quoted(request.service))"))
        }
        call.reply(Grpc_Health_V1_HealthCheckResponse(node.status.readiness))
    }

    private func watch(
        _ call: Call, _ bytes: UnsafeRawBufferPointer, _ watchers: OpenCalls
    ) {
        guard let request = call.decode(Grpc_Health_V1_HealthCheckRequest.self, from: bytes) else {
            return
        }
        guard request.isKnown else {
            // The health protocol keeps the stream open, because the service may appear later.
            return call.send(
                Grpc_Health_V1_HealthCheckResponse.with { $0.status = .serviceUnknown })
        }
        call.onCancel = { watchers.remove(call) }
        watchers.add(call)
        // The watchers hear of every change after this one.
        call.send(Grpc_Health_V1_HealthCheckResponse(node.status.readiness))
    }
}

extension Grpc_Health_V1_HealthCheckRequest {
    /// Whether the request names a service here. The empty name stands for the whole server. All
    /// services share the node's health.
    fileprivate var isKnown: Bool {
        service.isEmpty || DescriptorIndex.own.services.contains(service)
    }
}

extension Grpc_Health_V1_HealthCheckResponse {
    fileprivate init(_ readiness: Readiness) {
        self.init()
        status = readiness == .ready ? .serving : .notServing
    }
}
