import LatchCertificates
import NIOCore
import NIOEmbedded
import Sockets

/// Records the result of TLS on one side of a connection.
final class TLSEnd: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    let tls: TLSHandler
    private(set) var text = ""
    private(set) var failure: String?

    init(_ tls: TLSHandler) { self.tls = tls }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        text += String(buffer: unwrapInboundIn(data))
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { failure = "\(error)" }
}

/// A dialler and a listener without a network.
struct TLSPair {
    let dialler: EmbeddedChannel
    let listener: EmbeddedChannel
    let client: TLSEnd
    let server: TLSEnd

    init(
        _ own: Credentials, dials node: UInt16? = nil, at other: Credentials
    ) throws {
        client = TLSEnd(TLSHandler(diallingWith: own, .http2, to: node))
        server = TLSEnd(TLSHandler(listeningWith: other, .http2))
        dialler = EmbeddedChannel()
        listener = EmbeddedChannel()
        for (channel, end) in [(dialler, client), (listener, server)] {
            try channel.pipeline.syncOperations.addHandlers([end.tls, end])
            channel.connect(to: try SocketAddress(ipAddress: "127.0.0.1", port: 1), promise: nil)
        }
    }

    /// A listener whose dialler the test plays itself.
    static func listening(_ credentials: Credentials) throws -> TLSPair {
        let pair = try TLSPair(credentials, at: credentials)
        _ = try pair.dialler.readOutbound(as: ByteBuffer.self)
        return pair
    }

    /// Carries all bytes, in pieces of at most `size`, until there are no more.
    func exchange(inPiecesOf size: Int = .max) throws {
        var isQuiet = false
        while !isQuiet {
            isQuiet = true
            for (from, to) in [(dialler, listener), (listener, dialler)] {
                while var bytes = try from.readOutbound(as: ByteBuffer.self) {
                    isQuiet = false
                    while let piece = bytes.readSlice(length: min(size, bytes.readableBytes)),
                        piece.readableBytes > 0
                    {
                        // A closed channel refuses bytes; the test looks at the reason.
                        _ = try? to.writeInbound(piece)
                    }
                }
            }
        }
    }
}

/// An authority and what it issues.
struct TLSCluster {
    let authority: Authority
    let name: String

    init(_ name: String = "test") throws {
        self.name = name
        authority = try Authority(cluster: name)
    }

    func identity(_ role: PeerIdentity.Role) -> PeerIdentity {
        guard let identity = PeerIdentity(cluster: name, role) else {
            preconditionFailure("\(name) and \(role) are no identity")
        }
        return identity
    }

    func files(
        _ role: PeerIdentity.Role, lasting: Range<Int> = -60..<600
    ) throws -> Credentials.Files {
        let issued = try authority.issue(identity(role), hosts: ["::1", "node"], lasting: lasting)
        return Credentials.Files(
            authorities: authority.certificate, certificate: issued.certificate, key: issued.key)
    }

    func credentials(_ role: PeerIdentity.Role) throws -> Credentials {
        try Credentials(files(role))
    }
}
