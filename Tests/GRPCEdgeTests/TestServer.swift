import Dispatch
import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import GRPCEdge

/// All tests with sockets. They run one after another, because they measure the memory of the
/// process, and use up its descriptors.
@Suite(.serialized) struct GRPCEdgeTests {}

/// The observations of the test methods.
final class TestService: Sendable {
    struct State {
        var cancelled = 0
        var opened = 0
        var halfClosed = 0
        var writable = 0
        var held: [Call] = []
        var received: [Int] = []
        var events: [EdgeEvent] = []
    }

    private let state = Mutex(State())

    /// A client can see an answer or a close before the server's loop has noted it. So a test
    /// waits for the current turn of each loop, and for the tasks that this turn has queued.
    private var settled: State {
        let done = DispatchGroup()
        for loop in MultiThreadedEventLoopGroup.singleton.makeIterator() {
            done.enter()
            loop.execute { loop.execute { done.leave() } }
        }
        done.wait()
        return state.withLock { $0 }
    }

    var cancelled: Int { settled.cancelled }
    var opened: Int { settled.opened }
    var halfClosed: Int { settled.halfClosed }
    /// The sizes of the messages that bidirectional calls received.
    var received: [Int] { settled.received }
    /// A loop reads this one, so it must not wait.
    var writable: Int { state.withLock { $0.writable } }
    var events: [EdgeEvent] { settled.events }

    func note(_ event: EdgeEvent) {
        state.withLock { $0.events.append(event) }
    }

    /// The reasons for which the server closed connections of hostile peers.
    var hostileReasons: [String] {
        events.compactMap { event in
            if case .hostilePeer(let reason, _) = event { return reason }
            return nil
        }
    }

    private func change(_ body: @Sendable (inout State) -> Void) {
        state.withLock { body(&$0) }
    }

    static func framed(_ text: String) -> FramedMessage {
        FramedMessage(prefixing: Array(text.utf8))
    }

    /// Runs `body` on the loop of each held call.
    func withHeld(_ body: @escaping @Sendable (Call) -> Void) {
        for call in state.withLock({ $0.held }) { call.loop.execute { body(call) } }
    }

    /// Answers all calls of Hold.
    func releaseHeld() { withHeld { $0.reply(Self.framed("late")) } }

    /// Lets each call of Paced take one more message.
    func releasePaced() { withHeld { $0.release() } }

    var methods: [Method] {
        [
            Method("/t.T/Echo", kind: .unary) { call, message in
                call.reply(FramedMessage(prefixing: Array(message)))
            },
            Method("/t.T/First", kind: .serverStreaming, startsAtFirstMessage: true) {
                self.hold($0)
                $0.send(FramedMessage(prefixing: Array($1)))
            },
            Method("/t.T/Late", kind: .unary) { call, message in
                let bytes = Array(message)
                NIOThreadPool.singleton.submit { _ in
                    call.loop.execute { call.reply(FramedMessage(prefixing: bytes)) }
                }
            },
            Method("/t.T/Fail", kind: .unary) { call, _ in
                call.finish(
                    GRPCStatus(.failedPrecondition, "pas élu: 100% ✓"),
                    trailers: [("latchd-reason", "NOT_HOLDER"), ("latchd-message", "à bientôt")])
                call.finish(.ok)
            },
            Method("/t.T/Trailers", kind: .unary) { call, _ in
                call.reply(Self.framed("x"), trailers: [("latchd-token", "17")])
            },
            Method("/t.T/Hold", kind: .unary) { call, _ in self.hold(call) },
            Method("/t.T/Ticks", kind: .serverStreaming) { call, _ in
                self.hold(call)
                call.send(Self.framed("tick 1"))
            },
            Method("/t.T/Flood", kind: .serverStreaming) { call, _ in self.flood(call) },
            Method("/t.T/Overflow", kind: .serverStreaming) { call, _ in
                call.onCancel = { self.change { $0.cancelled += 1 } }
                let message = FramedMessage(framed: [UInt8](repeating: 7, count: 1 << 20))
                for _ in 0..<64 { call.send(message) }
            },
            Method("/t.T/Chat", kind: .bidirectional) { call, _ in
                self.converse(call) { message in
                    if message == Array("bye".utf8) { return call.finish() }
                    call.send(FramedMessage(prefixing: message))
                }
            },
            // It takes one message, and then none until it is released.
            Method("/t.T/Paced", kind: .bidirectional) { call, _ in
                self.converse(call) { _ in call.hold() }
            },
            // It answers each message with 1 KiB.
            Method("/t.T/Echoes", kind: .bidirectional) { call, _ in
                let answer = FramedMessage(prefixing: [UInt8](repeating: 7, count: 1 << 10))
                self.converse(call) { _ in call.send(answer) }
            },
        ]
    }

