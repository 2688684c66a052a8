import Foundation
import LatchCertificates
import NIOCore
import NIOPosix
import Sockets

/// Strangers who connect to a port for peers, a thousand a second. Most show the certificate of
/// another authority, some a huge one, and some stop in the middle of a record.
enum StrangerFlood {
    /// - Parameter trusted: The certificate of the cluster's authority, which is no secret.
    static func run(
        for seconds: Int, against port: Int, of cluster: String, trusting trusted: [UInt8]
    ) async throws {
        let authority = try Authority(cluster: cluster)
        let identity = PeerIdentity(cluster: cluster, .node(2))
        guard let issued = try identity.map({ try authority.issue($0) }) else { return }
        func credentials(filling count: Int) throws -> Credentials {
            let filling = repeatElement(authority.certificate, count: count).joined()
            return try Credentials(
                Credentials.Files(
                    authorities: authority.certificate + trusted,
                    certificate: issued.certificate + filling, key: issued.key))
        }
        let strangers = [try credentials(filling: 0), try credentials(filling: 200), nil]
        // The other clients of this process have their own threads.
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let begin = ContinuousClock.now
        for number in 0..<seconds * 1_000 {
            try await Task.sleep(until: begin + .milliseconds(number), tolerance: .zero)
            connect(to: port, as: strangers[max(0, number % 10 - 7)], on: group)
        }
        try await group.shutdownGracefully()
    }

    /// - Parameter credentials: Nil: it sends the begin of a handshake, and then nothing.
    private static func connect(
        to port: Int, as credentials: Credentials?, on group: MultiThreadedEventLoopGroup
    ) {
        ClientBootstrap(group: group)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    guard let credentials else { return }
                    try channel.pipeline.syncOperations.addHandler(
                        TLSHandler(diallingWith: credentials, to: nil))
                }
            }
            .connect(host: "127.0.0.1", port: port)
            .whenSuccess { channel in
                if credentials == nil {
                    channel.writeAndFlush(ByteBuffer(bytes: [22, 3, 1]), promise: nil)
                }
                channel.eventLoop.scheduleTask(in: .seconds(3)) { channel.close(promise: nil) }
            }
    }
}
