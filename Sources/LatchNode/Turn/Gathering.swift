import RaftCore

/// Makes the writes of a busy leader fewer and larger (Docs/Decisions/0013-speed.md).
///
/// After a large write, the next one waits for its commit, and then as long again. So the wait is
/// short where writes are fast, and a few callers never wait.
struct Gathering {
    /// The number of proposals that do not wait for more.
    private static let enough: Int = 128
    /// The longest time from a write to the end of the wait.
    private static let longestMilliseconds: UInt64 = 30

    /// The last write, while it is large and not committed.
    private var open: (lastIndex: LogIndex, began: Instant)?
    /// The moment until which the next write waits.
    private(set) var end: Instant = Instant(milliseconds: 0)

    mutating func noteWrite(isLarge: Bool, upTo index: LogIndex, at now: Instant) {
        open = isLarge ? (index, now) : nil
        end = now.advanced(byMilliseconds: isLarge ? Self.longestMilliseconds : 0)
    }

    /// Whether `count` proposals wait for more. The leader must ask in every turn.
    mutating func holdsBack(_ count: Int, committed: LogIndex, at now: Instant) -> Bool {
        if let (index, began) = open, index <= committed {
            open = nil
            end = min(end, now.advanced(byMilliseconds: now.milliseconds(since: began)))
        }
        return now < end && count < Self.enough
    }
}
