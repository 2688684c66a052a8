import DequeModule

/// One latch, with its queue, events, ledger and sessions.
struct Primitive: Sendable {
    private(set) var queue = Queue()
    private(set) var firstSlot = Slot()
    /// Nil until a participant asks for several slots or a minimum interval, or a mode needs it.
    private(set) var extras: Boxed<Extras>?
    /// The index of the entry that last changed ``latch``; 0 before the first change.
    private(set) var changedAt: UInt64 = 0
    /// Nil while only leases use the latch.
    private(set) var audience: Boxed<Audience>?
    /// The log time at which the last session or participant went; nil while there is one. The end
    /// of a minimum interval counts instead if it is later.
    private(set) var unusedSinceMilliseconds: UInt64?
    /// Whether its participants are keys of etcd's API. No other participant can join it.
    var showsKeys: Bool = false
    /// Whether its name has a ``Job``, which keeps it in use.
    var hasJob: Bool = false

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

    /// The state with the names of all participants, and the grant of slot 0. Takes linear time.
    var latch: LatchState {
        LatchState(
            term: firstSlot.term, holder: queue.firstHolder?.name, participants: queue.map(\.name),
            fencingToken: firstSlot.fencingToken, value: queue.holder?.value ?? "")
    }

    var sessions: SortedChunks<SessionID> { audience?.value.sessions ?? SortedChunks() }
    var cursors: SortedChunks<StreamCursor> { audience?.value.cursors ?? SortedChunks() }
    var ring: EventRing { audience?.value.ring ?? EventRing() }

    // MARK: Use

    mutating func changeAudience(_ change: (inout Audience) -> Void) {
        var box = audience.take() ?? Boxed(Audience())
        change(&box.value)
        let isEmpty = box.value.sessions.isEmpty && box.value.ring.newestNumber == 0
        audience = isEmpty && box.value.cursors.isEmpty ? nil : box
    }

    /// Notes that a session or a participant comes. Returns since when the latch was unused.
    mutating func beginUse() -> UInt64? { unusedSinceMilliseconds.take() }

    /// Notes the time if the last session or participant has just gone, and returns that time. The
    /// streams are gone too, so only the newest event is still needed.
    mutating func endUseIfEmpty(at logTimeMilliseconds: UInt64) -> UInt64? {
        guard queue.isEmpty, sessions.isEmpty, unusedSinceMilliseconds == nil, !hasJob else {
            return nil
        }
        unusedSinceMilliseconds = max(
            logTimeMilliseconds, extras?.value.intervalEndMilliseconds ?? 0)
        audience?.value.ring.dropAllButNewest()
        return unusedSinceMilliseconds
    }

    mutating func changeExtras(_ change: (inout Extras) -> Void) {
        var box = extras.take() ?? Boxed(Extras())
        change(&box.value)
        extras = box
    }

    /// Keeps the latch until `interval` has passed since its newest work began.
    mutating func keep(for interval: UInt64, at moment: Moment) {
        guard interval > 0, let end = newestWorkMilliseconds(at: moment)?.addingSaturated(interval)
        else { return }
        changeExtras { $0.intervalEndMilliseconds = max($0.intervalEndMilliseconds, end) }
    }

    // MARK: Changes

    /// Adds a participant. One with the same name and session keeps its place (AL1).
    mutating func join(
        _ participant: Participant, slots: Int = 1, limit: Int, _ turnover: inout Turnover
    ) -> Effect {
        guard queue.ticket(of: participant.key, named: participant.name) == nil else {
            return .unchanged
        }
        if let rejection = objection(toSlots: slots) { return .refused(rejection) }
        if let rejection = objection(toMoreThan: limit) { return .refused(rejection) }
        let slot = slotForNewcomer(in: participant.mode, among: slots)
        if let slot, !mayGrant(slot, at: turnover.moment) { return .refused(.grantLimit) }
        if slots != slotCount { changeExtras { $0.slotCount = slots } }
        if turnover.newcomer == nil {
            turnover.newcomer = participant
        } else {
            turnover.laterNewcomers.append(participant)
        }
        return .changed
    }

