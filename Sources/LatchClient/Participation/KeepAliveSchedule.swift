/// The times for the keep-alives of a session with a given TTL.
package struct KeepAliveSchedule: Hashable, Sendable {
    /// How long the session lives after its last keep-alive.
    package let ttl: Duration
    /// The time between two keep-alives: a third of the TTL, so that two may be lost.
    package let period: Duration
    /// The time limit for the answer of one node. It is a fifth of the certain life, so that all of
    /// three nodes can be asked before the session ends.
    package let attemptTimeout: Duration
    /// The pauses between rounds over all nodes.
    package let backoff: Backoff

    /// The limits for a TTL on the servers.
    package static let shortest: Duration = .milliseconds(10)
    package static let longest: Duration = .seconds(86_400)

    /// `longestAttempt` and `longestPeriod` are the upper bounds for `attemptTimeout` and `period`.
    package init(ttl: Duration, longestAttempt: Duration, longestPeriod: Duration = longest) {
        self.ttl = ttl
        let pace: Duration = min(ttl, longestPeriod * 3)
        period = pace / 3
        attemptTimeout = min(Lifetime.certainLife(of: ttl) / 5, longestAttempt)
        backoff = Backoff(initial: pace / 100, maximum: pace / 10)
    }
}
