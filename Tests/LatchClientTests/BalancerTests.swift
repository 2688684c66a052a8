import ClusterSharing
import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import LatchClient
@testable import LatchTesting

@Suite("A client behind a balancer", .working)
struct BalancerTests {
    @Test("a new client gets its latch although each round first meets two frozen nodes")
    func frozenNodes() async throws {
        try await ScriptedLeases.with { _, node, _ in
            let frozen = Mutex(0)
            let balancer = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                .childChannelInitializer { channel in
                    let isFrozen = frozen.withLock { count in
                        defer { count = min(count + 1, 2) }
                        return count < 2
                    }
                    if !isFrozen { return CuttableRelay.join(channel, toPort: node.seen.port) }
                    channel.closeFuture.whenComplete { _ in frozen.withLock { $0 -= 1 } }
                    return channel.eventLoop.makeSucceededVoidFuture()
                }
                .bind(host: "127.0.0.1", port: 0).get()
            defer { balancer.close(promise: nil) }
            // As with the defaults, a round ends before its answers are late for the second time.
            let cluster = try LatchCluster(
                endpoints: ["127.0.0.1:\(balancer.localAddress?.port ?? 0)"],
                settings: .patient { $0.attemptTimeout = .milliseconds(1_900) })
            #expect(try await cluster.withLatch("a", ttl: long) { $0.isValid })
            await cluster.shutdown()
        }
    }
}
