import Foundation
import LatchAPI
import Sockets

/// An operator's stop of a latch's new grants. Holders go on, and waiters keep their places.
public struct LatchPause: Sendable, Hashable, CustomStringConvertible {
    /// The operator. Without certificates, it is the name that the operator gave.
    public let by: String
    /// The operator's text.
    public let reason: String
    /// The leader's wall clock at the beginning, since 1970.
    public let since: Duration
    /// The same for the planned end; nil if the pause has none.
    public let until: Duration?

    init(_ pause: Latchd_V1_PauseState) {
        (by, reason, since) = (pause.by, pause.reason, .milliseconds(pause.sinceMs))
        until = pause.hasUntilMs ? .milliseconds(pause.untilMs) : nil
    }

    /// The author, the local times and the reason, safe for a terminal.
    public var description: String {
        let author: String = by.isEmpty ? "" : " by \(printable(by))"
        let end: String = until.map { " until \(Self.clock($0))" } ?? ""
        return "paused\(author) since \(Self.clock(since))\(end)"
            + (reason.isEmpty ? "" : ": \(quoted(reason))")
    }

    private static func clock(_ time: Duration) -> String {
        var (seconds, fields): (time_t, tm) = (time_t(time.components.seconds), tm())
        localtime_r(&seconds, &fields)
        var text: [UInt8] = Array(repeating: 0, count: 64)
        let count: Int = strftime(&text, text.count, "%F %T", &fields)
        return String(decoding: text.prefix(count), as: UTF8.self)
    }
}

extension LatchPause {
    /// A call that has paused a latch, or the end of a pause.
    package struct Change: Sendable, Hashable, CustomStringConvertible {
        /// `paused`, `resumed` or `expired`.
        package let kind: String
        package let by: String
        package let wallTime: Duration
        package let reason: String
        package let length: Duration?

        init(_ change: Latchd_V1_PauseChange) {
            (kind, by, reason) = (change.kind, change.by, change.reason)
            wallTime = .milliseconds(change.wallTimeMs)
            length = change.forMs == 0 ? nil : .milliseconds(change.forMs)
        }

        /// The change with its local time, safe for a terminal.
        package var description: String {
            let author: String = by.isEmpty ? "" : " by \(printable(by))"
            let end: String = length.map { " until \(LatchPause.clock(wallTime + $0))" } ?? ""
            return "\(LatchPause.clock(wallTime))  \(printable(kind))\(author)\(end)"
                + (reason.isEmpty ? "" : ": \(quoted(reason))")
        }
    }
}
