/// One entry of the replicated log (Figure 2): a command, whose meaning Raft does not know, or a
/// configuration.
package struct Entry: Hashable, Sendable {
    package let index: LogIndex
    /// The term in which a leader received the entry.
    package let term: Term
    /// The command's bytes; empty for the no-op that opens a term (§8, thesis §6.4).
    package let payload: [UInt8]

    package init(index: LogIndex, term: Term, payload: [UInt8]) {
        self.index = index
        self.term = term
        self.payload = payload
    }

    /// The longest payload that a leader accepts and a decoder reads, in bytes.
    package static let maximumPayloadBytes = 1 << 20

    package var isConfiguration: Bool { payload.first == ClusterConfiguration.mark }
}

/// The term and index of an entry, ordered by the rule of §5.4.1.
package struct LogPosition: Sendable, Hashable, Comparable, CustomStringConvertible {
    package let index: LogIndex
    package let term: Term

    package init(index: LogIndex, term: Term) {
        self.index = index
        self.term = term
    }

    package static var zero: LogPosition { LogPosition(index: .zero, term: .zero) }

    /// Compares the terms first, then the indexes (§5.4.1). The greater position is more up to
    /// date.
    package static func < (left: Self, right: Self) -> Bool {
        (left.term, left.index) < (right.term, right.index)
    }

    package var description: String { "\(index)@\(term)" }
}

