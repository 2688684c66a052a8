import NIOCore
import Synchronization

/// The last answer of a source that may hang, such as a file or a name server. A new connection
/// uses it if the source is slow or fails, because renewals may wait for that connection.
final class LastKnown<Value: Sendable>: Sendable {
    private let value: Mutex<Value?> = Mutex(nil)

    /// Returns the result of `fresh`, or the last value if that fails or takes more than 50 ms.
    func newest(of fresh: EventLoopFuture<Value>) -> EventLoopFuture<Value> {
        let known: Value? = value.withLock { $0 }
        fresh.whenSuccess { new in self.value.withLock { $0 = new } }
        guard let known else { return fresh }
        let first: EventLoopPromise<Value> = fresh.eventLoop.makePromise()
        fresh.recover { _ in known }.cascade(to: first)
        fresh.eventLoop.scheduleTask(in: .milliseconds(50)) { first.succeed(known) }
        return first.futureResult
    }
}
