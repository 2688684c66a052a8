/// An operator's request that a holder finishes its work and releases its latch.
package struct DrainOrder: Hashable, Sendable {
    package let latch: PrimitiveName
    package let fencingToken: UInt64
    package let slot: Int
    /// The waiter that is to hold next; nil for an eviction.
    package let successor: String?
    /// The log time after which the holder is handed over or evicted by force.
    package let milliseconds: UInt64
    /// See ``Command/revised``.
    package var isRevised: Bool = false

    package init(
        _ latch: PrimitiveName, fencingToken: UInt64, slot: Int = 0, successor: String?,
        milliseconds: UInt64
    ) {
        self.latch = latch
        self.fencingToken = fencingToken
        self.slot = slot
        self.successor = successor
        self.milliseconds = milliseconds
    }
}

/// The change that follows when the time of a drain is over. Snapshots contain the numbers.
package enum DrainKind: UInt8, Hashable, Sendable {
    case handOver = 1
    case eviction = 2
    /// The grant is withdrawn, so the next holder never overlaps with it.
    case preemption = 3
}

/// A running drain, as clients see it.
package struct DrainView: Hashable, Sendable {
    package let kind: DrainKind
    /// The holder's acquisition; 0 for a session.
    package let requestID: UInt64
    package let fencingToken: UInt64
    package let slot: Int
    package let remainingMilliseconds: UInt64
    /// The named waiter, or the preemptor. Empty if there is none, or if it no longer waits.
    package let successor: String
}

/// The way in which a drain has ended a term.
package struct DrainEnd: Hashable, Sendable {
    /// Whether its time was over.
    package let isForced: Bool
    package let isPreemption: Bool

    package init(isForced: Bool, isPreemption: Bool) {
        self.isForced = isForced
        self.isPreemption = isPreemption
    }
}

/// A request to drain, as the ledger keeps it.
package struct DrainRecord: Hashable, Sendable {
    /// The number that a term keeps: the first one, and the newest.
    static let kept: Int = 4

    package let kind: DrainKind
    /// The preemptor, or the successor of a hand-over.
    package let participant: String
    /// The caller that asked. Empty without certificates.
    package let author: String
    package let logTimeMilliseconds: UInt64
    package let wallTimeMilliseconds: UInt64
    /// Whether the request has ended before the term.
    package internal(set) var isCalledOff: Bool = false
}

/// The request to the holder of a slot. It ends with the term at the latest.
struct Drain: Sendable {
    static let times: ClosedRange<UInt64> = 1...Limits.maximumDrainMilliseconds

    let kind: DrainKind
    let holder: ParticipantKey
    /// Nil for an eviction. A session may have several participants, so the key is not enough.
    let successor: (key: ParticipantKey, name: String)?
    let deadlineMilliseconds: UInt64
    /// The operator. Empty for a preemption, and without certificates.
    var author = ""
    /// Whether the machine has acted on the deadline. Only a preemption lasts beyond that.
    var isForced = false
    /// Whether nothing happens at the deadline: see ``Mode/keepsGrant``.
    var onlyAsks: Bool = false
    /// The entry since which preemptors ask this holder. Nil for an operator, and before level 4.
    var began: (index: UInt64, milliseconds: UInt64)?
    /// If both an operator and a preemptor ask: the request that takes effect later.
    var later: Boxed<Drain>?

    var alarmMilliseconds: UInt64? {
        isForced || onlyAsks ? later?.value.alarmMilliseconds : deadlineMilliseconds
    }

    /// The operator's request alone, and that of the preemptors.
    var order: Drain? { kind == .preemption ? later?.value : before(nil) }
    var preemption: Drain? { kind == .preemption ? before(nil) : later?.value }

    /// Both requests as one. The holder hears of that which ends its grant.
    static func joining(order: Drain?, preemption: Drain?) -> Drain? {
        guard let order, let preemption else { return order ?? preemption }
        let isEarlier: Bool =
            preemption.isForced || preemption.deadlineMilliseconds < order.deadlineMilliseconds
        return isEarlier && !preemption.onlyAsks && !order.isForced
            ? preemption.before(order) : order.before(preemption)
    }

    private func before(_ other: Drain?) -> Drain {
        var first: Drain = self
        first.later = other.map(Boxed.init)
        return first
    }
}

/// The log time after which a drain or a pause needs an entry. The earliest comes first.
struct Alarm: Comparable, Sendable {
    /// Stands for the pause, in the place of a drain's slot.
    static let pause = Int.max

