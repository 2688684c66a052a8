import DequeModule

/// Where one participant stands in its latch.
package struct Place: Hashable, Sendable {
    package enum Standing: Hashable, Sendable {
        case holding(token: UInt64, term: UInt64)
        /// Position 1 is the next holder.
        case queued(position: Int)
        /// An acquisition has waited as long as it wanted to, and is gone.
        case busy
        /// An acquisition is gone, because a term began within its minimum interval: this long ago.
        case skipped(sinceMilliseconds: UInt64)
        /// The participant is gone. The cause is nil if it is not known.
        case out(Cause?)
    }

    package var standing: Standing
    /// The id of the participant; 0 if it is gone.
    package var session: SessionID = 0
    /// The slot that the participant holds; 0 if it holds none.
    package var slot = 0
    /// The name of the first holder; empty if there is none.
    package var holder = ""
    /// The number of participants, the holders included.
    package var participants = 0
    /// Whether the participant's session or lease is over.
    package var isOwnerOver = false
    /// The grants of a group that holds all its latches, in the order of its request.
    package var grants: [GroupGrant] = []
    /// For a group that waits or finds a latch busy: the member that this place describes.
    package var waitsFor = 0
    /// Nil for a holder.
    package var pause: Pause?

    package init(_ standing: Standing) { self.standing = standing }
}

/// Why a participant has lost its place.
package enum Departure: Hashable, Sendable {
    /// It held the latch, and now waits at the end of the queue.
    case handedOver
    /// An acquisition has waited as long as it wanted to.
    case timedOut
    /// See ``Place/Standing/skipped(sinceMilliseconds:)``.
    case skipped(sinceMilliseconds: UInt64)
    case out(Cause)
}

extension Primitive {
    /// The place with this ticket. Nil stands for a participant that is gone.
    func place(_ ticket: Queue.Ticket?) -> Place {
        var place = Place(.out(nil))
        place.holder = queue.holderName ?? queue.firstHolder?.name ?? ""
        place.participants = queue.count
        if hasJob, ticket.flatMap(Queue.slot(of:)) == nil { place.pause = pause }
        guard let ticket else { return place }
        place.session = queue[ticket]?.session ?? 0
        if let slot = Queue.slot(of: ticket), let grants = self[slot: slot] {
            place.standing = .holding(token: grants.fencingToken, term: grants.term)
            place.slot = slot
        } else {
            place.standing = .queued(position: queue.position(of: ticket))
        }
        return place
    }
}

extension LatchMachine {
    /// The place of a participant. The first key of a group stands for the whole group.
    ///
    /// The ledger tells why a participant is out, so the cause is unknown for one that only waited.
    /// A hand-over is no such cause, because the old holder stays in line.
    ///
    /// - Parameter joinedAt: The index of the join. Terms that ended before it belong to an earlier
    ///   stay.
    package func place(
        of key: ParticipantKey, named participant: String, in name: PrimitiveName,
        joinedAt: UInt64 = 0
    ) -> Place {
        let primitive = state.primitives[name]?.value
        let end = state.endedLeases[key.owner]
        if end == nil, let place = place(ofGroup: key) { return place }
        if end == nil, isWithdrawnForGood(key) { return Place(.out(.evicted)) }
        let ticket = end == nil ? primitive?.queue.ticket(of: key, named: participant) : nil
        var place = primitive?.place(ticket) ?? Place(.out(.deleted))
        guard ticket == nil else { return place }
        place.isOwnerOver =
            key.isOfLease ? !state.isLiveLease(key.owner) : !isOpen(session: key.owner, of: name)
        if let end { place.standing = .out(end.cause) }
        let last = primitive?.firstSlot.ledger.closed.last {
            $0.session == key.owner && $0.holder.hasSameBytes(as: participant)
        }
        if let ended = last?.ended, ended.index > joinedAt, ended.cause != .handedOver {
            place.standing = .out(ended.cause)
        }
        return place
    }

    /// The owners of slot 0 and of the next participant, or of all participants in their order.
    package func owners(in name: PrimitiveName, all: Bool) -> [ParticipantKey] {
        guard let queue = state.primitives[name]?.value.queue else { return [] }
        if all { return queue.map(\.key) }
        let (holder, next) = (queue.holder?.key, queue.next?.value.key)
        if let holder, let next { return [holder, next] }
        return (holder ?? next).map { [$0] } ?? []
    }
}
