/// One latch, with its queue, events, ledger and sessions.
struct Primitive: Sendable {
    private(set) var queue = Queue()
    /// See ``LatchState/term``.
    private(set) var term: UInt64 = 0
    /// See ``LatchState/fencingToken``.
    private(set) var fencingToken: UInt64 = 0
    /// The index of the entry that last changed ``latch``; 0 before the first change.
    private(set) var changedAt: UInt64 = 0
    private(set) var ledger = Ledger()
    /// Nil while only leases use the latch.
    private(set) var audience: Boxed<Audience>?
    /// The log time at which the last session or participant went; nil while there is one.
    private(set) var unusedSinceMilliseconds: UInt64?

    /// The sessions that were opened on a latch, their open streams, and the events for those.
    struct Audience {
        var sessions = SortedChunks<SessionID>()
        var cursors = SortedChunks<StreamCursor>()
        var ring = EventRing()
    }

    /// The effect of a command on the latch.
    enum Effect {
        case changed
        /// The latch already is as the command wants it.
        case unchanged
        case refused(Rejection)
    }

    // MARK: Questions

    /// The state with the names of all participants. Takes linear time.
    var latch: LatchState {
        LatchState(
            term: term, holder: queue.holder?.name, participants: queue.map(\.name),
            fencingToken: fencingToken, value: queue.holder?.value ?? "")
    }

    /// The record of the holder's term; nil if there is no holder.
    var openTerm: TermRecord? {
        queue.holder.flatMap { ledger.record(of: $0, term: term, token: fencingToken) }
    }

    /// The terms, oldest first, with the open one.
    var terms: [TermRecord] { ledger.closed + (openTerm.map { [$0] } ?? []) }

    var sessions: SortedChunks<SessionID> { audience?.value.sessions ?? SortedChunks() }
    var cursors: SortedChunks<StreamCursor> { audience?.value.cursors ?? SortedChunks() }
    var ring: EventRing { audience?.value.ring ?? EventRing() }

    /// Whether the latch is held under this token.
    func isCurrent(token: UInt64) -> Bool { queue.holder != nil && token == fencingToken }

    // MARK: Use

    mutating func changeAudience(_ change: (inout Audience) -> Void) {
        var box = audience.take() ?? Boxed(Audience())
        change(&box.value)
        let isEmpty = box.value.sessions.isEmpty && box.value.ring.newestNumber == 0
        audience = isEmpty && box.value.cursors.isEmpty ? nil : box
    }

    /// Notes that a session or a participant comes. Returns since when the latch was unused.
    mutating func beginUse() -> UInt64? { unusedSinceMilliseconds.take() }

    /// Notes the time if the last session or participant has just gone, and returns whether it has.
    /// The streams are gone too, so only the newest event is still needed.
    mutating func endUseIfEmpty(at logTimeMilliseconds: UInt64) -> Bool {
        guard queue.holder == nil, sessions.isEmpty, unusedSinceMilliseconds == nil else {
            return false
        }
        unusedSinceMilliseconds = logTimeMilliseconds
        audience?.value.ring.dropAllButNewest()
        return true
    }

    // MARK: Changes

    /// Adds a participant at the end. It holds the latch at once if there is no holder. A
    /// participant with the same name and session keeps its place (AL1).
    mutating func join(_ participant: Participant, at moment: Moment, limit: Int) -> Effect {
        guard queue.ticket(of: participant.key, named: participant.name) == nil else {
            return .unchanged
        }
        guard queue.count < limit else {
            return .refused(
                .limit(
                    "participants: the latch has \(limit), which is the "
                        + "limit; wait until one leaves, or use several latches"))
        }
        let isFree = queue.holder == nil
        guard !isFree || mayGrant(at: moment) else { return .refused(.grantLimit) }
        queue.append(participant)
        if isFree { grant(.joined, at: moment) }
        return .changed
    }

    /// Removes a participant. If it held the latch, its term ends with `end`.
    mutating func remove(_ ticket: Queue.Ticket, _ end: TermEnd, at moment: Moment) -> Effect {
        guard ticket == Queue.holderTicket else {
            queue.remove(ticket)
            return .changed
        }
        guard queue.count == 1 || mayGrant(at: moment) else { return .refused(.grantLimit) }
        passOn(end, at: moment)
        return .changed
    }

    /// Removes all participants of the owners `gone`. Returns whether there were any. The latch
    /// passes on only once, with one new term (AS12).
    mutating func removeParticipants(
        of gone: some Sequence<ParticipantKey>, _ end: TermEnd, at moment: Moment
    ) -> Bool {
        let before = queue.count
        let holder = queue.holder.take()
        var holderLeft = false
        for key in gone {
            while let ticket = queue.ticket(of: key) { queue.remove(ticket) }
            if key == holder?.key { holderLeft = true }
        }
        queue.holder = holder
        if holderLeft { passOn(end, at: moment) }
        return queue.count < before
    }

    /// Hands the latch to a participant that waits. The holder becomes the last in line.
    mutating func handOver(to ticket: Queue.Ticket, _ end: TermEnd, at moment: Moment) -> Effect {
        guard mayGrant(at: moment) else { return .refused(.grantLimit) }
        if var holder = queue.holder {
            holder.value = ""
            queue.append(holder)
        }
        passOn(end, to: ticket, at: moment)
        return .changed
    }

    /// Sets the value that the holder publishes.
    mutating func publish(_ value: String) -> Effect {
        guard queue.holder?.value.hasSameBytes(as: value) == false else { return .unchanged }
        queue.holder?.value = value
        return .changed
    }

    /// Notes that the entry at `index` has changed the latch.
    ///
    /// An event has the whole queue, and only open streams need events. Layout 6 of the snapshot
    /// has them all the same, so `keepsAllEvents` is true at level 1.
    mutating func recordChange(at index: UInt64, keepsAllEvents: Bool, limits: Limits) {
        changedAt = index
        if keepsAllEvents || !cursors.isEmpty {
            recordEvent(limits: limits)
        } else if audience?.value.ring.newestNumber ?? 0 > 0 {
            changeAudience { $0.ring = EventRing() }
        }
    }

    /// Adds the last change to the ring.
    mutating func recordEvent(limits: Limits) {
        let event = LatchEvent(index: changedAt, state: latch)
        changeAudience { $0.ring.append(event, limits: limits) }
    }

    // MARK: Grants

    /// Whether this entry can still grant the latch. A token is the entry's index, so an entry
    /// grants a latch once. A second grant is needed only if the entry also applies early commands,
    /// or ends a lease and a withdrawn grant of the same latch.
    private func mayGrant(at moment: Moment) -> Bool { moment.token > fencingToken }

    /// Removes the holder and ends its term. Begins that of the chosen participant, or of the next.
    private mutating func passOn(
        _ end: TermEnd, to chosen: Queue.Ticket? = nil, at moment: Moment
    ) {
        if let holder = queue.remove(Queue.holderTicket) {
            ledger.end(of: holder, term: term, token: fencingToken, end, at: moment)
        }
        queue.advance(to: chosen)
        grant(end.cause, at: moment)
    }

    /// Begins the term of the new holder. If there is none, the term number stays.
    private mutating func grant(_ cause: Cause, at moment: Moment) {
        guard queue.holder != nil else { return }
        precondition(mayGrant(at: moment), "I14: a fencing token only ever grows")
        term &+= 1
        fencingToken = moment.token
        ledger.begin(cause, at: moment)
    }
}

extension Rejection {
    fileprivate static var grantLimit: Self {
        .limit("grants: a log entry grants a latch only once; repeat this with the next id")
    }
}
