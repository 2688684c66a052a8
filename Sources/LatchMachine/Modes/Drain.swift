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
    /// The number that a term keeps. The first one stays, and those that were called off go first.
    static let kept: Int = 4

    package let kind: DrainKind
    /// The preemptor, or the successor of a hand-over.
    package let participant: String
    /// The caller that asked. Empty without certificates.
    package let author: String
    package let logTimeMilliseconds: UInt64
    package let wallTimeMilliseconds: UInt64
    /// Whether the latch was paused at the request.
    package let isInPause: Bool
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
    /// The request that takes effect next. A slot has at most one of each kind.
    var later: Boxed<Drain>?

    var alarmMilliseconds: UInt64? {
        isForced || onlyAsks ? later?.value.alarmMilliseconds : deadlineMilliseconds
    }

    /// This request and the later ones, each alone.
    var requests: [Drain] { [before(nil)] + (later?.value.requests ?? []) }
    var preemption: Drain? { self[.preemption] }
    var hasOrder: Bool { kind != .preemption || later != nil }

    subscript(wanted: DrainKind) -> Drain? { kind == wanted ? before(nil) : later?.value[wanted] }

    /// The requests as one. The holder hears of that which ends its grant.
    static func joining(_ requests: [Drain]) -> Drain? {
        requests.sorted { $0.turn > $1.turn }.reduce(Drain?.none) { $1.before($0) }
    }

    private var turn: (Int, UInt64, UInt8) {
        (onlyAsks ? 1 : 0, isForced ? 0 : deadlineMilliseconds, kind.rawValue)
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
            + [(Alarm.pause, preemptionPause?.endMilliseconds)]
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
            extras.handOvers.remove(slot)
            if drain?[.handOver] != nil { extras.handOvers.insert(slot) }
        }
        turnover.alarms.append((slot, old?.alarmMilliseconds, drain?.alarmMilliseconds))
        if holder.isOfLease { turnover.asked.append((holder, drain != nil)) }
    }

    /// Begins, replaces or ends the request of one kind. Before level 4 a slot has only one.
    mutating func set(_ kind: DrainKind, to new: Drain?, in slot: Int, _ turnover: inout Turnover) {
        var all: [Drain] = turnover.moment.isRevised ? drains[slot]?.requests ?? [] : []
        all.removeAll { $0.kind == kind }
        if let new { all.append(new) }
        setDrain(.joining(all), in: slot, &turnover)
    }

    /// Adds a request to the holder's term, unless the same one is running.
    /// - Parameter needsRoom: Whether it must not take the place of a running one.
    mutating func record(
        _ kind: DrainKind, for name: String, by author: String, in slot: Int, at moment: Moment,
        needsRoom: Bool = false
    ) {
        guard moment.isRevised else { return }
        var records: [DrainRecord] = extras?.value.drainRecords[slot] ?? []
        let isKnown: Bool = records.contains {
            !$0.isCalledOff && $0.kind == kind && $0.participant.hasSameBytes(as: name)
                && $0.author.hasSameBytes(as: author)
        }
        guard !isKnown else { return }
        if records.count == DrainRecord.kept {
            let over: Int? = records.dropFirst().firstIndex(where: \.isCalledOff)
            if needsRoom, over == nil { return }
            records.remove(at: over ?? 1)
        }
        records.append(
            DrainRecord(
                kind: kind, participant: name, author: author,
                logTimeMilliseconds: moment.logTimeMilliseconds,
                wallTimeMilliseconds: moment.wallTimeMilliseconds, isInPause: pause != nil))
        changeExtras { extras in
            extras.drainRecords.remove(slot)
            extras.drainRecords.insert(records, for: slot)
        }
    }

    /// Ends the requests of one kind. The holder stays.
    mutating func callOff(_ kind: DrainKind, in slot: Int, _ turnover: inout Turnover) {
        set(kind, to: nil, in: slot, &turnover)
        markCalledOff(kind, in: slot) { _ in false }
    }

    mutating func markCalledOff(_ kind: DrainKind, in slot: Int, unless asks: (DrainRecord) -> Bool)
    {
        let records: [DrainRecord] = extras?.value.drainRecords[slot] ?? []
        for (number, one) in records.enumerated()
        where one.kind == kind && !one.isCalledOff && !asks(one) {
            changeExtras { extras in
                extras.drainRecords.update(slot) { $0[number].isCalledOff = true }
            }
        }
    }

    /// Ends the hand-overs whose successor no longer waits, and all in a pause.
    mutating func callOffVainHandOvers(_ turnover: inout Turnover) {
        guard let slots = extras?.value.handOvers else { return }
        for slot in slots {
            guard let order = drains[slot]?[.handOver], successor(of: order) == nil || pause != nil
            else {
                continue
            }
            callOff(.handOver, in: slot, &turnover)
            turnover.concernsPreemption = true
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
        if let order = drain[.handOver], let heir = successor(of: order) {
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
