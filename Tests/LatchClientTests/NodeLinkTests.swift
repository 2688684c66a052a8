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
}
