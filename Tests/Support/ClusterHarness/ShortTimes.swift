package import LatchClient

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
    /// Waits until the output has `text`. Throws ``TooSlow`` if the process ends before.
    package func waitInTime(for text: String) async throws {
        try await until("\"\(text)\" or the exit") { !isRunning || output.contains(text) }
        try inTime(output.contains(text), "no \"\(text)\" in: \(output)")
    }
}

extension LatchHold {
    /// Throws ``TooSlow`` if the lease was not renewed in time.
    package func checkRenewals() throws {
        try inTime(![.lost(.deadlinePassed), .lost(.sessionEnded)].contains(state), "\(state)")
    }

    /// Waits for the grant. Throws ``TooSlow`` if the lease runs out before.
    package func grantInTime() async throws -> Grant {
        try await until("a grant or a loss") {
            if case .lost = state { true } else { grant != nil }
        }
        guard let grant else { throw TooSlow(description: "\(state)") }
        return grant
    }
}
