import HashTreeCollections

/// The leases whose renewals a leader may confirm before their commit
/// (Docs/Internals/Decisions/0022-late-renewals.md).
extension LatchMachine {
    /// The longest TTL of such a lease: 5 minutes, and the margin of a lease of etcd's API. It
    /// bounds the time that a crash adds to a dead one.
    package static let longestPromiseMilliseconds: UInt64 = 300_000 + KeyCommand.marginMilliseconds

    /// Whether the lease is one of them, is alive, and has lost no grant since `earlier`. Neither
    /// an end nor a loss is ever undone, so that holds for each state in between.
    ///
    /// Its holders must also know each operator's drain. Otherwise they would work on unasked until
    /// the drain is forced, and overlap their successors.
    package func mayPromise(_ lease: LeaseID, since earlier: LatchMachine) -> Bool {
        guard let count: UInt64 = losses(of: lease)?.count else { return false }
        return count == earlier.losses(of: lease)?.count
            && timeoutMilliseconds(of: lease) ?? .max <= Self.longestPromiseMilliseconds
            && IteratorSequence(state.asked.from(ParticipantKey(lease: lease, requestID: 0)))
                .prefix { $0.owner == lease }
                .allSatisfy { forcedEnd(of: $0) >= earlier.forcedEnd(of: $0) }
    }

    /// The log time at which an operator's drain takes the grant away.
    private func forcedEnd(of key: ParticipantKey) -> UInt64 {
        guard let name = latch(of: key), let latch = state.primitives[name]?.value,
            let slot = latch.queue.ticket(of: key).flatMap(Queue.slot(of:))
        else { return .max }
        return latch.drains[slot]?.requests.filter { $0.kind != .preemption }
            .map(\.deadlineMilliseconds).min() ?? .max
    }

    /// The grace that gives each of them its whole TTL.
    ///
    /// - Complexity: O(sessions).
    package var graceForPromisesMilliseconds: UInt64 {
        deadlines.lazy.compactMap { state.sessions[$0.session] }.filter(\.isLease)
            .map(\.timeoutMilliseconds).filter { $0 <= Self.longestPromiseMilliseconds }.max() ?? 0
    }
}
