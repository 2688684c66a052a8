import ClusterSharing
import Foundation
import GRPCCore
import LatchAPI
import LocalMachine
import NIOCore
import NIOPosix
import Sockets
import Synchronization
import Testing

@testable import LatchClient

@Suite("An attempt to connect", .working)
struct NodeLinkTests {
    @Test("it outlasts its usual limit only while the renewals are slow")
    func followsTheRenewals() async throws {
        let mute = try await ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup)
            .bind(host: "127.0.0.1", port: 0).get()
        defer { mute.close(promise: nil) }
        let port = try #require(mute.localAddress?.port)
        let endpoint = try #require(Endpoint("127.0.0.1:\(port)"))
        let questions = Mutex(0)
        var settings = NodeTransport.Settings()
        settings.connectTimeout = .milliseconds(10)
        settings.roundTrip = {
            questions.withLock { count in
                count += 1
                return count < 4 ? .seconds(60) : .zero
            }
        }

        let attempt = NodeLink.connect(to: endpoint, settings)
        await #expect(throws: NotConnected.self) { try await attempt.link.get() }
        #expect(questions.withLock { $0 } == 4)
    }

    @Test("a thread that has not read its sockets begins only a few, and later all that still wait")
    func lateThread() async throws {
        try await ScriptedNode.with { _, client in
            var settings = NodeTransport.Settings()
            (settings.thread, settings.connectTimeout) = (Self.thread, long)
            let loop = Self.thread.loop
            let hasRun = Atomic(false)
            let end = loop.makePromise(of: Void.self)
            let hasWaited = end.futureResult.map { hasRun.load(ordering: .relaxed) }
            let links = try await loop.submit { [settings] in
                let all = (0..<20).map { _ in NodeLink.connect(to: client.endpoints[0], settings) }
                for attempt in all[8..<12] { attempt.giveUp() }
                Self.thread.enqueue(turn: end)
                // This task runs before the thread reads a socket, so it overtakes that turn.
                loop.execute { hasRun.store(true, ordering: .relaxed) }
                return (all[..<8] + all[12...]).map(\.link)
            }.get()
            #expect(try await hasWaited.get())
            for link in links { try await link.get().close() }
        }
    }

    @Test("it survives a stall of its own thread that is longer than its limit")
    func stalledThread() async throws {
        try await ScriptedNode.with { _, client in
            var settings = NodeTransport.Settings()
            (settings.thread, settings.connectTimeout) = (Self.thread, .seconds(5))
            let attempt = try await Self.thread.loop.submit { [settings] in
                defer { Self.thread.loop.execute { Thread.sleep(forTimeInterval: 5.1) } }
                return NodeLink.connect(to: client.endpoints[0], settings).link
            }.get()
            try await attempt.get().close()
        }
    }

    @Test("its error names a name server that does not answer")
    func silentLookUp() async throws {
        let silence = DispatchGroup()
        silence.enter()
        defer { silence.leave() }
        var settings = NodeTransport.Settings()
        settings.connectTimeout = .milliseconds(10)
        settings.names = HostNames { _ in
            silence.wait()
            return .success([])
        }
        let attempt = NodeLink.connect(to: try #require(Endpoint("node.test:1")), settings)
        let error = await #expect(throws: NotConnected.self) { try await attempt.link.get() }
        #expect(error?.description.contains("no name server answers") == true)
    }

    private static let thread = LibraryThread()

    @Test("a library thread that always has a job still reads its sockets")
    func busyThread() async throws {
        let isAccepted = Mutex(false)
        let server = try await ServerBootstrap(group: Self.thread.loop)
            .childChannelInitializer { channel in
                isAccepted.withLock { $0 = true }
                return channel.close()
            }
            .bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        let address = try #require(server.localAddress)
        let busy = Self.thread.start {
            _ = ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup).connect(to: address)
            let end = ContinuousClock.now + .seconds(hangGuard)
            while !isAccepted.withLock({ $0 }), .now < end { await Task.yield() }
            return isAccepted.withLock { $0 }
        }
        #expect(await busy.value)
    }

    @Test("it begins at the working address of a name, and a spare one takes each in turn")
    func order() throws {
        let all = try ["127.0.0.1", "::1", "127.0.0.3"].map {
            try SocketAddress(ipAddress: $0, port: 1)
        }
        let known = KnownAddresses()
        #expect(known.order(all, isSpare: false) == all)
        known.working = all[0]
        let spares = (0..<4).map { _ in known.order(all, isSpare: true)[0] }
        #expect(spares == [all[1], all[2], all[0], all[1]])
        #expect(known.order(all, isSpare: false)[0] == all[0])
        #expect(known.order([all[1], all[2]], isSpare: false) == [all[2], all[1]])
    }

    @Test("a spare connection does not fall through to the address that the last one reached")
    func families() throws {
        let all = try ["::1", "::2", "127.0.0.1", "127.0.0.2"].map {
            try SocketAddress(ipAddress: $0, port: 1)
        }
        let known = KnownAddresses()
        #expect(known.order(all, isSpare: false) == [all[0], all[2], all[1], all[3]])
        known.reached(all[2])
        #expect(known.order(all, isSpare: true) == [all[1], all[3], all[0], all[2]])
    }

    @Test("a failed call keeps a connection whose handshake took most of its time")
    func slowHandshake() async throws {
        try await ScriptedNode.with { _, client in
            for isSlow in [true, false] {
                let transport = NodeTransport(
                    endpoint: client.endpoints[0],
                    settings: {
                        var settings = NodeTransport.Settings()
                        settings.connectTimeout = long
                        return settings
                    }())
                let link = try await transport.link()
                transport.avoid(unchangedSince: isSlow ? .now - long : .now)
                #expect(link.isAvoided == !isSlow)
                await transport.close()
            }
        }
    }

    @Test("a client passes the frozen first address of a name")
    func frozenAddress() async throws {
        try await ScriptedLeases.with { _, node, _ in
            let mute = try await ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup)
                .bind(host: "127.0.0.2", port: node.seen.port).get()
            defer { mute.close(promise: nil) }
            let all = try ["127.0.0.2", "127.0.0.1"].map {
                try SocketAddress(ipAddress: $0, port: 0)
            }
            var settings = LatchSettings.patient { ($0.timeout, $0.attemptTimeout) = (long, long) }
            settings.names = HostNames { _ in .success(all) }
            let client = try LatchCluster(
                endpoints: ["nodes.test:\(node.seen.port)"], settings: settings)
            let hold = try await client.hold("a", ttl: long)
            #expect(hold.grant != nil)
            await client.shutdown()
        }
    }

    @Test("a call with gRPC's default options waits until its node listens")
    func waitsForReady() async throws {
        let node = ScriptedNode()
        let transport = NodeTransport(endpoint: try #require(Endpoint(node.endpoint)))
        let stub = Latchd_V1_Cluster.Client(wrapping: GRPCClient(transport: transport))
        let call = Task<Latchd_V1_StatusResponse, any Error> {
            try await stub.status(Latchd_V1_StatusRequest())
        }
        try await until("a failed attempt") { transport.lastFailure != nil }
        try await node.start()
        #expect(try await call.value.cluster == "test")
        await transport.close()
        await node.stop()
    }
}
