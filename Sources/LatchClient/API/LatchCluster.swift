import LatchAPI
import Synchronization

/// A client of one `latchd` cluster. It may call any node, and it goes to the next node when one
/// does not answer.
///
/// ```swift
/// let cluster = try LatchCluster(endpoints: ["10.0.0.1:7401", "10.0.0.2:7401", "10.0.0.3:7401"])
/// try await cluster.withLatch("payments/primary") { grant in
///     try await pay(fencedBy: grant.fencingToken)
/// }
/// await cluster.shutdown()
/// ```
///
/// ## Topics
/// ### Taking part
/// - ``withLatch(_:namespace:participant:ttl:wait:_:)``
/// - ``withLatch(_:namespace:participant:ttl:wait:slots:minimumInterval:_:)``
/// - ``withLatch(_:options:wait:_:)``
/// - ``elect(_:options:_:)``
/// - ``Latch``
/// - ``hold(_:also:options:file:line:)``
/// - ``hold(_:namespace:participant:ttl:slots:minimumInterval:file:line:)``
/// - ``hold(_:namespace:participant:ttl:)``
/// - ``hold(_:namespace:participant:ttl:slots:minimumInterval:)``
/// ### Looking
/// - ``observe(_:namespace:afterToken:heartbeat:)``
/// - ``latch(_:namespace:consistency:)``
/// - ``latches(namespace:prefix:pageSize:pageToken:)``
/// - ``history(_:namespace:afterToken:)``
/// - ``checkToken(_:of:namespace:)``
/// - ``status()``
/// ### Operating
/// - ``evict(_:from:namespace:sessionID:fencingToken:)``
/// - ``handOver(_:namespace:fencingToken:to:)``
/// - ``delete(_:namespace:)``
public final class LatchCluster: Sendable {
    /// The namespace of calls that name none.
    public static let defaultNamespace = "default"

    let calls: Calls
    /// Renews the leases and sessions of this client.
    let keeper: SessionKeeper
    let leases: LeasePool
    /// The newest round of the shutdown. The end of each block adds one.
    private let closing: Mutex<Task<Void, Never>?> = Mutex(nil)

    /// Creates a client. It connects when the first call is made.
    /// - Parameters:
    ///   - endpoints: The client addresses of the nodes, each as `host:port` or `[ipv6]:port`.
    ///   - settings: The time limits, and the name of the cluster.
    /// - Throws: ``LatchError`` (`invalidArgument`) if the list is empty or an endpoint is
    ///   malformed.
    public init(endpoints: [String], settings: LatchSettings = LatchSettings()) throws {
        let parsed = try endpoints.flatMap(Endpoint.texts).map { text in
            guard settings.tls != nil || !text.lowercased().hasPrefix("https:") else {
                throw LatchError(
                    .invalidArgument,
                    "\(quoted(text)) asks for TLS, but no directory with certificates is given")
            }
            do {
                return try Endpoint(parsing: text, usualPort: 7401)
            } catch {
                throw LatchError(.invalidArgument, "\(error)")
            }
        }
        guard !parsed.isEmpty else { throw LatchError(.invalidArgument, "no endpoint is given") }
        calls = Calls(endpoints: parsed, settings: settings)
        keeper = SessionKeeper(calls: calls)
        leases = LeasePool(calls: calls, keeper: keeper)
    }

    /// Creates a client that finds its cluster as `latchctl` does.
    ///
    /// The directory with the certificate is ``LatchSettings/tls``, else `$LATCHCTL_TLS`. The
    /// endpoints are those of `$LATCHCTL_ENDPOINTS`, else those in the file `endpoints` of that
    /// directory, else the ports 7401 to 7403 of this machine.
    /// - Throws: ``LatchError`` (`invalidArgument`) if the variable or the file is malformed.
    public convenience init(settings: LatchSettings = LatchSettings()) throws {
        var settings: LatchSettings = settings
        settings.tls = settings.tls ?? DefaultEndpoints.value(of: DefaultEndpoints.tlsVariable)
        let given: [String]? = DefaultEndpoints.value(of: DefaultEndpoints.variable).map { [$0] }
        let named: [String]? = try given ?? DefaultEndpoints.named(in: settings.tls)
        try self.init(endpoints: named ?? [DefaultEndpoints.loopback], settings: settings)
    }

    /// The endpoints, without duplicates.
    public var endpoints: [Endpoint] { calls.endpoints }

    /// The time limit of a call that begins now. Slow writes may have stretched it.
    package var callTimeout: Duration { calls.plan.timeout }

    /// Ends all grants and observations, and closes all connections. Waiters leave their queues, if
    /// a node answers within a quarter of a second.
    ///
    /// The work of `withLatch`, `elect` and ``Latch`` is cancelled, and keeps its latch and the
    /// connections until it has ended. Only ``Latch`` limits that time, with
    /// ``Latch/Configuration/shutdownPatience``.
    ///
    /// This call does not wait for that. Leave each `hold` first: its work may still run, so its
    /// latch stays held for a TTL. That TTL may count from the end of the last cancelled work.
    public func shutdown() async {
        calls.isClosed.store(true, ordering: .relaxed)
        let round: Task<Void, Never>? = closing.withLock { newest in
            newest = LibraryThread.releases.start { [self, earlier = newest] in
                await earlier?.value
                guard await leases.shutDown() else { return }
                await calls.channels.shutdown()
                keeper.abandonAll(.shutDown)
            }
            return newest
        }
        await round?.value
        await calls.log.flush()
    }

    /// Goes on with a shutdown that has met this block.
    func finishShutdown(after block: Acquisition) async {
        guard calls.isClosed.load(ordering: .relaxed), block.current.hasBegun else { return }
        await shutdown()
    }

    // MARK: Status

    /// Asks every node for its status and combines the answers. The nodes that the endpoints do not
    /// list are asked too. A node that does not answer is in the result, with the reason.
    /// - Throws: ``LatchError`` (`mixedClusters`), `CancellationError`.
    public func status() async throws -> ClusterStatus {
        var status: ClusterStatus = try await ClusterStatus.query(calls)
        status.certificateTrouble = calls.certificateTrouble?.message
        return status
    }

    /// Returns the status of one node: the first one that answers.
    public func nodeStatus() async throws -> NodeStatus {
        try await calls.perform(calls.plan) { attempt in
            NodeStatus(try await attempt.cluster.status(.init(), options: attempt.options))
        }
    }
}
