import AtomixAPI
import LatchAPI
import LatchMachine
import SwiftProtobuf

@testable import LatchService

/// Input: the number of a request message, and the message. An accepted message must have the same
/// meaning after it was encoded again, and must pass or fail the service's checks without a trap.
/// The numbers of ``ServiceCall`` run a whole call.
func fuzzClientRequest(_ input: [UInt8]) throws(FuzzFinding) {
    var reader = InputReader(input)
    let number = reader.byte()
    let bytes = reader.remaining()
    if let call = ServiceCall(rawValue: number) { return try call.run(bytes) }
    FuzzWork.countRequests()
    switch number % 12 {
    case 0:
        let request = try check(Atomix_Leader_CreateRequest.self, "Create", bytes)
        if let request { try checkTimeout(request.timeout, request.hasTimeout) }
    case 1: _ = try check(Atomix_Leader_KeepAliveRequest.self, "KeepAlive", bytes)
    case 2: _ = try check(Atomix_Leader_CloseRequest.self, "Close", bytes)
    case 3: _ = try check(Atomix_Leader_LatchRequest.self, "Latch", bytes)
    case 4: _ = try check(Atomix_Leader_GetRequest.self, "Get", bytes)
    case 5: _ = try check(Atomix_Leader_EventRequest.self, "Events", bytes)
    case 6: _ = try message(Atomix_Controller_GetPartitionGroupsRequest.self, bytes)
    case 7: _ = try message(Atomix_Primitive_GetPrimitivesRequest.self, bytes)
    case 8: _ = try message(Latchd_V1_StatusRequest.self, bytes)
    case 9:
        let request = try message(Latchd_V1_ListLatchesRequest.self, bytes)
        if let request { try checkPageToken(request.pageToken) }
    case 10: _ = try message(Latchd_V1_GetLatchRequest.self, bytes)
    default: _ = try message(Grpc_Health_V1_HealthCheckRequest.self, bytes)
    }
}

/// Returns the message. Nil if the bytes are none.
func message<Request: SwiftProtobuf.Message & Equatable>(
    _ type: Request.Type, _ bytes: [UInt8]
) throws(FuzzFinding) -> Request? {
    guard let request = try? Request(serializedBytes: bytes) else { return nil }
    guard let encoded: [UInt8] = try? request.serializedBytes(),
        let again = try? Request(serializedBytes: encoded), again == request
    else { throw FuzzFinding("\(Request.protoMessageName) changes when it is encoded") }
    return request
}

/// Checks that only a malformed message, or one without a header, gets a gRPC status: a stock
/// client repeats such a call for ever. Returns the request if it is valid.
private func check<Request: AtomixLatchMessage & Equatable>(
    _ type: Request.Type, _ method: String, _ bytes: [UInt8]
) throws(FuzzFinding) -> Request? {
    let request = try message(type, bytes)
    let stage = try ServiceStage("/atomix.leader.LeaderLatchService/" + method)
    // An open stream and its call hold each other, until the connection ends.
    defer { try? stage.end() }
    stage.send(bytes)
    let asked = stage.takeRequests()
    guard let status = try stage.trailers()?["grpc-status"] else {
        guard asked.count == 1 else { throw FuzzFinding("\(method) waits for nothing") }
        return request
    }
    guard status == "0" || status == "3" && request?.hasHeader != true else {
        throw FuzzFinding("\(method) ends with status \(status)")
    }
    if let request, request.hasHeader { try check(request.header) }
    return request
}

private func check(_ header: Atomix_Headers_RequestHeader) throws(FuzzFinding) {
    guard let request = try? AtomixRequest(header, notText: []) else { return }
    guard !request.primitive.name.isEmpty, request.primitive.name.utf8.count <= Limits.nameBytes,
        request.primitive.namespace.utf8.count <= Limits.nameBytes,
        (try? AtomixRequest.streams(header))?.count ?? 0 <= 256
    else { throw FuzzFinding("a request past a limit was accepted") }
}

private func checkTimeout(
    _ timeout: Google_Protobuf_Duration, _ isPresent: Bool
) throws(FuzzFinding) {
    let accepted = try? AtomixRequest.timeoutMilliseconds(timeout, isPresent: isPresent)
    guard let accepted else { return }
    guard
        (Limits.minimumTimeoutMilliseconds...Limits.maximumTimeoutMilliseconds).contains(accepted)
    else { throw FuzzFinding("a timeout of \(accepted) ms was accepted") }
}

private func checkPageToken(_ token: String) throws(FuzzFinding) {
    guard let name = PrimitiveName(pageToken: token) else { return }
    guard PrimitiveName(pageToken: name.pageToken) == name else {
        throw FuzzFinding("page token \(token) is another name when it is made again")
    }
}

/// A request of each kind with all its fields.
let clientRequestSeeds: [[UInt8]] = {
    let header = Atomix_Headers_RequestHeader.with {
        $0.name = .with {
            $0.namespace = "apps"
            $0.name = "demo"
        }
        $0.sessionID = 3
        $0.requestID = 2
        $0.index = 300
        $0.streams = [
            .with {
                $0.streamID = 2
                $0.responseID = 4
            }
        ]
    }
    let messages: [any SwiftProtobuf.Message] = [
        Atomix_Leader_CreateRequest.with {
            $0.header = header
            $0.timeout = .with {
                $0.seconds = 5
                $0.nanos = 1_000_000
            }
        },
        Atomix_Leader_KeepAliveRequest.with { $0.header = header },
        Atomix_Leader_CloseRequest.with {
            $0.header = header
            $0.delete = true
        },
        Atomix_Leader_LatchRequest.with {
            $0.header = header
            $0.participantID = "alpha"
        },
        Atomix_Leader_GetRequest.with { $0.header = header },
        Atomix_Leader_EventRequest.with { $0.header = header },
        Atomix_Controller_GetPartitionGroupsRequest.with {
            $0.id = .with {
                $0.namespace = "apps"
                $0.name = "raft"
            }
        },
        Atomix_Primitive_GetPrimitivesRequest.with {
            $0.type = "leader"
            $0.namespace = "apps"
        },
        Latchd_V1_StatusRequest(),
        Latchd_V1_ListLatchesRequest.with {
            $0.namespace = "apps"
            $0.prefix = "d"
            $0.pageSize = 10
            $0.pageToken = "4:appsdemo"
        },
        Latchd_V1_GetLatchRequest.with {
            $0.namespace = "apps"
            $0.name = "demo"
        },
        Grpc_Health_V1_HealthCheckRequest.with { $0.service = "latchd.v1.Cluster" },
    ]
    return messages.enumerated().map { number, message in
        [UInt8(number)] + ((try? message.serializedBytes()) ?? [])
    } + ServiceCall.seeds
}()
