import AtomixAPI
import Foundation
import GRPCEdge
import Sockets
import SwiftProtobuf

// The standard `grpc.reflection.v1.ServerReflection`, so that tools such as grpcurl need no .proto
// files. Some tools know only its predecessor v1alpha, which has the same messages.
extension LatchService {
    var reflectionMethods: [Method] {
        ["v1", "v1alpha"].map { version in
            let path = "/grpc.reflection.\(version).ServerReflection/ServerReflectionInfo"
            return Method(path, kind: .bidirectional, for: .everybody) { call, _ in
                call.onMessage = { bytes in
                    guard bytes.count <= DescriptorIndex.maximumRequestBytes else {
                        return call.finish(
                            GRPCStatus(
                                .invalidArgument, "no name here has \(bytes.count) bytes"))
                    }
                    guard
                        let request = call.decode(
                            Grpc_Reflection_V1_ServerReflectionRequest.self, from: bytes)
                    else { return }
                    call.send(DescriptorIndex.own.answer(to: request))
                }
                call.onHalfClose = { call.finish() }
            }
        }
    }
}

extension DescriptorIndex {
    /// The size limit of a request, in bytes. The response contains the request, and a valid
    /// request is not much longer than a name.
    static let maximumRequestBytes = 4 << 10

    /// Returns the response to one request. The stream continues even after an error.
    func answer(
        to request: Grpc_Reflection_V1_ServerReflectionRequest
    ) -> Grpc_Reflection_V1_ServerReflectionResponse {
        .with {
            $0.validHost = request.host
            $0.originalRequest = request
            $0.messageResponse = response(to: request.messageRequest)
        }
    }

    private typealias Response =
        Grpc_Reflection_V1_ServerReflectionResponse.OneOf_MessageResponse

    private func response(
        to request: Grpc_Reflection_V1_ServerReflectionRequest.OneOf_MessageRequest?
    ) -> Response {
        switch request {
        case .fileByFilename(let name):
            return response(files(from: name), "file \(quoted(name))")
        case .fileContainingSymbol(let symbol):
            return response(files(declaring: symbol), "symbol \(quoted(symbol))")
        case .fileContainingExtension(let extended):
            let what = "extension \(extended.extensionNumber) of \(quoted(extended.containingType))"
            return response(nil, what)
        case .allExtensionNumbersOfType(let type):
            guard hasMessage(type) else { return response(nil, "type \(quoted(type))") }
            return .allExtensionNumbersResponse(.with { $0.baseTypeName = type })
        case .listServices:
            return .listServicesResponse(
                .with { list in
                    list.service = services.map { name in .with { $0.name = name } }
                })
        case nil:
            return error(.invalidArgument, "the request asks for nothing that is known here")
        }
    }

    private func response(_ files: [Data]?, _ what: String) -> Response {
        guard let files else { return error(.notFound, "this server has no \(what)") }
        return .fileDescriptorResponse(.with { $0.fileDescriptorProto = files })
    }

    private func error(_ code: GRPCStatusCode, _ message: String) -> Response {
        .errorResponse(
            .with {
                $0.errorCode = Int32(code.rawValue)
                $0.errorMessage = message
            })
    }
}
