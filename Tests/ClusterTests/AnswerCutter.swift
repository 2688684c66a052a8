import NIOCore
import NIOPosix
import Synchronization

/// A link to a node that fails right after it has delivered the first request with a certain word.
final class AnswerCutter: Sendable {
    private enum Phase { case clear, cut, healed }

    private let word: [UInt8]
    private let phase = Mutex(Phase.clear)
    private let connections = Mutex<[any Channel]>([])

    init(after word: String) { self.word = Array(word.utf8) }

    /// Returns the listener. The caller closes it.
    func listen(before port: Int) async throws -> any Channel {
        try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { near in
                ClientBootstrap(group: near.eventLoop).connect(host: "127.0.0.1", port: port)
                    .flatMapThrowing { far in
                        self.connections.withLock { $0 += [near, far] }
                        try far.pipeline.syncOperations.addHandler(Pump(link: self, sink: near))
                        try near.pipeline.syncOperations.addHandler(Pump(link: self, sink: far))
                    }
            }
            .bind(host: "127.0.0.1", port: 0).get()
    }

    /// Ends the connections that have lost bytes, and lets new ones work.
    func heal() async {
        while let broken = connections.withLock({ $0.popLast() }) { try? await broken.close() }
        phase.withLock { $0 = .healed }
    }

    private final class Pump: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        let link: AnswerCutter
        let sink: any Channel

        init(link: AnswerCutter, sink: any Channel) { (self.link, self.sink) = (link, sink) }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let bytes = unwrapInboundIn(data)
            let passes = link.phase.withLock { phase in
                guard phase == .clear else { return phase == .healed }
                if bytes.readableBytesView.firstRange(of: link.word) != nil { phase = .cut }
                return true
            }
            if passes { sink.writeAndFlush(bytes, promise: nil) }
        }

        func channelInactive(context: ChannelHandlerContext) { sink.close(promise: nil) }
    }
}
