import GRPCEdge
import LatchAPI
import LocalMachine
import NIOCore
import NIOPosix
import Sockets
import SwiftProtobuf
import Synchronization

@testable import LatchClient

/// A node that gives the answers that a test wants, even wrong ones. It is a real server on a free
/// port. Its sessions live for ever. Without ``ScriptedLeases`` it is a node of a release without
/// leases.
final class ScriptedNode: Sendable {
    /// The node's answer to a Join.
    enum JoinAnswer: Sendable {
        /// The participant holds the latch. The stream stays open unless the client wants only one
        /// response.
        case holding(token: UInt64)
        /// The participant holds the latch, and then the stream ends with this status.
        case cut(token: UInt64, GRPCStatusCode)
        case refused(GRPCStatusCode, reason: String?)
    }

    struct State {
        var joins: [Latchd_V1_JoinRequest] = []
        var openJoins: [Call] = []
        var beats = 0
        var areBeatsIgnored = false
        /// The answer to a beat. The session is always alive.
        var life = Latchd_V1_SessionLife()
        var isCloseRefused = false
        var closes = 0
        var refusedCloses = 0
        var timeout: UInt64 = 0
        var sessions = 0
        /// The current or last server, with its address and cluster.
        var server: GRPCServer?
        /// No outgoing connection can take it while the node is stopped.
        let port = FreePorts.takeOne()
        var cluster = ""
    }

    private let state = Mutex(State())
    private let script: @Sendable (Int) -> JoinAnswer
    private let leases: ScriptedLeases?
    /// These go before the usual methods.
    private let overrides: [Method]

    /// - Parameter script: Returns the answer to a Join. Joins count from 1.
    init(
        _ script: @escaping @Sendable (Int) -> JoinAnswer = { _ in .holding(token: 5) },
        leases: ScriptedLeases? = nil, overrides: [Method] = []
    ) {
        self.overrides = overrides
        self.leases = leases
        self.script = script
    }

    /// Begins to listen as a node of a cluster. It always has the same port.
    func start(
        as cluster: String = "test", on group: MultiThreadedEventLoopGroup = .singleton,
        showing credentials: LiveCredentials? = nil
    ) async throws {
        // The child of an exit test has a copy of the last listener until its program begins.
        try await until("the port is free") { !FreePorts.isServed(seen.port) }
        var settings = EdgeSettings(endpoint: .loopback(port: seen.port))
        settings.credentials = credentials
        settings.addressee = Addressee(
            field: "latchd-cluster", name: cluster,
            refusal: GRPCStatus(.failedPrecondition, "another cluster"),
            trailers: [("latchd-reason", "other-cluster"), ("latchd-cluster", cluster)])
        let server = GRPCServer(
            methods: overrides + methods, settings: settings, group: group, onEvent: { _ in })
        _ = try await server.start()
        state.withLock { state in
            (state.server, state.cluster) = (server, cluster)
        }
    }

    /// Stops listening, and cuts off all calls.
    func stop() async {
        let server = state.withLock { state in
            defer { state.server = nil }
            return state.server
        }
        await server?.shutdown(drainTimeout: .zero)
    }

    var endpoint: String { "127.0.0.1:\(seen.port)" }

    /// Runs `body` with a node and a client of it.
    static func with(
        settings: LatchSettings = .patient(),
        _ script: @escaping @Sendable (Int) -> JoinAnswer = { _ in .holding(token: 5) },
        _ body: (ScriptedNode, LatchCluster) async throws -> Void
    ) async throws {
        let node = ScriptedNode(script)
        try await run([node], settings: settings) { try await body(node, $0) }
    }

    /// Starts the nodes as those of these clusters, and runs `body` with a client of all.
    @discardableResult
    static func run<Value>(
        _ nodes: [ScriptedNode], as clusters: [String] = ["test", "test"],
        settings: LatchSettings = .patient(), _ body: (LatchCluster) async throws -> Value
    ) async throws -> Value {
        for (node, cluster) in zip(nodes, clusters) { try await node.start(as: cluster) }
        let client = try LatchCluster(endpoints: nodes.map(\.endpoint), settings: settings)
        let result: Result<Value, any Error>
        do { result = .success(try await body(client)) } catch { result = .failure(error) }
        await client.shutdown()
        for node in nodes { await node.stop() }
        return try result.get()
    }

    var seen: State { state.withLock { $0 } }

    /// Changes the answer to all later beats.
    func setLife(_ change: @Sendable (inout Latchd_V1_SessionLife) -> Void) {
        state.withLock { change(&$0.life) }
    }

    func ignoreBeats() {
        state.withLock { $0.areBeatsIgnored = true }
    }

    func refuseCloses(_ isRefused: Bool) {
        state.withLock { $0.isCloseRefused = isRefused }
    }

    /// Sends a response on every open Join.
    func say(_ change: (inout Latchd_V1_JoinResponse) -> Void) {
        let response = Latchd_V1_JoinResponse.with(change)
        for call in seen.openJoins { call.loop.execute { Self.send(response, on: call) } }
    }