    /// Removes a participant. If it held a slot, its term ends with `end`.
    @discardableResult
    mutating func remove(
        _ ticket: Queue.Ticket, _ end: TermEnd, _ turnover: inout Turnover
    ) -> Participant? {
        if concernsPreemption(ticket) { turnover.concernsPreemption = true }
        guard let participant = queue.remove(ticket) else { return nil }
        let mode = participant.mode
        guard let slot = Queue.slot(of: ticket) else {
            if mode.preempts, mode.priority <= turnover.lostPreemptor?.mode.priority ?? .max {
                let now = turnover.moment.logTimeMilliseconds
                turnover.lostPreemptor = Failure(mode: mode, beganMilliseconds: now)
            }
            return participant
        }
        var end = end
        if let drain = extras?.value.drains[slot] {
            self.end(drain, in: slot, &end, &turnover)
        } else {
            noteFailure(of: mode, in: slot, end, &turnover)
        }
        turnover.believedUntilMilliseconds = max(
            turnover.believedUntilMilliseconds, end.believedUntilMilliseconds)
        if mode.isShared { noteEnd(ofReader: &end) }
        if participant.groupSize > 0 {
            noteEnd(ofMember: participant, &end, at: turnover.moment)
        }
        end.drains = extras?.value.drainRecords.remove(slot) ?? []
        turnover.cause = end.cause
        change(slot, &turnover) { [moment = turnover.moment] in
            $0.ledger.end(
                of: participant, in: slot, term: $0.term, token: $0.fencingToken, end, at: moment)
        }
        if hasJob, let term: TermRecord = self[slot: slot]?.ledger.closed.last {
            let group: Group? = turnover.moment.groups.group(of: participant.key)?.group
            turnover.endedTerms.append(
                EndedTerm(term, of: group, lastSign: end.idleSinceMilliseconds))
        }
        return participant
    }

    /// Names the waiter that gets a slot. Its holder joins the line again, or leaves.
    mutating func handOver(
        _ slot: Int, to ticket: Queue.Ticket, staysInLine: Bool, _ end: TermEnd,
        _ turnover: inout Turnover
    ) {
        guard var holder = remove(Queue.Ticket(slot), end, &turnover) else { return }
        holder.value = ""
        // Its program may be leaving, so it disturbs nobody until it asks again.
        if turnover.moment.isRevised { holder.preempt(within: nil, since: 0) }
        if staysInLine { queue.append(holder) }
        turnover.heirs = [(slot, ticket)]
    }

    /// Lets a waiter preempt again.
    mutating func preempt(by ticket: Queue.Ticket, within time: UInt64, _ turnover: inout Turnover)
    {
        queue.preempt(by: ticket, within: time, since: turnover.moment.logTimeMilliseconds)
        turnover.concernsPreemption = true
    }

