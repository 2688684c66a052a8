/// The times for the keep-alives of a session with a given TTL.
package struct KeepAliveSchedule: Hashable, Sendable {
    /// How long the session lives after its last keep-alive.
    package let ttl: Duration
    /// The time between two keep-alives: a third of the TTL, so that two may be lost. A short TTL
    /// needs most of its time for an election and a new connection, so there it is 500 ms at most.
    package let period: Duration
    /// The bounds of the time after which a keep-alive is late. The lower one is above the time for
    /// which a node lets a keep-alive wait for others.
    package let lateness: ClosedRange<Duration>
    /// How long work may go on after the sending of the last confirmed keep-alive.
    package var work: Duration
    /// The pause before a refused request is repeated.
    package let pause: Duration

    /// The limits for a TTL on the servers.
    package static let shortest: Duration = .milliseconds(10)
    package static let longest: Duration = .seconds(86_400)

    /// The shortest TTL that outlasts the leader's death: 3 s plus 15 syncs, in whole seconds.
    ///
    /// An election takes up to a second and five syncs. It must fit between a renewal and the
    /// SIGTERM of `latchctl run`, which are about a third of the TTL apart.
    package static func safeTTL(sync: Duration) -> Duration {
        .seconds(3 + min(sync * 15, longest).components.seconds)
    }

    /// `longestAttempt` and `longestPeriod` are the upper bounds for `lateness` and `period`.
    package init(ttl: Duration, longestAttempt: Duration, longestPeriod: Duration = longest) {
        self.ttl = ttl
        let pace: Duration = min(ttl, longestPeriod * 3)
        period = ttl < .seconds(5) ? min(pace / 3, .milliseconds(500)) : pace / 3
        let least: Duration = .milliseconds(20)
        let latest: Duration = max(min(ttl / 5, .seconds(2), longestAttempt), least)
        lateness = max(min(ttl / 20, .seconds(1), latest), least)...latest
        work = ttl * 19 / 20
        pause = pace / 10
    }
}
