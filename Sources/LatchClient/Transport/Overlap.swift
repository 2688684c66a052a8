import NIOCore
import Synchronization

/// The open attempts of one call. Slow disks look like a dead node, so a silent ``DirectCall``
/// stays open beside the next ones. The first answer wins, and ends the others.
final class Overlap: Sendable {
    /// The response to a unary call, and the sending of its own attempt.
    struct Reply {
        let bytes: [UInt8]
        let sentAt: ContinuousClock.Instant
        let era: Int
    }

    private struct State {
        /// The attempts without an answer, each with the end of its caller's wait.
        var open: [(end: DirectCall.End, wait: DirectCall.End)] = []
        var winner: DirectCall.End?
    }

    let reply: Mutex<Reply?> = Mutex(nil)
    /// The node whose response has won. It need not be that of the last attempt.
    let responder: Mutex<Endpoint?> = Mutex(nil)
    private let state: Mutex<State> = Mutex(State())

    /// Runs one more attempt, unless an earlier one has won. Returns at the end of the winner.
    /// - Throws: The error of the winner, or else that of the attempt.
    func run(_ attempt: () async throws -> Void) async throws {
        var result: Result<Void, any Error> = .success(())
        if state.withLock({ $0.winner == nil }) {
            do {
                try await attempt()
                return state.withLock { $0.winner = nil }
            } catch {
                result = .failure(error)
            }
        }
        guard let winner = state.withLock({ $0.winner.take() }) else { return try result.get() }
        try await winner.getOrFailOnCancel()
    }

    /// Adds an attempt before it is sent. The result completes with it, or fails when it is late.
    func add(_ end: DirectCall.End) -> DirectCall.End {
        let wait: DirectCall.End = end.futureResult.eventLoop.makePromise()
        let isDecided: Bool = state.withLock { state in
            if state.winner == nil { state.open.append((end, wait)) }
            return state.winner != nil
        }
        end.futureResult.whenComplete { result in
            self.state.withLock { $0.open.removeAll { $0.end == end } }
            wait.completeWith(result)
        }
        if isDecided { end.fail(DirectCall.silence) }
        return wait
    }

    /// Lets the caller go on to the next attempt.
    func noteSilence(of end: DirectCall.End) {
        state.withLock { $0.open.first { $0.end == end } }?.wait.fail(DirectCall.silence)
    }

    /// Returns whether the first answer of this attempt counts.
    func claim(for end: DirectCall.End) -> Bool {
        let all: [DirectCall.End] = state.withLock { state in
            guard state.open.contains(where: { $0.end == end }) else { return [] }
            defer { state = State(winner: end) }
            return state.open.map(\.end)
        }
        for loser in all where loser != end { loser.fail(DirectCall.silence) }
        return !all.isEmpty
    }

    /// Drops all attempts.
    func close() {
        let last: State = state.withLock { state in
            defer { state = State() }
            return state
        }
        for attempt in last.open { attempt.end.fail(CancellationError()) }
        last.winner?.fail(CancellationError())
    }
}
