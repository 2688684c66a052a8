import LatchMachine
import RaftCore

/// One Raft term that had a leader, as its entries tell it.
package struct LeaderTerm: Hashable, Sendable {
    package let term: UInt64
    /// The number of the leader. Nil if this node does not know it.
    package var leader: UInt16?
    /// Whether this node has the beginning of the term. Otherwise the election was earlier.
    package var hasBeginning = false
    /// The leader's wall clock in the first and the last entry that this node knows.
    package let firstMilliseconds: UInt64
    package var lastMilliseconds: UInt64
}

/// The newest elections of the Raft leader, for the status page.
///
/// The times come from committed entries, so all nodes agree on them. No snapshot has them, so a
/// node knows only those that were in its log since it started.
struct Elections {
    private static let kept = 256

    /// Oldest first.
    private(set) var all: [LeaderTerm] = []

    /// Reads the entries that the snapshot covers. The node applies only the later ones again.
    init(behind recovered: PersistentState) {
        let covered = recovered.snapshot?.lastIncludedIndex ?? .zero
        let entries = recovered.entries.prefix { $0.index <= covered }
        for (position, entry) in zip(entries.indices, entries) {
            let isKnown = all.last?.term == entry.term.rawValue && all.last?.hasBeginning == true
            let isLast = position + 1 == entries.endIndex || entries[position + 1].term > entry.term
            if isLast || !isKnown, let record = try? LogRecord(decoding: entry.payload) {
                note(record, in: entry.term)
            }
        }
    }

    /// Notes an applied record. Returns whether the leader of its term is still unknown.
    @discardableResult
    mutating func note(_ record: LogRecord, in term: Term) -> Bool {
        let time = record.wallTimeMilliseconds
        if all.last?.term != term.rawValue {
            if all.count == Self.kept { all.removeFirst() }
            all.append(
                LeaderTerm(term: term.rawValue, firstMilliseconds: time, lastMilliseconds: time))
        }
        let last = all.count - 1
        all[last].lastMilliseconds = time
        if case .leaderElected = record.envelope.command {
            all[last].leader = record.origin
            all[last].hasBeginning = true
        }
        return all[last].leader == nil
    }

    /// Names the leader of the newest term.
    mutating func note(leader: UInt16?) { all[all.count - 1].leader = leader }
}
