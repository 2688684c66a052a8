package import LatchClient
import LocalMachine
import Synchronization

/// A short time of a test has run out before the step that had to come within it.
package struct TooSlow: Error, CustomStringConvertible {
    package let description: String

    package init(description: String) { self.description = description }
}

/// Runs a test in which a real TTL or another time must run out, with that time in milliseconds.
/// After ``TooSlow`` it says so, and begins again with three times as much. No other failure is
/// repeated, and ``TooSlow`` with 9 s or more is a failure too.
package func withShortTime(
    _ time: UInt64, test: String = #function, _ body: (UInt64) async throws -> Void
) async throws {
    do {
        try await body(time)
    } catch  where time < 9_000 && ((error as? ClusterFailure)?.cause ?? error) is TooSlow {
        print("\(test) is repeated, because \(time) ms were too short: \(error)")
        try await withShortTime(3 * time, test: test, body)
    }
}

/// Throws ``TooSlow`` unless a condition holds that a stalled machine can break.
package func inTime(_ isMet: Bool, _ evidence: @autoclosure () -> String) throws {
    if !isMet { throw TooSlow(description: evidence()) }
}

extension NodeProcess {
    /// Waits until the output has `text`. An exit before that counts as in ``requireRunning()``.
    package func waitInTime(for text: String) async throws {
        try await until("\"\(text)\" or the exit") { !isRunning || output.contains(text) }
        if !output.contains(text) { try requireRunning() }
    }

    /// Throws if latchctl has ended: ``TooSlow`` only if its TTL or its `--wait` ran out.
    package func requireRunning() throws {
        guard let exitCode else { return }
        let story = "exit code \(exitCode) after: \(output)"
        let isLate = [LossReason.deadlinePassed, .sessionEnded].contains {
            story.contains("LOST: \($0)")
        }
        try inTime(!isLate && exitCode != 124, story)
        throw HarnessError(story)
    }
}

/// A time for the leases of a client that passes only when a test says so. With a TTL of an hour,
/// no stall of the machine can cost a grant.
package final class ClientTime: TimeSource {
    private typealias Timer = (moment: ContinuousClock.Instant, ring: @Sendable () -> Void)

    private let state = Mutex((now: ContinuousClock.now, timers: [Timer]()))

    package init() {}

    package var now: ContinuousClock.Instant { state.withLock { $0.now } }

    package func call(at moment: ContinuousClock.Instant, _ ring: @escaping @Sendable () -> Void) {
        state.withLock { $0.timers.append((moment, ring)) }
        pass(.zero)
    }

    package func pass(_ time: Duration) {
        let due = state.withLock { state in
            state.now += time
            let now = state.now
            defer { state.timers.removeAll { $0.moment <= now } }
            return state.timers.filter { $0.moment <= now }
        }
        for timer in due { timer.ring() }
    }

    /// Lets a third of the TTL pass, and waits for the renewal of `hold`.
    package func renew(_ hold: LatchHold) async throws {
        let (before, began) = (hold.deadline, ContinuousClock.now)
        pass(hold.ttl / 3)
        try await until("a renewal") {
            // The repetition of a failed renewal needs time too.
            if hold.deadline == before, .now > began + .seconds(2) { pass(.seconds(1)) }
            return hold.deadline > before
        }
    }

    /// Goes to `moment`. Fails unless a timer is set for exactly that moment a second before.
    package func awaitTimer(at moment: ContinuousClock.Instant) async throws {
        pass(moment - now - .seconds(1))
        try await until("the timer") {
            state.withLock { $0.timers.contains { $0.moment == moment } }
        }
        pass(.seconds(1))
    }
}
