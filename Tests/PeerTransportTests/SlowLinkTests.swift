import LatchCertificates
import LocalMachine
import NIOCore
import NIOPosix
import RaftCore
import Sockets
import Testing

@testable import PeerTransport

@Suite("A long link timeout gives a slow link the time that it needs")
struct SlowLinkTests {
    /// The limits of a real node, which `configuration` would raise.
    private func real(_ id: UInt16, port: Int, by authority: Authority) throws
        -> PeerTransport.Configuration
    {
        var configuration = PeerTransport.Configuration(
            clusterID: 0xC1, clusterName: "test", serverID: ServerID(id), peers: [],
            endpoint: .loopback(port: port), memberDigest: digestOfMembers,
            linkTimeoutMilliseconds: hour)
        configuration.credentials = try credentials(.node(id), by: authority)
        return configuration
    }

    @Test("peers with certificates link at a round trip of 1.2 s, and a frame arrives")
    func handshake() async throws {
        let (authority, ports) = (try Authority(cluster: "test"), FreePorts.take(3))
        let relay = try await Delay.relay(from: ports[2], to: ports[1], by: .milliseconds(600))
        defer { relay.close(promise: nil) }
        var one = try real(1, port: ports[0], by: authority)
        var two = try real(2, port: ports[1], by: authority)
        one.peers = [.init(id: two.serverID, endpoint: .loopback(port: ports[2]))]
        two.peers = [.init(id: one.serverID, endpoint: one.endpoint)]
        try await withNodes([two, one]) { nodes in
            let (two, one) = (nodes[0], nodes[1])
            try #require(await comesTrue { one.saw(.linkUp(two.id)) })
            let frame = PeerFrame.raft(Message(from: one.id, term: Term(1), body: .timeoutNow))
            try await one.sendAll([frame], to: two.id)
            #expect(await comesTrue { two.frames == [frame] })
        }
    }

    @Test("a node that wants to join gets its answer at a round trip of 2.6 s")
    func join() async throws {
        let (authority, ports) = (try Authority(cluster: "test"), FreePorts.take(3))
        let relay = try await Delay.relay(from: ports[2], to: ports[0], by: .milliseconds(1_300))
        defer { relay.close(promise: nil) }
        var member = Member(id: ServerID(2))
        (member.peer, member.client, member.disk) = ("127.0.0.1:\(ports[1])", "127.0.0.1:1", 7)
        member.kind = .learner
        let request = JoinRequest(clusterID: 0xC1, clusterName: "test", level: 1, member: member)
        try await withNodes([real(1, port: ports[0], by: authority)]) { nodes in
            let answer = try await PeerTransport.ask(
                1, at: .loopback(port: ports[2]), request,
                credentials: credentials(.node(2), by: authority).current,
                linkTimeoutMilliseconds: hour, on: nodes[0].loop)
            #expect(answer == .later("node 1 is starting"))
        }
    }
}

/// Passes the bytes and the end of one connection to another one, after a time.
private final class Delay: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    private let other: any Channel
    private let time: TimeAmount

    private init(to other: any Channel, by time: TimeAmount) {
        self.other = other
        self.time = time
    }

    static func relay(from port: Int, to target: Int, by time: TimeAmount) async throws
        -> any Channel
    {
        try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelInitializer { near in
                ClientBootstrap(group: near.eventLoop)
                    .channelInitializer { $0.pipeline.addHandler(Delay(to: near, by: time)) }
                    .connect(host: "127.0.0.1", port: target)
                    .flatMap { near.pipeline.addHandler(Delay(to: $0, by: time)) }
            }
            .bind(host: "127.0.0.1", port: port).get()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = unwrapInboundIn(data)
        context.eventLoop.scheduleTask(in: time) { self.other.writeAndFlush(bytes, promise: nil) }
    }

    func channelInactive(context: ChannelHandlerContext) {
        context.eventLoop.scheduleTask(in: time) { self.other.close(promise: nil) }
    }
}
