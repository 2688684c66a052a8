import LatchCertificates
import LocalMachine
import NIOCore
import NIOPosix
import RaftCore
import Sockets
import Synchronization
import Testing

@testable import PeerTransport

@Suite("A slow link is not dead")
struct SlowLinkTests {
    /// The limits of a real node, which `configuration` would raise.
    private func real(_ id: UInt16, port: Int, by authority: Authority) throws
        -> PeerTransport.Configuration
    {
        var configuration = PeerTransport.Configuration(
            clusterID: 0xC1, clusterName: "test", serverID: ServerID(id), peers: [],
            endpoint: .loopback(port: port), memberDigest: digestOfMembers,
            linkTimeoutMilliseconds: 600)
        configuration.credentials = try credentials(.node(id), by: authority)
        return configuration
    }

    @Test(
        "a link with certificates comes up and stays up at a round trip of 1.2 s",
        arguments: [false, true])
    func handshake(wasFast: Bool) async throws {
        let (authority, ports) = (try Authority(cluster: "test"), FreePorts.take(3))
        let line: Line = Line(wasFast ? .zero : .milliseconds(600))
        let relay = try await Delay.relay(from: ports[2], to: ports[1], by: line)
        defer { relay.close(promise: nil) }
        var one = try real(1, port: ports[0], by: authority)
        var two = try real(2, port: ports[1], by: authority)
        one.peers = [.init(id: two.serverID, endpoint: .loopback(port: ports[2]))]
        two.peers = [.init(id: one.serverID, endpoint: one.endpoint)]
        try await withNodes([two, one]) { nodes in
            let (two, one) = (nodes[0], nodes[1])
            try #require(await comesTrue { one.saw(.linkUp(two.id)) })
            // A handshake on busy cores looks like a slow link, before the link has become one.
            if wasFast { try await waitForRoundTrip(of: one) { $0 == 0 } }
            line.delay.withLock { $0 = .milliseconds(600) }
            try await waitForRoundTrip(of: one) { $0 >= 8 }
            let losses: Int = one.count(of: .linkDown(two.id))
            let frame = PeerFrame.raft(Message(from: one.id, term: Term(1), body: .timeoutNow))
            for count in 1...3 {
                try await one.sendAll([frame], to: two.id)
                try #require(await comesTrue { two.frames.count == count })
            }
            #expect(one.count(of: .linkDown(two.id)) == losses)
            // A link that is fast again has the short limit again.
            line.delay.withLock { $0 = .zero }
            try await waitForRoundTrip(of: one) { $0 == 0 }
        }
    }

    private func waitForRoundTrip(of node: TestNode, ticks: @escaping @Sendable (Int) -> Bool)
        async throws
    {
        let isMeasured: Bool = try await comesTrue {
            try await node.onLoop {
                ($0.mainLinks[ServerID(2)]?.connection?.roundTripTicks).map(ticks) == true
            }
        }
        try #require(isMeasured)
    }

    @Test("only one overdue attempt runs on, and the end of a partition does not wait for it")
    func partition() async throws {
        let ports: [Int] = FreePorts.take(2)
        let line: Line = Line(.hours(1))
        let relay = try await Delay.relay(from: ports[0], to: ports[1], by: line)
        defer { relay.close(promise: nil) }
        let one = configuration(1, port: 0, peers: [(2, ports[0])]) {
            $0.longestAttemptMilliseconds = 300
        }
        try await withNodes([configuration(2, port: ports[1], peers: []), one]) { nodes in
            #expect(await comesTrue { line.areOpen.starts(with: [true, false, false]) })
            line.delay.withLock { $0 = .zero }
            #expect(await comesTrue { nodes[1].saw(.linkUp(ServerID(2))) })
            #expect(await comesTrue { line.areOpen.count { $0 } == 1 })
        }
    }

    @Test("a late Confirm neither replaces a newer connection nor brings frames (N18)")
    func lateConfirm() async throws {
        try await withOne { one, port in
            let older = try await RawPeer.connect(toPort: port)
            try await older.send(hello(nonce: 1).bytes)
            _ = try #require(try await older.answer()).get()
            let newer = try await RawPeer.connect(toPort: port)
            let seal = try #require(try await newer.shakeHands(hello(nonce: 2)))
            #expect(await older.waitForClose())
            try await newer.send(encoded([heartbeat(commit: 1)], seal: seal))
            #expect(await comesTrue { one.frames == [heartbeat(commit: 1)] })
        }
    }

