import NIOCore
import NIOEmbedded
import Sockets
import Testing

@Suite("The server name in the TLS greeting")
struct ServerNameTests {
    @Test(
        "a host name is sent without its final dot, and an IP address is not sent",
        arguments: [
            ("node.example", "node.example", true), ("node.example.", "node.example", true),
            ("192.0.2.1", "192.0.2.1", false), ("fe80::1%eth0", "fe80::1%eth0", false),
        ])
    func greeting(host: String, name: String, isSent: Bool) throws {
        let credentials = try TLSCluster().credentials(.client("payments"))
        let endpoint = try #require(Endpoint(host: host, port: 1))
        let channel = EmbeddedChannel(
            handler: TLSHandler(diallingWith: credentials, .http2, to: nil, at: endpoint))
        channel.connect(to: try SocketAddress(ipAddress: "127.0.0.1", port: 1), promise: nil)
        let greeting = try #require(try channel.readOutbound(as: ByteBuffer.self))
        let field: [UInt8] = [0, 0, UInt8(name.utf8.count)] + name.utf8
        #expect(Array(greeting.readableBytesView).contains(field) == isSent)
    }
}
