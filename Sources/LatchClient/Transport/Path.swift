import GRPCCore

/// One connection as the transport of one call. Behind a balancer or a name, only the connection
/// tells which node answers.
struct Path: ClientTransport {
    typealias Bytes = [UInt8]

    let link: NodeLink
    let transport: NodeTransport

    var retryThrottle: RetryThrottle? { nil }
    func config(forMethod descriptor: MethodDescriptor) -> MethodConfig? { nil }
    func connect() async throws {}
    func beginGracefulShutdown() {}

    func withStream<Result: Sendable>(
        descriptor: MethodDescriptor, options: CallOptions,
        _ body: (RPCStream<Inbound, Outbound>, ClientContext) async throws -> Result
    ) async throws -> Result {
        try await transport.run(link.open(descriptor), as: descriptor, body)
    }

    /// Sends the next calls this way.
    func prefer() { transport.prefer(link) }
}

extension Calls {
    /// Runs one call on a connection of the renewals' lane.
    /// - Parameter isNew: Whether to make a connection for it. That one closes with the call,
    ///   unless `body` prefers it.
    func withPath<Result: Sendable>(
        to endpoint: Endpoint, isNew: Bool,
        _ body: (Path, GRPCClient<Path>) async throws -> Result
    ) async throws -> Result {
        let transport: NodeTransport = try channels.channel(for: endpoint, in: .renewals).transport
        let link: NodeLink = try await isNew ? transport.spareLink() : transport.link()
        defer { link.callEnded() }
        let path: Path = Path(link: link, transport: transport)
        let naming: ClusterNaming = ClusterNaming(endpoint: endpoint, cluster: cluster)
        return try await body(path, GRPCClient(transport: path, interceptors: [naming]))
    }
}
