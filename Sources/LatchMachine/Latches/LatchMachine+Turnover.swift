import HashTreeCollections

/// The participants that one command has brought into a latch or taken out of it.
///
/// Every change of a ``Primitive``'s participants needs one, and only this file can make one. So no
/// latch stays unsettled.
struct Turnover {
    var moment: Moment
    /// The cause with which terms have ended. The terms of the waiters that follow begin with it.
    var cause = Cause.joined
    /// The waiters to which a hand-over or a drain gives a slot that has become free.
    var heirs: [(slot: Int, ticket: Queue.Ticket)] = []
    /// The participants that have come, in order. They enter the queue only if they must wait, so
    /// the grant of a free latch needs no memory.
    var newcomer: Participant?
    var laterNewcomers: [Participant] = []
    /// A departure that follows the latch's frames among the outcomes.
    var departure: (key: ParticipantKey, reason: Departure)?
    /// The slots from 1 on whose term began or ended.
    var changedSlots = SortedChunks<Int>()
    /// The waiters that have left at their turn: a term began within their minimum interval, or
    /// their lease is over.
    var skipped: [(key: ParticipantKey, reason: Departure)] = []
    /// The members of groups that have got their latch.
    var grantedMembers: [ParticipantKey] = []
    /// The changes of ``ReplicatedState/alarms`` and ``ReplicatedState/asked``, in order.
    var alarms: [(slot: Int, old: UInt64?, new: UInt64?)] = []
    var asked: [(key: ParticipantKey, isAsked: Bool)] = []
    /// The terms that have ended like a crash, and the lowest preemptor that has left the queue.
    var failures: [Failure] = []
    var lostPreemptor: Failure?
    /// Whether the change may begin, change or end a preemption.
    var concernsPreemption: Bool = false
    /// The terms that have ended, if the latch has a job.
    var endedTerms: [EndedTerm] = []
    /// The latest ``TermEnd/believedUntilMilliseconds`` of the terms that have ended.
    var believedUntilMilliseconds: UInt64 = 0

    fileprivate init(at moment: Moment) { self.moment = moment }
}

extension LatchMachine {
    /// Lets a command change a latch. Then it settles the latch, publishes the change, lists the
    /// latch if it is unused, and dismisses the skipped waiters. The order of the outcomes is in
    /// the digest.
    ///
    /// - Parameters:
    ///   - isLast: False if another latch changes together with this one. The skipped waiters of
    ///     all depart after the last.
    ///   - settled: Gets the latch after its grants, and before its streams do.
    @discardableResult
    mutating func changeLatch(
        _ name: PrimitiveName, isLast: Bool = true, _ step: inout Step,
        _ command: (inout Primitive, inout Turnover) -> Primitive.Effect,
        settled: (inout Primitive) -> Void = { _ in }
    ) -> Primitive.Effect {
        var turnover = Turnover(at: moment(of: step))
        var unusedSince: UInt64?
        let effect = state.primitives.change(name, holders: &state.holders) {
            latch -> Primitive.Effect in
            let effect = command(&latch, &turnover)
            latch.settle(
                &turnover, ended: { state.endedLeases[$0]?.cause },
                identity: { state.sessions[$0]?.owner })
            settled(&latch)
            if case .changed = effect {
                step.latchChanged(name)
                for slot in turnover.changedSlots { step.outcomes.append(.slotChanged(name, slot)) }
                latch.recordChange(at: step.index, keepsAllEvents: step.level == 1, limits: limits)
                latch.sendEvent(&step)
            }
            unusedSince = latch.endUseIfEmpty(at: turnover.moment.logTimeMilliseconds)
            return effect
        }
        if let unusedSince {
            state.unused.insert(UnusedLatch(sinceMilliseconds: unusedSince, name: name))
        }
        if !turnover.alarms.isEmpty { noteDrains(of: name, turnover, &step) }
        if !turnover.endedTerms.isEmpty { note(turnover.endedTerms, of: name, step) }
        if turnover.believedUntilMilliseconds > 0 {
            noteForcedHolder(of: name, until: turnover.believedUntilMilliseconds)
        }
        // A second reference to the groups would make their change copy them.
        turnover.moment.groups = Groups()
        for key in turnover.grantedMembers { noteGrant(of: name, toMember: key, &step) }
        if let (key, reason) = turnover.departure { noteDeparture(of: key, reason, &step) }
        if !turnover.skipped.isEmpty { step.skipped += turnover.skipped }
        if isLast, !step.skipped.isEmpty {
            for (key, reason) in step.skipped { noteDeparture(of: key, reason, &step) }
            step.skipped = []
        }
        return effect ?? .refused(.noSuchPrimitive)
    }
}

extension Primitive {
    /// Sends the newest event on every stream, in ascending order.
    fileprivate func sendEvent(_ step: inout LatchMachine.Step) {
        guard let audience = audience?.value, let event = audience.ring.newest else { return }
        for cursor in audience.cursors where cursor.key != step.unansweredStream {
            let frame = Frame(
                responseID: audience.ring.newestNumber &+ cursor.offset, index: step.index,
                content: .changed(event.state))
            step.outcomes.append(.frame(cursor.key, frame))
        }
    }
}
