import HashTreeCollections

/// The leases whose renewals a leader may confirm before their commit
/// (Docs/Internals/Decisions/0022-late-renewals.md).
extension LatchMachine {
    /// The longest TTL of such a lease: 5 minutes, and the margin of a lease of etcd's API. It
    /// bounds the time that a crash adds to a dead one.
    package static let longestPromiseMilliseconds: UInt64 = 300_000 + KeyCommand.marginMilliseconds

    /// Whether the lease is one of them, is alive, and has lost no grant since `earlier`. Neither
    /// an end nor a loss is ever undone, so that holds for each state in between.
    package func mayPromise(_ lease: LeaseID, since earlier: LatchMachine) -> Bool {
        guard let count: UInt64 = losses(of: lease)?.count else { return false }
        return count == earlier.losses(of: lease)?.count
            && timeoutMilliseconds(of: lease) ?? .max <= Self.longestPromiseMilliseconds
    }

    /// Whether a drain has a deadline that it did not have in `earlier`.
    package func hasNewDrain(since earlier: LatchMachine, withPreemptions: Bool) -> Bool {
        state.alarms.contains { (alarm: Alarm) -> Bool in
            guard !earlier.state.alarms.contains(alarm),
                let drain: Drain = state.primitives[alarm.name]?.value.drains[alarm.slot]
            else { return false }
            return withPreemptions || drain.requests.contains { $0.kind != .preemption }
        }
    }

    /// The shortest TTL of a session or a lease.
    ///
    /// - Complexity: O(sessions).
    package var shortestTimeoutMilliseconds: UInt64? {
        deadlines.lazy.compactMap { state.sessions[$0.session]?.timeoutMilliseconds }.min()
    }

    /// The grace that gives each lease with promises its whole TTL.
    ///
    /// - Complexity: O(sessions).
    package var graceForPromisesMilliseconds: UInt64 {
        deadlines.lazy.compactMap { state.sessions[$0.session] }.filter(\.isLease)
            .map(\.timeoutMilliseconds).filter { $0 <= Self.longestPromiseMilliseconds }.max() ?? 0
    }
}
