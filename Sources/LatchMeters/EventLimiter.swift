package import NIOCore

/// Limits the events that a hostile peer can cause: a burst, and then one event per interval.
package struct EventLimiter: Sendable {
    private let burst: Int
    private let interval: TimeAmount
    private var tokens: Int
    private var refilledAt = NIODeadline.uptimeNanoseconds(0)
    private var suppressed = 0

    package init(burst: Int, interval: TimeAmount) {
        self.burst = burst
        self.interval = interval
        tokens = burst
    }

    /// Returns the number of events that were left out before this one, or nil at the limit.
    package mutating func admit(at now: NIODeadline) -> Int? {
        let intervals = (now - refilledAt).nanoseconds / max(interval.nanoseconds, 1)
        if intervals > 0 {
            tokens = min(burst, tokens + Int(min(intervals, Int64(burst))))
            refilledAt = now
        }
        guard tokens > 0 else {
            suppressed += 1
            return nil
        }
        tokens -= 1
        defer { suppressed = 0 }
        return suppressed
    }
}
