import CommandGuard
import Foundation
import Synchronization

/// Handles SIGINT, SIGTERM and SIGHUP. The first signal asks the command to end cleanly. A second
/// SIGINT or SIGTERM ends the process at once. A second SIGHUP does not, because a closed terminal
/// often sends two.
final class Interrupts: Sendable {
    private let output = Mutex<AsyncStream<Void>.Continuation?>(nil)
    private let count = Atomic(0)

    /// The handlers keep this object alive until the process ends.
    init() {
        // SIGTTOU would stop a background job that writes to its terminal, and it would lose its
        // latch.
        signal(SIGTTOU, SIG_IGN)
        // `nohup` ignores SIGHUP, so that the command outlives its terminal.
        for number in [SIGINT, SIGTERM] + (RunSignals.isIgnored(SIGHUP) ? [] : [SIGHUP]) {
            RunSignals.handle(number) { self.note(number) }
        }
    }

    private func note(_ number: Int32) {
        let seen = count.add(1, ordering: .relaxed).newValue
        if seen > 1, number != SIGHUP { exit(Exit.interrupted) }
        output.withLock { $0 }?.yield()
    }

    /// Runs `work` until it ends or a signal has arrived. Returns nil after a signal.
    @discardableResult
    func run<Result: Sendable>(
        _ work: @escaping @Sendable () async throws -> Result?
    ) async throws -> Result? {
        // The cancellation of its reader ends a stream, so each call has its own.
        let (stream, signals) = AsyncStream<Void>.makeStream()
        output.withLock { $0 = signals }
        if count.load(ordering: .relaxed) > 0 { signals.yield() }
        return try await withThrowingTaskGroup(of: Result?.self) { group in
            group.addTask {
                for await _ in stream { break }
                return nil
            }
            group.addTask(operation: work)
            defer { group.cancelAll() }
            return try await group.next() ?? nil
        }
    }
}
