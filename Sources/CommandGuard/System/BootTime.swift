import CLatchProcess
import Foundation

/// A moment on the clock that starts with the machine and also runs while the machine sleeps. All
/// processes of the machine share this clock.
struct BootTime: Hashable, Comparable, Sendable {
    let nanoseconds: Int64

    static func < (left: BootTime, right: BootTime) -> Bool { left.nanoseconds < right.nanoseconds }

    static func + (moment: BootTime, span: Duration) -> BootTime {
        BootTime(nanoseconds: moment.nanoseconds &+ span.nanoseconds)
    }

    static func - (moment: BootTime, span: Duration) -> BootTime {
        BootTime(nanoseconds: moment.nanoseconds &- span.nanoseconds)
    }

    static func - (later: BootTime, earlier: BootTime) -> Duration {
        .nanoseconds(later.nanoseconds &- earlier.nanoseconds)
    }

    /// The moment in the unit of `/proc`.
    var ticks: UInt64 { UInt64(nanoseconds / (1_000_000_000 / Int64(sysconf(Int32(_SC_CLK_TCK))))) }

    /// The current moment.
    static var now: BootTime {
        #if canImport(Darwin)
        let clock = CLOCK_MONOTONIC_RAW
        #else
        let clock = CLOCK_BOOTTIME
        #endif
        var time = timespec()
        clock_gettime(clock, &time)
        return BootTime(nanoseconds: Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec))
    }

    /// Converts `instant`. The result may be too early, but never too late: this clock is read
    /// first, so a pause between the two readings only makes the result earlier.
    init(noLaterThan instant: ContinuousClock.Instant) {
        let base = BootTime.now
        self = base + (instant - ContinuousClock().now)
    }

    init(nanoseconds: Int64) {
        self.nanoseconds = nanoseconds
    }
}

extension Duration {
    /// The duration in nanoseconds. Saturates at about 285 years.
    var nanoseconds: Int64 {
        let (seconds, attoseconds) = components
        let bound: Int64 = 9_000_000_000
        if seconds > bound { return bound * 1_000_000_000 }
        if seconds < -bound { return -bound * 1_000_000_000 }
        return seconds * 1_000_000_000 + attoseconds / 1_000_000_000
    }
}
