/// The owner of a participant: a session, or one acquisition of a lease.
package struct ParticipantKey: Hashable, Comparable, Sendable {
    /// The session or the lease.
    package let owner: SessionID
    /// The number of the acquisition in its lease; 0 for a session.
    package let requestID: UInt64

    package init(session: SessionID) {
        owner = session
        requestID = 0
    }

    package init(lease: LeaseID, requestID: UInt64) {
        owner = lease
        self.requestID = requestID
    }

    package var isOfLease: Bool { requestID != 0 }

    package static func < (left: Self, right: Self) -> Bool {
        (left.owner, left.requestID) < (right.owner, right.requestID)
    }
}

/// One participant of a latch.
struct Participant: Sendable {
    /// A session can have several participants, with different names.
    let key: ParticipantKey
    /// The id that clients and the ledger see. An acquisition has the number of its entry.
    let session: SessionID
    let name: String
    /// The text that is published while it holds the latch.
    var value = ""
    var wishes = Wishes.plain
}

/// The participants of one latch: the holders by slot, then the waiters by priority, and in the
/// order of their arrival.
///
/// A change takes logarithmic time, and a copy constant time. A latch with one participant needs no
/// memory beside this value.
struct Queue: Sendable {
    /// A participant's place. A holder has the number of its slot. A waiter has a number above all
    /// slots: its high half falls with the priority, and its low half counts the arrivals. Those
    /// are in no snapshot and no digest, and last only until ``renumberIfWorn()``.
    typealias Ticket = UInt64
    static let holderTicket: Ticket = 0
    private static let firstWaiterTicket = Ticket(Limits.slotsPerLatch)

    /// The slot that is held under this ticket; nil for a waiter.
    static func slot(of ticket: Ticket) -> Int? { ticket < firstWaiterTicket ? Int(ticket) : nil }

    /// All participants but the holder of slot 0.
    private struct Others {
        var byTicket = SortedTable<Ticket, Participant>()
        var byKey = SortedChunks<Listing>()
        var lastTicket = Queue.firstWaiterTicket - 1
        var holders = 0
        var waitingReaders = 0
        /// The waiters that preempt.
        var preemptors = SortedChunks<Ticket>()

        var hasWaiters: Bool { byTicket.count > holders }
    }

    /// The number below the tickets of all waiters with this priority.
    private static func base(of priority: Int32) -> Ticket {
        Ticket(Int64(Int32.max) - Int64(priority)) << 32
    }

    private struct Listing: Comparable {
        let key: ParticipantKey
        let ticket: Ticket

        static func < (left: Self, right: Self) -> Bool {
            left.key == right.key ? left.ticket < right.ticket : left.key < right.key
        }
    }

    /// The holder of slot 0, which is the only slot of an ordinary latch.
    var holder: Participant?
    /// Nil if there are none.
    private var others: Boxed<Others>?

    var holderName: String? { holder?.name }
    var isEmpty: Bool { holder == nil && others == nil }
    var count: Int { (holder == nil ? 0 : 1) + (others?.value.byTicket.count ?? 0) }
    var holderCount: Int { (holder == nil ? 0 : 1) + (others?.value.holders ?? 0) }
    var hasWaiters: Bool { others?.value.hasWaiters ?? false }

    var hasPreemptors: Bool { others?.value.preemptors.isEmpty == false }
    var preemptorCount: Int { others?.value.preemptors.count ?? 0 }
    var waitingReaders: Int { others?.value.waitingReaders ?? 0 }
    /// The readers that hold or wait.
    var readerCount: Int { waitingReaders + (isShared ? holderCount : 0) }

    /// Whether the holders are readers.
    var isShared: Bool {
        if let holder { return holder.mode.isShared }
        return holderCount > 0 && firstHolder?.mode.isShared == true
    }

    /// The priority of the last waiter; nil if nobody waits.
    var lowestPriority: Int32? {
        hasWaiters ? others?.value.byTicket.last?.value.mode.priority : nil
    }

    /// The first waiter of a lower priority.
    func firstWaiter(below priority: Int32) -> Ticket? {
        var waiters = others?.value.byTicket.from(Self.base(of: priority) | Ticket(UInt32.max))
        return waiters?.next()?.key
    }

    /// The first waiters that preempt, at most `limit`.
    func preemptors(limit: Int) -> [Participant] {
        others?.value.preemptors.prefix(limit).compactMap { self[$0] } ?? []
    }

    /// The holder of the lowest slot that is held.
    var firstHolder: Participant? {
        holder ?? (holderCount > 0 ? others?.value.byTicket.first?.value : nil)
    }

    /// The first waiter.
    var next: (key: Ticket, value: Participant)? {
        var waiters = others?.value.byTicket.from(Self.firstWaiterTicket)
        return waiters?.next()
    }

    /// The first waiters, at most `limit`.
    func waiters(limit: Int) -> [Participant] {
        var rows = others?.value.byTicket.from(Self.firstWaiterTicket)
        var found: [Participant] = []
        while found.count < limit, let row = rows?.next() { found.append(row.value) }
        return found
    }

    /// All holders, by slot. Takes time in proportion to their number.
    var holders: [(slot: Int, participant: Participant)] {
        let first = holder.map { [(slot: 0, participant: $0)] } ?? []
        guard let others = others?.value else { return first }
        return first + others.byTicket.prefix(others.holders).map { (Int($0.key), $0.value) }
    }

