import AtomixAPI
import GRPCCore
package import LatchAPI
package import LatchClient
import LocalMachine

/// One gRPC connection to one node, with the generated stubs that a hand-written or stock client
/// uses.
package struct NodeConnection: Sendable {
    private let client: GRPCClient<NodeTransport>

    /// Runs `body` with a connection to `endpoint` ("host:port").
    ///
    /// - Parameters:
    ///   - directory: The directory with the client's certificate, if it has one.
    ///   - mayBeMute: Whether the node may never answer. Then a connection has the library's
    ///     timeout. Otherwise only a call's timeout ends the wait, because the machine may be busy.
    package static func with<Result: Sendable>(
        endpoint: String, tls directory: String? = nil, mayBeMute: Bool = false,
        _ body: (NodeConnection) async throws -> Result
    ) async throws -> Result {
        guard let endpoint = Endpoint(endpoint) else {
            throw HarnessError("no endpoint: \(endpoint)")
        }
        var settings = NodeTransport.Settings()
        if !mayBeMute { settings.connectTimeout = .seconds(hangGuard) }
        // Reconnect soon after a node comes back.
        settings.initialBackoff = .milliseconds(20)
        settings.maximumBackoff = .milliseconds(200)
        settings.certificate = directory.map(OwnCertificate.init)
        let transport = NodeTransport(endpoint: endpoint, settings: settings)
        return try await withGRPCClient(transport: transport) { client in
            try await body(NodeConnection(client: client))
        }
    }

    /// Runs `body` with a connection to each of `endpoints`, in their order.
    package static func withEach<Result: Sendable>(
        of endpoints: some Collection<String>, opened: [NodeConnection] = [],
        _ body: ([NodeConnection]) async throws -> Result
    ) async throws -> Result {
        guard let endpoint = endpoints.first else { return try await body(opened) }
        return try await with(endpoint: endpoint, mayBeMute: true) { connection in
            try await withEach(
                of: Array(endpoints.dropFirst()), opened: opened + [connection], body)
        }
    }

    private static func options(_ seconds: Int) -> CallOptions {
        var options = CallOptions.defaults
        options.timeout = .seconds(seconds)
        options.waitForReady = false
        return options
    }

    package func status(within seconds: Int = 2) async throws -> Latchd_V1_StatusResponse {
        try await Latchd_V1_Cluster.Client(wrapping: client).status(
            .init(), options: Self.options(seconds))
    }

    /// The stub of the Atomix latch service.
    package var latch: Atomix_Leader_LeaderLatchService.Client<NodeTransport> {
        Atomix_Leader_LeaderLatchService.Client(wrapping: client)
    }

    /// The stub of `latchd.v1.LatchService`.
    package var latchV1: Latchd_V1_LatchService.Client<NodeTransport> {
        Latchd_V1_LatchService.Client(wrapping: client)
    }

    package var reflection: Grpc_Reflection_V1_ServerReflection.Client<NodeTransport> {
        Grpc_Reflection_V1_ServerReflection.Client(wrapping: client)
    }

    package var controller: Atomix_Controller_ControllerService.Client<NodeTransport> {
        Atomix_Controller_ControllerService.Client(wrapping: client)
    }

    package var primitives: Atomix_Primitive_PrimitiveService.Client<NodeTransport> {
        Atomix_Primitive_PrimitiveService.Client(wrapping: client)
    }

    package var health: Grpc_Health_V1_Health.Client<NodeTransport> {
        Grpc_Health_V1_Health.Client(wrapping: client)
    }

    package var cluster: Latchd_V1_Cluster.Client<NodeTransport> {
        Latchd_V1_Cluster.Client(wrapping: client)
    }
}
