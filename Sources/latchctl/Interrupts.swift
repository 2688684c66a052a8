import CommandGuard
import Foundation
import Synchronization

/// Handles SIGINT, SIGTERM and SIGHUP. The first signal asks the command to end cleanly. A second
/// SIGINT or SIGTERM ends the process at once. A second SIGHUP does not, because a closed terminal
/// often sends two.
final class Interrupts: Sendable {
    private let output = Mutex<AsyncStream<Void>.Continuation?>(nil)
    private let count = Atomic(0)
    private let hangUp: Atomic<Bool> = Atomic(false)
    /// The number of signals that do not end the process.
    private let tolerated: Int

    /// The number of signals so far.
    var seen: Int { count.load(ordering: .relaxed) }

    /// Whether the first signal was SIGHUP.
    var isHungUp: Bool { hangUp.load(ordering: .relaxed) }

    /// The handlers keep this object alive until the process ends.
    init(tolerating tolerated: Int = 1) {
        self.tolerated = tolerated
        // The kernel then collects the orphans that process 1 of a container inherits.
        signal(SIGCHLD, SIG_IGN)
        // SIGTTOU would stop a background job that writes to its terminal, and it would lose its
        // latch.
        signal(SIGTTOU, SIG_IGN)
        // `nohup` ignores SIGHUP, so that the command outlives its terminal.
        for number in [SIGINT, SIGTERM] + (RunSignals.isIgnored(SIGHUP) ? [] : [SIGHUP]) {
            RunSignals.handle(number) { self.note(number) }
        }
    }

    private func note(_ number: Int32) {
        if number == SIGHUP, seen > 0 { return }
        if number == SIGHUP { hangUp.store(true, ordering: .relaxed) }
        if count.add(1, ordering: .relaxed).newValue > tolerated { exit(Exit.interrupted) }
        output.withLock { $0 }?.yield()
    }

    /// Runs `work` until it ends or more than `limit` signals have come. Signals give nil.
    @discardableResult
    func run<Result: Sendable>(
        beyond limit: Int = 0, _ work: @escaping @Sendable () async throws -> Result?
    ) async throws -> Result? {
        // The cancellation of its reader ends a stream, so each call has its own.
        let (stream, signals) = AsyncStream<Void>.makeStream()
        output.withLock { $0 = signals }
        signals.yield()
        return try await withThrowingTaskGroup(of: Result?.self) { group in
            group.addTask {
                for await _ in stream where self.seen > limit { break }
                return nil
            }
            group.addTask(operation: work)
            defer { group.cancelAll() }
            return try await group.next() ?? nil
        }
    }
}
