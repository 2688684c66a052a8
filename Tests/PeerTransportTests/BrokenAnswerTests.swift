import Dispatch
import LatchCertificates
import LatchCoding
import LocalMachine
import NIOCore
import NIOPosix
import RaftCore
import Sockets
import Synchronization
import Testing

@testable import PeerTransport

/// Answers everything with the same bytes.
private final class Parrot: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let answer: ByteBuffer
    private let callers: Mutex<[any Channel]> = Mutex([])

    init(_ answer: ByteBuffer) { self.answer = answer }

    var hasFirstLeft: Bool { callers.withLock { $0.first?.isActive == false } }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let channel = context.channel
        callers.withLock { $0.append(channel) }
        context.writeAndFlush(wrapOutboundOut(answer), promise: nil)
    }

    func listen(_ body: (_ port: Int) async throws -> Void) async throws {
        let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { $0.pipeline.addHandler(self) }
            .bind(host: "127.0.0.1", port: 0).get()
        defer { channel.close(promise: nil) }
        try await body(channel.localAddress?.port ?? 0)
    }
}

@Suite("Handshakes and joins that go wrong")
struct BrokenAnswerTests {
    private let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
    private let pong: ByteBuffer = rawFrame(type: FrameType.pong.rawValue, body: [])
    private let halfFrame: ByteBuffer = ByteBuffer(integer: UInt32(20))

    /// Asks to join with a peer address that is none.
    private func join(
        at port: Int, as kind: Member.Kind = .learner, with own: Credentials? = nil
    ) async throws -> JoinAnswer {
        let member = Member(id: ServerID(3), kind: kind, disk: 7, peer: "a")
        return try await PeerTransport.ask(
            1, at: .loopback(port: port),
            JoinRequest(clusterID: 0xC1, clusterName: "test", member: member), credentials: own,
            linkTimeoutMilliseconds: hour, silences: 3, on: loop)
    }

    @Test("another frame in the place of the Welcome ends the attempt, and is reported")
    func noWelcome() async throws {
        let parrot = Parrot(pong)
        try await parrot.listen { port in
            try await withNodes([configuration(1, port: 0, peers: [(2, port)])]) { nodes in
                #expect(await comesTrue { parrot.hasFirstLeft })
                #expect(
                    nodes[0].violations.first
                        == "server 2 answered with nonsense: type: pong instead of a Welcome")
            }
        }
    }

    @Test("half a Welcome is no violation, and its attempt ends at the limit for handshakes")
    func halfWelcome() async throws {
        let parrot = Parrot(halfFrame)
        try await parrot.listen { port in
            let one = configuration(1, port: 0, peers: [(2, port)]) {
                ($0.longestAttemptMilliseconds, $0.handshakeTimeoutMilliseconds) = (50, 200)
            }
            try await withNodes([one]) { nodes in
                #expect(await comesTrue { parrot.hasFirstLeft })
                #expect(nodes[0].violations == [])
            }
        }
    }

    @Test(
        "anything but the pong of a ping ends the link",
        arguments: [(.ping, "ping instead of a pong"), (.pong, "was not asked for")]
            as [(FrameType, String)])
    func noPong(type: FrameType, words: String) async throws {
        let peer = try await FrozenPeer.start()
        try await withNodes([configuration(1, port: 0, peers: [(2, peer.port)])]) { nodes in
            try #require(await comesTrue { nodes[0].saw(.linkUp(ServerID(2))) })
            try await peer.send(type, number: .max)
            #expect(await comesTrue { nodes[0].saw(.linkDown(ServerID(2))) })
            #expect(nodes[0].violations.first?.hasSuffix(words) == true)
        }
        await peer.stop()
    }

    @Test("a join without an address, as a voter, or without the magic number is refused")
    func badJoin() async throws {
        try await withOne { one, port in
            let answer: JoinAnswer = try await join(at: port)
            #expect(answer == .refused(#""a" is no address"#))
            _ = try await join(at: port, as: .voter)
            #expect(one.violations.last?.contains("join.kind") == true)
            let raw = try await RawPeer.connect(toPort: port)
            let zeros = [UInt8](repeating: 0, count: 8)
            try await raw.send(rawFrame(type: FrameType.join.rawValue, body: zeros))
            #expect(await raw.waitForClose())
            #expect(one.violations.last?.contains("join.magic") == true)
        }
    }

    @Test("a damaged answer fails a join, and its field is named")
    func badAdmission() async throws {
        var (none, twice) = (ByteBuffer(), ByteBuffer())
        JoinAnswer.admitted(ServerID(3), founders: [], text: "").write(to: &none)
        JoinAnswer.admitted(ServerID(3), founders: ["a", "a"], text: "").write(to: &twice)
        let nowhere = rawFrame(type: FrameType.admission.rawValue, body: [2, 0, 1, 0, 0, 0, 0])
        for (bytes, words) in [
            (none, "admission.founders: each"), (twice, "admission.founders: each"),
            (nowhere, "admission.address: it is no address"), (pong, "type: pong is no answer"),
        ] {
            try await Parrot(bytes).listen { port in
                let error = await #expect(throws: DecodingFailure.self) { try await join(at: port) }
                #expect(error?.description.hasPrefix(words) == true)
            }
        }
    }

    @Test("a question fails with the reason of TLS, or at its time limit")
    func noAnswer() async throws {
        let own: Credentials = try credentials(.node(3), by: Authority(cluster: "test")).current
        try await Parrot(halfFrame).listen { port in
            let plain = await #expect(throws: TLSFailure.self) {
                try await join(at: port, with: own)
            }
            #expect(plain?.description.hasPrefix("it speaks no TLS") == true)
            let late = await #expect(throws: ConnectFailure.self) {
                let _: Int = try await ClientBootstrap.ask(
                    .loopback(port: port), on: loop, within: .milliseconds(50), tls: { nil },
                    { _, _ in })
            }
            #expect(late?.reason == "no answer within 50 ms")
        }
    }

    @Test("a transport that is stopped while it starts leaves its port free")
    func stoppedWhileStarting() async throws {
        let (port, isStopped) = (FreePorts.takeOne(), DispatchSemaphore(value: 0))
        let address: SocketAddress = try SocketAddress(ipAddress: "127.0.0.1", port: 0)
        var slow = configuration(1, port: port, peers: [])
        slow.endpoint = try Endpoint(parsing: "slow:\(port)")
        slow.names = HostNames(lookUp: { _ in
            isStopped.wait()
            return .success([address])
        })
        let node = TestNode(slow)
        let started = Task { try await node.transport.start() }
        _ = try await comesTrue { try await node.onLoop { $0.isRunning } }
        await node.transport.shutdown()
        isStopped.signal()
        // On a busy machine the look-up runs out of time.
        _ = await started.result
        try await withNodes([configuration(1, port: port, peers: [])]) { _ in }
    }
}
