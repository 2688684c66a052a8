import Dispatch
import LatchCertificates
import LocalMachine
import NIOCore
import NIOPosix
import SeededRandom
import Testing

@testable import GRPCEdge
@testable import Sockets

extension GRPCEdgeTests {
    /// Each test names its attack in `Docs/Reference/Faults.md`.
    @Suite("Certificates on the client port") struct ClientCertificates {
        private let authority: Authority
        private let node: LiveCredentials

        init() throws {
            authority = try Authority(cluster: "test")
            node = try credentials(.node(1), by: authority)
        }

        @Test("plaintext gets an answer that says what to do, unless strangers are served")
        func plaintext() async throws {
            try await withServer {
                $0.credentials = node
            } _: { test in
                let answer = try HTTP2Client(port: test.port).call("/t.T/Echo")
                #expect(answer.grpcStatus == 16)
                #expect(answer.messages == [])
            }
            try await withServer {
                $0.credentials = node
                $0.servesStrangers = true
                $0.pingIntervalSeconds = 100_000
            } _: { test in
                let client = try HTTP2Client(port: test.port)
                try client.expectEcho()
                // The report is repeated after a day.
                for (seconds, count) in [(86_399, 1), (1, 2)] {
                    for shard in test.server.shards.values {
                        try await shard.loop.submit {
                            for one in shard.members.values { for _ in 0..<seconds { one.sweep() } }
                        }.get()
                    }
                    try client.expectEcho()
                    let reports = test.service.events.filter { event in
                        if case .strangerServed("/t.T/Echo", _, _) = event { true } else { false }
                    }
                    #expect(reports.count == count)
                }
            }
        }

        @Test(
            "an unused connection of a stranger, or in a crowd, ends after 10 s (N10)",
            arguments: 0..<3)
        func unused(kind: Int) async throws {
            try await withServer {
                if kind == 0 { $0.credentials = node }
                if kind == 1 { ($0.maximumConnections, $0.maximumConnectionsPerAddress) = (1, 9) }
                if kind == 2 { $0.maximumConnectionsPerAddress = 1 }
            } _: { test in
                let peer = try RawPeer(port: test.port, greets: false)
                try eventually("it is known") { try test.members() == 1 }
                try test.sweep(11)
                try peer.waitForClose()
                #expect(test.service.events.isEmpty)
            }
        }

        @Test("a TLS handshake that drips is closed at the deadline (attack 13)")
        func slowLoris() async throws {
            try await withServer {
                $0.credentials = node
                $0.handshakeTimeoutMilliseconds = 300
                $0.sweepsByTimer = true
            } _: { test in
                let peer = try RawPeer(port: test.port, greets: false)
                // The begin of a TLS record with 16 KiB.
                peer.send([22, 3, 1, 64, 0, 1, 0, 63, 252, 3, 3])
                var count = 0
                try peer.run("it is closed") {
                    // The record never becomes complete.
                    if count < 16_000, peer.send([7]) { count += 1 }
                    return peer.socket.isClosed
                }
                #expect(count < 16_000)
                #expect(test.service.hostileReasons == ["no HTTP/2 preface in time"])
            }
        }

        @Test("a caller is served while a flood of handshakes waits (attack 13)")
        func flood() async throws {
            // Such a certificate arrives in several reads.
            var files = try credentials(.client("flood"), by: authority).current.files
            for _ in 0..<8 { files.certificate += authority.certificate }
            let own = try Credentials(files)
            let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
            let greetings = (0..<effort(short: 60, long: 300)).map { _ in
                group.next().makePromise(of: Void.self)
            }
            try await withServer {
                $0.credentials = node
            } _: { test in
                let caller = try HTTP2Client(port: test.port)
                _ = try caller.call("/t.T/Echo")
                // All threads for handshakes are busy until the caller has its answer.
                let (threads, gate) = (HandshakeThreads.forClients, DispatchSemaphore(value: 0))
                for _ in 0..<System.coreCount { threads.threads.submit { _ in gate.wait() } }
                let dials = greetings.map { greeting in
                    ClientBootstrap(group: group).channelInitializer { channel in
                        channel.eventLoop.makeCompletedFuture {
                            let pipeline = channel.pipeline.syncOperations
                            try pipeline.addHandler(
                                TLSHandler(diallingWith: own, .http2, to: nil))
                            try pipeline.addHandler(Greeting(greeting))
                        }
                    }
                    .connect(host: "127.0.0.1", port: test.port)
                }
                do {
                    defer { for _ in 0..<System.coreCount { gate.signal() } }
                    try eventually("all handshakes wait") { threads.newCount == greetings.count }
                    #expect(try caller.call("/t.T/Echo").grpcStatus == 16)
                }
                for greeting in greetings { try await greeting.futureResult.get() }
                for dial in dials { try? await dial.get().close() }
            }
            try await group.shutdownGracefully()
        }
    }
}

/// Greets the server in HTTP/2, and waits for its answer.
private final class Greeting: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let promise: EventLoopPromise<Void>

    init(_ promise: EventLoopPromise<Void>) { self.promise = promise }

    func channelActive(context: ChannelHandlerContext) {
        // The preface, and an empty SETTINGS frame.
        let greeting = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + [0, 0, 0, 4, 0, 0, 0, 0, 0]
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: greeting)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { promise.succeed() }

    func channelInactive(context: ChannelHandlerContext) { promise.fail(ChannelError.eof) }
}
