/// The right to act as the holder of a latch until a deadline.
///
/// ```swift
/// try grant.check()
/// try await store.save(report, fencedBy: grant.fencingToken)
/// ```
///
/// Call ``check()`` before each important step, and send the ``fencingToken`` with every write. The
/// deadline counts from the moment when the last acknowledged keep-alive was *sent*. Its clock,
/// `ContinuousClock`, also runs while the machine sleeps. The deadline is early by a thousandth of
/// the TTL (at least 1 ms), because two clocks never run at exactly the same rate. The grant ends
/// a twentieth of the TTL before its deadline, at most 250 ms, because timers fire late.
public struct Grant: Sendable {
    /// A number that grows with every grant. Send it with every write to the protected data, and
    /// let the store refuse a token that is smaller than the largest it has seen. Only this stops a
    /// late write of a former holder. With several slots, compare tokens only within a ``slot``.
    /// <doc:Fencing> has the rule for readers and writers.
    public let fencingToken: UInt64
    /// The number of grants of the latch, this one included. Each slot counts its own.
    public let term: UInt64
    /// The slot that is held: from 0 to the number of slots − 1, so 0 on an ordinary latch. No
    /// other holder has this slot, but the holder of another slot may have the same token.
    public let slot: Int
    private let source: Source

    private enum Source: Sendable {
        case fixed(ContinuousClock.Instant)
        /// The tracker knows all grants of a group by the token of the first one.
        case tracker(Acquisition, token: UInt64)
    }

    /// Creates a grant with a fixed deadline, for tests.
    public init(fencingToken: UInt64, term: UInt64, deadline: ContinuousClock.Instant) {
        self.init(fencingToken: fencingToken, term: term, slot: 0, deadline: deadline)
    }

    /// Creates a grant of a slot with a fixed deadline, for tests.
    public init(fencingToken: UInt64, term: UInt64, slot: Int, deadline: ContinuousClock.Instant) {
        self.fencingToken = fencingToken
        self.term = term
        self.slot = slot
        source = .fixed(deadline)
    }

    init(fencingToken: UInt64, term: UInt64, slot: Int, tracker: Acquisition) {
        self.init(
            ParticipantTracker.GroupGrant(token: fencingToken, term: term, slot: slot),
            from: .tracker(tracker, token: fencingToken))
    }

    private init(_ grant: ParticipantTracker.GroupGrant, from source: Source) {
        (fencingToken, term, slot) = (grant.token, grant.term, grant.slot)
        self.source = source
    }

    /// The grants of all latches that were taken in one call, in the order of their names. They
    /// end and drain together. Without further latches it has only this grant.
    public var group: [Grant] {
        guard case .tracker(let tracker, _) = source else { return [self] }
        let grants: [ParticipantTracker.GroupGrant] = tracker.current.group
        return grants.isEmpty ? [self] : grants.map { Grant($0, from: source) }
    }

    /// The end of the grant. No other participant holds the slot before, unless an operator evicts
    /// the holder, hands the latch over, or deletes it. Each acknowledged keep-alive moves the
    /// deadline into the future. If the grant is over, the deadline is in the past.
    public var deadline: ContinuousClock.Instant {
        switch source {
        case .fixed(let deadline): deadline
        case .tracker(let tracker, let token): tracker.deadline(of: token)
        }
    }

    /// Whether the grant is valid at this moment. A grant that is over never becomes valid again.
    public var isValid: Bool {
        switch source {
        case .fixed(let deadline): ContinuousClock.now < deadline
        case .tracker(let tracker, let token): tracker.holds(token)
        }
    }

    /// The time until ``deadline``. Zero once it has passed.
    public var remaining: Duration { max(.zero, deadline - .now) }

    /// Throws if the grant is over, so that the work stops.
    /// - Throws: ``LatchError`` (`grantLost`) if the grant is over, `CancellationError` if the task
    ///   was cancelled.
    public func check() throws {
        try Task.checkCancellation()
        guard isValid else {
            throw LatchError(.grantLost, "the grant with token \(fencingToken) is over")
        }
    }

