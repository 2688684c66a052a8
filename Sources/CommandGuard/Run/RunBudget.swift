import LatchClient

/// The times at which a command without a renewal must end. They count from the moment when the
/// last acknowledged renewal was sent.
///
///     0 ── renewal ── jeopardy ──── SIGTERM ── kill grace ── SIGKILL ── margin ── deadline ─ TTL
///
/// The cluster grants the latch to no other participant before the TTL is over. The deadline is a
/// little earlier, because clocks run at different rates. SIGKILL comes earlier by the margin,
/// which the kernel needs to end the processes.
package struct RunBudget: Hashable, Sendable {
    let ttl: Duration
    /// The time from SIGTERM to SIGKILL.
    let killGrace: Duration
    /// The time from SIGKILL to the deadline: a tenth of the TTL, 20 ms to 500 ms. The guard may
    /// have to wait for a processor, and the kernel needs time to end the processes.
    let margin: Duration
    private let schedule: KeepAliveSchedule

    /// The shortest TTL that leaves a busy machine enough time for all steps.
    static let shortestTTL: Duration = .milliseconds(200)

    /// Creates a budget. The default kill grace is a quarter of the TTL, at most 10 s.
    package init(ttl: Duration, killGrace: Duration? = nil) {
        self.ttl = ttl
        self.killGrace = killGrace ?? min(ttl / 4, .seconds(10))
        margin = min(max(ttl / 10, .milliseconds(20)), .milliseconds(500))
        // With a shorter `--timeout` the second attempt comes earlier than this schedule says,
        // never later.
        schedule = KeepAliveSchedule(ttl: ttl, longestAttempt: LatchSettings().attemptTimeout)
    }

    /// How long the session is certainly alive after a renewal was sent. Node and client each
    /// subtract a margin, because clocks run at different rates.
    var life: Duration { Lifetime.certainLife(of: Lifetime.certainLife(of: ttl)) }
    /// The time from the last renewal to SIGKILL.
    var untilKill: Duration { life - margin }
    /// The time from the last renewal to SIGTERM.
    package var untilTerm: Duration { untilKill - killGrace }
    /// The time from the last renewal to the report of jeopardy. By then one renewal was due and
    /// has failed.
    var untilJeopardy: Duration { ttl / 2 }
    /// The time from the last renewal to the second attempt of the next one, if answers are slow.
    /// It counts the longest period, so that a longer TTL never allows a shorter kill grace.
    var untilSecondTry: Duration {
        ttl / 3 + min(schedule.lateness.upperBound, Lifetime.certainLife(of: ttl) / 5)
    }

    /// The earliest time for SIGTERM. The second attempt gets a tenth of the TTL for its answer,
    /// and jeopardy is reported before.
    private var earliestTerm: Duration { max(untilSecondTry + ttl / 10, untilJeopardy) }

    /// The longest kill grace with which one lost renewal does no harm. Negative if there is none.
    var longestKillGrace: Duration { untilKill - earliestTerm }

    /// Returns the shortest TTL, in whole milliseconds, that allows `killGrace`. Nil if no TTL
    /// does.
    static func shortestTTL(for killGrace: Duration) -> Duration? {
        func fits(_ count: Int64) -> Bool {
            RunBudget(ttl: .milliseconds(count)).longestKillGrace >= killGrace
        }
        // If a TTL allows it, every longer one does too. So a binary search finds the shortest.
        var (below, above) = (milliseconds(shortestTTL), milliseconds(KeepAliveSchedule.longest))
        guard fits(above) else { return nil }
        while below < above {
            let middle = (below + above) / 2
            if fits(middle) { above = middle } else { below = middle + 1 }
        }
        return .milliseconds(above)
    }

    /// The mistake in the budget, with the nearest allowed values. Nil if there is none.
    package var objection: String? {
        if ttl < Self.shortestTTL {
            return "--ttl must be at least \(TimeSpan(Self.shortestTTL)) here, not \(TimeSpan(ttl))"
        }
        guard killGrace > longestKillGrace else { return nil }
        let longer = Self.shortestTTL(for: killGrace)
            .map {
                ", or --ttl must be at least \(TimeSpan($0)) for a grace of \(TimeSpan(killGrace))"
            }
        return """
            --kill-grace may be at most \(TimeSpan(longestKillGrace)) with a TTL of \(TimeSpan(ttl))\(longer ?? ""): \
            the command is ended that long before the deadline, and before that there must be time for a second renewal
            """
    }

    /// Returns the time until latchctl's next look. A holder has no news before its next renewal.
    func pause(left: Duration?) -> Duration {
        let untilRenewal: Duration = (left ?? .zero) - life + schedule.period
        return min(max(untilRenewal, .zero), .seconds(5))
            + min(max(ttl / 40, .milliseconds(5)), .milliseconds(250))
    }

    /// The times that the guard needs.
    var timing: GuardTiming {
        GuardTiming(killGrace: killGrace, margin: margin, jeopardyLead: life - untilJeopardy)
    }
}
