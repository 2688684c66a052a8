import Synchronization

/// Keeps one stream open, at one node after the other. Cuts a stream that is silent for too long: a
/// frozen node would never close the connection.
final class StreamFollower: Sendable {
    private struct State {
        var endpoint: Endpoint?
        var reading: Task<Void, any Error>?
        var began: ContinuousClock.Instant = .now
        var quietUntil = ContinuousClock.now
        var wasHeard = false
    }

    private let calls: Calls
    /// The time limit for each message after the first one. Nil: the reader has its own limits.
    private let patience: Duration?
    /// The thread that reads and watches the stream. Nil: the cooperative pool.
    private let thread: LibraryThread?
    /// Whether renewals move the stream away from a frozen node. It may then be as slow as they.
    private let isOfSession: Bool
    private let state = Mutex(State())

    init(
        _ calls: Calls, patience: Duration?, on thread: LibraryThread? = nil,
        isOfSession: Bool = false
    ) {
        self.isOfSession = isOfSession
        self.thread = thread
        self.calls = calls
        self.patience = patience
    }

    /// Notes that a message arrived.
    func noteHeard() {
        calls.refreshKnowledge()
        state.withLock { state in
            state.quietUntil = .now + (patience ?? .zero)
            state.wasHeard = true
        }
    }

    /// Leaves an overtaken endpoint, if the stream there began before `moment`.
    func leave(_ endpoint: Endpoint, before moment: ContinuousClock.Instant) {
        state.withLock { $0.endpoint == endpoint && $0.began < moment ? $0.reading : nil }?.cancel()
    }

    /// Runs `read` until it returns or the task is cancelled. If a stream breaks, `read` runs again
    /// at another node: the first time at once, and then after longer and longer pauses.
    /// - Parameters:
    ///   - wanted: Returns the best node. It is skipped if the last stream has just failed there.
    ///   - lane: The lane of the stream.
    ///   - onBreak: Receives the error of each stream, and the number of streams in a row that
    ///     broke. Throws if no other node can do better.
    func run(
        preferring wanted: () -> Endpoint? = { nil }, in lane: Lane = .calls,
        _ read: @escaping @Sendable (Calls.Attempt) async throws -> Void,
        onBreak: (any Error, Endpoint, _ failures: Int) throws -> Void
    ) async throws {
        let backoff = calls.settings.backoff
        var failures = 0
        var failed: Endpoint?
        let overlap: Overlap = Overlap()
        defer { overlap.close() }
        while !Task.isCancelled {
            let best = wanted()
            let endpoint = calls.order(wanted: best == failed ? nil : best)[0]
            let began = ContinuousClock.now
            do {
                // Observers and backups carry too much for the connection of the renewals.
                return try await calls.withAttempt(
                    at: endpoint, timeout: nil, isOfSession: isOfSession, in: lane,
                    mayRide: isOfSession, overlap: overlap
                ) { try await readOnce($0, read) }
            } catch {
                if Task.isCancelled { return }
                // A stream that breaks soon after a message does not shorten the pauses.
                let wasGood =
                    state.withLock { $0.wasHeard } && ContinuousClock.now - began > backoff.maximum
                failures = wasGood ? 1 : failures + 1
                try onBreak(error, endpoint, failures)
            }
            calls.recordOutcome(of: endpoint, failed: true)
            failed = endpoint
            guard failures > 1 else { continue }
            let pause = backoff.pause(afterRound: failures - 2, random: .random(in: 0..<1))
            try? await rest(for: pause)
        }
    }

    private func readOnce(
        _ attempt: Calls.Attempt, _ read: @escaping @Sendable (Calls.Attempt) async throws -> Void
    ) async throws {
        guard patience != nil else {
            // A stream that has outlasted its limit for the first message was heard.
            let began = ContinuousClock.now
            defer {
                let wasHeard = .now - began > calls.firstAnswerTime * 2
                state.withLock { $0.wasHeard = wasHeard }
            }
            return try await read(attempt)
        }
        let reading = Task(executorPreference: thread) { try await read(attempt) }
        let first: Duration = isOfSession ? calls.firstAnswerTime : calls.settings.attemptTimeout
        let firstLimit = ContinuousClock.now + first
        state.withLock {
            $0 = State(
                endpoint: attempt.endpoint, reading: reading, began: .now, quietUntil: firstLimit)
        }
        let watchdog = Task(executorPreference: thread) {
            while case let limit = self.state.withLock({ $0.quietUntil }), limit > .now {
                try await rest(until: limit)
            }
            self.calls.distrust(attempt)
            reading.cancel()
        }
        defer { watchdog.cancel() }
        try await withTaskCancellationHandler {
            try await reading.value
        } onCancel: {
            reading.cancel()
        }
    }
}
