import NIOCore
import NIOPosix
import Sockets
import Synchronization
import Testing

@testable import LatchClient

@Suite("An attempt to connect")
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

    @Test("a client passes the frozen first address of a name", .timeLimit(.minutes(2)))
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
}
