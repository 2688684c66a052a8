/// An expected condition did not become true in time.
package struct NeverHappened: Error, CustomStringConvertible {
    package let what: String
    package let seconds: Double
    /// The last error of the condition, if it threw.
    package let lastError: (any Error)?

    package var description: String {
        "\(what) did not happen within \(seconds) s"
            + (lastError.map { "; last error: \($0)" } ?? "")
    }
}

/// The seconds after which a wait counts as a hang. No test needs that long on a busy machine.
package let hangGuard = 60.0

/// Polls until `condition` returns a value. Throws ``NeverHappened`` at the deadline. An error of
/// the condition counts as "not yet".
///
/// - Parameter longestPause: The pauses grow to this, so that a long wait costs little CPU time.
package func eventually<Value: Sendable>(
    _ what: String, within seconds: Double = hangGuard, longestPause: Duration = .milliseconds(400),
    isolation: isolated (any Actor)? = #isolation, _ condition: () async throws -> Value?
) async throws -> Value {
    let began = ContinuousClock.now
    var lastError: (any Error)?
    repeat {
        do {
            if let value = try await condition() { return value }
            lastError = nil
        } catch {
            lastError = error
        }
        try await Task.sleep(
            for: min(.milliseconds(10) + (ContinuousClock.now - began) / 4, longestPause))
    } while ContinuousClock.now - began < .seconds(seconds)
    throw NeverHappened(what: what, seconds: seconds, lastError: lastError)
}

/// Polls until `condition` is true, as ``eventually(_:within:longestPause:isolation:_:)`` does.
package func until(
    _ what: String, within seconds: Double = hangGuard,
    isolation: isolated (any Actor)? = #isolation, _ condition: () async throws -> Bool
) async throws {
    try await eventually(what, within: seconds) { try await condition() ? () : nil }
}

/// Whether `condition` comes true before the ``hangGuard``. It is asked every few milliseconds.
package func comesTrue(
    isolation: isolated (any Actor)? = #isolation, _ condition: () async throws -> Bool
) async rethrows -> Bool {
    let result: Void? = try? await eventually("", longestPause: .milliseconds(2)) {
        try await condition() ? () : nil
    }
    return result != nil ? true : try await condition()
}
