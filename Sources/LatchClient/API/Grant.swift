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
    public let fencingToken: UInt64
    /// The number of grants of the latch, this one included. Each slot counts its own.
    public let term: UInt64
    /// The slot that is held: from 0 to the number of slots − 1, so 0 on an ordinary latch. No
    /// other holder has this slot, but the holder of another slot may have the same token.
    public let slot: Int
    private let source: Source

    private enum Source: Sendable {
        case fixed(ContinuousClock.Instant)
        case tracker(any SharedTracker)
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

    init(fencingToken: UInt64, term: UInt64, slot: Int, tracker: any SharedTracker) {
        self.fencingToken = fencingToken
        self.term = term
        self.slot = slot
        source = .tracker(tracker)
    }

    /// The end of the grant. No other participant holds the slot before, unless an operator evicts
    /// the holder, hands the latch over, or deletes it. Each acknowledged keep-alive moves the
    /// deadline into the future. If the grant is over, the deadline is in the past.
    public var deadline: ContinuousClock.Instant {
        switch source {
        case .fixed(let deadline): deadline
        case .tracker(let tracker): tracker.deadline(of: fencingToken)
        }
    }

    /// Whether the grant is valid at this moment. A grant that is over never becomes valid again.
    public var isValid: Bool {
        switch source {
        case .fixed(let deadline): ContinuousClock.now < deadline
        case .tracker(let tracker): tracker.holds(fencingToken)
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
        guard case .tracker(let tracker) = source else { return }
        tracker.note(exitStatus: exitStatus, of: fencingToken)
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
