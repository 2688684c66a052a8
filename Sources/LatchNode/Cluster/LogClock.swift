package import RaftCore

/// The leader's log time: its monotonic clock, continued from the last stamp in its log.
///
/// Invariants: log time never goes back, and never runs faster than the leader's own clock. It
/// stands still without a leader. A longer pause of the process adds only one election timeout, so
/// that a paused machine ages no session.
package struct LogClock: Sendable {
    private let maximumStepMilliseconds: UInt64
    private var current: UInt64 = 0
    private var lastTurn: Instant?
    /// Whether log time stands still although this server leads.
    var isHeld: Bool = false

    package init(maximumStepMilliseconds: UInt64) {
        self.maximumStepMilliseconds = maximumStepMilliseconds
    }

    /// Continues log time from `stamp`. This server must lead, and must have applied every entry of
    /// earlier terms.
    package mutating func start(from stamp: UInt64, at now: Instant) {
        current = max(current, stamp)
        lastTurn = now
    }

    /// Stops log time, because this server no longer leads.
    package mutating func stop() {
        lastTurn = nil
        current = 0
    }

    package var isRunning: Bool { lastTurn != nil }

    /// The log time at `now`. Call it in every turn of the loop while this server leads.
    package mutating func advance(to now: Instant) -> UInt64 {
        guard let last = lastTurn else { return current }
        if !isHeld { current += min(now.milliseconds(since: last), maximumStepMilliseconds) }
        lastTurn = max(last, now)
        return current
    }

    /// The moment at which log time reaches `stamp` if the process is not paused. Nil if log time
    /// stands still.
    package func instant(of stamp: UInt64) -> Instant? {
        guard let lastTurn, !isHeld || stamp <= current else { return nil }
        return lastTurn.advanced(byMilliseconds: stamp > current ? stamp - current : 0)
    }
}