    /// The lowest free slot of a latch with `count` slots.
    func freeSlot(among count: Int) -> Int? {
        guard holderCount < count else { return nil }
        guard holder != nil else { return 0 }
        guard let others = others?.value else { return 1 }
        // Up to the first gap, the table has as many tickets as there are slots after slot 0.
        var (low, high) = (1, others.holders + 1)
        while low < high {
            let middle = (low + high) / 2
            let isDense = others.byTicket.rank(of: Ticket(middle + 1)) == middle
            if isDense { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// All participants, the holders first. Takes linear time.
    func map<Part>(_ part: (Participant) -> Part) -> [Part] {
        var parts: [Part] = []
        parts.reserveCapacity(count)
        if let holder { parts.append(part(holder)) }
        if let others { for row in others.value.byTicket { parts.append(part(row.value)) } }
        return parts
    }

    subscript(ticket: Ticket) -> Participant? {
        ticket == Self.holderTicket ? holder : others?.value.byTicket[ticket]
    }

    func holder(of slot: Int) -> Participant? {
        (0..<Limits.slotsPerLatch).contains(slot) ? self[Ticket(slot)] : nil
    }

    /// The position of a waiter; 1 if it is next.
    func position(of ticket: Ticket) -> Int {
        guard let others = others?.value else { return 0 }
        return 1 + others.byTicket.rank(of: ticket) - others.holders
    }

    /// The first participant of `key`. Only those of this name count if one is given.
    func ticket(of key: ParticipantKey, named name: String? = nil) -> Ticket? {
        func isNamed(_ ticket: Ticket) -> Bool {
            name.map { self[ticket]?.name.hasSameBytes(as: $0) == true } ?? true
        }
        if holder?.key == key, isNamed(Self.holderTicket) { return Self.holderTicket }
        var listings = others?.value.byKey.from(Listing(key: key, ticket: 0))
        while let listing = listings?.next(), listing.key == key {
            if isNamed(listing.ticket) { return listing.ticket }
        }
        return nil
    }

    /// The number of participants of a session.
    func count(ofSession id: SessionID) -> Int {
        let first = Listing(key: ParticipantKey(session: id), ticket: 0)
        let end = Listing(key: first.key, ticket: .max)
        return (holder?.key == first.key ? 1 : 0)
            + (others?.value.byKey.count(from: first, below: end) ?? 0)
    }

    /// The first participant that waits and satisfies `matches`. Takes linear time.
    func firstWaiter(where matches: (Participant) -> Bool) -> Ticket? {
        others?.value.byTicket.first { $0.key >= Self.firstWaiterTicket && matches($0.value) }?.key
    }

    /// The first waiter with the highest rank. Those without a rank do not count.
    func bestWaiter(by rank: (Participant) -> UInt64?) -> Ticket? {
        var rows = others?.value.byTicket.from(Self.firstWaiterTicket)
        var best: (ticket: Ticket, rank: UInt64)?
        while let row = rows?.next() {
            guard let own: UInt64 = rank(row.value), best.map({ own > $0.rank }) ?? true else {
                continue
            }
            best = (row.key, own)
        }
        return best?.ticket
    }

    /// Adds a waiter behind all of its priority or a higher one.
    mutating func append(_ participant: Participant) {
        let ticket = (others?.value.lastTicket ?? Self.firstWaiterTicket - 1) + 1
        let mode = participant.mode
        insert(participant, Self.base(of: mode.priority) | ticket)
        others?.value.lastTicket = ticket
        if mode.isShared { others?.value.waitingReaders += 1 }
        if mode.preempts { others?.value.preemptors.insert(Self.base(of: mode.priority) | ticket) }
    }

    /// Makes a waiter a preemptor, in its place.
    mutating func preempt(by ticket: Ticket, within time: UInt64, since: UInt64) {
        others?.value.byTicket.update(ticket) { $0.preempt(within: time, since: since) }
        others?.value.preemptors.insert(ticket)
    }

    /// Counts the arrivals from the start again, long before they fill their half of a ticket. It
    /// happens so seldom that its cost does not count.
    mutating func renumberIfWorn() {
        guard let last = others?.value.lastTicket, last > 4_096 + 64 * Ticket(count),
            let rows = others.take()?.value.byTicket
        else { return }
        for (ticket, participant) in rows {
            if let slot = Self.slot(of: ticket) {
                seat(participant, in: slot)
            } else {
                append(participant)
            }
        }
    }

    /// Makes a participant the holder of a free slot.
    mutating func seat(_ participant: Participant, in slot: Int) {
        guard slot > 0 else { return holder = participant }
        insert(participant, Ticket(slot))
        others?.value.holders += 1
    }

    private mutating func insert(_ participant: Participant, _ ticket: Ticket) {
        if others == nil { others = Boxed(Others()) }
        others?.value.byTicket.insert(participant, for: ticket)
        others?.value.byKey.insert(Listing(key: participant.key, ticket: ticket))
    }

    /// Removes a participant. Nobody takes the slot of a holder before ``seat(_:in:)``.
    @discardableResult
    mutating func remove(_ ticket: Ticket) -> Participant? {
        guard ticket != Self.holderTicket else { return holder.take() }
        guard let participant = others?.value.byTicket.remove(ticket) else { return nil }
        others?.value.byKey.remove(Listing(key: participant.key, ticket: ticket))
        if Self.slot(of: ticket) != nil {
            others?.value.holders -= 1
        } else if participant.mode.isShared {
            others?.value.waitingReaders -= 1
        } else if participant.mode.preempts {
            others?.value.preemptors.remove(ticket)
        }
        if others?.value.byTicket.isEmpty == true { others = nil }
        return participant
    }
}
