import Synchronization

#if canImport(Glibc)
import Glibc
#else
import Darwin
#endif

/// The Date field of an HTTP answer (RFC 9110 §5.6.7).
package enum HTTPDate {
    private static let newest: Mutex<(second: Int, text: String)> = Mutex((-1, ""))
    private static let days: [String] = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"]
    private static let months: [String] = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ]

    package static var now: String {
        let second: Int = time(nil)
        return newest.withLock { newest in
            if newest.second != second { newest = (second, text(at: second)) }
            return newest.text
        }
    }

    /// - Parameter second: The time since 1970.
    package static func text(at second: Int) -> String {
        var (second, parts): (time_t, tm) = (second, tm())
        gmtime_r(&second, &parts)
        func two(_ number: Int32) -> String { number < 10 ? "0\(number)" : "\(number)" }
        let (day, month): (String, String) = (days[Int(parts.tm_wday)], months[Int(parts.tm_mon)])
        let clock: String = "\(two(parts.tm_hour)):\(two(parts.tm_min)):\(two(parts.tm_sec))"
        return "\(day), \(two(parts.tm_mday)) \(month) \(1900 + parts.tm_year) \(clock) GMT"
    }
}
