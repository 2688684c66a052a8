import LatchCertificates
import NIOCore
import NIOEmbedded
import Sockets

/// A connection of two real TLS handlers, with a stranger's bytes on the way to one of them.
///
/// Input: options, the size of the pieces in which bytes arrive (0: as they are sent), the number
/// of true bytes before those of the stranger (16 bits), and the stranger's bytes.
enum TLSConnection {
    /// The stranger's bytes go to the side that dials.
    private static let toDialler: UInt8 = 1
    /// The true bytes go on after those of the stranger.
    private static let goesOn: UInt8 = 2

    private static let secret = Array("only for the other side".utf8)
    private static let node = Result { try credentials() }

    private static func credentials() throws -> Credentials {
        let authority = try Authority(cluster: "fuzz")
        let issued = try authority.issue(
            "node", names: "URI:spiffe://fuzz/node/1", uses: "serverAuth,clientAuth")
        return try Credentials(
            .init(
                authorities: authority.certificate, certificate: issued.certificate, key: issued.key
            ))
    }

    /// Checks that a stranger gets no identity and no secret, that no changed byte is passed on as
    /// the other side's, and that every write ends.
    static func run(_ input: [UInt8]) throws(FuzzFinding) {
        guard case .success(let node) = node else { throw FuzzFinding("no credentials: \(node)") }
        var reader = InputReader(input)
        let options = reader.byte()
        let size = Int(reader.byte())
        let place = Int(reader.number(UInt16.self))
        let foreign = reader.remaining()
        let dialler = Side(TLSHandler(diallingWith: node, .http2, to: 1))
        let listener = Side(TLSHandler(listeningWith: node, .http2))
        let (victim, other) = options & toDialler == 0 ? (listener, dialler) : (dialler, listener)
        dialler.send(secret)
        var (before, isInserted) = (place, false)
        // A handshake and an answer take three rounds.
        for round in 0..<5 {
            let bytes = other.takeOutput()
            let count = isInserted ? 0 : min(before, bytes.count)
            victim.receive(Array(bytes[..<count]), inPiecesOf: size)
            before -= count
            if !isInserted, before == 0 || round == 4 {
                victim.receive(foreign, inPiecesOf: size)
                isInserted = true
            }
            if options & goesOn != 0 { victim.receive(Array(bytes[count...]), inPiecesOf: size) }
            if listener.isKnown, listener.writes == 0 { listener.send(secret) }
            other.receive(victim.takeOutput(), inPiecesOf: 0)
        }
        let isAlone = place == 0 && options & goesOn == 0
        defer { for side in [dialler, listener] { _ = try? side.channel.finish() } }
        if isAlone, victim.isKnown { throw FuzzFinding("a stranger has an identity") }
        if foreign.isEmpty, options & goesOn != 0,
            [dialler.heard, listener.heard] != [secret, secret]
        {
            throw FuzzFinding("a connection without a stranger does not work")
        }
        for side in [dialler, listener] {
            if side.isKnown, !secret.starts(with: side.heard) {
                throw FuzzFinding("a stranger's bytes pass as those of a node")
            }
            if side === dialler, !side.isKnown, !side.heard.isEmpty {
                throw FuzzFinding("a dialler passes on the bytes of a stranger")
            }
            if side.sent.firstRange(of: secret) != nil { throw FuzzFinding("a secret is readable") }
            side.channel.close(promise: nil)
            side.channel.embeddedEventLoop.advanceTime(by: .seconds(1))
            if side.endedWrites != side.writes { throw FuzzFinding("a write never ends") }
        }
    }

    static var seeds: [[UInt8]] {
        guard case .success(let node) = node else { return [] }
        let dialler = Side(TLSHandler(diallingWith: node, .http2, to: 1))
        let listener = Side(TLSHandler(listeningWith: node, .http2))
        defer { for side in [dialler, listener] { _ = try? side.channel.finish() } }
        let hello = dialler.takeOutput()
        listener.receive(hello, inPiecesOf: 0)
        let alert: [UInt8] = [21, 3, 3, 0, 2, 2, 40]
        let record: [UInt8] = [23, 3, 3, 0, 20] + [UInt8](repeating: 7, count: 20)
        let starts: [([UInt8], [UInt8])] = [
            ([0, 0, 0, 0], hello), ([1, 0, 0, 0], listener.takeOutput()), ([2, 9, 0, 0], []),
            ([0, 0, 0, 0], Array("GET / HTTP/1.1\r\n".utf8)), ([3, 0, 0, 0], alert),
            ([2, 0, 2, 0], record), ([2, 0, 255, 255], record), ([3, 1, 255, 255], record),
        ]
        return starts.map { $0.0 + $0.1 }
    }
}

/// One end of the connection, behind its TLS handler.
private final class Side {
    private final class Listening: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        var heard: [UInt8] = []

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            heard += unwrapInboundIn(data).readableBytesView
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {}
    }

    let channel = EmbeddedChannel()
    private let tls: TLSHandler
    private let listening = Listening()
    private(set) var sent: [UInt8] = []
    private(set) var writes = 0
    private(set) var endedWrites = 0

    init(_ tls: TLSHandler) {
        self.tls = tls
        try? channel.pipeline.syncOperations.addHandlers([tls, listening])
        if let address = try? SocketAddress(ipAddress: "127.0.0.1", port: 1) {
            channel.connect(to: address, promise: nil)
        }
    }

    var heard: [UInt8] { listening.heard }

    var isKnown: Bool { if case .known = tls.caller { true } else { false } }

    func send(_ bytes: [UInt8]) {
        writes += 1
        channel.writeAndFlush(ByteBuffer(bytes: bytes)).assumeIsolated()
            .whenComplete { _ in self.endedWrites += 1 }
    }

    func receive(_ bytes: [UInt8], inPiecesOf size: Int) {
        var rest = ByteBuffer(bytes: bytes)
        while rest.readableBytes > 0, channel.isActive,
            let piece = rest.readSlice(length: min(size == 0 ? .max : size, rest.readableBytes))
        {
            // An error means that the channel is closed.
            _ = try? channel.writeInbound(piece)
        }
    }

    func takeOutput() -> [UInt8] {
        var bytes: [UInt8] = []
        while let part = try? channel.readOutbound(as: ByteBuffer.self) {
            bytes += part.readableBytesView
        }
        sent += bytes
        return bytes
    }
}
