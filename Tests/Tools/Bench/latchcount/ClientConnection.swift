import GRPCEdge
import LatchMachine
import LatchServiceSupport
import NIOCore
import NIOEmbedded

/// Clients that acquire and release without a pause. Their work is counted too, so they speak only
/// as much HTTP/2 and protobuf as they need.
final class ClientConnection: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer

    private enum Method: UInt8 { case grantLease, acquire, release }

    private struct Client {
        var method = Method.grantLease
        var stream: UInt32 = 0
        var isAnswered = false
        var lease: UInt64 = 0
        var requestID: UInt64 = 0
    }

    private(set) var cycles = 0
    private let channel: EmbeddedChannel
    private var clients: [Client] = []
    /// The latch and the participant of each client, as fields of `AcquireRequest`.
    private var names: [[UInt8]] = []
    private var output = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)
    private var buffer = ByteBuffer()
    private var nextStream: UInt32 = 1
    /// The number of paths in HPACK's table. They enter it in the order of `Method`.
    private var knownPaths: UInt8 = 0

    init(to server: GRPCServer, on loop: EmbeddedEventLoop) throws {
        channel = EmbeddedChannel(loop: loop)
        try channel.pipeline.syncOperations.addHandler(self)
        try server.serve(channel)
        output.frame(type: 4, flags: 0, stream: 0) { _ in }
        output.frame(type: 8, flags: 0, stream: 0) { $0 += [64, 0, 0, 0] }
    }

    func add(_ name: String, for latch: PrimitiveName) {
        let full: [UInt8] = [10] + counted(latch.namespace) + [18] + counted(latch.name)
        names.append([26, UInt8(full.count)] + full + [34] + counted(name))
        clients.append(Client())
        call(.grantLease, by: clients.count - 1)
    }

    func sendRequests() {
        guard !output.isEmpty else { return }
        buffer.clear()
        buffer.writeBytes(output)
        output.removeAll(keepingCapacity: true)
        channel.pipeline.fireChannelRead(buffer)
        channel.pipeline.fireChannelReadComplete()
    }

    func flush(context: ChannelHandlerContext) {}

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        unwrapOutboundIn(data).withUnsafeReadableBytes { bytes in
            var start = 0
            while start < bytes.count {
                let head = bytes.loadUnaligned(fromByteOffset: start, as: UInt32.self).bigEndian
                let stream = bytes.loadUnaligned(fromByteOffset: start + 5, as: UInt32.self)
                let end = start + 9 + Int(head >> 8)
                receive(
                    type: bytes[start + 3], isLast: bytes[start + 4] & 1 == 1,
                    stream: stream.bigEndian, bytes[start + 9..<end])
                start = end
            }
        }
        promise?.succeed()
    }

    private func receive(
        type: UInt8, isLast: Bool, stream: UInt32, _ body: Slice<UnsafeRawBufferPointer>
    ) {
        if type == 4, !isLast { output.frame(type: 4, flags: 1, stream: 0) { _ in } }
        guard type == 0 || type == 1 && isLast,
            let number = clients.firstIndex(where: { $0.stream == stream })
        else { return }
        let client = clients[number]
        if type == 1 {
            guard client.isAnswered else { fatalError("\(client.method) has failed") }
            if client.method == .release { cycles += 1 }
            return call(client.method == .acquire ? .release : .acquire, by: number)
        }
        clients[number].isAnswered = true
        guard client.method == .grantLease else { return }
        var reader = WireReader(UnsafeRawBufferPointer(rebasing: body.dropFirst(5)))
        if case .number(1, let id)? = try? reader.read() { clients[number].lease = UInt64(id) }
    }

    private func call(_ method: Method, by number: Int) {
        var client = clients[number]
        (client.method, client.stream, client.isAnswered) = (method, nextStream, false)
        if method == .acquire { client.requestID += 1 }
        clients[number] = client
        nextStream += 2
        output.frame(type: 1, flags: 4, stream: client.stream) { writeHead(method, to: &$0) }
        output.frame(type: 0, flags: 1, stream: client.stream) {
            $0.append(contentsOf: repeatElement(0, count: 5))
            let start = $0.count
            $0.field(1, method == .grantLease ? 3_600_000 : client.lease)
            if method != .grantLease { $0.field(2, client.requestID) }
            if method == .acquire { $0 += names[number] }
            $0[start - 1] = UInt8($0.count - start)
        }
    }

    /// Each field is spelt out once. Later it is an index into HPACK's table, whose newest entry
    /// has the byte 190.
    private func writeHead(_ method: Method, to bytes: inout [UInt8]) {
        bytes.append(0x83)
        bytes.append(0x86)
        if method.rawValue == knownPaths {
            let name = ["GrantLease", "Acquire", "Release"][Int(knownPaths)]
            bytes += [0x44] + counted("/latchd.v1.LatchService/\(name)")
            knownPaths += 1
            if method == .grantLease {
                bytes += [0x41] + counted("node") + [0x5F] + counted("application/grpc")
                bytes += [0x40] + counted("te") + counted("trailers")
                return
            }
        } else {
            bytes.append(189 + knownPaths - method.rawValue + (method == .grantLease ? 3 : 0))
        }
        for age: UInt8 in 0..<3 { bytes.append(191 + knownPaths - age) }
    }

    private func counted(_ text: String) -> [UInt8] { [UInt8(text.utf8.count)] + text.utf8 }
}

extension [UInt8] {
    fileprivate mutating func frame(
        type: UInt8, flags: UInt8, stream: UInt32, _ body: (inout Self) -> Void
    ) {
        append(0)
        let head = UInt64(type) << 40 | UInt64(flags) << 32 | UInt64(stream)
        Swift.withUnsafeBytes(of: head.bigEndian) { append(contentsOf: $0) }
        let start = count
        body(&self)
        self[start - 7] = UInt8(count - start)
    }

    fileprivate mutating func field(_ number: UInt8, _ value: UInt64) {
        append(number << 3)
        var rest = value
        while rest >= 0x80 {
            append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        append(UInt8(rest))
    }
}
