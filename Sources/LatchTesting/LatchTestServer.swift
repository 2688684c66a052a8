@_exported public import LatchClient
import Synchronization

/// A real node for the tests of your program, with the faults that it must stand. It runs
/// `latchd --dev` on free ports, so tests may be parallel.
///
/// ```swift
/// try await LatchTestServer.run { server in
///     let hold = try await server.client().hold("report", participant: "ada")
///     try await server.evict("report")
///     for await _ in hold.states {}
///     #expect(hold.state == .lost(.evicted))
/// }
/// ```
///
/// The methods that name a latch first wait until it has a holder. They act on `participant`, or
/// else on the holder of the lowest slot.
public final class LatchTestServer: Sendable {
    /// The node did not start, a wait took too long, or the server is stopped or closed.
    public struct Failure: Error, CustomStringConvertible {
        /// The cause, as a text for the user.
        public let description: String

        init(_ description: String) { self.description = description }
    }

    private struct State {
        var clients: [LatchCluster] = []
        var isStopped: Bool = false
        var isClosed: Bool = false
    }

    /// The address for clients. It is that of a relay, which `expire` and ``stop()`` cut.
    public var endpoint: String { relay.endpoint }
    /// The URL of the node's page.
    public let page: String

    let node: DevelopmentProcess
    private let relay: CuttableRelay
    /// This client bypasses the relay.
    private let control: LatchCluster
    private let timeout: Duration
    private let state: Mutex<State> = Mutex(State())

    /// Starts a node. It ends with ``close()``, with the last reference to the server, and at the
    /// latest with this process.
    /// - Parameters:
    ///   - program: The path of latchd. Nil: `$LATCHD_PROGRAM`, else the one in `$PATH`.
    ///   - timeout: The time limit of the start, and of each wait.
    public init(program: String? = nil, timeout: Duration = .seconds(60)) async throws {
        guard timeout > .zero, timeout <= .seconds(86_400) else {
            throw Failure("the timeout must be above 0 and at most 24 h, not \(timeout)")
        }
        let path: String = try DevelopmentProcess.find(program)
        self.timeout = timeout
        relay = try await CuttableRelay()
        node = try DevelopmentProcess(path, advertising: relay.endpoint)
        let greeting: DevelopmentProcess.Greeting = try await node.greeting(within: timeout)
        page = greeting.page
        var settings: LatchSettings = LatchSettings()
        // A repeated eviction has an unknown outcome, so one attempt gets all the time.
        (settings.timeout, settings.attemptTimeout) = (timeout, timeout)
        control = try LatchCluster(endpoints: [greeting.endpoint], settings: settings)
        relay.lead(toPort: control.endpoints[0].port)
    }

    /// Runs `body` with a new node, and then closes it. See ``init(program:timeout:)``.
    public static func run<Value>(
        program: String? = nil, timeout: Duration = .seconds(60),
        isolation: isolated (any Actor)? = #isolation,
        _ body: (LatchTestServer) async throws -> Value
    ) async throws -> Value {
        let server: LatchTestServer = try await LatchTestServer(program: program, timeout: timeout)
        do {
            let value: Value = try await body(server)
            await server.close()
            return value
        } catch {
            await server.close()
            throw error
        }
    }

    /// Shuts down the clients of ``client(settings:)``, and ends the node.
    public func close() async {
        resume()
        let clients: [LatchCluster] = state.withLock { state in
            defer { (state.clients, state.isClosed) = ([], true) }
            return state.clients
        }
        for client in clients + [control] { await client.shutdown() }
        relay.close()
        node.end()
    }

    /// Returns a new client of this node. It ignores `tls` and `cluster` in `settings`, so the
    /// settings of production work too.
    public func client(settings: LatchSettings = LatchSettings()) throws -> LatchCluster {
        var settings: LatchSettings = settings
        (settings.tls, settings.cluster, settings.guardSocket) = (nil, nil, nil)
        let client: LatchCluster = try LatchCluster(endpoints: [endpoint], settings: settings)
        try state.withLock { state in
            guard !state.isClosed else { throw Failure("the server is closed") }
            state.clients.append(client)
        }
        return client
    }

