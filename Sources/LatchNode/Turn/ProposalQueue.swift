import LatchMachine
import RaftCore

/// The commands for the leader's next write. Two rules hold them back, so that writes are fewer and
/// larger (Docs/Internals/Decisions/0013-speed.md).
struct ProposalQueue {
    /// A command for the log of `term`, under the number that `origin` gave it.
    typealias Item = (origin: ServerID, number: UInt64, term: Term, level: UInt8, command: [UInt8])

    /// The number of proposals that do not wait for more.
    private static let enough: Int = 128
    /// The longest time from a write to the end of the wait.
    private static let longestMilliseconds: UInt64 = 30

    private var items: [Item] = []
    /// The last write, while it is large and not committed.
    private var largeWrite: (lastIndex: LogIndex, began: Instant)?
    /// The moment until which the items wait for more.
    private var gatheringEnd: Instant = Instant(milliseconds: 0)
    /// The moment until which the items wait for a release; nil if they do not.
    private var releaseEnd: Instant?
    /// The commands of the first items, once these have waited for a release.
    private var decoded: [Command] = []

    mutating func append(_ item: Item) { items.append(item) }

    /// Adds a command of the leader itself. It does not wait for more proposals.
    mutating func addDuty(_ item: Item, isFirst: Bool) {
        items.insert(item, at: isFirst ? 0 : items.count)
        (largeWrite, gatheringEnd, decoded) = (nil, Instant(milliseconds: 0), [])
    }

    mutating func takeAll() -> [Item] {
        (releaseEnd, decoded) = (nil, [])
        return items.takeAll()
    }

    mutating func noteWrite(isLarge: Bool, upTo index: LogIndex, at now: Instant) {
        largeWrite = isLarge ? (index, now) : nil
        gatheringEnd = now.advanced(byMilliseconds: isLarge ? Self.longestMilliseconds : 0)
    }

    /// The next moment at which a wait ends.
    func deadline(after now: Instant) -> Instant {
        let next: Instant = !items.isEmpty && gatheringEnd > now ? gatheringEnd : .never
        guard let releaseEnd, releaseEnd > now else { return next }
        return min(next, releaseEnd)
    }

    /// Whether the items wait. The leader must ask in every turn.
    ///
    /// After a large write, they wait for its commit, and then as long again. So the wait is short
    /// where writes are fast, and a few callers never wait.
    ///
    /// A few commands that `canOnlyQueue` wait for `patience` milliseconds, so that they share the
    /// write of the next release. No grant comes later, and a hand-off takes one write, not two.
    mutating func holdsBack(
        committed: LogIndex, patience: UInt64, at now: Instant, canOnlyQueue: (Command) -> Bool
    ) -> Bool {
        if let (index, began) = largeWrite, index <= committed {
            largeWrite = nil
            gatheringEnd = min(
                gatheringEnd, now.advanced(byMilliseconds: now.milliseconds(since: began)))
        }
        if now < gatheringEnd, items.count < Self.enough { return true }
        let end: Instant = releaseEnd ?? now.advanced(byMilliseconds: patience)
        guard (1...4).contains(items.count), now < end, decoded.allSatisfy(canOnlyQueue)
        else { return false }
        for item in items.dropFirst(decoded.count) {
            guard let command = try? Command(decoding: item.command), canOnlyQueue(command)
            else { return false }
            decoded.append(command)
        }
        releaseEnd = end
        return true
    }
}
