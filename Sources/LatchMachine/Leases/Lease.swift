/// The number of a lease. Leases and sessions share their numbers, their table and their expiry.
package typealias LeaseID = SessionID

extension PrimitiveName {
    /// The name under which a lease is renewed and closed. No client can give it to a latch.
    package static let lease = PrimitiveName(namespace: "", name: "")
}

/// The request for one latch, or for a group of latches, under a lease.
package struct Acquisition: Hashable, Sendable {
    /// The lease, and the client's number for this request. The number is never 0.
    package var key: ParticipantKey
    package let latch: PrimitiveName
    package let participant: String
    /// The text to publish with the grant.
    package let value: String
    /// The longest log time to wait: 0 only tries, ``withoutLimit`` waits for ever.
    package let waitMilliseconds: UInt64
    /// The number of participants that may hold the latch at once.
    package let slots: Int
    /// The log time that must have passed since the newest term of the latch began. Otherwise the
    /// acquisition is skipped, when it comes or at its turn.
    package let intervalMilliseconds: UInt64
    package var mode: Mode
    /// The further latches of a group. They use the request ids after that of `key`.
    package let also: [PrimitiveName]
    /// See ``Command/revised``. Only a request with a mode has it.
    package var isRevised: Bool

    package static let withoutLimit = UInt64.max

    package init(
        _ latch: PrimitiveName, lease: LeaseID, requestID: UInt64, participant: String,
        value: String = "", waitMilliseconds: UInt64 = withoutLimit, slots: Int = 1,
        intervalMilliseconds: UInt64 = 0, mode: Mode = Mode(), also: [PrimitiveName] = []
    ) {
        key = ParticipantKey(lease: lease, requestID: requestID)
        self.latch = latch
        self.participant = participant
        self.value = value
        self.waitMilliseconds = waitMilliseconds
        self.slots = slots
        self.intervalMilliseconds = intervalMilliseconds
        self.mode = mode
        self.also = also
        isRevised = mode.keepsGrant || mode.isExtra
    }

    /// Whether it asks for one slot and no interval.
    var isPlain: Bool { slots == 1 && intervalMilliseconds == 0 }

    var isValid: Bool {
        key.isOfLease && !participant.isEmpty && (1...Limits.slotsPerLatch).contains(slots)
            && intervalMilliseconds <= Limits.maximumIntervalMilliseconds && conflict == nil
    }
}

/// A grant of a lease that the cluster has ended.
package struct Loss: Hashable, Sendable {
    package let requestID: UInt64
    package let fencingToken: UInt64
    /// `expired` stands for a withdrawn grant, which lasts until the present deadline.
    package let cause: Cause
    package let index: UInt64
}

/// The newest losses of a lease. A client must know them before it trusts a renewal.
package struct Losses: Hashable, Sendable {
    /// The number of losses since the lease began.
    package private(set) var count: UInt64 = 0
    /// The newest ones, oldest first.
    package private(set) var newest: [Loss] = []

    static let kept = 256

    mutating func append(_ loss: Loss) {
        count = count.addingSaturated(1)
        if newest.count == Self.kept { newest.removeFirst() }
        newest.append(loss)
    }

    /// The losses after the first `known` ones, and whether some of them are no longer kept.
    package func after(_ known: UInt64) -> (losses: ArraySlice<Loss>, isIncomplete: Bool) {
        let wanted = count.subtractingToZero(known)
        return (newest.suffix(Int(clamping: wanted)), wanted > newest.count)
    }
}

/// The acquisitions of one lease. Its owner and its deadline are in its ``Session``.
struct Lease: Sendable {
    /// The latch of each acquisition that waits or holds, by request id.
    var latches = SortedTable<UInt64, PrimitiveName>()
    /// The acquisitions that end by themselves, by request id.
    var timeLimits = SortedTable<UInt64, TimeLimit>()
    /// The request ids that were used: ascending, with an unused id between any two ranges. So a
    /// late copy of a request finds its id here, and calls may arrive in any order.
    var used: [VoidRange] = []
    var losses = Losses()

    /// The largest number of ranges. Beyond it, the oldest ids that never came count as used.
    static let rangesKept = 4_096

    struct TimeLimit {
        /// The log time after which the acquisition ends.
        let milliseconds: UInt64
        /// Whether it ends even if it holds the latch. Otherwise only its wait ends.
        let isWithdrawn: Bool
        /// The cause with which a grant ends that is withdrawn for good. Nil if it can come back.
        var finalCause: Cause?
    }

    func hasUsed(_ requestID: UInt64) -> Bool {
        let above = used.lowerBound { $0.last < requestID }
        return above < used.count && used[above].first <= requestID
    }

    /// Uses up a request id. Returns false if it was used before.
    @discardableResult
    mutating func use(_ requestID: UInt64) -> Bool {
        guard !hasUsed(requestID) else { return false }
        let above = used.lowerBound { $0.last < requestID }
        let joinsBelow = above > 0 && used[above - 1].last + 1 == requestID
        let joinsAbove = above < used.count && used[above].first - 1 == requestID
        let range = VoidRange(
            first: joinsBelow ? used[above - 1].first : requestID,
            last: joinsAbove ? used[above].last : requestID)
        used.replaceSubrange(
            (joinsBelow ? above - 1 : above)..<(joinsAbove ? above + 1 : above),
            with: CollectionOfOne(range))
        if used.count > Self.rangesKept {
            used[1] = VoidRange(first: used[0].first, last: used[1].last)
            used.removeFirst()
        }
        return true
    }
}

/// An acquisition with a time limit. The earliest comes first.
struct LimitedAcquisition: Comparable, Sendable {
    let milliseconds: UInt64
    let key: ParticipantKey

    static func < (left: Self, right: Self) -> Bool {
        left.milliseconds == right.milliseconds
            ? left.key < right.key : left.milliseconds < right.milliseconds
    }
}

extension Session {
    /// The renewals that a client sends in a thousand seconds, at three for each timeout. Shorter
    /// timeouts than 100 ms count as that, because nothing is promised for them.
    var renewalsPerKilosecond: Int { Int(3_000_000 / max(timeoutMilliseconds, 100)) }
}
