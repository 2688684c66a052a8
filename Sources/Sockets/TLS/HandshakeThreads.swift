import NIOCore
import NIOPosix
import Synchronization

/// The threads for the handshakes of those who connect to a server.
///
/// A handshake takes about a millisecond of processor time. So thousands of clients that connect at
/// once would stop an event loop for seconds, and with it everybody who is connected.
package final class HandshakeThreads: Sendable {
    /// For clients. The system shares the processors fairly between them and the event loops.
    package static let forClients = HandshakeThreads(System.coreCount)
    /// For nodes. They do not wait behind clients.
    package static let forNodes = HandshakeThreads(1)

    private struct Waiting {
        var begun = CircularBuffer<@Sendable () -> Void>()
        var new = CircularBuffer<@Sendable () -> Void>()
    }

    let threads: NIOThreadPool
    private let waiting = Mutex(Waiting())

    /// The number of handshakes that wait for their first step.
    var newCount: Int { waiting.withLock { $0.new.count } }

    private init(_ count: Int) {
        threads = NIOThreadPool(numberOfThreads: count)
        threads.start()
    }

    /// Runs one step of a handshake.
    ///
    /// - Parameter hasBegun: Whether the client has had an answer. Such a step comes first.
    ///   Otherwise all clients of a flood would wait until the last one has its first answer.
    func run(
        _ session: TLSSession, of channel: any Channel, hasBegun: Bool
    ) -> EventLoopFuture<TLSSession.Step> {
        let done = channel.eventLoop.makePromise(of: TLSSession.Step.self)
        let step = { @Sendable in
            // Many clients of a flood have given up when their turn comes.
            done.succeed(channel.isActive ? session.shakeHands() : .ended)
        }
        waiting.withLock { hasBegun ? $0.begun.append(step) : $0.new.append(step) }
        threads.submit { [self] _ in
            waiting.withLock { $0.begun.popFirst() ?? $0.new.popFirst() }?()
        }
        return done.futureResult
    }
}
