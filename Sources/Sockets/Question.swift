package import NIOCore
import NIOPosix

extension ClientBootstrap {
    /// Connects to `endpoint`, puts one question, and closes the connection.
    ///
    /// - Parameters:
    ///   - limit: The time limit for everything.
    ///   - tls: Makes the handler for a connection with certificates. Nil: plaintext.
    ///   - addHandlers: Adds the handlers that put the question and complete the promise.
    /// - Throws: The reason why there is no answer.
    package static func ask<Answer: Sendable>(
        _ endpoint: Endpoint, on loop: any EventLoop, within limit: TimeAmount,
        tls: @escaping @Sendable () -> TLSHandler?,
        _ addHandlers:
            @escaping @Sendable (
                ChannelPipeline.SynchronousOperations, EventLoopPromise<Answer>
            ) throws -> Void
    ) async throws -> Answer {
        let promise = loop.makePromise(of: Answer.self)
        let timeout = loop.scheduleTask(in: limit) {
            promise.fail(ConnectFailure(ChannelError.connectTimeout(limit)))
        }
        let connecting = ClientBootstrap(group: loop)
            .connectTimeout(min(limit, max(.seconds(2), .nanoseconds(limit.nanoseconds / 3))))
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if let tls = tls() { try pipeline.addHandler(tls) }
                    try addHandlers(pipeline, promise)
                    try pipeline.addHandler(FailureHandler(promise))
                }
            }
            .connect(to: endpoint, resolver: NameResolver(on: loop))
        connecting.whenFailure { promise.fail($0) }
        promise.futureResult.whenComplete { _ in
            timeout.cancel()
            connecting.whenSuccess { $0.close(promise: nil) }
        }
        return try await promise.futureResult.get()
    }
}

/// Fails the promise if the connection ends before the answer. Later failures have no effect.
private final class FailureHandler<Answer>: ChannelInboundHandler {
    typealias InboundIn = Any

    private let promise: EventLoopPromise<Answer>

    init(_ promise: EventLoopPromise<Answer>) { self.promise = promise }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { promise.fail(error) }

    func channelInactive(context: ChannelHandlerContext) { promise.fail(ChannelError.eof) }
}
