import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import LatchServiceSupport
import SwiftProtobuf

// A person who leaves the namespace out of JSON means "default". A generated client leaves out the
// empty one, which Atomix's clients use. So such a name must exist in the empty namespace.

/// A request that succeeds without its latch. Any other fails by itself for a wrong name.
protocol OpenNameRequest {
    var latches: [Latchd_V1_LatchName] { get }
    /// Whether it ends a pause or an expectation. For other requests those are no evidence, because
    /// they may come from the same mistake.
    var endsJob: Bool { get }
}

extension OpenNameRequest {
    var endsJob: Bool { false }

    /// Returns the valid names that have no namespace in its JSON. `null` is none.
    func bareNames(in json: UnsafeRawBufferPointer) -> [PrimitiveName] {
        guard latches.contains(where: { $0.namespace.isEmpty }),
            latches.count <= LatchRequest.maximumLatchesOfDeletion,
            let body = try? Google_Protobuf_Struct(jsonUTF8Bytes: [UInt8](json))
        else { return [] }
        var values: [Google_Protobuf_Value] = body.fields["latches"]?.listValue.values ?? []
        if let one: Google_Protobuf_Value = body.fields["latch"] { values = [one] }
        return zip(latches, values).compactMap { latch, value -> PrimitiveName? in
            if case .stringValue? = value.structValue.fields["namespace"]?.kind { return nil }
            return try? LatchRequest.name(latch, isPresent: true)
        }
    }
}

extension Latchd_V1_DeleteRequest: OpenNameRequest {}

extension Latchd_V1_PauseRequest: OpenNameRequest {
    var latches: [Latchd_V1_LatchName] { [latch] }
}

extension Latchd_V1_ResumeRequest: OpenNameRequest {
    var latches: [Latchd_V1_LatchName] { [latch] }
    var endsJob: Bool { true }
}

extension Latchd_V1_ExpectRequest: OpenNameRequest {
    var latches: [Latchd_V1_LatchName] { [latch] }
    var endsJob: Bool { !hasExpectation }
}

extension Latchd_V1_OpenSessionRequest: OpenNameRequest {
    var latches: [Latchd_V1_LatchName] { [latch] }
}

extension Latchd_V1_CheckTokenRequest: OpenNameRequest {
    var latches: [Latchd_V1_LatchName] { [latch] }
}

extension Latchd_V1_HistoryRequest: OpenNameRequest {
    var latches: [Latchd_V1_LatchName] { evenIfMissing ? [latch] : [] }
}

extension Latchd_V1_PollLatchRequest: OpenNameRequest {
    /// A later poll follows its latch through a deletion.
    var latches: [Latchd_V1_LatchName] { version.isEmpty ? [latch] : [] }
}

extension LatchService {
    /// Calls `serve` unless the JSON lacks a namespace by mistake.
    func checkNamespace(
        of request: any OpenNameRequest, in json: UnsafeRawBufferPointer, _ call: Call,
        then serve: @escaping () -> Void
    ) {
        let names: [PrimitiveName] = request.bareNames(in: json)
        if names.isEmpty { return serve() }
        find(oneOf: names[...], asJob: request.endsJob, call, then: serve)
    }

    private func find(
        oneOf names: ArraySlice<PrimitiveName>, asJob: Bool, _ call: Call,
        then serve: @escaping () -> Void
    ) {
        guard let name: PrimitiveName = names.first else { return call.fail(Failure.noNamespace) }
        let sink: ResultSink = ResultSink(on: call.loop, canAskElsewhere: true) { result in
            guard call.isOpen else { return }
            if case .jobs(let rows) = result {
                if rows.first?.name == name { return serve() }
                find(oneOf: names, asJob: false, call, then: serve)
            } else if case .view(let latch, _) = result {
                if latch != nil { return serve() }
                find(oneOf: names.dropFirst(), asJob: false, call, then: serve)
            } else {
                call.fail(Subject(name: name).failure(result))
            }
        }
        let query: ReadQuery =
            asJob ? .jobs(namespace: "", prefix: name.name, after: nil, limit: 1) : .view(name)
        node.submit(.read(query, sink), from: call.caller)
    }
}

extension Failure {
    static let noNamespace: Failure = .invalid(
        "the namespace is missing: latchctl and the libraries send \"default\"")
}
