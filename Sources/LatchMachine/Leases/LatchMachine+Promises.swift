import HashTreeCollections

/// The leases whose renewals a leader may confirm before their commit
/// (Docs/Internals/Decisions/0022-late-renewals.md).
extension LatchMachine {
    /// The longest TTL of such a lease. It bounds the time that a crash adds to a dead one.
    package static let longestPromiseMilliseconds: UInt64 = 300_000

    /// Whether the lease is one of them, is alive, and has lost no grant since `earlier`. Neither
    /// an end nor a loss is ever undone, so that holds for each state in between.
    package func mayPromise(_ lease: LeaseID, since earlier: LatchMachine) -> Bool {
        guard let count: UInt64 = losses(of: lease)?.count else { return false }
        return count == earlier.losses(of: lease)?.count
            && timeoutMilliseconds(of: lease) ?? .max <= Self.longestPromiseMilliseconds
    }

    /// The grace that gives each of them its whole TTL.
    ///
    /// - Complexity: O(sessions).
    package var graceForPromisesMilliseconds: UInt64 {
        state.sessions.values.lazy.filter(\.isLease).map(\.timeoutMilliseconds)
            .filter { $0 <= Self.longestPromiseMilliseconds }.max() ?? 0
    }
}
