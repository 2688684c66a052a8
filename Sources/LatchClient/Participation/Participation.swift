import LatchAPI

/// The values that a new participation needs.
package struct ParticipationRequest: Sendable {
    let name: LatchName
    let participant: String
    let ttl: Duration
    let slots: Int
    /// Zero: no interval.
    let minimumInterval: Duration
    let mode: ParticipationMode
    /// The text to publish with the first grant. A Join cannot do that.
    var value: String = ""
    /// The end of the time to wait for the latch. Nil: no limit.
    package var waitsUntil: ContinuousClock.Instant?
    /// Whether the user works under one grant only.
    package var isForOneGrant: Bool = false
    /// Whether the user sees its position in the queue.
    var showsPosition: Bool = true
    /// Whether a long wait is the normal state, as for a ``Latch``.
    var isStandby: Bool = false
    /// Whether the library runs the work, and so sees its end.
    var isBlock: Bool = false

    /// - Throws: ``LatchError`` (`invalidArgument`).
    package init(
        _ name: String, namespace: String, participant: String?, ttl: Duration, slots: Int = 1,
        minimumInterval: Duration = .zero, mode: ParticipationMode = ParticipationMode()
    ) throws {
        let participant = participant ?? String(UInt64.random(in: .min ... .max), radix: 16)
        guard !participant.isEmpty else {
            throw LatchError(.invalidArgument, "the participant id is empty")
        }
        try LatchName.check(participant, "the participant id")
        guard ttl >= KeepAliveSchedule.shortest, ttl <= KeepAliveSchedule.longest else {
            throw LatchError(
                .invalidArgument, "the TTL must be between 10 ms and 24 h, not \(ttl)")
        }
        guard LatchCluster.slotCounts.contains(slots) else {
            throw LatchError(
                .invalidArgument, "the number of slots must be between 1 and 1000, not \(slots)")
        }
        guard minimumInterval >= .zero, minimumInterval <= LatchCluster.longestInterval else {
            throw LatchError(
                .invalidArgument,
                "the minimum interval must be between 0 and 400 days, not \(minimumInterval)")
        }
        self.name = try LatchName(checking: name, namespace: namespace)
        try mode.check(with: self.name, slots: slots, minimumInterval: minimumInterval)
        self.mode = mode
        self.participant = participant
        // The servers count in whole milliseconds.
        self.ttl = .milliseconds(milliseconds(ttl))
        self.slots = slots
        self.minimumInterval = .milliseconds(
            milliseconds(minimumInterval + .nanoseconds(999_999)))
    }

    /// Limits the wait, from now on. Zero: only try.
    /// - Throws: ``LatchError`` (`invalidArgument`).
    mutating func wait(atMost limit: Duration) throws {
        guard limit > .zero || mode.preempt == nil else {
            throw LatchError(.invalidArgument, "a request that only tries cannot preempt")
        }
        waitsUntil = .now + limit
    }

    /// All latches of the request. Each takes one request id.
    var names: [LatchName] {
        [name] + mode.also.map { LatchName(namespace: name.namespace, name: $0) }
    }
}

package struct ParticipationReport: Sendable {
    /// The id of the participant in the queue and in the ledger. 0 while it is not known.
    var sessionID: UInt64 = 0
    /// The holder that the participant last waited for. Empty if the node does not name it.
    var holder = ""
    /// The latch of that holder, as an index into the names of the request.
    var waitsFor: Int = 0
    /// The pause of that latch, as the newest answer shows it.
    var pause: LatchPause?
    /// Whether the wait has ended, because its time was over while another participant held.
    package var isBusy = false
    /// The error that has ended the participation before any grant, such as a skip.
    package var failure: LatchError?
    /// The terms that this participation or an earlier one of the same call may have begun.
    var unseen: UnseenTerm = UnseenTerm()
}

extension LatchCluster {
    /// The numbers of slots that a latch may have.
    package static let slotCounts: ClosedRange<Int> = 1...1_000
    /// The longest minimum interval.
    package static let longestInterval: Duration = .seconds(400 * 86_400)

    /// Prepares a participation under a lease, or with a session if the cluster grants no lease.
    func participate(
        _ request: ParticipationRequest, after unseen: UnseenTerm,
        listener: @escaping Acquisition.Listener
    ) async throws -> Acquisition {
        let log: ParticipantLog = ParticipantLog(request, to: calls.log)
        let meter: ParticipantMeter? = ClientMetrics.shared.map(ParticipantMeter.init)
        let participation: Acquisition = try await prepare(request, after: unseen) {
            log.note($0)
            meter?.note($0)
            listener($0, $1)
        }
        log.watch(participation)
        return participation
    }

    private func prepare(
        _ request: ParticipationRequest, after unseen: UnseenTerm,
        listener: @escaping Acquisition.Listener
    ) async throws -> Acquisition {
        if let acquisition = try await leases.admit(request, after: unseen, listener: listener) {
            return acquisition
        }
        // A Join knows no modes, no slots and no interval.
        guard request.mode.isPlain else { throw leases.denial ?? LatchError(.modesNeeded()) }
        guard request.slots == 1, request.minimumInterval == .zero, !request.mode.isExtra else {
            throw leases.denial ?? LatchError.upgradeNeeded
        }
        let session: JoinedSession = try await JoinedSession(request, calls: calls)
        let lease = SharedLease(
            id: session.wire.id, lifetime: session.lifetime, pool: leases, session: session)
        guard let member = lease.admit(request, after: unseen, isNew: true, listener: listener)
        else { preconditionFailure("a lease that has not started takes a member") }
        lease.start()
        return member
    }
}

extension Acquisition {
    /// The latch that the place and the holder in ``report`` belong to.
    var awaitedLatch: LatchName { request.names[report.waitsFor] }

    /// Leaves the latch before its deadline.
    /// - Throws: ``LatchError`` if no node confirms it in time.
    func leaveInTime() async throws {
        // The servers end this term themselves. The ledger must not say that the holder left.
        let isWithdrawn: Bool = end == .failed(LossReason.withdrawal)
        if isWithdrawn, current.hasBegun, !request.mode.isGroup { return }
        let lifetime: Lifetime = self.lifetime
        // At the deadline the latch becomes free without this call, so an error is harmless.
        guard calls.now < lifetime.endsAt else { return await tryToLeave() }
        try await leave(within: lifetime.deadline - calls.now)
    }

    /// Tries once to leave, so that other participants need not wait for the TTL. Works in a
    /// cancelled task too.
    func tryToLeave() async {
        await LibraryThread.releases.start {
            try? await self.leave(within: self.calls.settings.attemptTimeout)
        }.value
    }
}

extension Calls {
    /// The plan for a call that leaves a latch. It has time for at least two nodes.
    func planToLeave(within timeout: Duration) -> Plan {
        var plan = plan
        plan.timeout = min(timeout, plan.timeout)
        plan.attemptTimeout = min(plan.attemptTimeout, plan.timeout / 2)
        plan.isOfSession = true
        plan.lane = .releases
        return plan
    }
}
