import LatchMachine
import RaftCore

/// The commands for the leader's next write. Some wait for the next release, so that a hand-off
/// takes one write (Docs/Internals/Decisions/0013-speed.md).
struct ProposalQueue {
    /// A command for the log of `term`, under the number that `origin` gave it.
    typealias Item = (origin: ServerID, number: UInt64, term: Term, level: UInt8, command: [UInt8])

    private var items: [Item] = []
    /// The moment until which the items wait for a release; nil if they do not.
    private var releaseEnd: Instant?
    /// The commands of the first items, once these have waited for a release.
    private var decoded: [Command] = []

    var isEmpty: Bool { items.isEmpty }
    var count: Int { items.count }

    mutating func append(_ item: Item) { items.append(item) }

    /// Adds a command of the leader itself. It ends the wait for a release.
    mutating func addDuty(_ item: Item, isFirst: Bool) {
        items.insert(item, at: isFirst ? 0 : items.count)
        decoded = []
    }

    mutating func takeAll() -> [Item] {
        (releaseEnd, decoded) = (nil, [])
        return items.takeAll()
    }

    /// The next moment at which a wait ends.
    func deadline(after now: Instant) -> Instant {
        guard let releaseEnd, releaseEnd > now else { return .never }
        return releaseEnd
    }

    /// Whether the items wait. A few commands that `canOnlyQueue` wait for `patience` milliseconds,
    /// so that they share the write of the next release. No grant comes later.
    mutating func holdsBack(
        patience: UInt64, at now: Instant, canOnlyQueue: (Command) -> Bool
    ) -> Bool {
        let end: Instant = releaseEnd ?? now.advanced(byMilliseconds: patience)
        guard (1...4).contains(items.count), now < end, decoded.allSatisfy(canOnlyQueue)
        else { return false }
        for item in items.dropFirst(decoded.count) {
            guard let command = try? CommandEnvelope(decoding: item.command).command,
                canOnlyQueue(command)
            else { return false }
            decoded.append(command)
        }
        releaseEnd = end
        return true
    }
}