    /// Waits until the latch has a holder, or this one, and returns it.
    @discardableResult
    public func holder(
        _ name: String, namespace: String = LatchCluster.defaultNamespace,
        participant: String? = nil
    ) async throws -> LatchInfo.Holder {
        let failure: String = participant.map { "\(quoted($0)) does not hold" } ?? "nobody holds"
        return try await watch(name, in: namespace, or: "\(failure) \(quoted(name))") { holders in
            holders.filter { participant?.utf8.elementsEqual($0.name.utf8) ?? true }
                .min { $0.slot < $1.slot }
        }
    }

    /// Takes the latch away, as an operator does. The holder learns of it a moment later.
    public func evict(
        _ name: String, namespace: String = LatchCluster.defaultNamespace,
        participant: String? = nil
    ) async throws {
        let held: LatchInfo.Holder = try await holder(
            name, namespace: namespace, participant: participant)
        try await control.evict(
            held.name, from: name, namespace: namespace, sessionID: held.sessionID,
            fencingToken: held.fencingToken)
    }

    /// Asks the holder to finish, and returns at once. If it still holds after `time`, it is
    /// evicted.
    public func drain(
        _ name: String, within time: Duration = LatchCluster.defaultDrain,
        namespace: String = LatchCluster.defaultNamespace, participant: String? = nil
    ) async throws {
        try Drain.checked(time)
        let held: LatchInfo.Holder = try await holder(
            name, namespace: namespace, participant: participant)
        try await control.evict(
            holderOf: name, namespace: namespace, slot: held.slot, fencingToken: held.fencingToken,
            drain: time)
    }

    /// Cuts all clients off until the holder's lease has expired, which takes its TTL.
    public func expire(
        _ name: String, namespace: String = LatchCluster.defaultNamespace,
        participant: String? = nil
    ) async throws {
        let held: LatchInfo.Holder = try await holder(
            name, namespace: namespace, participant: participant)
        relay.cut()
        defer { relay.mend() }
        let failure: String = "the TTL of the holder of \(quoted(name)) is not over"
        try await watch(name, in: namespace, or: failure) { holders -> Void? in
            holders.contains { $0.slot == held.slot && $0.fencingToken == held.fencingToken }
                ? nil : ()
        }
    }

    /// Stops the cluster: all connections break, and nothing answers until ``resume()``.
    public func stop() { setStopped(true) }

    /// Lets a stopped cluster go on with its data.
    public func resume() { setStopped(false) }

    private func setStopped(_ isStopped: Bool) {
        state.withLock { state in
            guard state.isStopped != isStopped else { return }
            state.isStopped = isStopped
            if isStopped { relay.cut() } else { relay.mend() }
            node.setStopped(isStopped)
        }
    }

    /// Reads the holders of a latch until `find` returns a value.
    private func watch<Value>(
        _ name: String, in namespace: String, or failure: String,
        _ find: ([LatchInfo.Holder]) -> Value?
    ) async throws -> Value {
        let end: ContinuousClock.Instant = .now + timeout
        while true {
            try state.withLock { state in
                if state.isClosed { throw Failure("the server is closed") }
                if state.isStopped { throw Failure("the cluster is stopped: call resume() first") }
            }
            var holders: [LatchInfo.Holder] = []
            do {
                holders = try await control.latch(name, namespace: namespace).holders
            } catch let error as LatchError where error.code == .notFound {
                // Nobody has used the latch yet.
            }
            if let value = find(holders) { return value }
            guard .now < end else { throw Failure("\(failure) after \(readable(timeout))") }
            try await Task.sleep(for: .milliseconds(20))
        }
    }
}