/// The replicated log in memory (§5.3, §7). It starts a little before the newest snapshot.
///
/// Access by index takes constant time. The disk holds a durable copy, which is read only at start.
/// Invariants: indexes are contiguous; terms never decrease; `baseIndex ≤ snapshotIndex ≤
/// lastIndex`.
package struct Log: Sendable {
    private var entries: [Entry] = []
    /// The index before the first entry in memory.
    package private(set) var baseIndex = LogIndex.zero
    /// The term of the entry at `baseIndex`; nil if a restart lost it.
    private var baseTerm: Term? = Term.zero
    /// `lastIncludedIndex` and `lastIncludedTerm` of the newest snapshot; zero if there is none.
    package private(set) var snapshotIndex = LogIndex.zero
    package private(set) var snapshotTerm = Term.zero
    /// The payload bytes of all entries in memory.
    package private(set) var payloadBytes = 0
    /// The configuration that was in force at the snapshot, then those of later entries. Never
    /// empty.
    private var configurations: [(index: LogIndex, value: ClusterConfiguration)]

    /// Restores a log from disk. Returns nil if it has a gap, a falling term or a damaged
    /// configuration, or does not join the snapshot.
    ///
    /// - Parameter first: The configuration with which the cluster began.
    init?(restoring state: PersistentState, first configuration: ClusterConfiguration) {
        configurations = [(.zero, configuration)]
        if let snapshot = state.snapshot {
            configurations = [(snapshot.lastIncludedIndex, snapshot.configuration)]
            snapshotIndex = snapshot.lastIncludedIndex
            snapshotTerm = snapshot.lastIncludedTerm
            baseIndex = snapshotIndex
            baseTerm = snapshotTerm
        }
        guard let first = state.entries.first else { return }
        guard first.index > .zero, first.index <= snapshotIndex.next() else { return nil }
        if first.index <= snapshotIndex {
            baseIndex = first.index.previous()
            baseTerm = baseIndex == .zero ? Term.zero : nil
        }
        var expected = first.index
        var term = Term.zero
        for entry in state.entries {
            guard entry.index == expected, entry.term >= term, entry.term > .zero else {
                return nil
            }
            if entry.index > snapshotIndex, entry.isConfiguration {
                guard let configuration = try? ClusterConfiguration(decoding: entry.payload)
                else { return nil }
                configurations.append((entry.index, configuration))
            }
            expected = expected.next()
            term = entry.term
            payloadBytes += entry.payload.count
        }
        entries = state.entries
        guard lastIndex >= snapshotIndex else { return nil }
        if let overlapping = entry(at: snapshotIndex), overlapping.term != snapshotTerm {
            return nil
        }
        if let next = entry(at: snapshotIndex.next()), next.term < snapshotTerm { return nil }
    }

    /// The index of the first entry in memory, or of the next entry if there is none.
    package var firstIndex: LogIndex { baseIndex.next() }

    /// The index of the last entry, or of the snapshot if no entry follows it.
    package var lastIndex: LogIndex { baseIndex.advanced(by: entries.count) }

    /// The term of the last entry.
    package var lastTerm: Term { entries.last?.term ?? baseTerm ?? snapshotTerm }

    /// The configuration in force: the newest one in the log, committed or not (thesis §4.1).
    package var configuration: ClusterConfiguration {
        configurations[configurations.count - 1].value
    }

    /// The index from which ``configuration`` holds, or that of a later snapshot.
    package var configurationIndex: LogIndex { configurations[configurations.count - 1].index }

    /// The configuration that an entry at `index` leaves in force. Unknown before the snapshot.
    package func configuration(at index: LogIndex) -> ClusterConfiguration {
        (configurations.last { $0.index <= index } ?? configurations[0]).value
    }

    /// The entry at `index`, if it is in memory.
    package func entry(at index: LogIndex) -> Entry? {
        guard index > baseIndex, index <= lastIndex else { return nil }
        return entries[offset(of: index)]
    }

    /// The term of the entry at `index`. It is known for every entry in memory, for the snapshot's
    /// last entry, and usually for `baseIndex`.
    package func term(at index: LogIndex) -> Term? {
        if index > baseIndex { return entry(at: index)?.term }
        if index == snapshotIndex { return snapshotTerm }
        return index == baseIndex ? baseTerm : nil
    }

    /// The entries from `first` through `last`. All of them must be in memory.
    package func slice(from first: LogIndex, through last: LogIndex) -> ArraySlice<Entry> {
        guard first <= last else { return [] }
        return entries[offset(of: first)...offset(of: last)]
    }

    /// The entries from `first` through `last` that fit both limits, and their payload bytes. The
    /// first entry always fits.
    func batch(
        from first: LogIndex, through last: LogIndex, maximumEntries: Int, maximumBytes: Int
    ) -> (entries: [Entry], bytes: Int) {
        guard first > baseIndex, first <= last else { return ([], 0) }
        let start = offset(of: first)
        let limit = min(offset(of: last) + 1, start + max(1, maximumEntries))
        var end = start + 1
        var bytes = entries[start].payload.count
        while end < limit {
            let next = entries[end].payload.count
            guard bytes + next <= maximumBytes else { break }
            bytes += next
            end += 1
        }
        return (Array(entries[start..<end]), bytes)
    }

    /// The index before the longest run of entries that ends at `last` and fits both limits.
    func indexBeforeTail(endingAt last: LogIndex, maximumEntries: Int, maximumBytes: Int)
        -> LogIndex
    {
        var (index, bytes) = (last, 0)
        for entry in slice(from: firstIndex, through: last).suffix(max(0, maximumEntries))
            .reversed()
        {
            bytes += entry.payload.count
            guard bytes <= maximumBytes else { break }
            index = index.previous()
        }
        return index
    }

    /// The payload bytes of the entries after `index`.
    func payloadBytes(after index: LogIndex) -> Int {
        guard index < lastIndex else { return 0 }
        return slice(from: max(index, baseIndex).next(), through: lastIndex)
            .reduce(0) { $0 + $1.payload.count }
    }

    /// The largest index up to `index` whose term is at most `term`, or the base if there is none.
    /// A search for the last match resumes there (§5.3).
    ///
    /// Terms never decrease along the log, so a binary search works.
    func lastIndex(atOrBefore index: LogIndex, withTermAtMost term: Term) -> LogIndex {
        let last = min(index, lastIndex)
        guard last > baseIndex else { return last }
        var low = 0
        var high = offset(of: last) + 1
        while low < high {
            let middle = (low + high) / 2
            if entries[middle].term <= term { low = middle + 1 } else { high = middle }
        }
        return baseIndex.advanced(by: low)
    }

    /// Appends one entry, which must follow the last one. A configuration is in force at once.
    mutating func append(_ entry: Entry) {
        precondition(entry.index == lastIndex.next(), "an appended entry follows the last one")
        if entry.isConfiguration {
            guard let configuration = try? ClusterConfiguration(decoding: entry.payload) else {
                preconditionFailure("a configuration is checked before it is appended")
            }
            configurations.append((entry.index, configuration))
        }
        payloadBytes += entry.payload.count
        entries.append(entry)
    }

    /// Deletes the entry at `index` and all that follow it (§5.3).
    mutating func truncate(from index: LogIndex) {
        precondition(
            index > snapshotIndex, "a snapshot's entries are committed and never truncated")
        guard index <= lastIndex else { return }
        let start = offset(of: index)
        for entry in entries[start...] { payloadBytes -= entry.payload.count }
        entries.removeSubrange(start...)
        // The first one is that of the snapshot, or of the cluster's beginning.
        while configurations.count > 1, configurationIndex >= index { configurations.removeLast() }
    }

    /// Records a newer snapshot. The entries that it covers stay until ``compact(through:)``.
    mutating func noteSnapshot(index: LogIndex, term: Term) {
        precondition(self.term(at: index) == term, "the snapshot ends with an entry of this log")
        snapshotIndex = index
        snapshotTerm = term
        let later = configurations.firstIndex { $0.index > index } ?? configurations.count
        configurations.removeFirst(max(later, 1) - 1)
    }

    /// Deletes the entries through `index`, which the snapshot covers (§7). Takes time in
    /// proportion to the entries that remain. Returns the old entries, for the host to free.
    mutating func compact(through index: LogIndex) -> [Entry] {
        precondition(index <= snapshotIndex, "only entries that a snapshot covers are deleted")
        guard index > baseIndex, let term = term(at: index) else { return [] }
        let old: [Entry] = entries
        entries = []
        // The log grows as long again, and would be moved several times on the way.
        entries.reserveCapacity(old.count)
        entries.append(contentsOf: old[(offset(of: index) + 1)...])
        payloadBytes = entries.reduce(0) { $0 + $1.payload.count }
        baseIndex = index
        baseTerm = term
        return old
    }

    /// Replaces the whole log with a snapshot (Figure 13, step 7). Returns the old entries.
    mutating func reset(to snapshot: Snapshot) -> [Entry] {
        let old: [Entry] = entries
        entries = []
        payloadBytes = 0
        baseIndex = snapshot.lastIncludedIndex
        baseTerm = snapshot.lastIncludedTerm
        snapshotIndex = snapshot.lastIncludedIndex
        snapshotTerm = snapshot.lastIncludedTerm
        configurations = [(snapshot.lastIncludedIndex, snapshot.configuration)]
        return old
    }

    private func offset(of index: LogIndex) -> Int {
        Int(index.rawValue - baseIndex.rawValue) - 1
    }
}
