package import LatchCoding
package import LatchMachine
package import RaftCore

/// The state to which a stopped node's disk leads: its snapshot, and every entry after it,
/// committed or not.
package struct StoredState: Sendable {
    package private(set) var machine: LatchMachine
    /// The newest term that the node has seen.
    package let currentTerm: Term
    /// The last entry in it.
    package private(set) var position: LogPosition
    /// The newest configuration. Nil: that with which the cluster began.
    package private(set) var configuration: ClusterConfiguration?
    /// The newest wall clock that a leader wrote into the entries, in milliseconds since 1970.
    package private(set) var newestTimeMilliseconds: UInt64 = 0

    /// Applies the log. Takes time in proportion to snapshot and log.
    ///
    /// - Throws: `DecodingFailure` that names the damaged entry.
    package init(
        _ state: PersistentState, limits: Limits = .standard
    ) throws(DecodingFailure) {
        machine = LatchMachine(limits: limits)
        currentTerm = state.currentTerm
        position = LogPosition(index: .zero, term: .zero)
        if let snapshot = state.snapshot {
            machine = try LatchMachine(restoring: snapshot, limits: limits)
            position = LogPosition(
                index: snapshot.lastIncludedIndex, term: snapshot.lastIncludedTerm)
            configuration = snapshot.configuration
        }
        var outcomes: [Outcome] = []
        for entry in state.entries {
            guard entry.index > position.index else {
                // A snapshot has no clock, so the entries that it covers tell the time.
                let time = (try? LogRecord(decoding: entry.payload))?.wallTimeMilliseconds
                newestTimeMilliseconds = max(newestTimeMilliseconds, time ?? 0)
                continue
            }
            do throws(DecodingFailure) {
                if entry.isConfiguration {
                    configuration = try ClusterConfiguration(decoding: entry.payload)
                }
                let record: LogRecord? = try entry.record
                machine.apply(entry, record, into: &outcomes)
                newestTimeMilliseconds = max(
                    newestTimeMilliseconds, record?.wallTimeMilliseconds ?? 0)
            } catch {
                throw .invalid(field: "entry \(entry.index)", reason: "\(error)")
            }
            position = LogPosition(index: entry.index, term: entry.term)
        }
        try machine.requireSound()
    }
}

extension LatchMachine {
    /// Checks all invariants. Takes time in proportion to the state.
    func requireSound() throws(DecodingFailure) {
        guard let first = brokenInvariants().first else { return }
        throw .invalid(field: "state", reason: first)
    }
}
