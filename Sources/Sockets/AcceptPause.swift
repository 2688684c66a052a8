import Foundation
import NIOCore

/// Stops accepting connections for a moment after an accept has failed, mostly because no
/// descriptor is free (P6). The connection waits in the kernel. Without the pause the event loop
/// would try again without end, and the node itself runs on the loop of the peer port.
///
/// NIO's `AcceptBackoffHandler` does not help: it only delays `read`. After an error the listener
/// stays registered without a `read`. Only switching `autoRead` off removes it from the selector.
final class AcceptPause: ChannelInboundHandler {
    typealias InboundIn = any Channel

    private static let pause = TimeAmount.milliseconds(100)
    private var isPaused = false
    private let onFailure: @Sendable (String) -> Void

    init(onFailure: @escaping @Sendable (String) -> Void = { _ in }) {
        self.onFailure = onFailure
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard let failure = error as? IOError else { return context.fireErrorCaught(error) }
        guard !isPaused else { return }
        isPaused = true
        onFailure(String(cString: strerror(failure.errnoCode)))
        setReading(false, context)
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        context.eventLoop.scheduleTask(in: Self.pause) {
            let (handler, context) = bound.value
            handler.isPaused = false
            if context.channel.isActive { handler.setReading(true, context) }
        }
    }

    private func setReading(_ isReading: Bool, _ context: ChannelHandlerContext) {
        // This fails only if the listener is closed, and then there is nothing to read.
        try? context.channel.syncOptions?.setOption(.autoRead, value: isReading)
    }
}