    let milliseconds: UInt64
    let name: PrimitiveName
    let slot: Int

    static func < (left: Self, right: Self) -> Bool {
        (left.milliseconds, left.name, left.slot) < (right.milliseconds, right.name, right.slot)
    }
}

extension Primitive {
    var drains: SortedTable<Int, Drain> { extras?.value.drains ?? SortedTable() }

    func alarms(as name: PrimitiveName) -> [Alarm] {
        let times =
            drains.map { ($0.key, $0.value.alarmMilliseconds) }
            + [(Alarm.pause, pause?.endMilliseconds)]
        return times.compactMap { slot, time in
            time.map { Alarm(milliseconds: $0, name: name, slot: slot) }
        }
    }

    /// Begins, replaces or ends the drain of a slot.
    mutating func setDrain(_ drain: Drain?, in slot: Int, _ turnover: inout Turnover) {
        let old = drains[slot]
        guard let holder = (drain ?? old)?.holder else { return }
        changeExtras { extras in
            extras.drains.remove(slot)
            if let drain { extras.drains.insert(drain, for: slot) }
        }
        turnover.alarms.append((slot, old?.alarmMilliseconds, drain?.alarmMilliseconds))
        if holder.isOfLease { turnover.asked.append((holder, drain != nil)) }
    }

    /// Adds a request to the holder's term, unless the same one is running.
    mutating func record(_ drain: Drain, by author: String, in slot: Int, at moment: Moment) {
        guard moment.isRevised else { return }
        let name: String = drain.successor?.name ?? ""
        var records: [DrainRecord] = extras?.value.drainRecords[slot] ?? []
        let isKnown: Bool = records.contains {
            !$0.isCalledOff && $0.kind == drain.kind && $0.participant.hasSameBytes(as: name)
                && $0.author.hasSameBytes(as: author)
        }
        guard !isKnown else { return }
        if records.count == DrainRecord.kept { records.remove(at: 1) }
        records.append(
            DrainRecord(
                kind: drain.kind, participant: name, author: author,
                logTimeMilliseconds: moment.logTimeMilliseconds,
                wallTimeMilliseconds: moment.wallTimeMilliseconds))
        changeExtras { extras in
            extras.drainRecords.remove(slot)
            extras.drainRecords.insert(records, for: slot)
        }
    }

    /// Ends the requests of the preemptors, or those of the operators. The holder stays.
    mutating func callOff(preemption: Bool, in slot: Int, _ turnover: inout Turnover) {
        setDrain(preemption ? drains[slot]?.order : drains[slot]?.preemption, in: slot, &turnover)
        changeExtras { extras in
            extras.drainRecords.update(slot) { records in
                for one in records.indices where (records[one].kind == .preemption) == preemption {
                    records[one].isCalledOff = true
                }
            }
        }
    }

    /// The successor of a drain, if it still waits.
    func successor(of drain: Drain) -> Queue.Ticket? {
        guard let (key, name) = drain.successor, let ticket = queue.ticket(of: key, named: name),
            Queue.slot(of: ticket) == nil, queue[ticket]?.mayInherit == true
        else { return nil }
        return ticket
    }

    /// Ends the drain of a slot whose term ends, and adds it to that end.
    mutating func end(
        _ drain: Drain, in slot: Int, _ end: inout TermEnd, _ turnover: inout Turnover
    ) {
        setDrain(nil, in: slot, &turnover)
        if let order = drain.order, let heir = successor(of: order) {
            turnover.heirs.append((slot, heir))
        }
        // An operator that throws the holder out earlier has not waited for the drain.
        guard drain.isForced || !end.isThrownOut else { return }
        end.drain = DrainEnd(isForced: drain.isForced, isPreemption: drain.kind == .preemption)
        if end.by.isEmpty { end.by = drain.author }
    }

    func view(ofDrainIn slot: Int, at logTimeMilliseconds: UInt64) -> DrainView? {
        guard let drain = drains[slot], let token = self[slot: slot]?.fencingToken else {
            return nil
        }
        let remaining = drain.deadlineMilliseconds.subtractingToZero(logTimeMilliseconds)
        return DrainView(
            kind: drain.kind, requestID: drain.holder.requestID, fencingToken: token, slot: slot,
            remainingMilliseconds: remaining,
            successor: successor(of: drain).flatMap { queue[$0]?.name } ?? "")
    }
}