    private func hold(_ call: Call) {
        call.onCancel = { self.change { $0.cancelled += 1 } }
        change { state in
            state.opened += 1
            state.held.append(call)
        }
    }

    /// Keeps the queue of a reader filled, but never more than half of the limit.
    private func flood(_ call: Call) {
        let message = FramedMessage(framed: [UInt8](repeating: 7, count: 64 << 10))
        call.onCancel = { self.change { $0.cancelled += 1 } }
        call.onWritable = {
            self.change { $0.writable += 1 }
            guard self.writable < 5 else { return call.finish() }
            while call.isOpen, call.bufferedBytes <= 600 << 10 { call.send(message) }
        }
        while call.isOpen, call.bufferedBytes <= 600 << 10 { call.send(message) }
    }

    /// Opens a bidirectional call that ends when its client half-closes.
    private func converse(_ call: Call, _ answer: @escaping @Sendable ([UInt8]) -> Void) {
        hold(call)
        call.onMessage = { message in
            let count = message.count
            self.change { $0.received.append(count) }
            answer(Array(message))
        }
        call.onHalfClose = {
            self.change { $0.halfClosed += 1 }
            call.finish()
        }
    }
}

/// A server on a free port. Its time limits run only when the test sweeps.
struct TestServer {
    let server: GRPCServer
    let service: TestService
    let port: Int

    /// The number of connections that a sweep reaches.
    func members() throws -> Int {
        try server.shards.values.reduce(0) { sum, shard in
            try sum + shard.loop.submit { shard.members.count }.wait()
        }
    }

    /// Lets time pass. With the default limits, a sweep stands for a second.
    func sweep(_ count: Int = 1) throws {
        for _ in 0..<count {
            for shard in server.shards.values {
                try shard.loop.submit { for one in Array(shard.members.values) { one.sweep() } }
                    .wait()
            }
        }
    }

    /// Checks that the server serves a new connection.
    func expectServes() throws {
        let answer = try HTTP2Client(port: port).call("/t.T/Echo", [9, 9])
        #expect(answer.messages == [[9, 9]])
        #expect(answer.grpcStatus == 0)
    }
}

/// Runs `body` with a server, and shuts the server down afterwards.
func withServer(
    methods: [Method]? = nil, on group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton,
    _ adjust: (inout EdgeSettings) -> Void = { _ in },
    _ body: (TestServer) async throws -> Void
) async throws {
    var settings = EdgeSettings()
    settings.sweepsByTimer = false
    adjust(&settings)
    let service = TestService()
    let server = GRPCServer(
        methods: methods ?? service.methods, settings: settings, group: group,
        onEvent: { service.note($0) })
    let address = try await server.start()
    do {
        try await body(TestServer(server: server, service: service, port: address.port ?? 0))
    } catch {
        await server.shutdown(drainTimeout: .zero)
        throw error
    }
    await server.shutdown(drainTimeout: .zero)
    #expect(server.openConnections == 0)
}

/// Runs `body` with a server and a client of it.
func withClient(
    _ adjust: (inout EdgeSettings) -> Void = { _ in },
    _ body: (TestServer, HTTP2Client) async throws -> Void
) async throws {
    try await withServer(adjust) { try await body($0, HTTP2Client(port: $0.port)) }
}

/// Runs `body` with a server and a peer that has greeted it.
func withPeer(
    _ adjust: (inout EdgeSettings) -> Void = { _ in },
    _ body: (TestServer, RawPeer) async throws -> Void
) async throws {
    try await withServer(adjust) { try await body($0, RawPeer(port: $0.port)) }
}

/// The most events that a server may have reported since `start`: ten at once, and then five a
/// second, each with a count of those left out.
func mostEvents(since start: ContinuousClock.Instant) -> Int {
    10 + 2 * Int(start.duration(to: .now) / .milliseconds(200))
}
