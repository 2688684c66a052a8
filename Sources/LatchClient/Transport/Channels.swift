import GRPCCore
import NIOCore
import Synchronization

typealias NodeConnection = GRPCClient<NodeTransport>

/// The kind of a call. Each kind has its own connections and threads, so that no number of calls of
/// one kind delays another kind.
enum Lane: CaseIterable, Sendable {
    /// The calls of the program, with all waiters.
    case calls
    /// Renewals, watches of leases, and the question for the cluster. That question goes to every
    /// node, so renewals usually find an open connection when their node fails.
    case renewals
    /// Releases. A few at a time use the connection of the renewals, which is open already.
    case releases
}

/// The gRPC clients of all nodes. Each connects when it is first needed.
final class Channels: Sendable {
    struct Channel {
        let client: NodeConnection
        let transport: NodeTransport
    }

    private struct State {
        var channels: [Endpoint: [Lane: Channel]] = [:]
        var addresses: [Endpoint: KnownAddresses] = [:]
        var isShutDown = false
    }

    /// The number of calls beside the renewals from which a release goes to its own lane.
    private static let mostBesideRenewals: Int = 32

    private let state = Mutex(State())
    private let lastRenewal: Mutex<Duration> = Mutex(.zero)
    private let transportSettings: NodeTransport.Settings
    private let cluster: KnownCluster

    init(settings: LatchSettings, cluster: KnownCluster) {
        self.cluster = cluster
        var transport = NodeTransport.Settings()
        transport.connectTimeout = settings.attemptTimeout
        transport.maximumBackoff = settings.maximumBackoff
        transport.names = settings.names
        transport.certificate = settings.certificate ?? settings.tls.map(OwnCertificate.init)
        transportSettings = transport
    }

    /// The time that the last renewal took.
    var roundTrip: Duration {
        get { lastRenewal.withLock { $0 } }
        set { lastRenewal.withLock { $0 = newValue } }
    }

    /// Nil: the client speaks plaintext.
    var certificate: OwnCertificate? { transportSettings.certificate }

    /// Returns the client for `endpoint` at once. The first call on it makes the connection.
    /// - Throws: ``LatchError`` after ``shutdown()``.
    func channel(for endpoint: Endpoint, in lane: Lane) throws(LatchError) -> Channel {
        if lane == .releases {
            let open: Channel = try channel(for: endpoint, in: .renewals)
            if open.transport.load < Self.mostBesideRenewals { return open }
        }
        return try state.withLock { (state) throws(LatchError) in
            guard !state.isShutDown else { throw LatchError.shutDown }
            if let channel = state.channels[endpoint]?[lane] { return channel }
            var settings: NodeTransport.Settings = transportSettings
            settings.addresses = state.addresses[endpoint] ?? KnownAddresses()
            state.addresses[endpoint] = settings.addresses
            // Slow renewals keep the place of a waiter, so a connection may come as slowly.
            settings.roundTrip = { [weak self] in self?.roundTrip ?? .zero }
            switch lane {
            case .calls: break
            case .renewals: settings.thread = .renewals
            case .releases: settings.thread = .releases
            }
            let transport = NodeTransport(endpoint: endpoint, settings: settings)
            let client = GRPCClient(
                transport: transport,
                interceptors: [ClusterNaming(endpoint: endpoint, cluster: cluster)])
            let channel = Channel(client: client, transport: transport)
            state.channels[endpoint, default: [:]][lane] = channel
            return channel
        }
    }

    /// Gives the next call of each lane a new connection to `endpoint`.
    func avoid(_ endpoint: Endpoint) {
        let lanes: [Lane: Channel] = state.withLock { $0.channels[endpoint] ?? [:] }
        for channel in lanes.values { channel.transport.avoid() }
    }

    /// The failure of the last attempt to connect, if `endpoint` has never had a connection.
    func failureFromTheStart(of endpoint: Endpoint) -> NotConnected? {
        let lanes: [Lane: Channel] = state.withLock { $0.channels[endpoint] ?? [:] }
        let transports: [NodeTransport] = Lane.allCases.compactMap { lanes[$0]?.transport }
        return transports.contains(where: \.wasConnected)
            ? nil : transports.compactMap(\.lastFailure).first
    }

    /// Closes all connections, cuts off their calls, and waits until the connections are closed.
    func shutdown() async {
        let channels = state.withLock { state in
            state.isShutDown = true
            defer { state.channels = [:] }
            return state.channels.values.flatMap(\.values)
        }
        for channel in channels { await channel.transport.close() }
    }
}
