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
}

/// The participants of one latch: the holder, and the others in the order of their arrival.
///
/// A change takes logarithmic time, and a copy constant time. A latch without waiters needs no
/// memory beside this value.
struct Queue: Sendable {
    /// A participant's place, which stays the same while it waits. Later arrivals have higher ones.
    /// Tickets are in no snapshot and no digest.
    typealias Ticket = UInt64
    static let holderTicket: Ticket = 0

    private struct Waiters {
        var byTicket = SortedTable<Ticket, Participant>()
        var byKey = SortedChunks<Listing>()
        var lastTicket = Queue.holderTicket
    }

    private struct Listing: Comparable {
        let key: ParticipantKey
        let ticket: Ticket

        static func < (left: Self, right: Self) -> Bool {
            left.key == right.key ? left.ticket < right.ticket : left.key < right.key
        }
    }

    /// Nil if there is no participant, and between a holder's removal and ``advance(to:)``.
    var holder: Participant?
    /// Nil if nobody waits.
    private var waiters: Boxed<Waiters>?

    var count: Int { (holder == nil ? 0 : 1) + (waiters?.value.byTicket.count ?? 0) }
    var next: Participant? { waiters?.value.byTicket.first?.value }

    /// All participants, the holder first. Takes linear time.
    func map<Part>(_ part: (Participant) -> Part) -> [Part] {
        var parts: [Part] = []
        parts.reserveCapacity(count)
        if let holder { parts.append(part(holder)) }
        if let waiters { for row in waiters.value.byTicket { parts.append(part(row.value)) } }
        return parts
    }

    subscript(ticket: Ticket) -> Participant? {
        ticket == Self.holderTicket ? holder : waiters?.value.byTicket[ticket]
    }

    /// The number of participants before this one.
    func position(of ticket: Ticket) -> Int {
        ticket == Self.holderTicket ? 0 : 1 + (waiters?.value.byTicket.rank(of: ticket) ?? 0)
    }

    /// The first participant of `key`. Only those of this name count if one is given.
    func ticket(of key: ParticipantKey, named name: String? = nil) -> Ticket? {
        func isNamed(_ ticket: Ticket) -> Bool {
            name.map { self[ticket]?.name.hasSameBytes(as: $0) == true } ?? true
        }
        if holder?.key == key, isNamed(Self.holderTicket) { return Self.holderTicket }
        var listings = waiters?.value.byKey.from(Listing(key: key, ticket: 0))
        while let listing = listings?.next(), listing.key == key {
            if isNamed(listing.ticket) { return listing.ticket }
        }
        return nil
    }

    /// The first participant that waits and satisfies `matches`. Takes linear time.
    func firstWaiter(where matches: (Participant) -> Bool) -> Ticket? {
        waiters?.value.byTicket.first { matches($0.value) }?.key
    }

    /// Adds a participant behind all others. It holds if there is no other.
    mutating func append(_ participant: Participant) {
        guard count > 0 else { return holder = participant }
        if waiters == nil { waiters = Boxed(Waiters()) }
        let ticket = (waiters?.value.lastTicket ?? 0) + 1
        waiters?.value.lastTicket = ticket
        waiters?.value.byTicket.insert(participant, for: ticket)
        waiters?.value.byKey.insert(Listing(key: participant.key, ticket: ticket))
    }

    /// Removes a participant. Nobody takes the place of a holder before ``advance(to:)``.
    @discardableResult
    mutating func remove(_ ticket: Ticket) -> Participant? {
        guard ticket != Self.holderTicket else { return holder.take() }
        guard let participant = waiters?.value.byTicket.remove(ticket) else { return nil }
        waiters?.value.byKey.remove(Listing(key: participant.key, ticket: ticket))
        if waiters?.value.byTicket.isEmpty == true { waiters = nil }
        return participant
    }

    /// Makes a participant that waits the holder: the given one, or else the first.
    mutating func advance(to chosen: Ticket? = nil) {
        guard let ticket = chosen ?? waiters?.value.byTicket.first?.key else { return }
        holder = remove(ticket)
    }
}