    /// Ends every open Join.
    func endJoins(_ code: GRPCStatusCode, reason: String?) {
        let calls = state.withLock { state in
            defer { state.openJoins = [] }
            return state.openJoins
        }
        for call in calls { call.loop.execute { Self.refuse(call, code, reason) } }
    }

    // MARK: Methods

    private var methods: [Method] {
        let path = "/latchd.v1.LatchService/"
        return [
            Method(path + "OpenSession", kind: .unary) { self.open($0, $1) },
            Method(path + "KeepAlive", kind: .bidirectional) { call, _ in self.keepAlive(call) },
            Method(path + "CloseSession", kind: .unary) { call, _ in self.close(call) },
            Method(path + "Join", kind: .serverStreaming) { self.join($0, $1) },
            Method(path + "Observe", kind: .serverStreaming) { call, _ in
                let response = Latchd_V1_ObserveResponse.with {
                    $0.state.fencingToken = 5
                    $0.index = 5
                }
                Self.send(response, on: call)
            },
            Method("/latchd.v1.Cluster/Status", kind: .unary) { call, _ in self.status(call) },
        ] + (leases?.methods ?? [])
    }

    private func status(_ call: Call) {
        let cluster = seen.cluster
        reply(Latchd_V1_StatusResponse.with { $0.cluster = cluster }, on: call)
    }

    private func open(_ call: Call, _ bytes: UnsafeRawBufferPointer) {
        guard let request = try? Latchd_V1_OpenSessionRequest(serializedBytes: Array(bytes)) else {
            return call.finish(GRPCStatus(.invalidArgument))
        }
        state.withLock { state in
            state.timeout = request.ttlMs
            state.sessions += 1
        }
        let response = Latchd_V1_OpenSessionResponse.with {
            $0.session.latch = request.latch
            $0.session.id = 7
            $0.life.sessionID = 7
            $0.life.state = .alive
            $0.life.validForMs = request.ttlMs
        }
        reply(response, on: call)
    }

    private func keepAlive(_ call: Call) {
        call.onMessage = { bytes in
            guard let beat = try? Latchd_V1_KeepAliveRequest(serializedBytes: Array(bytes)) else {
                return call.finish(GRPCStatus(.invalidArgument))
            }
            guard !self.seen.areBeatsIgnored else { return }
            let life = self.state.withLock { state in
                state.beats += 1
                var life = state.life
                life.state = .alive
                life.validForMs = state.timeout
                return life
            }
            let response = Latchd_V1_KeepAliveResponse.with {
                $0.sequence = beat.sequence
                $0.leases = beat.leases.compactMap { self.leases?.renew($0) }
                $0.sessions = beat.sessions.map { session in
                    var life = life
                    life.sessionID = session.id
                    return life
                }
            }
            Self.send(response, on: call)
        }
        call.onHalfClose = { call.finish() }
    }

    private func close(_ call: Call) {
        let isRefused = state.withLock { state in
            if state.isCloseRefused { state.refusedCloses += 1 } else { state.closes += 1 }
            return state.isCloseRefused
        }
        if isRefused { return Self.refuse(call, .invalidArgument, "invalid") }
        reply(Latchd_V1_CloseSessionResponse(), on: call)
    }

    private func join(_ call: Call, _ bytes: UnsafeRawBufferPointer) {
        guard let request = try? Latchd_V1_JoinRequest(serializedBytes: Array(bytes)) else {
            return call.finish(GRPCStatus(.invalidArgument))
        }
        let number = state.withLock { state in
            state.joins.append(request)
            return state.joins.count
        }
        switch script(number) {
        case .holding(let token):
            Self.send(Self.holding(token), on: call)
            if request.noWait { return call.finish() }
            state.withLock { $0.openJoins.append(call) }
        case .cut(let token, let code):
            Self.send(Self.holding(token), on: call)
            Self.refuse(call, code, nil)
        case .refused(let code, let reason):
            Self.refuse(call, code, reason)
        }
    }

    private static func holding(_ token: UInt64) -> Latchd_V1_JoinResponse {
        .with {
            $0.state = .holding
            $0.fencingToken = token
            $0.term = 1
            $0.participants = 1
            $0.index = token
        }
    }

    static func send(_ message: some SwiftProtobuf.Message, on call: Call) {
        guard let bytes: [UInt8] = try? message.serializedBytes() else {
            return call.finish(GRPCStatus(.internalError))
        }
        call.send(FramedMessage(prefixing: bytes))
    }

    static func refuse(_ call: Call, _ code: GRPCStatusCode, _ reason: String?) {
        call.finish(
            GRPCStatus(code, "as the test wants it"),
            trailers: reason.map { [("latchd-reason", $0)] } ?? [])
    }
}

/// Sends the last message of a call, and ends the call.
func reply(_ message: some SwiftProtobuf.Message, on call: Call) {
    ScriptedNode.send(message, on: call)
    call.finish()
}