    /// Notes how the work under this grant has ended, as a shell reports it: 0 is success. The
    /// ledger gets the last reported status when the participant leaves the latch, and shows it as
    /// ``LatchTerm/exitStatus``. It gets none if the grant ends in another way, or if the cluster
    /// is at level 1.
    public func report(exitStatus: UInt8) {
        guard case .tracker(let tracker, let token) = source else { return }
        tracker.note(exitStatus: exitStatus, of: token)
    }

    /// Reports the exit status 1, unless the work has reported one itself.
    func reportFailure() {
        guard case .tracker(let tracker, _) = source, tracker.current.exitStatus == nil
        else { return }
        report(exitStatus: 1)
    }

    /// Lets the release count as a success, unless the task was cancelled.
    func finish() {
        guard case .tracker(let acquisition, let token) = source, !Task.isCancelled else { return }
        acquisition.update { tracker, _ in
            tracker.finish(token)
            return []
        }
    }

    // MARK: Draining

    /// The request to finish the work and to release the latch, if there is one. An operator or a
    /// waiter of higher priority makes it. It stays here, even if it is called off.
    public var drain: Drain? {
        guard case .tracker(let tracker, let token) = source else { return nil }
        return tracker.read { $0.drains.drain(of: token, at: $1) }
    }

    /// Whether there is a ``drain``. The grant stays valid, so finish the present step, and leave.
    ///
    /// ```swift
    /// try await cluster.withLatch("queue") { grant in
    ///     while !grant.isDraining { try await handleNextJob(fencedBy: grant.fencingToken) }
    /// }
    /// ```
    public var isDraining: Bool { drain != nil }

    /// Waits until there is a ``drain``.
    /// - Returns: Nil if the grant ends without one, or if the task is cancelled.
    @discardableResult
    public func draining() async -> Drain? {
        switch source {
        case .fixed(let deadline): try? await Task.sleep(until: deadline, clock: .continuous)
        case .tracker(let tracker, _): await tracker.watchers.wait { isDraining || !isValid }
        }
        return drain
    }

    /// The ``drain``, unless it was called off.
    package var runningDrain: Drain? { running?.drain }

    /// Reports a drain, each change of its kind or deadline, and nil when it is called off. Returns
    /// when the grant has ended or the task is cancelled.
    package func followDrains(_ report: (Drain?) -> Void) async {
        guard case .tracker(let tracker, _) = source else { return }
        let step: Duration = .milliseconds(100)
        var told: (number: Int, kind: Drain.Kind, end: ContinuousClock.Instant)?
        await tracker.watchers.wait {
            let running: (number: Int, drain: Drain)? = self.running
            // A drain that has ended the grant was not called off.
            guard isValid else { return true }
            if let number = told?.number, number != running?.number {
                report(nil)
                told = nil
            }
            if let (number, drain) = running {
                let now: ContinuousClock.Instant = .now
                let shift: Duration = now + drain.remaining - max(told?.end ?? now, now)
                if drain.kind != told?.kind || max(shift, .zero - shift) > step {
                    report(drain)
                    told = (number, drain.kind, now + drain.remaining)
                }
            }
            return false
        }
    }

    private var running: (number: Int, drain: Drain)? {
        guard case .tracker(let tracker, let token) = source else { return nil }
        return tracker.read { last, now -> (number: Int, drain: Drain)? in
            guard let number = last.drains.running?.number else { return nil }
            return last.drains.drain(of: token, at: now).map { (number, $0) }
        }
    }
}

extension Grant: Hashable {
    /// Two grants are equal if their tokens, terms and slots are equal. Deadlines do not matter.
    public static func == (left: Grant, right: Grant) -> Bool {
        (left.fencingToken, left.term, left.slot) == (right.fencingToken, right.term, right.slot)
    }

    /// Hashes the token, the term and the slot.
    public func hash(into hasher: inout Hasher) {
        hasher.combine(fencingToken)
        hasher.combine(term)
        hasher.combine(slot)
    }
}
