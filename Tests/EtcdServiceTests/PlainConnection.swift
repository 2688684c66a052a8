import EtcdService
import NIOCore
import NIOEmbedded
import Sockets

@testable import GRPCEdge

/// A client's connection to the JSON gateway of a stage, without a socket. The fuzzer uses it too.
final class PlainConnection {
    let shard: ConnectionShard
    let connection: Connection
    let channel: EmbeddedChannel
    private let stage: EtcdStage

    init(_ stage: EtcdStage, more: [Method] = [], _ change: (inout EdgeSettings) -> Void = { _ in })
        throws
    {
        self.stage = stage
        var settings = EdgeSettings()
        settings.gateway = EtcdService.gateway(of: stage.node)
        settings.sweepsByTimer = false
        change(&settings)
        connection = try Connection.staged(more + stage.methods, on: stage.loop, settings: settings)
        shard = connection.shard
        channel = EmbeddedChannel(handler: connection, loop: stage.loop)
        channel.connect(to: try SocketAddress(ipAddress: "127.0.0.1", port: 1), promise: nil)
    }

    deinit { close() }

    /// Returns a request of HTTP/1.1. `path` is below /v3/, unless it begins with a slash.
    static func post(_ path: String, _ body: String = "", _ fields: String...) -> String {
        var lines: [String] = ["POST \(path.hasPrefix("/") ? "" : "/v3/")\(path) HTTP/1.1"]
        if !fields.contains(where: { $0.hasPrefix("Host:") }) { lines.append("Host: a") }
        lines += fields + ["Content-Length: \(body.utf8.count)", "", body]
        return lines.joined(separator: "\r\n")
    }

    /// Sends bytes, lets the node work, and returns all that the client had not read yet.
    @discardableResult
    func send(bytes: some Sequence<UInt8>) -> String {
        // An error means that the channel is closed, which the caller sees.
        if channel.isActive { _ = try? channel.writeInbound(ByteBuffer(bytes: bytes)) }
        return read()
    }

    @discardableResult
    func send(_ text: String) -> String { send(bytes: text.utf8) }

    func read() -> String {
        stage.loop.run()
        var bytes: [UInt8] = []
        while let part = try? channel.readOutbound(as: ByteBuffer.self) {
            bytes += part.readableBytesView
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    func close() {
        if channel.isActive { channel.close(promise: nil) }
        stage.loop.run()
    }

    /// Whether no call is open, and no byte is reserved.
    var isClean: Bool {
        let limit: Int = connection.settings.maximumBufferedRequestBytes
        guard connection.shared.reserveRequestBytes(limit, for: connection.client) else {
            return false
        }
        connection.shared.releaseRequestBytes(limit, of: connection.client)
        return connection.callCount == 0 && connection.queuedBytes == 0
            && shard.meters.allSatisfy { $0.open == 0 }
    }
}
