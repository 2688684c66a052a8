import GRPCCore

/// Adds the name of the client's cluster to every request. If a node refuses it, notes the node's
/// own cluster from the answer.
struct ClusterNaming: ClientInterceptor {
    let endpoint: Endpoint
    let cluster: KnownCluster

    func intercept<Input: Sendable, Output: Sendable>(
        request: StreamingClientRequest<Input>, context: ClientContext,
        next: (StreamingClientRequest<Input>, ClientContext) async throws ->
            StreamingClientResponse<Output>
    ) async throws -> StreamingClientResponse<Output> {
        var request = request
        if let name = cluster.name { request.metadata.addString(name, forKey: KnownCluster.field) }
        let response = try await next(request, context)
        if case .failure(let error) = response.accepted {
            cluster.record(refusal: error, of: endpoint)
        }
        return response
    }
}

extension KnownCluster {
    /// Notes the cluster of the node behind `endpoint`, if its refusal names one.
    func record(refusal: RPCError, of endpoint: Endpoint) {
        let name = refusal.metadata[stringValues: Self.field].first { _ in true }
        if let name { record(name, of: endpoint) }
    }
}