    @Test("bytes without a ping get a pong, unless the dialler is too old", arguments: [4, 5])
    func narrow(level: UInt8) {
        var greeting: Hello = hello()
        greeting.level = level
        var pulse: Pulse = makePulse(after: greeting)
        pulse.notePing(7)
        _ = pulse.takePong()
        let pongs: [UInt64?] = [true, true, false].map { hasBytes in
            if hasBytes { pulse.noteBytes() }
            _ = pulse.tick(roundTripTicks: 0)
            return pulse.owesPong ? pulse.takePong() : nil
        }
        #expect(pongs == [nil, level == 5 ? 7 : nil, nil])
    }

    @Test("the dialler takes a repeated pong")
    func repeatedPong() async throws {
        try await withPair(configure: { $0.timeLinks() }) { one, two in
            for count in 1...3 {
                try await one.sendAll([.readIndexRequest(number: 1)], to: two.id)
                try #require(await comesTrue { two.frames.count == count })
                try await two.tick()
            }
            try await one.tick()
            #expect(one.violations == [] && !one.saw(.linkDown(two.id)))
        }
    }

    @Test("the listener waits for a link timeout and three round trips (N8)", arguments: [0, 20])
    func silence(roundTrip: Int) {
        var pulse: Pulse = makePulse(after: hello())
        let last: Int? = (1...100).first { _ in !pulse.tick(roundTripTicks: roundTrip) }
        #expect(last == 4 + 3 * roundTrip)
    }

    private func makePulse(after hello: Hello) -> Pulse {
        let limits = configuration(1, port: 0, peers: []) { $0.timeLinks() }
        return Pulse(after: hello, welcomedAt: .now(), with: limits)
    }

    @Test("a node that wants to join gets its answer at a round trip of 2.6 s")
    func join() async throws {
        let (authority, ports) = (try Authority(cluster: "test"), FreePorts.take(3))
        let relay = try await Delay.relay(
            from: ports[2], to: ports[0], by: Line(.milliseconds(1_300)))
        defer { relay.close(promise: nil) }
        var member = Member(id: ServerID(2))
        (member.peer, member.client, member.disk) = ("127.0.0.1:\(ports[1])", "127.0.0.1:1", 7)
        member.kind = .learner
        let request = JoinRequest(clusterID: 0xC1, clusterName: "test", level: 1, member: member)
        try await withNodes([real(1, port: ports[0], by: authority)]) { nodes in
            let answer = try await PeerTransport.ask(
                1, at: .loopback(port: ports[2]), request,
                credentials: credentials(.node(2), by: authority).current,
                linkTimeoutMilliseconds: 600, silences: 3, on: nodes[0].loop)
            #expect(answer == .later("node 1 is starting"))
        }
    }
}

/// A relay's delay in each direction, and the connections that it has accepted.
private final class Line: Sendable {
    let delay: Mutex<TimeAmount>
    let accepted: Mutex<[any Channel]> = Mutex([])

    init(_ delay: TimeAmount) { self.delay = Mutex(delay) }

    var areOpen: [Bool] { accepted.withLock { $0.map(\.isActive) } }
}

/// Passes the bytes and the end of one connection to another one, after a time.
private final class Delay: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    private let other: any Channel
    private let line: Line
    private let last: Mutex<NIODeadline> = Mutex(.now())

    private init(to other: any Channel, by line: Line) {
        self.other = other
        self.line = line
    }

    static func relay(from port: Int, to target: Int, by line: Line) async throws
        -> any Channel
    {
        // One loop notes the connections in the order of their arrival.
        try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton.next())
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelInitializer { near in
                line.accepted.withLock { $0.append(near) }
                return ClientBootstrap(group: near.eventLoop)
                    .channelInitializer { $0.pipeline.addHandler(Delay(to: near, by: line)) }
                    .connect(host: "127.0.0.1", port: target)
                    .flatMap { near.pipeline.addHandler(Delay(to: $0, by: line)) }
            }
            .bind(host: "127.0.0.1", port: port).get()
    }

    /// Keeps the order when the delay falls.
    private func nextDeadline() -> NIODeadline {
        let due: NIODeadline = .now() + line.delay.withLock { $0 }
        return last.withLock {
            $0 = max($0 + .nanoseconds(1), due)
            return $0
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = unwrapInboundIn(data)
        context.eventLoop.scheduleTask(deadline: nextDeadline()) {
            self.other.writeAndFlush(bytes, promise: nil)
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        context.eventLoop.scheduleTask(deadline: nextDeadline()) { self.other.close(promise: nil) }
    }
}