    /// Sets the value that the holder of a slot publishes.
    mutating func publish(_ value: String, in slot: Int) -> Effect {
        guard queue.holder(of: slot)?.value.hasSameBytes(as: value) == false,
            var holder = queue.remove(Queue.Ticket(slot))
        else { return .unchanged }
        holder.value = value
        queue.seat(holder, in: slot)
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

    /// Gives the free slots away, the lowest first: to the heirs, then to the waiters whose
    /// minimum interval has passed, then to the newcomers. No other function grants.
    ///
    /// All removals of a command come before, so each slot passes on once (AS12). A waiter whose
    /// lease has `ended` leaves at its turn.
    mutating func settle(
        _ turnover: inout Turnover, ended: (LeaseID) -> Cause?,
        identity: (LeaseID) -> String?
    ) {
        if extras != nil || !turnover.failures.isEmpty { updatePause(&turnover) }
        for (slot, ticket) in turnover.heirs {
            guard let heir = queue[ticket], !heir.key.isOfLease || ended(heir.key.owner) == nil,
                tooSoon(for: heir.intervalMilliseconds, at: turnover.moment) == nil
            else { continue }
            queue.remove(ticket)
            grant(slot, to: heir, turnover.cause, &turnover)
        }
        while queue.hasWaiters, queue.holderCount < slotCount || queue.isShared,
            let ticket = nextInTurn(isRevised: turnover.moment.isRevised),
            let waiter = queue.remove(ticket), let slot = seat(for: waiter.mode, among: slotCount)
        {
            if waiter.mode.preempts { turnover.concernsPreemption = true }
            if waiter.key.isOfLease, let cause = ended(waiter.key.owner) {
                turnover.skipped.append((waiter.key, .out(cause)))
            } else if let since = tooSoon(for: waiter.intervalMilliseconds, at: turnover.moment) {
                keep(for: waiter.intervalMilliseconds, at: turnover.moment)
                turnover.skipped.append((waiter.key, .skipped(sinceMilliseconds: since)))
            } else {
                grant(slot, to: waiter, turnover.cause, &turnover)
            }
        }
        while let newcomer = turnover.newcomer.take() {
            if let slot = slotForNewcomer(in: newcomer.mode, among: slotCount) {
                grant(slot, to: newcomer, .joined, &turnover)
            } else {
                queue.append(newcomer)
                if newcomer.mode.preempts { turnover.concernsPreemption = true }
            }
            guard !turnover.laterNewcomers.isEmpty else { break }
            turnover.newcomer = turnover.laterNewcomers.removeFirst()
        }
        if queue.hasPreemptors || extras?.value.drains.isEmpty == false {
            if turnover.moment.isRevised { callOffVainHandOvers(&turnover) }
            updatePreemptions(&turnover, identity: identity)
        }
        queue.renumberIfWorn()
    }

    /// The slot that a newcomer gets if the latch has `count` slots; nil if it must wait.
    func slotForNewcomer(in mode: Mode, among count: Int) -> Int? {
        guard let slot = seat(for: mode, among: count) else { return nil }
        return queue.next.map { $0.value.mode.priority < mode.priority } ?? true ? slot : nil
    }

    /// The reason why this entry cannot remove a participant, or hand its slot to `successor`.
    func objection(
        toRemoving ticket: Queue.Ticket, for successor: Queue.Ticket? = nil, at moment: Moment
    ) -> Rejection? {
        guard let slot = Queue.slot(of: ticket), queue.hasWaiters else { return nil }
        if successor != nil, pause != nil { return .paused }
        guard mayGrant(slot, at: moment) else { return .grantLimit }
        let interval = successor.flatMap { queue[$0]?.intervalMilliseconds } ?? 0
        return tooSoon(for: interval, at: moment) == nil ? nil : .noSuchParticipant
    }

    /// Whether this entry can still grant the slot. A token is the entry's index, so an entry
    /// grants a slot once. A second grant is needed only if the entry also applies early commands,
    /// or ends a lease and a withdrawn grant or a group's member in the same latch.
    private func mayGrant(_ slot: Int, at moment: Moment) -> Bool {
        moment.token > self[slot: slot]?.fencingToken ?? .max
    }

    /// Begins the term of a new holder in a free slot.
    private mutating func grant(
        _ slot: Int, to holder: Participant, _ cause: Cause, _ turnover: inout Turnover
    ) {
        let moment = turnover.moment
        precondition(mayGrant(slot, at: moment), "I14: a fencing token only ever grows")
        let mode: Mode = holder.mode
        let isShared = mode.isShared
        let past =
            extras == nil && !isShared ? firstSlot.ledger.past : past(of: slot, isShared: isShared)
        queue.seat(holder, in: slot)
        if holder.groupSize > 0 { turnover.grantedMembers.append(holder.key) }
        if holder.groupSize > 0 && moment.isRevised || mode.isExtra {
            changeExtras { [knownWork] in $0.work = knownWork }
        } else {
            extras?.value.work?.beganMilliseconds = moment.logTimeMilliseconds
        }
        let slots = isShared && slot > 0 ? ledgerCount : slotCount
        let kept = min(moment.keptTerms, Limits.termsPerSlot(among: slots))
        change(slot, &turnover) {
            $0.term &+= 1
            $0.fencingToken = moment.token
            $0.ledger.begin(cause, after: past, at: moment, keeping: kept)
        }
        if slot > 0 { changeExtras { $0.newestBeginningMilliseconds = moment.logTimeMilliseconds } }
        keep(for: holder.intervalMilliseconds, at: moment)
    }

    private mutating func change(
        _ slot: Int, _ turnover: inout Turnover, _ body: (inout Slot) -> Void
    ) {
        guard slot > 0 else { return body(&firstSlot) }
        changeExtras { $0.slots.update(slot, body) }
        turnover.changedSlots.insert(slot)
    }
}

extension Rejection {
    fileprivate static var grantLimit: Self {
        .limit("grants: a log entry grants a latch only once; repeat this with the next id")
    }
}
